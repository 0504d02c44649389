#!/usr/bin/python
"""The Ansible module standfast.ha.node."""

from base64 import b64decode

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.standfast.ha.plugins.module_utils import commands

DOCUMENTATION = """
module: node
short_description: Install the cluster's files on a host and start it
extends_documentation_fragment: [standfast.ha.common]
description:
  - Installs the files unless the host has a cluster.conf, enables the node at boot, and starts it.
  - Does not wait for the other nodes.
options:
  files:
    description: The result of M(standfast.ha.node_files). Required for a host without a cluster.conf.
    type: dict
"""

EXAMPLES = """
- name: Join the cluster
  standfast.ha.node:
    files: "{{ source.files }}"
"""

RETURN = """"""


def main():
    """Do whatever is missing for this host to be a running node."""
    module = AnsibleModule({"files": {"type": "dict", "no_log": True}}, supports_check_mode=True)
    files = commands.hide_parameters(module, "files")["files"]
    facts = commands.run_step(module, "inspect")["facts"]
    if not facts["has_conf"] and not files:
        module.fail_json(msg="this host has no cluster.conf; pass files from standfast.ha.node_files")
    changes = [] if facts["has_conf"] else ["install the configuration and key"]
    changes += ["enable the cluster at boot"] if facts["is_enabled"] is False else []
    if changes and not module.check_mode:
        files = commands.run_step(module, "export")["files"] if facts["has_conf"] else files
        commands.run_step(module, "install", files=files)
    if not facts["is_running"]:
        changes.append("start the node")
        if not module.check_mode:
            commands.run_standfast(module, "node", "start", "--no-wait", "--engine", "corosync")
    if not facts["has_conf"] and not module.check_mode:
        for file in files.get("site_files", ()):
            if file["path"] == "etc/cluster/alerts.toml":
                commands.run_step(module, "install-alerts", text=b64decode(file["data"]).decode())
    commands.exit_with_change(module, bool(changes), "\n".join(changes))


if __name__ == "__main__":
    main()
