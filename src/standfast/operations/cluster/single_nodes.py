"""Starts or stops some nodes of a cluster from any of its nodes."""

from collections.abc import Collection, Sequence
from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.problem_builder import format_names, shorten_service_name
from standfast.command_line.declaration import UsageError
from standfast.errors import StandfastError
from standfast.operations.cluster import preflight, provisioning
from standfast.operations.cluster.context import ClusterContext, ClusterResult, describe_action
from standfast.operations.cluster.start_stop import StartPlan, StopPlan, stop_running_nodes
from standfast.operations.services.standby import SetStandby
from standfast.text import describe_unknown_node, match_node_name
from standfast.wire.control.protocol import Move, Status
from standfast.wire.control.quorum_loss import describe_quorum_loss, leaving_breaks_quorum


class StartNodes(Struct, frozen=True):
    """Start these nodes, and wait until they have joined."""

    nodes: tuple[str, ...]

    def plan(self, context: ClusterContext) -> StartPlan:
        """Find the nodes that are not running."""
        facts = _inspect_named_nodes(context, self.nodes, "enable")
        return StartPlan(
            summary=_describe_state(facts, "online"),
            changes=tuple(describe_action("start", provisioning.list_stopped_nodes(facts))),
            members=tuple(facts),
            facts=facts,
        )

    def execute(self, context: ClusterContext, plan: StartPlan) -> ClusterResult:
        """Start the nodes."""
        provisioning.start_nodes(context, plan.facts)
        return ClusterResult(plan.summary)


class StopNodes(Struct, frozen=True):
    """Move the services off these nodes, and stop the nodes."""

    nodes: tuple[str, ...]

    def plan(self, context: ClusterContext) -> StopPlan:
        """Predict the effects on the services and on quorum."""
        facts = _inspect_named_nodes(context, self.nodes, "disable")
        running = tuple(node for node, found in facts.items() if found.is_running or found.has_corosync)
        status = next((one.status for one in facts.values() if one.status and one.status.quorate), None)
        changes, consequence = _predict_stop(context, status, running) if status else ([], "")
        return StopPlan(
            summary=_describe_state(facts, "stopped"),
            changes=(*changes, *describe_action("stop", running)),
            consequence=consequence,
            running=running,
            leader="",
        )

    def execute(self, context: ClusterContext, plan: StopPlan) -> ClusterResult:
        """Stop the nodes."""
        stop_running_nodes(context, plan)
        return ClusterResult(plan.summary)


def _inspect_named_nodes(context: ClusterContext, words: Sequence[str], service_verb: str) -> preflight.Facts:
    """Return the state of configured nodes. Raises UsageError for any other name, before connecting to anything."""
    cluster = context.coordinator.read_cluster()
    names, nodes = [node.name for node in cluster.nodes], set[str]()
    for word in words:
        if name := match_node_name(word, names):
            nodes.add(name)
        elif any(shorten_service_name(one.name) == word for one in cluster.rm.services):
            raise UsageError(f'{word} is a service; did you mean "standfast service {service_verb} {word}"?')
        else:
            raise UsageError(describe_unknown_node(word, names))
    context.reporter.report(f"Connecting to {', '.join(sorted(nodes))}")
    facts = preflight.inspect_nodes(context, sorted(nodes))
    preflight.refuse_problems(preflight.list_foreign_nodes(facts, cluster.name))
    return facts


def _predict_stop(context: ClusterContext, status: Status, nodes: tuple[str, ...]) -> tuple[list[str], str]:
    """Return the plan's lines for the services, and what needs confirmation."""
    if status.maintenance is not None:
        return [], ""
    status = replace(status, nodes=tuple(replace(one, local=one.name in nodes) for one in status.nodes))
    if leaving_breaks_quorum(status):
        return [], "leaves the cluster without quorum, which stops all services"
    lines = {
        one.name: f"stop {shorten_service_name(one.name)} on {one.owner}"
        for one in status.services or ()
        if one.owner in nodes
    }
    with suppress(StandfastError):  # the local daemon need not run
        forecast = SetStandby(nodes=nodes, standby=True).plan(context).forecast
        lines |= {
            one.service: _describe_move(one) for one in forecast.moves if one.source and not one.keeps_running
        }
        for objection in forecast.objections:
            context.reporter.warn(objection.describe(" or ".join(nodes)))
    if describe_quorum_loss(status):
        return list(lines.values()), "leaves too few nodes with a working disk, so no service can start"
    return list(lines.values()), f"interrupts {format_names(list(lines))}" if lines else ""


def _describe_move(move: Move) -> str:
    name = shorten_service_name(move.service)
    if move.target in (None, move.source):
        return f"{'restart' if move.target else 'stop'} {name} on {move.source}"
    return f"move {name} from {move.source} to {move.target}"


def _describe_state(nodes: Collection[str], state: str) -> str:
    return f"{', '.join(nodes)} {'is' if len(nodes) == 1 else 'are'} {state}"
