"""Which attributes a node with cluster protocol 2 or lower changes without a restart, for the plan of a mixed cluster."""

from collections.abc import Collection

from msgspec.structs import replace

from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.resource import ResourceNode

_COMMON_ATTRIBUTES = frozenset(
    {"domain", "autostart", "hardrecovery", "exclusive", "recovery", "priority", "shutdown_wait", "kill"}
)
_VM_ATTRIBUTES = _COMMON_ATTRIBUTES | {
    "max_restarts",
    "restart_expire_time",
    "migration_mapping",
    "status_program",
}


def restrict_reconfig(node: ResourceNode, third_party: Collection[str]) -> ResourceNode:
    """Return the tree with only those `reconfig` parameters that such a node's built-in agents declare."""
    reconfig = node.reconfig
    if node.type in BUILTIN_AGENTS and node.type not in third_party:
        reconfig = tuple(
            name for name in reconfig if name in (_VM_ATTRIBUTES if node.type == "vm" else _COMMON_ATTRIBUTES)
        )
    children = tuple(restrict_reconfig(child, third_party) for child in node.children)
    return replace(node, reconfig=reconfig, children=children)
