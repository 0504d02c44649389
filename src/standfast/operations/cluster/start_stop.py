"""Starts or stops all nodes together."""

import time
from collections.abc import Collection
from contextlib import suppress

from msgspec import Struct

from standfast.command_line.declaration import UsageError
from standfast.command_line.predicted_losses import list_full_stop_losses
from standfast.conf.instances import get_configured_name
from standfast.conf.model import Cluster, is_fencing_required
from standfast.errors import RefusedError, StandfastError, UnreachableError
from standfast.linux.waiting import pause
from standfast.operations.cluster import preflight, provisioning
from standfast.operations.cluster.context import ClusterContext, ClusterPlan, ClusterResult, describe_action
from standfast.wire.control.full_stop import CancelFullStop, FullStop, StopPhase
from standfast.wire.control.protocol import Failure, Status
from standfast.wire.health import RemedyOperation
from standfast.wire.node_maintenance import list_nodes_in_maintenance
from standfast.wire.reasons import LAST_SEEN_STOPPING, ReasonCode
from standfast.wire.steps.node_steps import AskDaemon, StopAllMembers


class StartPlan(ClusterPlan, frozen=True, kw_only=True):
    """The state of the nodes that are to run."""

    facts: preflight.Facts


class StopPlan(ClusterPlan, frozen=True, kw_only=True):
    """The nodes to stop. `leader` is the member that first stops the services in order, or "" if none can or should."""

    running: tuple[str, ...]
    leader: str


class StartCluster(Struct, frozen=True, kw_only=True):
    """Start all nodes at the same time, except those of `without`, which are down."""

    without: tuple[str, ...] = ()

    def plan(self, context: ClusterContext) -> StartPlan:
        """Check that all nodes have the files of this cluster."""
        cluster = context.coordinator.read_cluster()
        facts = inspect_cluster(context, cluster, self.without)
        newest = max(facts.values(), key=lambda found: (found.cluster == cluster.name, found.config_version))
        preflight.refuse_problems(preflight.list_foreign_nodes(facts, cluster.name, newest.key_digest))
        preflight.refuse_problems(
            f"{node}: it has no cluster.conf; start with --without {node}, then run: standfast node replace {node}"
            for node, found in facts.items()
            if not found.has_conf
        )
        if all(found.in_maintenance for found in facts.values()):
            context.reporter.warn(
                "maintenance mode is on, so no service is started or recovered; "
                "end it with: standfast cluster maintenance off"
            )
        stopped, changes = provisioning.list_stopped_nodes(facts), []
        if stops := _index_full_stops(facts):
            if any(stop.can_cancel for stop in stops.values()):
                changes = ["cancel the stop of the cluster"]
            else:
                stopped, changes = list(facts), ["wait for the stop of the cluster"]
        elif any(found.status and _awaits_cluster_start(found.status) for found in facts.values()):
            changes = ["cancel the stop of the cluster"]
        may_fence = is_fencing_required(cluster) or any(node.methods for node in cluster.nodes)
        return StartPlan(
            summary=f"Cluster {cluster.name} is running on {', '.join(facts)}",
            changes=(*changes, *describe_action("start", stopped)),
            consequence="".join(describe_action("may fence", self.without if may_fence else ())),
            members=tuple(facts),
            facts=facts,
        )

    def execute(self, context: ClusterContext, plan: StartPlan) -> ClusterResult:
        """End a full stop that is under way, start the nodes, and wait until they have joined."""
        provisioning.start_nodes(context, _end_full_stop(context, plan.facts))
        if self.without and len(plan.facts) == 1:
            _end_interrupted_stop(context, *plan.facts)
        return ClusterResult(plan.summary)


class StopCluster(Struct, frozen=True, kw_only=True):
    """Stop all services in dependency order, and then all nodes except those of `without`, which are down."""

    without: tuple[str, ...] = ()

    def plan(self, context: ClusterContext) -> StopPlan:
        """Find the running nodes and services."""
        cluster = context.coordinator.read_cluster()
        return plan_stop(context, cluster.name, inspect_cluster(context, cluster, self.without))

    def execute(self, context: ClusterContext, plan: StopPlan) -> ClusterResult:
        """Stop the services and the nodes."""
        stop_services(context, plan)
        stop_running_nodes(context, plan)
        return ClusterResult(plan.summary)


def _index_full_stops(facts: preflight.Facts) -> dict[str, FullStop]:
    return {node: f.status.full_stop for node, f in facts.items() if f.status and f.status.full_stop}


def _end_full_stop(context: ClusterContext, facts: preflight.Facts) -> preflight.Facts:
    """Cancel a full stop, or else let it complete, and return the new state of the nodes. Raises StandfastError."""
    deadline, shown = time.monotonic() + context.timeout_s, ""
    while stops := _index_full_stops(facts):
        quorate = [node for node in stops if (status := facts[node].status) and status.quorate]
        node = (quorate or list(stops))[0]
        stop = stops[node]
        if time.monotonic() >= deadline:
            raise StandfastError(
                f"timed out after {context.timeout_s} s, while the cluster is being stopped: {stop.detail}; "
                f'run "standfast status" on {node}, or raise --timeout',
                code="step-failed",
            )
        if stop.can_cancel and quorate:
            _cancel_full_stop(context, node)
        elif stop.phase == StopPhase.FAILED and quorate:
            _stop_all_members(context, node)
        elif (
            not quorate and stop.phase != StopPhase.LEAVING and not all(f.is_running for f in facts.values())
        ):
            provisioning.launch_nodes(context, facts)  # only a quorate cluster can end its stop
        elif stop.detail != shown:
            shown = stop.detail
            context.reporter.report(f"Waiting: {shown}")
        pause(provisioning.POLL_S)
        facts = preflight.inspect_nodes(context, facts)
        if not _index_full_stops(facts):  # a node that has left may still be ending its corosync
            provisioning.stop_nodes(
                context,
                [
                    stopped_node
                    for stopped_node in stops
                    if facts[stopped_node].status is None and not stop.can_cancel
                ],
            )
    return facts


def _end_interrupted_stop(context: ClusterContext, node: str) -> None:
    """Let a lone node fence the absent ones, although it went down during a full stop. Raises StandfastError."""
    status = preflight.inspect_nodes(context, [node])[node].status
    if status is not None and _awaits_cluster_start(status):
        _cancel_full_stop(context, node)


def _awaits_cluster_start(status: Status) -> bool:
    """Return True if a node went down during a full stop, and has started alone."""
    return any(
        fencing.cause == str(LAST_SEEN_STOPPING)
        or (fencing.remedy is not None and fencing.remedy.operation == RemedyOperation.START_CLUSTER)
        for node in status.nodes
        if (fencing := node.fencing)
    )


def _is_idle_and_deferring(status: Status) -> bool:
    """Return True if a lone node runs nothing and defers fencing. It refuses a full stop, but can leave."""
    local = {node.name for node in status.nodes if node.local}
    return not any(service.owner in local for service in status.services or ()) and (
        _awaits_cluster_start(status) or any(node.fencing and node.fencing.remedy for node in status.nodes)
    )


def _cancel_full_stop(context: ClusterContext, node: str) -> None:
    """Cancel the full stop, unless the nodes have begun to leave meanwhile. Raises StandfastError."""
    context.reporter.report("Cancelling the stop: probing the stopped services on all nodes")
    try:
        answer = context.access.run_step(
            node, AskDaemon(CancelFullStop(), context.timeout_s), timeout_s=None
        ).answer
        if isinstance(answer, Failure):
            raise RefusedError(f"{node}: {answer.text}", code="request-failed")
    except StandfastError:
        if any(
            stop.can_cancel for stop in _index_full_stops(preflight.inspect_nodes(context, [node])).values()
        ):
            raise


def _stop_all_members(context: ClusterContext, leader: str) -> None:
    context.access.map(
        [leader],
        lambda node: context.access.run_step(node, StopAllMembers(), timeout_s=None),
        provisioning.make_stop_reporter(context, [leader]),
    )


def inspect_cluster(context: ClusterContext, cluster: Cluster, without: Collection[str]) -> preflight.Facts:
    """Return the state of all nodes but those of `without`. Raises StandfastError if one is unreachable."""
    nodes = list_nodes_except(cluster, without)
    context.reporter.report(f"Connecting to {', '.join(nodes)}")
    if errors := context.access.try_connect(nodes):
        options = " ".join(f"--without {node}" for node in errors)
        lines = (*errors.values(), f"nothing was changed; to continue anyway, add: {options}")
        raise UnreachableError("\n".join(lines), code="node-access")
    return preflight.inspect_nodes(context, nodes)


def list_nodes_except(cluster: Cluster, without: Collection[str]) -> list[str]:
    """Return the other nodes of the cluster. Raises UsageError if a name is unknown, or if no node remains."""
    names = {node.name.lower(): node.name for node in cluster.nodes}
    skipped = {name.lower() for name in without}
    if not skipped < names.keys():
        raise UsageError(f"--without takes some, but not all, of the nodes: {', '.join(names.values())}")
    return [name for key, name in names.items() if key not in skipped]


def plan_stop(context: ClusterContext, cluster: str, facts: preflight.Facts) -> StopPlan:
    """Return the plan that stops these nodes, which must include all members. Raises StandfastError."""
    preflight.refuse_problems(
        preflight.list_foreign_nodes({n: f for n, f in facts.items() if f.cluster}, cluster)
    )
    running = tuple(node for node, found in facts.items() if found.is_running or found.has_corosync)
    preflight.refuse_problems(
        f'{node}: its daemon does not respond; try again, or run "standfast node stop --force" there'
        for node, found in facts.items()
        if found.is_running and found.status is None
    )
    quorate = {
        node: found.status
        for node, found in facts.items()
        if found.status and found.status.quorate and not _is_idle_and_deferring(found.status)
    }
    leader = min(
        quorate, key=lambda node: (not quorate[node].synced, not context.access.is_local(node)), default=""
    )
    stops_services = bool(leader) and quorate[leader].maintenance is None
    services = (
        [service for service in quorate[leader].services or () if service.owner] if stops_services else []
    )
    if stops_services:
        preflight.refuse_problems(
            f"{node.name}: it is left out, but is a member and would stop too; include it, or stop single nodes with: "
            "standfast node stop"
            for node in quorate[leader].nodes
            if node.manager and node.name not in facts
        )
        preflight.refuse_problems(_describe_frozen_services(quorate[leader]))
    losses = list_full_stop_losses(quorate[leader]) if stops_services else ()
    keeps_services = not stops_services and any(found.in_maintenance for found in facts.values())
    note = "; services keep running in maintenance mode" if keeps_services else ""
    return StopPlan(
        summary=f"Cluster {cluster} is stopped on {', '.join(facts)}{note}",
        changes=(
            *(f"stop {service.name} on {service.owner}" for service in services),
            *describe_action("stop", running),
        ),
        consequence="stops all services" if services else "",
        losses=losses,
        running=running,
        leader=leader if stops_services else "",
    )


def _describe_frozen_services(status: Status) -> list[str]:
    """Return a line with its remedy for each running service that the cluster must not stop."""
    in_maintenance = list_nodes_in_maintenance(status)
    frozen = [service for service in status.services or () if service.frozen and service.owner]
    if nodes := sorted(in_maintenance.intersection(service.owner for service in frozen)):
        return [
            f"{node}: its services are frozen; run first: standfast node maintenance off {node}"
            for node in nodes
        ]
    names = dict.fromkeys(get_configured_name(service.name) for service in frozen)
    return [str(ReasonCode.SERVICE_FROZEN(service=name)) for name in names]


def stop_services(context: ClusterContext, plan: StopPlan) -> None:
    """Stop all services where they run, in dependency order. Raises StandfastError."""
    if plan.leader:
        context.reporter.report(
            "Stopping the services in dependency order; this continues if you interrupt it"
        )
        try:
            _stop_all_members(context, plan.leader)
        except KeyboardInterrupt as interrupt:
            interrupt.add_note("the cluster keeps stopping; to run it again: standfast cluster start")
            raise


def stop_running_nodes(context: ClusterContext, plan: StopPlan) -> None:
    """Stop the daemon and corosync on the running nodes. Raises StandfastError."""
    if not plan.running:
        return
    context.reporter.report(f"Stopping {', '.join(plan.running)}")
    if plan.leader:
        # This fails on a node that has restarted, or took no part in the full stop.
        with suppress(StandfastError):
            provisioning.stop_nodes(context, plan.running, "--if-leaving")
            return
        if _has_restarted(context, plan.leader):
            raise StandfastError(
                "the cluster was started again meanwhile; to stop it, run: standfast cluster stop",
                code="step-failed",
            )
    provisioning.stop_nodes(context, plan.running)


def _has_restarted(context: ClusterContext, node: str) -> bool:
    """Return True if a node that has left in a full stop runs a new daemon."""
    status = preflight.inspect_nodes(context, [node])[node].status
    return (
        status is not None and status.full_stop is None and not (status.election and status.election.leaving)
    )
