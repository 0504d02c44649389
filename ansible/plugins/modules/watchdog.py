#!/usr/bin/python
"""The Ansible module standfast.ha.watchdog."""

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.standfast.ha.plugins.module_utils import commands

DOCUMENTATION = """
module: watchdog
short_description: Enable or disable watchdog fencing
extends_documentation_fragment: [standfast.ha.common]
description:
  - Runs C(standfast fence watchdog enable) or C(disable) for the whole cluster. Services keep running.
  - Watchdog fencing is safe only if no node is ever paused, as a virtual machine can be.
options:
  enabled:
    description: Whether nodes are fenced through their watchdogs.
    type: bool
    default: true
  witness:
    description: For two nodes, the machine that becomes the quorum server. It and the other node are reached with ssh.
    type: str
  force:
    description: Accept softdog although the cluster may have shared disks.
    type: bool
    default: false
"""

EXAMPLES = """
- name: Fence through watchdogs
  standfast.ha.watchdog: {enabled: true}
  run_once: true
"""

RETURN = """"""


def main():
    """Enable or disable watchdog fencing."""
    arguments = {
        "enabled": {"type": "bool", "default": True},
        "witness": {"type": "str"},
        "force": {"type": "bool", "default": False},
    }
    module = AnsibleModule(arguments, supports_check_mode=True)
    params, words = module.params, ["disable"]
    if params["enabled"]:
        words = ["enable", *(["--force"] if params["force"] else [])]
        words += [f"--witness={params['witness']}"] if params["witness"] else []
    options = commands.build_options(module, can_wait=False)
    result = commands.run_standfast(module, "fence", "watchdog", *words, "--yes", *options)
    for warning in result["warnings"]:
        module.warn(warning)
    commands.exit_with_change(module, result["changed"], "\n".join((*result["changes"], result["diff"])))


if __name__ == "__main__":
    main()
