#!/usr/bin/python
"""The Ansible module standfast.ha.member."""

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.standfast.ha.plugins.module_utils import commands

DOCUMENTATION = """
module: member
short_description: Add a node to a running cluster, or remove one
extends_documentation_fragment: [standfast.ha.common]
description:
  - Runs C(standfast node add) or C(standfast node remove). The host must be another member of the cluster.
  - It reaches the other machines with ssh as root, or through their management agents once they are paired.
options:
  name:
    description: The name of the node.
    type: str
    required: true
  state:
    description: Whether the node belongs to the cluster.
    type: str
    choices: [present, absent]
    default: present
  links:
    description: The new node's address on each additional link.
    type: list
    elements: str
    default: []
  pairing_codes:
    description: The output of C(standfast node pair) on each machine that is not reached with ssh, by node name.
    type: dict
    default: {}
  allow_interruption:
    description: Remove a node although its services have to move.
    type: bool
    default: false
  force:
    description: Remove a node even if data would be lost.
    type: bool
    default: false
  wait:
    description: Fail unless every enabled service runs afterwards.
    type: bool
    default: true
  timeout:
    description: How long to wait for the nodes, and for the services, in seconds or as a duration such as C(5m).
    type: raw
    default: 300
"""

EXAMPLES = """
- name: Retire a node
  standfast.ha.member: {name: vapp3, state: absent, allow_interruption: true}
"""

RETURN = """"""


def main():
    """Add or remove a node."""
    arguments = {
        "name": {"required": True},
        "state": {"choices": ["present", "absent"], "default": "present"},
        "links": {"type": "list", "elements": "str", "default": []},
        "pairing_codes": {"type": "dict", "default": {}, "no_log": True},
        "allow_interruption": {"type": "bool", "default": False},
        **commands.FORCE_ARGUMENTS,
        **commands.WAIT_ARGUMENTS,
    }
    module = AnsibleModule(arguments, supports_check_mode=True)
    codes, params = commands.hide_parameters(module, "pairing_codes")["pairing_codes"], module.params
    options = commands.build_options(module, can_wait=False, can_force=params["state"] == "absent")
    options += [f"--timeout={params['timeout']}"]
    options += ["--wait"] if params["wait"] else []
    options += [f"--pair={node}={code}" for node, code in codes.items() if code]
    options += ["--yes"] if params["allow_interruption"] else []
    if params["state"] == "present":
        words = ["add", *(f"--link={address}" for address in params["links"])]
    else:
        words = ["remove"]
    result = commands.run_standfast(module, "node", *words, *options, "--", params["name"])
    for warning in result["warnings"]:
        module.warn(warning)
    commands.exit_with_change(module, result["changed"], "\n".join((*result["changes"], result["diff"])))


if __name__ == "__main__":
    main()
