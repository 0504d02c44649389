#!/usr/bin/python
"""The Ansible module standfast.ha.service."""

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.standfast.ha.plugins.module_utils import commands

DOCUMENTATION = """
module: service
short_description: Enable, disable or restart a service
extends_documentation_fragment: [standfast.ha.common, standfast.ha.common.wait]
description:
  - Runs C(standfast service) for a service that exists. The state survives a restart of the cluster. Run it on one node.
options:
  name:
    description: A service, a clone, or C(vm:NAME).
    type: str
    required: true
  state:
    description: The desired state. C(restarted) always reports a change.
    type: str
    choices: [enabled, disabled, restarted, frozen, unfrozen]
    required: true
  force:
    description: Disable or restart the service even if data would be lost, or it cannot start again.
    type: bool
    default: false
"""

EXAMPLES = """
- name: Restart the web server wherever it runs
  standfast.ha.service: {name: web, state: restarted}
  run_once: true
"""

RETURN = """"""


VERBS = {
    "enabled": "enable",
    "disabled": "disable",
    "restarted": "restart",
    "frozen": "freeze",
    "unfrozen": "unfreeze",
}


def main():
    """Bring the service into the requested state."""
    arguments = {"name": {"required": True}, "state": {"required": True, "choices": list(VERBS)}}
    module = AnsibleModule(
        {**arguments, **commands.FORCE_ARGUMENTS, **commands.WAIT_ARGUMENTS}, supports_check_mode=True
    )
    name, verb = module.params["name"], VERBS[module.params["state"]]
    options = commands.build_options(module, can_force=verb in ("disable", "restart"))
    options += [] if module.params["wait"] else ["--timeout=0"]  # a restart would wait for the endpoints
    result = commands.run_standfast(module, "service", verb, *options, "--", name)
    commands.exit_with_change(module, result["changed"], f"{verb} {name}")


if __name__ == "__main__":
    main()
