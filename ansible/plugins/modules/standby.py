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
  force:
    description: Proceed even if data would be lost, or a service cannot start or serve on another node.
    type: bool
    default: false
  wait:
    description: After the moves, wait for the endpoints of the moved services, and fail if one does not answer.
    type: bool
    default: true
  timeout:
    description: The longest wait for the endpoints, in seconds or as a duration such as C(5m).
    type: raw
    default: 300
"""

EXAMPLES = """
- name: Move the services off before an update
  standfast.ha.standby: {name: "{{ inventory_hostname }}", enabled: true}
"""

RETURN = """"""


def main():
    """Start or end the standby of a node."""
    arguments = {"name": {"required": True}, "enabled": {"type": "bool", "required": True}}
    module = AnsibleModule(
        {**arguments, **commands.FORCE_ARGUMENTS, **commands.WAIT_ARGUMENTS}, supports_check_mode=True
    )
    name, verb = module.params["name"], "standby" if module.params["enabled"] else "unstandby"
    options = commands.build_options(module, can_wait=False, can_force=True)
    timeout = module.params["timeout"] if module.params["wait"] else 0
    options.append(f"--timeout={timeout}")
    result = commands.run_standfast(module, "node", verb, "--yes", *options, "--", name)
    commands.exit_with_change(module, result["changed"], f"{verb} {name}")


if __name__ == "__main__":
    main()
