"""Changes corosync's configuration or key beneath running services, in maintenance mode.

A marker file records the period of maintenance in which a change has begun on this node or console. The next operation
in that period brings all nodes to the coordinator's key and the newest stored cluster.conf, and ends the maintenance.
"""

import fcntl
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

from standfast.conf.checks.stack_restart import describe_stack_dependency
from standfast.conf.fencing.self_fencing import find_driver_setting
from standfast.conf.load import load_cluster
from standfast.conf.model import Cluster
from standfast.errors import RefusedError, StandfastError, UnreachableError
from standfast.linux.waiting import wait_for_no_obstacle
from standfast.operations.cluster.context import ClusterContext
from standfast.operations.cluster.maintenance import LeaveMaintenance, enter_maintenance, fetch_status
from standfast.operations.cluster.provisioning import export_files, make_daemon_check
from standfast.operations.cluster.transport import NodeAccess
from standfast.operations.config.submission import describe_refusal
from standfast.wire.control.config import ReconfigureInMaintenance, UpdateRejected
from standfast.wire.control.maintenance import DifferenceKind
from standfast.wire.control.protocol import Acknowledged, Status
from standfast.wire.remedy_names import rename_commands
from standfast.wire.steps import node_steps

JOIN_S_MAX = 300.0
POLL_S = 0.5
_APPLY_COPY = 'edit a copy of cluster.conf and run "standfast config apply --full-stop COPY"'


def check_stack_restart(status: Status, cluster: Cluster, full_stop_remedy: str = _APPLY_COPY) -> None:
    """Raise RefusedError if restarting corosync on all nodes of `cluster` would interrupt anything, or miss a node."""
    names = {node.name for node in cluster.nodes}
    if obstacle := describe_stack_dependency(cluster, [node.nodeid for node in cluster.nodes]):
        if cluster.dlm is None and all(find_driver_setting(cluster, node.nodeid) for node in cluster.nodes):
            obstacle += '; to keep them running, first run "standfast fence watchdog disable"'
        obstacle += f"; to accept the downtime, {full_stop_remedy}"
    elif status.locks is not None and status.locks.held:
        obstacle = (
            "application locks would be lost; stop their holders first (list them with: standfast lock list)"
        )
    elif absent := [
        node.name for node in status.nodes if node.name in names and not (node.manager or node.estranged)
    ]:
        obstacle = f"{', '.join(absent)} would miss it; run first: standfast cluster start"
    if obstacle:
        raise RefusedError(f"this change restarts corosync on all nodes, but {obstacle}", code="live-change")


def apply_with_stack_restart(context: ClusterContext, document: str, purpose: str) -> None:
    """Store the next cluster.conf on all members, and restart the stack on all its nodes. Raises StandfastError.

    A new node must have its files and be stopped. A removed node must have left. `purpose` reads like "adding node3".
    """
    cluster, status = load_cluster("cluster.conf", document.encode()), fetch_status(context)
    check_stack_restart(status, cluster)
    context.access.connect(node.name for node in cluster.nodes)
    with hold_maintenance(context, purpose):
        context.reporter.report(f"Storing version {cluster.config_version} on all members")
        answer = context.ask(ReconfigureInMaintenance(document))
        if not isinstance(answer, UpdateRejected):
            _restart_outdated_nodes(context)
    if not isinstance(answer, Acknowledged):
        raise RefusedError("\n".join(describe_refusal("cluster.conf", answer)), code="live-change")


def finish_interrupted_change(context: ClusterContext) -> bool:
    """Finish a live change that was interrupted here, and return whether there was one. Raises StandfastError."""
    access, marker = context.access, context.coordinator.marker
    if not marker.exists():
        return False
    with _lock_marker(marker) as file:
        if not _is_change_pending(context, file.readline()):
            marker.unlink()
            return False
        context.reporter.report("Finishing an interrupted change")
        nodes = _list_configured_nodes(context)
        access.connect(nodes)
        files = access.run_step(
            next(filter(access.is_local, nodes), nodes[0]), node_steps.ExportFiles()
        ).files
        if files is not None and files.key:
            distribute_key(access, nodes, files.key)
        _restart_outdated_nodes(context)
        _end_own_maintenance(context, is_resumed=True)
        marker.unlink()
    return True


@contextmanager
def hold_maintenance(context: ClusterContext, purpose: str) -> Iterator[None]:
    """Run a change in maintenance mode. The mode stays on after an exception, or if an operator has turned it on."""
    marker = context.coordinator.marker
    purpose += _describe_origin(context, fetch_status(context))
    resume = f"the services keep running in maintenance mode; {context.coordinator.retry_hint} to finish the change"
    with _lock_marker(marker) as file:
        context.reporter.report("Entering maintenance mode")
        enter_maintenance(context, purpose)
        if (current := fetch_status(context).maintenance) is None:
            raise RefusedError(
                "maintenance mode was turned off meanwhile; repeat the command", code="live-change"
            )
        if current.purpose not in ("", purpose):
            marker.unlink()
            raise RefusedError(
                f"another change has not finished ({rename_commands(current.purpose)}); wait for it, or repeat it there",
                code="live-change",
            )
        try:
            file.truncate()
            file.write(b"%d" % current.since_s)
            os.fsync(file)
        except OSError as error:
            raise RefusedError(f"{marker}: {error.strerror}; {resume}", code="live-change") from error
        try:
            yield
        except StandfastError as error:
            raise StandfastError(f"{error}\n{resume}", code=error.code) from error
        except KeyboardInterrupt:
            context.reporter.warn(f"interrupted; {resume}")
            raise
        _end_own_maintenance(context, is_resumed=False)
        marker.unlink()


def distribute_key(access: NodeAccess, nodes: Sequence[str], key: bytes) -> None:
    """Write a key on all nodes, and then make every running corosync use it. Raises StandfastError."""
    access.map(nodes, lambda node: access.run_step(node, node_steps.WriteKey(key)))
    for node in nodes:  # the first reloads all nodes that it can reach, and the others verify that
        access.run_step(node, node_steps.ActivateKey(node_steps.compute_key_digest(key)))


def await_status(
    context: ClusterContext,
    describe_problem: Callable[[Status], str],
    timeout_s: float,
    code: str = "live-change",
    started: Sequence[str] = (),
) -> None:
    """Wait until the local status has no problem.

    Raises StandfastError with the last problem after the timeout, or earlier if a `started` node has stopped again.
    """

    require_daemons = make_daemon_check(context, started)

    def check() -> str:
        require_daemons()
        try:
            return describe_problem(fetch_status(context))
        except UnreachableError as error:
            return str(error)

    if problem := wait_for_no_obstacle(check, timeout_s, POLL_S):
        raise StandfastError(problem, code=code)


def _list_configured_nodes(context: ClusterContext) -> list[str]:
    return [node.name for node in context.coordinator.read_cluster().nodes]


def _describe_origin(context: ClusterContext, status: Status) -> str:
    return f" from {context.coordinator.describe_origin(status)}"


def _is_change_pending(context: ClusterContext, period: bytes) -> bool:
    """Return True if the marker, which contains `period`, belongs to the current period of maintenance."""
    try:
        status = fetch_status(context)
    except UnreachableError:
        context.access.connect([node := context.coordinator.name])
        facts = context.access.run_step(node, node_steps.Inspect()).facts
        return bool(period and facts and facts.in_maintenance)
    if (current := status.maintenance) is None:
        return False
    if current.purpose:
        return current.purpose.endswith(_describe_origin(context, status))
    return period == b"%d" % current.since_s


def _restart_outdated_nodes(context: ClusterContext) -> None:
    """Stop every stack that does not run the newest stored configuration, and only then start all of them."""
    access, nodes = context.access, _list_configured_nodes(context)
    results = access.map(nodes, lambda node: access.run_step(node, node_steps.Inspect()))
    facts = {node: result.facts for node, result in results.items() if result.facts is not None}
    newest = max(node_facts.config_version for node_facts in facts.values())
    outdated = [
        node
        for node, node_facts in facts.items()
        if node_facts.status is None or node_facts.status.config_version < newest
    ]
    if outdated:
        context.reporter.report(f"Restarting corosync and the daemon on {', '.join(outdated)}")
    access.map(
        outdated,
        lambda node: access.run(
            node, "node", "stop", *(["--keep-services"] if facts[node].is_running else [])
        ),
    )
    # A new node does not know of the maintenance, so it must find the others running.
    former = [node for node in outdated if facts[node].in_maintenance]
    if former:  # the key may have been rotated since a new node received its files
        stale = [node for node in outdated if facts[node].key_digest != facts[former[0]].key_digest]
        if stale and (key := export_files(context, former[0]).key):
            access.map(stale, lambda node: access.run_step(node, node_steps.WriteKey(key)))
    for group in (former, [node for node in outdated if node not in former]):
        access.map(group, lambda node: access.run(node, "node", "start", "--no-wait", timeout_s=JOIN_S_MAX))
    context.reporter.report("Waiting for all nodes to join")
    await_status(context, _describe_missing_nodes, JOIN_S_MAX, started=nodes)


def _describe_missing_nodes(status: Status) -> str:
    missing = [
        n.name for n in status.nodes if not n.estranged and (n.victim or not n.manager or not status.synced)
    ]
    return f"{', '.join(missing)} did not join; run there: standfast doctor" if missing else ""


def _end_own_maintenance(context: ClusterContext, *, is_resumed: bool) -> None:
    maintenance = fetch_status(context).maintenance
    if maintenance is not None and not maintenance.purpose:
        context.reporter.report("Maintenance mode stays on; end it with: standfast cluster maintenance off")
        return
    plan = LeaveMaintenance().plan(context)
    # Unless the change was interrupted, a duplicate comes from an agent that reports "running" on every node.
    force = not is_resumed and all(
        difference.kind is not DifferenceKind.ABSENT for difference in plan.differences
    )
    interrupts = any(not action.startswith("start ") for action in plan.actions)
    must_ask = interrupts or (is_resumed and bool(plan.differences))
    try:
        leave = LeaveMaintenance(force=force)
        leave.accept(plan, context.confirm if must_ask else None)
        leave.execute(context, plan)
    except StandfastError as error:
        if error.code == "in-maintenance":
            enter_maintenance(context)  # the change is complete, so the mode passes to the operator
        raise


@contextmanager
def _lock_marker(marker: Path) -> Iterator[BinaryIO]:
    try:
        descriptor = os.open(marker, os.O_RDWR | os.O_CREAT, 0o600)
    except OSError as error:
        raise RefusedError(
            f"{marker}: {error.strerror}; run as root, and check the disk", code="live-change"
        ) from error
    with os.fdopen(descriptor, "r+b", buffering=0) as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            raise RefusedError(
                "another change is in progress on this node; wait for it", code="live-change"
            ) from error
        yield file
