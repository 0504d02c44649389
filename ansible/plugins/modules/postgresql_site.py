#!/usr/bin/python
"""The Ansible module standfast.ha.postgresql_site."""

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.standfast.ha.plugins.module_utils import commands

DOCUMENTATION = """
module: postgresql_site
short_description: Make a replicated PostgreSQL database the active site or a standby cluster
extends_documentation_fragment: [standfast.ha.common]
description:
  - Runs C(standfast replica follow) or C(standfast replica promote --site) on a node with a copy.
  - For a planned switch of sites, first make the active one a standby cluster.
options:
  service:
    description: The database.
    type: str
    default: postgresql
  role:
    description: The role of this site.
    type: str
    choices: [active, standby]
    required: true
  upstream:
    description: For a standby cluster, all nodes of the other site.
    type: list
    elements: str
  upstream_port:
    description: PostgreSQL's port on those nodes, if it differs.
    type: int
  allow_interruption:
    description: Allow the demotion of a running primary.
    type: bool
    default: false
  force:
    description: Accept the loss of writes that the other site lacks, or that this site has not received.
    type: bool
    default: false
"""

EXAMPLES = """
- name: Hand the database over to the eastern site
  standfast.ha.postgresql_site:
    role: standby
    upstream: [east1, east2, east3]
    allow_interruption: true
  delegate_to: west1
  run_once: true

- name: Promote the eastern site
  standfast.ha.postgresql_site:
    role: active
  delegate_to: east1
  run_once: true
"""


def main():
    """Give the site its role."""
    arguments = {
        "service": {"type": "str", "default": "postgresql"},
        "role": {"type": "str", "choices": ["active", "standby"], "required": True},
        "upstream": {"type": "list", "elements": "str"},
        "upstream_port": {"type": "int"},
        "allow_interruption": {"type": "bool", "default": False},
        "force": {"type": "bool", "default": False},
    }
    module = AnsibleModule(
        arguments, required_if=[("role", "standby", ["upstream"])], supports_check_mode=True
    )
    params, options = module.params, commands.build_options(module, can_wait=False, can_force=True)
    if params["role"] == "active":
        words = ["promote", "--site", "--yes"]
    else:
        words = ["follow", f"--upstream={','.join(params['upstream'])}"]
        words += [f"--upstream-port={params['upstream_port']}"] if params["upstream_port"] else []
        words += ["--yes"] if params["allow_interruption"] else []
    result = commands.run_standfast(module, "replica", *words, *options, "--", params["service"])
    commands.exit_with_change(module, result["changed"], "\n".join(result["changes"]))


if __name__ == "__main__":
    main()
