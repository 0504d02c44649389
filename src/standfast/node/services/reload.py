"""Reloads or restarts servers on this node while their service stays started. Only a status check fails the service."""

from msgspec.structs import replace

from standfast.cluster.participant import Participant, compute_permission
from standfast.conf.agent_traits import Trait, has_trait
from standfast.conf.instances import get_configured_name
from standfast.ids import ServiceName
from standfast.node.agents.executor import AgentOutcome
from standfast.node.agents.output import extract_last_line
from standfast.node.services.all_services import LocalServiceManager
from standfast.resources.agent_call import UNIMPLEMENTED, AgentOperation, describe_result, find_action
from standfast.resources.builtin import DECLARATIONS
from standfast.resources.order import start_order
from standfast.resources.resource import ResourceNode, iter_subtree
from standfast.resources.roles import list_promotable
from standfast.resources.walk import RunAgent, make_step
from standfast.services.state.record import ServiceState
from standfast.wire.control.reload import (
    RELOAD_S_MAX,
    RESTART_S_MAX,
    ReloadOutcome,
    ReloadServers,
    ResourceReload,
    RestartPrimary,
    RestartResource,
    ServersReloaded,
)
from standfast.wire.health import decode_agent_message

_ACTION = AgentOperation.RELOAD_SERVER
_BUSY = ServersReloaded(error="another operation is in progress; repeat the command after: standfast wait")


async def reload_servers(
    services: LocalServiceManager, participant: Participant, call: ReloadServers | RestartPrimary
) -> ServersReloaded:
    """Reload the started resources in start order, up to the first failure, or restart a primary or a resource."""
    if refusal := _explain_refusal(participant, call.service):
        return ServersReloaded(error=f"{refusal}; see: standfast status")
    if isinstance(call, RestartPrimary):
        return await _restart_primary(services, call.service)
    if isinstance(call, RestartResource):
        return await _restart_resource(services, call)
    runner, tree = services.get_runner(call.service), services.definitions.get_tree(call.service)
    # A running tree that an earlier release has stored does not have the action.
    configured = iter_subtree(tree.root) if tree is not None and tree.root is not None else ()
    reloadable = {node.type for node in configured if find_action(node, _ACTION)}
    results = []
    with runner.permit_side_calls(RELOAD_S_MAX) as context:
        if context is None:
            return _BUSY
        for node in filter(runner.tree.has_started, start_order(context.root)):
            name, agent_call = f"{node.type}:{node.name}", make_step(node, _ACTION).call
            if node.type not in reloadable:
                results += [ResourceReload(name, ReloadOutcome.UNSUPPORTED)] if _may_be_server(node) else []
            elif node.type == "process" and not dict(node.parameters).get("reload_signal"):
                results.append(ResourceReload(name, ReloadOutcome.UNSUPPORTED, "it has no reload_signal"))
            elif call.plan:
                results.append(ResourceReload(name, ReloadOutcome.PLANNED))
            else:
                result = ResourceReload(
                    name,
                    *_judge_outcome(
                        agent_call, await runner.run_side_call(context, agent_call), RELOAD_S_MAX
                    ),
                )
                results.append(result)
                if result.outcome is ReloadOutcome.FAILED:
                    service = get_configured_name(call.service).removeprefix("service:")
                    error = f"the reload of {name} failed; fix the cause, and repeat: standfast service reload {service}"
                    return ServersReloaded(tuple(results), error)
    return ServersReloaded(tuple(results))


async def _restart_primary(services: LocalServiceManager, copy: ServiceName) -> ServersReloaded:
    runner = services.get_copy_runner(get_configured_name(copy))
    with runner.permit_side_calls(RESTART_S_MAX) as context:
        if context is None:
            return _BUSY
        for node in list_promotable(context.root):
            # A running tree that an earlier release has stored does not declare the action.
            call = make_step(node, AgentOperation.RESTART_SERVER).call
            outcome = await runner.restart_server(context, replace(call, timeout_s=int(RESTART_S_MAX)))
            result, text = _judge_outcome(call, outcome, RESTART_S_MAX)
            if result is not ReloadOutcome.RELOADED:
                return ServersReloaded(error=text)
    return ServersReloaded()


async def _restart_resource(services: LocalServiceManager, call: RestartResource) -> ServersReloaded:
    runner = services.get_runner(call.service)
    if (root := runner.tree.root) is None:
        return _BUSY
    resources = {f"{node.type}:{node.name}": node for node in start_order(root)[1:]}
    wanted = call.resource.replace(":", ".", 2) if call.resource.startswith("ocf:") else call.resource
    names = [name for name, node in resources.items() if wanted in (name, node.name, node.type)]
    if len(names) != 1:
        problem = "matches several resources" if names else "is not one of its resources"
        return ServersReloaded(
            error=f'"{call.resource}" {problem}; choose one of {", ".join(names or resources)}'
        )
    top, service = resources[names[0]], get_configured_name(call.service).removeprefix("service:")
    if not runner.tree.has_started(top):
        return ServersReloaded(
            error=f"{names[0]} is stopped; start it with: standfast service repair {service}"
        )
    if not _can_restart_alone(top, root):
        return ServersReloaded(
            error=f"{names[0]} cannot be restarted alone; use: standfast service restart {service}"
        )
    subtree = [f"{node.type}:{node.name}" for node in start_order(top) if runner.tree.has_started(node)]
    if call.plan:
        return ServersReloaded(tuple(ResourceReload(name, ReloadOutcome.PLANNED) for name in subtree))
    if (outcome := await runner.restart_subtree(top)) is None:
        return _BUSY
    if not outcome.ok:
        failed = ResourceReload(names[0], ReloadOutcome.FAILED, outcome.text)
        return ServersReloaded((failed,), "its recovery policy now applies; see: standfast status")
    return ServersReloaded(tuple(ResourceReload(name, ReloadOutcome.RELOADED) for name in subtree))


def _can_restart_alone(top: ResourceNode, root: ResourceNode) -> bool:
    """Return False for a disk or an address, which resources outside its subtree use, and for a copy that has a role."""
    agent, promotable = DECLARATIONS.get(top.type), list_promotable(root)
    return (
        (agent is None or agent.is_auxiliary or _may_be_server(top))
        and not has_trait(top.type, Trait.STORAGE | Trait.WRITES_NOTHING)
        and not any(node in promotable for node in iter_subtree(top))
    )


def _explain_refusal(participant: Participant, service: ServiceName) -> str:
    state = participant.session.state
    if state is not None and state.maintenance is not None:
        return "the cluster is in maintenance mode"
    if state is None or not compute_permission(participant).may_act:
        return "the node is not an active member"
    record = state.service(service)
    if (
        record is None
        or record.owner != participant.session.me.nodeid
        or record.state is not ServiceState.STARTED
    ):
        return "it is not running there"
    return "it is frozen" if record.frozen else ""


def _may_be_server(node: ResourceNode) -> bool:
    """Return True if an operator may expect a reload to reach the resource, unlike a disk or an address."""
    agent = DECLARATIONS.get(node.type)
    return agent is None or (agent.module.startswith(("servers.", "guests.")) and not agent.is_auxiliary)


def _judge_outcome(call: RunAgent, outcome: AgentOutcome | None, limit_s: float) -> tuple[ReloadOutcome, str]:
    if outcome is None or outcome.cancelled:
        return (
            ReloadOutcome.FAILED,
            f"a recovery or another operation interrupted it, or it took over {limit_s:.0f} s; see: standfast status",
        )
    if outcome.timed_out:
        return ReloadOutcome.FAILED, f"the agent {describe_result(call.agent, None, call.timeout_s)}"
    if outcome.exit_code == 0:
        return ReloadOutcome.RELOADED, "; ".join(
            decode_agent_message(warning).text for warning in outcome.warnings
        )
    text = extract_last_line(outcome.output).removeprefix(f"{call.agent}:{call.name}: ")
    if outcome.exit_code == UNIMPLEMENTED:
        return ReloadOutcome.UNSUPPORTED, text
    return ReloadOutcome.FAILED, text or f"the agent {describe_result(call.agent, outcome.exit_code, None)}"
