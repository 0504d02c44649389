"""Which attributes the earlier releases change without a restart, for the decisions and plans of a mixed cluster."""

from collections.abc import Collection

from msgspec.structs import replace

from standfast.conf.model import ResourceElement
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.legacy.released_agents import list_released_attributes
from standfast.resources.resource import ResourceNode
from standfast.wire.protocol_versions import POLICY_SINCE

_COMMON_ATTRIBUTES = frozenset(
    {"domain", "autostart", "hardrecovery", "exclusive", "recovery", "priority", "shutdown_wait", "kill"}
)
_VM_ATTRIBUTES = _COMMON_ATTRIBUTES | {
    "max_restarts",
    "restart_expire_time",
    "migration_mapping",
    "status_program",
}
_RESTARTING_BEFORE_PROTOCOL_5 = frozenset(
    {"family", "health_port", "krbhost", "nfslock", "options", "snapshot", "use_cache"}
    | {"persistent", "scheduler", "servers"}
)

RECONFIG_OF_PROTOCOL_4 = {
    kind: {p.name for p in BUILTIN_AGENTS[kind].parameters if p.reconfig}
    & (names - _RESTARTING_BEFORE_PROTOCOL_5)
    for kind, names in list_released_attributes(4).items()
}


def restrict_reconfig(node: ResourceNode, third_party: Collection[str], protocol: int) -> ResourceNode:
    """Return the tree with only those `reconfig` parameters that the built-in agents of an earlier release declare."""
    reconfig = node.reconfig
    if node.type in BUILTIN_AGENTS and node.type not in third_party:
        declared: Collection[str] = RECONFIG_OF_PROTOCOL_4.get(node.type, ())
        if protocol < POLICY_SINCE:
            declared = _VM_ATTRIBUTES if node.type == "vm" else _COMMON_ATTRIBUTES
        reconfig = tuple(name for name in reconfig if name in declared)
    children = tuple(restrict_reconfig(child, third_party, protocol) for child in node.children)
    return replace(node, reconfig=reconfig, children=children)


def kept_running_in_protocol_4(old: ResourceElement, new: ResourceElement) -> bool:
    """Return True if a cluster with protocol 3 or 4 assumes that the change stops no resource."""
    if old.type != new.type:
        return False
    harmless = RECONFIG_OF_PROTOCOL_4.get(old.type.lower(), ())
    changed = set(old.attributes).symmetric_difference(new.attributes)
    return all(name in harmless or name.startswith("__") for name, _ in changed) and all(
        any(kept_running_in_protocol_4(child, other) for other in new.children) for child in old.children
    )
