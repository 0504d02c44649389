#!/usr/bin/python
"""The Ansible module standfast.ha.postgresql_settings."""

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.standfast.ha.plugins.module_utils import commands

DOCUMENTATION = """
module: postgresql_settings
short_description: Change the settings of a replicated PostgreSQL database
extends_documentation_fragment: [standfast.ha.common]
description:
  - Runs C(standfast replica set), on any node that can reach the others. It restarts nothing.
  - The values are visible in the node's process list, so keep secrets in files.
options:
  service:
    description: The database, if there are several.
    type: str
  settings:
    description: The values by name. C(null) resets a setting. Settings that are not listed stay as they are.
    type: dict
    required: true
"""

EXAMPLES = """
- name: Tune the database
  standfast.ha.postgresql_settings:
    settings: {work_mem: 64MB, log_checkpoints: true, random_page_cost: null}
  run_once: true
"""

RETURN = """
needs_restart:
  description: The changed settings that take effect only after C(standfast service restart).
  returned: success
  type: list
  elements: str
"""


def format_value(value):
    """Return a YAML value in PostgreSQL's notation."""
    if isinstance(value, bool):
        return "on" if value else "off"
    return ",".join(map(str, value)) if isinstance(value, list) else str(value)


def main():
    """Set and reset the listed settings."""
    arguments = {"service": {"type": "str"}, "settings": {"type": "dict", "required": True}}
    module = AnsibleModule(arguments, supports_check_mode=True)
    service, settings = module.params["service"], module.params["settings"]
    if not settings:
        commands.exit_with_change(module, changed=False, description="", needs_restart=[])
    options = commands.build_options(module, can_wait=False) + ([f"--service={service}"] if service else [])
    options += [f"--reset={name}" for name, value in settings.items() if value is None]
    words = [f"{name}={format_value(value)}" for name, value in settings.items() if value is not None]
    result = commands.run_standfast(module, "replica", "set", *options, "--", *words)
    description = "\n".join(result["changes"])
    commands.exit_with_change(module, result["changed"], description, needs_restart=result["needs_restart"])


if __name__ == "__main__":
    main()
