"""Probes a service resource by resource at the end of maintenance or of a freeze, without starting or stopping anything."""

from collections.abc import Collection

from msgspec import Struct

from standfast.conf.agent_traits import Trait, has_trait, select_builtin_types
from standfast.conf.policy_model import Role
from standfast.conf.resource_identity import is_single_node_resource
from standfast.node.services.running_tree import RunningTree
from standfast.node.services.trees import TreePhase
from standfast.node.services.walker import ResourceTreeWalker, WalkContext
from standfast.resources.agent_call import (
    PROMOTED,
    UNPROMOTED,
    AgentOperation,
    describe_exit,
    describe_result,
    is_wrong_role,
)
from standfast.resources.checks import build_probe_schedule
from standfast.resources.failure_scope import find_independent_subtrees
from standfast.resources.resource import ResourceKey, ResourceNode, iter_subtree
from standfast.resources.roles import list_promotable
from standfast.resources.walk import make_step
from standfast.services.state.record import is_guest
from standfast.wire.health import AgentFailure

_SHAREABLE_AGENTS = select_builtin_types(Trait.SHAREABLE)


class ProbeResult(Struct, frozen=True, kw_only=True):
    """How much of a service runs on this node."""

    is_running: bool = False
    is_partial: bool = False
    is_promoted: bool = False
    is_role_unknown: bool = False  # a promotable resource gave no answer
    is_tolerated: bool = False  # it is partial, but lacks only independent or non-critical resources
    failure: AgentFailure | None = None  # if it is partial: of a resource that it cannot do without


async def probe_resources(
    walker: ResourceTreeWalker, context: WalkContext, tree: RunningTree, skipped: Collection[ResourceKey] = ()
) -> ProbeResult:
    """Run the shallowest status check of each resource that can show whether this service runs here."""
    root = context.root
    depths = {
        timer.key: timer.depth for timer in build_probe_schedule(root).timers if timer.key not in skipped
    }
    promotable = {node.key for node in list_promotable(root)} if root.clone else set()
    codes: list[int | None] = []  # None: the agent gave no answer
    is_promoted = is_role_unknown = has_own_part = False
    missing: dict[ResourceKey, AgentFailure | None] = {}  # None: the agent gave no answer
    for node in iter_subtree(root):
        is_container = node is root and not is_guest(context.service)
        if node.key not in depths or is_container or tree.is_used_by_others(node):
            continue
        outcome = await walker.query(context, make_step(node, AgentOperation.STATUS, depths[node.key]).call)
        code = None if outcome is None or outcome.timed_out else outcome.exit_code
        codes.append(code)
        if code not in PROMOTED and code not in UNPROMOTED:
            missing[node.key] = None if code is None else _build_failure(node, code)
        elif tree.root is not None or not _is_shared_storage(node):
            has_own_part = True
        if node.key in promotable:
            is_role_unknown |= code is None
            is_promoted |= tree.primary is not None if code is None else is_wrong_role(Role.SECONDARY, code)
    if not codes:
        return ProbeResult(is_running=tree.root is not None, is_promoted=tree.primary is not None)
    passed = [code in PROMOTED or code in UNPROMOTED for code in codes]
    if tree.phase is TreePhase.CHANGING:  # a status check can pass after an interrupted start
        passed.append(False)
    is_partial = not all(passed) and (has_own_part or None in codes or is_promoted)
    independent = {key for subtree in find_independent_subtrees(root) for key in subtree.keys}
    critical = [answer for key, answer in missing.items() if key not in independent]
    is_tolerated = is_partial and not critical and tree.phase is not TreePhase.CHANGING
    return ProbeResult(
        is_running=all(passed) and has_own_part,
        is_partial=is_partial,
        is_promoted=is_promoted,
        is_role_unknown=is_role_unknown,
        is_tolerated=is_tolerated,
        failure=next(filter(None, critical), None) if is_partial else None,
    )


def has_passive_check(node: ResourceNode) -> bool:
    """Return True if a resource may be probed again and again where the cluster must not change anything."""
    return not has_trait(node.type, Trait.REPAIRS | Trait.HOLDS_NOTHING)


def _is_shared_storage(node: ResourceNode) -> bool:
    """Return True for a mount or volume that is normally also active on nodes that do not run its service."""
    return node.type in _SHAREABLE_AGENTS and not is_single_node_resource(node.type, dict(node.parameters))


def _build_failure(node: ResourceNode, exit_code: int) -> AgentFailure:
    return AgentFailure(
        text=describe_exit(AgentOperation.STATUS, node.type, node.name, exit_code),
        action=AgentOperation.STATUS.value,
        resource_type=node.type,
        resource=node.name,
        result=describe_result(node.type, exit_code, None),
        agent_message="",
    )
