#!/usr/bin/python
"""The Ansible module standfast.ha.node_files."""

import base64
import os

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.standfast.ha.plugins.module_utils import commands

DOCUMENTATION = """
module: node_files
short_description: Return the configuration and key for new nodes
extends_documentation_fragment: [standfast.ha.common]
description:
  - Returns this node's cluster files or, if it has none, those of a new cluster. Nothing is changed.
  - The result contains secrets, so the module fails unless the task sets C(no_log).
options:
  cluster_name:
    description: The name of the cluster.
    type: str
    required: true
  nodes:
    description: The names of all nodes.
    type: list
    elements: str
    required: true
"""

EXAMPLES = """
- name: Read the cluster's files
  standfast.ha.node_files: {cluster_name: shop, nodes: [node1, node2]}
  register: source
  run_once: true
  no_log: true
"""

RETURN = """
files:
  description: The value for M(standfast.ha.node).
  returned: success
  type: dict
"""


KEY_BYTES = 256


def main():
    """Export or generate the files."""
    arguments = {name: {**spec, "required": True} for name, spec in commands.CLUSTER_ARGUMENTS.items()}
    module = AnsibleModule(arguments, supports_check_mode=True)
    if not module.no_log:
        module.fail_json(msg="the result contains the cluster key; add no_log: true to the task")
    files = commands.run_step(module, "export")["files"]
    if not files["conf"]:
        conf = commands.write_initial_conf(module).read_text("utf-8")
        files = {"conf": conf, "key": base64.b64encode(os.urandom(KEY_BYTES)).decode()}
    files.pop("decisions", None)  # a new node receives them when it joins
    module.exit_json(changed=False, files=files)


if __name__ == "__main__":
    main()
