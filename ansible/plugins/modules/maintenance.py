#!/usr/bin/python
"""The Ansible module standfast.ha.maintenance."""

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.standfast.ha.plugins.module_utils import commands

DOCUMENTATION = """
module: maintenance
short_description: Turn maintenance mode on or off
extends_documentation_fragment: [standfast.ha.common, standfast.ha.common.wait]
description:
  - Runs C(standfast cluster maintenance). Run it on one node.
  - Turning it off accepts the differences that the probes find. It fails if a node is absent or a service runs twice.
options:
  enabled:
    description: Whether monitoring, recovery and fencing are suspended.
    type: bool
    required: true
  force:
    description: Turn it off although a node is absent, which is then fenced, or a service runs twice.
    type: bool
    default: false
"""

EXAMPLES = """
- name: Leave the services running, but stop managing them
  standfast.ha.maintenance: {enabled: true}
  run_once: true
"""

RETURN = """
differences:
  description: What changed during maintenance.
  returned: success
  type: list
"""


def main():
    """Enter or leave maintenance mode."""
    arguments = {
        "enabled": {"type": "bool", "required": True},
        **commands.FORCE_ARGUMENTS,
        **commands.WAIT_ARGUMENTS,
    }
    module = AnsibleModule(arguments, supports_check_mode=True)
    mode = "on" if module.params["enabled"] else "off"
    options = commands.build_options(module, can_wait=mode == "off", can_force=mode == "off")
    result = commands.run_standfast(module, "cluster", "maintenance", mode, "--yes", *options)
    description = "\n".join([f"maintenance {mode}", *result["actions"]])
    commands.exit_with_change(module, result["changed"], description, differences=result["differences"])


if __name__ == "__main__":
    main()
