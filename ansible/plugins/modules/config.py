#!/usr/bin/python
"""The Ansible module standfast.ha.config."""

import shutil

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.standfast.ha.plugins.module_utils import commands

DOCUMENTATION = """
module: config
short_description: Declare the services, fencing and settings of a cluster
extends_documentation_fragment: [standfast.ha.common, standfast.ha.common.wait]
description:
  - Runs C(standfast config declare), which applies all differences as one new version. Run it on one node.
  - Each list replaces all existing items of its kind. An omitted option changes nothing.
options:
  settings:
    description: Cluster-wide settings, as for C(standfast config set). Null restores a default.
    type: dict
  links:
    description: The additional links. Each maps every node to an address.
    type: list
    elements: dict
  fence_devices:
    description:
      - The fence devices, in the order in which they are tried.
      - Each has C(name) and C(agent), and optionally C(settings), C(method) and C(nodes), which maps nodes to settings.
    type: list
    elements: dict
  domains:
    description: The failover domains, each with C(name), C(nodes) and optionally C(settings). Requires I(services).
    type: list
    elements: dict
  services:
    description:
      - The services, each with C(name) and optionally C(settings), C(resources) and C(constraints).
      - A resource has C(agent), C(settings) and C(parent). A constraint has C(kind), C(targets) and C(settings).
      - If this is given, I(domains) replaces all failover domains.
    type: list
    elements: dict
  health_checks:
    description:
      - The health checks, each with C(name) and C(settings), and optionally C(services) and C(keep_running).
      - A new or changed check runs once on every node before it is activated, also in check mode.
    type: list
    elements: dict
  allow_interruption:
    description: Apply a change that stops, restarts or moves a service. Otherwise such a change fails.
    type: bool
    default: false
  force:
    description: Accept a predicted loss, unknown agents and parameters, and other likely mistakes.
    type: bool
    default: false
  cluster_name:
    description: With I(nodes), lets check mode preview a cluster that has not been set up yet.
    type: str
  nodes:
    description: The node names for that preview.
    type: list
    elements: str
"""

EXAMPLES = """
- name: Make web the only service
  standfast.ha.config:
    services:
      - name: web
        resources:
          - {agent: ip, settings: {address: 10.1.4.150}}
          - {agent: systemd, settings: {name: nginx}}
  run_once: true

- name: Declare an address that fails over without a fence device, and follows a healthy HAProxy
  standfast.ha.config:
    services:
      - name: vip
        settings: {requires: quorum}
        resources:
          - {agent: ip, settings: {address: 10.1.4.150/24}}
    health_checks:
      - name: haproxy
        settings: {script: "curl -fs http://127.0.0.1/health", interval: 1, damping: 2}
        services: [vip]
        keep_running: true
  run_once: true
"""

RETURN = """
changes:
  description: One line for each change, without secrets.
  returned: success
  type: list
plan:
  description: The effect on each service, as from C(standfast config plan --json). Null unless a running cluster changes.
  returned: success
  type: dict
"""


def select_preview_file(module):
    """Return the options that let check mode work on a temporary file if the daemon is not running."""
    facts = commands.run_step(module, "inspect")["facts"]
    if facts["has_conf"] and not facts["is_running"]:
        return ["-f", shutil.copy("/etc/cluster/cluster.conf", module.tmpdir)]
    if not facts["has_conf"] and module.params["nodes"]:
        return ["-f", str(commands.write_initial_conf(module))]
    return []


def main():
    """Apply or preview the definition."""
    items = {"type": "list", "elements": "dict"}
    arguments = {
        "settings": {"type": "dict"},
        "links": items,
        "domains": items,
        "fence_devices": {**items, "no_log": True},
        "services": {**items, "no_log": True},
        "health_checks": {**items, "no_log": True},
        "allow_interruption": {"type": "bool", "default": False},
        **commands.FORCE_ARGUMENTS,
        **commands.CLUSTER_ARGUMENTS,
        **commands.WAIT_ARGUMENTS,
    }
    module = AnsibleModule(arguments, required_together=[("cluster_name", "nodes")], supports_check_mode=True)
    sections = commands.hide_parameters(module, "fence_devices", "services", "health_checks")
    sections.update({name: module.params[name] for name in ("settings", "links", "domains")})
    options = commands.build_options(module, can_force=True)
    options += ["--yes"] if module.params["allow_interruption"] else []
    options += select_preview_file(module) if module.check_mode else []
    definition = {name: value for name, value in sections.items() if value is not None}
    result = commands.run_standfast(module, "config", "declare", "-", *options, data=definition)
    for warning in result["warnings"] + (result["plan"]["needs"] if result["plan"] else []):
        module.warn(warning)
    for check in result["plan"].get("checks", []) if result["plan"] else []:
        if check["value"] == 0:
            module.warn(f"health check {check['attribute']} fails on {check['node']}: {check['problem']}")
    steps = result["plan"]["services"] if result["plan"] else []
    description = result["diff"] + "".join(f"{step['what']} {step['service']}\n" for step in steps)
    commands.exit_with_change(
        module, result["changed"], description, changes=result["changes"], plan=result["plan"]
    )


if __name__ == "__main__":
    main()
