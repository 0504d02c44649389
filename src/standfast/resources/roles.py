"""The agent actions of clones: promote, demote, notify, and status checks that expect a role."""

from msgspec import structs

from standfast.conf.policy_model import Role
from standfast.resources.agent_call import AgentOperation, find_action
from standfast.resources.order import start_order, stop_order
from standfast.resources.resource import ResourceKey, ResourceNode
from standfast.resources.walk import WalkKind, WalkTransition, begin_walk, make_step


def list_promotable(root: ResourceNode) -> tuple[ResourceNode, ...]:
    """Return the resources that take part in a promotion, in start order."""
    return tuple(node for node in start_order(root) if find_action(node, AgentOperation.PROMOTE))


def expect_role(root: ResourceNode, role: Role) -> ResourceNode:
    """Return the tree in which each promotable resource has the status checks of this role, and must report it."""
    if role is Role.ANY:
        return root
    node = structs.replace(root, children=tuple(expect_role(child, role) for child in root.children))
    if find_action(node, AgentOperation.PROMOTE) is None:
        return node
    return structs.replace(
        node, role=role, actions=node.primary_actions if role is Role.PRIMARY else node.actions
    )


def begin_clone_walk(
    root: ResourceNode, operation: AgentOperation, started: tuple[ResourceKey, ...] = ()
) -> WalkTransition:
    """Begin to promote, demote or notify all resources that support it. Only a promotion ends at the first failure."""
    nodes = stop_order(root) if operation is AgentOperation.DEMOTE else start_order(root)
    kind = WalkKind.START if operation is AgentOperation.PROMOTE else WalkKind.STOP
    return begin_walk(kind, tuple(make_step(node, operation) for node in nodes), started)
