"""Starts or stops some nodes of a cluster from any of its nodes."""

from collections.abc import Collection, Sequence
from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.problem_builder import format_names, shorten_service_name
from standfast.command_line.declaration import UsageError
from standfast.command_line.predicted_losses import find_departure_losses
from standfast.conf.model import Cluster
from standfast.errors import StandfastError
from standfast.membership.votes import build_vote_table
from standfast.operations.cluster import preflight, provisioning
from standfast.operations.cluster.context import ClusterContext, ClusterResult, describe_action
from standfast.operations.cluster.start_stop import StartPlan, StopPlan, stop_running_nodes
from standfast.operations.services.standby import SetStandby
from standfast.text import describe_unknown_node, match_node_name
from standfast.wire.control.protocol import Move, Status
from standfast.wire.control.quorum_loss import describe_quorum_loss, leaving_breaks_quorum


class StartNodes(Struct, frozen=True):
    """Start these nodes, and wait until they have joined. `may_fence` consents to the fencing of stopped nodes."""

    nodes: tuple[str, ...]
    may_fence: bool = False

    def plan(self, context: ClusterContext) -> StartPlan:
        """Find the nodes that are not running, and those that their start would fence. Raises StandfastError."""
        facts = _inspect_named_nodes(context, self.nodes, "enable")
        consequence = "".join(describe_action("may fence", _find_endangered_nodes(context, facts)))
        if consequence and not self.may_fence:  # scripts do not expect a question from this command
            raise StandfastError(
                f"nothing was changed, because this {consequence}; confirm with --yes, or start all nodes with: "
                "standfast cluster start",
                code="not-confirmed",
            )
        return StartPlan(
            summary=_describe_state(facts, "online"),
            changes=tuple(describe_action("start", provisioning.list_stopped_nodes(facts))),
            consequence=consequence,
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
        status = next(
            (
                node_facts.status
                for node_facts in facts.values()
                if node_facts.status and node_facts.status.quorate
            ),
            None,
        )
        if status:
            nodes = tuple(replace(node, local=node.name in running) for node in status.nodes)
            status = replace(status, nodes=nodes)
        changes, consequence = _predict_stop(context, status, running) if status else ([], "")
        return StopPlan(
            summary=_describe_state(facts, "stopped"),
            changes=(*changes, *describe_action("stop", running)),
            consequence=consequence,
            losses=find_departure_losses(context.ask, status) if status else (),
            running=running,
            leader="",
        )

    def execute(self, context: ClusterContext, plan: StopPlan) -> ClusterResult:
        """Stop the nodes."""
        stop_running_nodes(context, plan)
        return ClusterResult(plan.summary)


def predict_startup_victims(cluster: Cluster, present: Collection[str]) -> list[str]:
    """Return the nodes that are fenced automatically if only `present` run after a cold start."""
    nodes = [node for node in cluster.nodes if node.name in present]
    nodeids = frozenset(node.nodeid for node in nodes)
    table, messaging = build_vote_table(cluster), cluster.messaging
    votes, expected = sum(node.votes for node in nodes), table.expected_votes
    if (device := messaging.voting_device) is not None:
        total = sum(node.votes for node in cluster.nodes)
        extra = total - 1 if device.votes is None else device.votes
        votes, expected = votes + extra, total + extra
    wins_tie = messaging.auto_tie_breaker and min(table.votes)[0] in nodeids
    if (
        2 * votes + wins_tie <= expected
        or messaging.wait_for_all
        or cluster.fence_daemon.clean_start
        or cluster.fence_daemon.post_join_delay_s is None
    ):
        return []
    return [node.name for node in cluster.nodes if node.nodeid not in nodeids and node.methods]


def _find_endangered_nodes(context: ClusterContext, named: preflight.Facts) -> list[str]:
    """Return the stopped nodes that would be fenced because the named nodes form a new cluster without them.

    A node that cannot be inspected gets only a warning, since it may be off or be running the cluster.
    """
    if all(facts.is_running for facts in named.values()):
        return []
    cluster, facts = context.coordinator.read_cluster(), dict(named)
    for node in sorted((node.name for node in cluster.nodes), key=context.access.is_local, reverse=True):
        with suppress(StandfastError):
            if node not in facts and context.access.list_reachable([node]):
                facts |= preflight.inspect_nodes(context, [node])
        if any(
            node_facts.in_maintenance or _has_cluster_state(node_facts.status)
            for node_facts in facts.values()
        ):
            return []  # nobody fences, or the cluster exists and knows which nodes have left it
    victims = predict_startup_victims(
        cluster, {*named, *(n for n, node_facts in facts.items() if node_facts.is_running)}
    )
    for node in victims:
        if node not in facts:
            context.reporter.warn(f"{node} cannot be reached, and may be fenced unless it runs the cluster")
    return [node for node in victims if node in facts]


def _inspect_named_nodes(context: ClusterContext, words: Sequence[str], service_verb: str) -> preflight.Facts:
    """Return the state of configured nodes. Raises UsageError for any other name, before connecting to anything."""
    cluster = context.coordinator.read_cluster()
    names, nodes = [node.name for node in cluster.nodes], set[str]()
    for word in words:
        if name := match_node_name(word, names):
            nodes.add(name)
        elif any(shorten_service_name(service.name) == word for service in cluster.rm.services):
            raise UsageError(f'{word} is a service; did you mean "standfast service {service_verb} {word}"?')
        else:
            raise UsageError(describe_unknown_node(word, names))
    context.reporter.report(f"Connecting to {', '.join(sorted(nodes))}")
    facts = preflight.inspect_nodes(context, sorted(nodes))
    preflight.refuse_problems(preflight.list_foreign_nodes(facts, cluster.name))
    return facts


def _has_cluster_state(status: Status | None) -> bool:
    """Return True if a daemon has joined a cluster, even if that has lost quorum since."""
    return status is not None and (status.quorate or status.protocol_min > 0)


def _predict_stop(context: ClusterContext, status: Status, nodes: tuple[str, ...]) -> tuple[list[str], str]:
    """Return the plan's lines for the services, and what needs confirmation."""
    if status.maintenance is not None:
        return [], ""
    if leaving_breaks_quorum(status):
        return [], "leaves the cluster without quorum, which stops all services"
    lines = {
        service.name: f"stop {shorten_service_name(service.name)} on {service.owner}"
        for service in status.services or ()
        if service.owner in nodes
    }
    with suppress(StandfastError):  # the local daemon need not run
        forecast = SetStandby(nodes=nodes, standby=True).predict(context)
        lines |= {
            move.service: _describe_move(move)
            for move in forecast.moves
            if move.source and not move.keeps_running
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
