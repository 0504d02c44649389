#!/usr/bin/python
"""The Ansible module standfast.ha.node_info."""

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.standfast.ha.plugins.module_utils import commands

DOCUMENTATION = """
module: node_info
short_description: Inspect a host and its cluster
extends_documentation_fragment: [standfast.ha.common]
description:
  - Returns the state of the host. With I(name), also checks that a host without a cluster can become that node.
options:
  name:
    description: The node name of this host. Requires I(cluster_name) and I(nodes).
    type: str
  cluster_name:
    description: The name of the cluster.
    type: str
  nodes:
    description: The names of all nodes.
    type: list
    elements: str
  probe_links:
    description: With I(name), also exchange packets on corosync's port. All nodes must do this at the same time.
    type: bool
    default: false
"""

EXAMPLES = """
- name: Wait until the node has joined
  standfast.ha.node_info:
  register: node
  until: inventory_hostname in node.members
"""

RETURN = """
facts:
  description: Includes C(release), C(cluster), C(nodes), C(is_running), and C(status) as from C(standfast status --json).
  returned: success
  type: dict
members:
  description: The nodes that are ready to run services. Empty without quorum.
  returned: success
  type: list
"""


PROBE_TIMEOUT_S = 60  # Ansible does not start a task on all hosts at the same moment


def main():
    """Inspect the host, and run the preflight checks if requested."""
    module = AnsibleModule(
        {"name": {}, "probe_links": {"type": "bool", "default": False}, **commands.CLUSTER_ARGUMENTS},
        required_together=[("name", "cluster_name", "nodes")],
        supports_check_mode=True,
    )
    params, facts = module.params, commands.run_step(module, "inspect")["facts"]
    if params["name"] and not facts["has_conf"]:
        node = {"node": params["name"], "conf": commands.write_initial_conf(module).read_text("utf-8")}
        facts = commands.run_step(module, "inspect", **node)["facts"]
        if facts["problems"]:
            module.fail_json(msg="\n".join(facts["problems"]))
        if params["probe_links"]:
            commands.run_step(module, "probe-links", **node, peers=params["nodes"], timeout_s=PROBE_TIMEOUT_S)
    nodes = facts["status"]["nodes"] if facts["status"] and facts["status"]["quorate"] else []
    module.exit_json(changed=False, facts=facts, members=[one["name"] for one in nodes if one["manager"]])


if __name__ == "__main__":
    main()
