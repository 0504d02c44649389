#!/usr/bin/python
"""The Ansible module standfast.ha.standby."""

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.standfast.ha.plugins.module_utils import commands

DOCUMENTATION = """
module: standby
short_description: Put a node in standby, or take it out
extends_documentation_fragment: [standfast.ha.common]
description:
  - Runs C(standfast node standby) or C(unstandby), and waits for the services to move. Standby survives a reboot.
options:
  name:
    description: The name of the node.
    type: str
    required: true
  enabled:
    description: Whether the node is in standby.
    type: bool
    required: true
"""

EXAMPLES = """
- name: Move the services off before an update
  standfast.ha.standby: {name: "{{ inventory_hostname }}", enabled: true}
"""

RETURN = """"""


def main():
    """Start or end the standby of a node."""
    arguments = {"name": {"required": True}, "enabled": {"type": "bool", "required": True}}
    module = AnsibleModule(arguments, supports_check_mode=True)
    name, verb = module.params["name"], "standby" if module.params["enabled"] else "unstandby"
    options = commands.build_options(module, can_wait=False)
    result = commands.run_standfast(module, "node", verb, "--yes", *options, "--", name)
    commands.exit_with_change(module, result["changed"], f"{verb} {name}")


if __name__ == "__main__":
    main()
