"""Builds a cluster's `ClusterPicture`, including its problems, from the reports of its nodes.

Pure.
"""

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from standfast.alerting.status_problems import (
    describe_node_state,
    sort_problems_by_severity,
)
from standfast.console.cluster_picture import ClusterPicture, NodePicture
from standfast.console.status_source import SILENT_MS, NodeObservation, choose_status_source
from standfast.wire.control.fencing import FenceReport
from standfast.wire.control.protocol import NodeStatus, Status
from standfast.wire.health import (
    Place,
    Problem,
    ProblemKind,
    Remedy,
    RemedyOperation,
    ServiceCondition,
    Severity,
)
from standfast.wire.management.ricci import Daemon

CLOCK_MS_MAX = 60_000  # tolerated clock skew between a node and the console
_NOT_REPORTING = "is not reporting to the console"


def build_cluster_status_view(
    cluster: str,
    name: str,
    heard: Sequence[NodeObservation],
    fencing: FenceReport | None,
    now_ms: int,
    *,
    last: Status | None = None,
) -> ClusterPicture:
    """Build the displayed status of a cluster. `heard` holds its paired nodes, and `now_ms` is Unix time.

    `cluster` is the cluster's id and `name` its last known name. `last` is the latest status that listed the services.
    """
    speaker = choose_status_source(heard, now_ms)
    status = None if speaker is None else speaker.status
    if status is not None:
        status = status if _is_status_current(heard, now_ms) else _mark_services_unknown(status)
    by_name = {node.name: node for node in heard}
    # A node that was removed from cluster.conf is listed only while it is online or awaits fencing.
    known = [
        node for node in (status.nodes if status else ()) if node.online or node.victim or not node.estranged
    ]
    others = sorted(set(by_name) - {node.name for node in known})
    nodes = (
        *(_build_member_view(node, status, by_name.get(node.name), now_ms) for node in known),
        *(_build_non_member_view(by_name[other], now_ms) for other in others),
    )
    return ClusterPicture(
        id=cluster,
        name=name if status is None else status.cluster,
        problems=_list_problems(status, heard, now_ms, last),
        nodes=nodes,
        services=() if status is None else status.services or (),
        quorate=status is not None and status.quorate,
        config_version=_config_version(status, heard),
        spokesman="" if speaker is None else speaker.name,
        status=status,
        fencing=fencing,
        seen_ms=0 if speaker is None else speaker.heard_ms,
    )


def is_console_problem(key: str) -> bool:
    """Return True for the key of a problem with the console's own connections, which no node can report."""
    return key.partition(":")[0] == "console"


def _mark_services_unknown(status: Status) -> Status:
    """Return a status that no node confirms any longer, without its claims about what is running."""
    if status.services is None:
        return status
    unknown = ServiceCondition.UNKNOWN.value
    return replace(
        status,
        services=tuple(replace(row, condition=unknown) for row in status.services),
        clones=tuple(replace(row, condition=unknown, copies=(), primaries=()) for row in status.clones),
    )


def _is_status_current(heard: Sequence[NodeObservation], now_ms: int) -> bool:
    return any(node.status is not None and now_ms - node.heard_ms <= SILENT_MS for node in heard)


def _build_member_view(
    node: NodeStatus, status: Status | None, heard: NodeObservation | None, now_ms: int
) -> NodePicture:
    """Return a node that the cluster knows; `heard` is None for one that is not paired."""
    services = () if status is None else status.services or ()
    own = None if heard is None else heard.status
    daemon = _get_daemon_state(heard, now_ms)
    return NodePicture(
        name=node.name,
        nodeid=node.nodeid,
        state=describe_node_state(node, quorate=status is not None and status.quorate),
        condition=node.condition,
        note=node.note or (heard.fault if heard else ""),
        daemon=daemon,
        load=heard.report.load if daemon and heard and heard.report else None,
        services=tuple(
            row.name
            for row in services
            if row.owner == node.name and row.condition != ServiceCondition.WAITING
        ),
        addresses=node.membership.addresses,
        release=node.release,
        decides=node.decides,
        hears=() if own is None else tuple(other.name for other in own.nodes if other.online),
        heard_ms=0 if heard is None else heard.heard_ms,
    )


def _build_non_member_view(heard: NodeObservation, now_ms: int) -> NodePicture:
    """Describe a paired node that is missing from the cluster status, for example because no node reports one."""
    report = heard.report
    daemon = _get_daemon_state(heard, now_ms)
    return NodePicture(
        name=heard.name,
        nodeid=0,
        state="no answer" if daemon is None else "down" if daemon is Daemon.DOWN else "not a member",
        note=heard.fault or (report.because if report else ""),
        daemon=daemon,
        load=report.load if daemon and report else None,
        heard_ms=heard.heard_ms,
    )


def _get_daemon_state(heard: NodeObservation | None, now_ms: int) -> Daemon | None:
    if heard is None or heard.report is None or heard.fault or now_ms - heard.heard_ms > SILENT_MS:
        return None
    return heard.report.daemon


def _config_version(status: Status | None, heard: Sequence[NodeObservation]) -> int:
    if status is not None:
        return status.config_version
    return max((node.report.config_version for node in heard if node.report), default=0)


def _list_problems(
    status: Status | None, heard: Sequence[NodeObservation], now_ms: int, last: Status | None
) -> tuple[Problem, ...]:
    """Return the problems that the cluster reports, and those that only the console can detect."""
    found = [] if _is_status_current(heard, now_ms) else [*_find_missing_status_problems(status, heard, last)]
    if status is not None:
        found += status.problems or ()
        found += _find_connection_problems(status, heard, now_ms)
    return sort_problems_by_severity(found)


def _is_stopped_on_request(heard: Sequence[NodeObservation], last: Status | None) -> bool:
    """Return True if every paired node was stopped on request, and no service was last seen on an unpaired one."""
    paired = {node.name for node in heard}
    owners = {row.owner for row in (last and last.services) or () if row.owner}
    return owners <= paired and all(node.report and node.report.is_planned_stop for node in heard)


def _find_missing_status_problems(
    status: Status | None, heard: Sequence[NodeObservation], last: Status | None
) -> Iterator[Problem]:
    """Yield the reasons why the cluster status is missing or stale."""
    down = [node for node in heard if node.report and not node.fault and node.report.daemon is Daemon.DOWN]
    if down and status is None:
        is_planned = _is_stopped_on_request(heard, last)
        for node in down:
            cause = (node.report and node.report.because) or "its daemon is down"
            cause = "it was stopped on request" if is_planned else cause
            yield replace(
                _build_node_problem(node.name, "node", Severity.DOWN, "has not joined the cluster", cause),
                kind=ProblemKind.NODE_OFFLINE.value,
                planned=is_planned,
                cure=("standfast", "node", "start"),
                cure_node=node.name,
                remedy=Remedy(RemedyOperation.START_NODE.value, node=node.name),
            )
        return
    faults = "; ".join(dict.fromkeys(node.fault for node in heard if node.fault))
    state = "no node is responding (showing the last known state)" if status else "no node is responding"
    yield Problem(
        severity=Severity.DOWN,
        text=f"{state}: {faults}" if faults else state,
        place=Place("nodes"),
        key="console",
        state=state,
        cause=faults,
    )


def _find_connection_problems(
    status: Status, heard: Sequence[NodeObservation], now_ms: int
) -> Iterator[Problem]:
    """Yield the problems with the connections between the console and the nodes, unless another one explains them."""
    absent = {node.name for node in status.nodes if not node.online}
    for node in heard:
        if node.fault_code in {"node-certificate", "ricci-not-paired"} and node.fault:
            yield _build_node_problem(node.name, "console", Severity.DANGER, _NOT_REPORTING, node.fault)
        elif node.fault:
            if node.name not in absent and _is_status_current(heard, now_ms):
                yield _build_node_problem(node.name, "console", Severity.HINT, _NOT_REPORTING, node.fault)
        elif node.report is None or now_ms - node.heard_ms > SILENT_MS:
            continue
        elif abs(ahead_ms := node.report.time_ms - node.heard_ms) > CLOCK_MS_MAX:
            skew = f"{abs(ahead_ms) // 1000} s {'ahead of' if ahead_ms > 0 else 'behind'} the console's"
            advice = "synchronize both with chrony"
            problem = _build_node_problem(node.name, "clock", Severity.HINT, f"its clock is {skew}", "")
            yield replace(problem, text=f"the clock of {node.name} is {skew}; {advice}", advice=advice)
    if len(status.nodes) > 1 and len(heard) == 1:
        state, advice = (
            f"the console loses access to this cluster if {heard[0].name} fails",
            "pair a second node",
        )
        yield Problem(
            severity=Severity.HINT,
            text=f"{state}; {advice}",
            place=Place("nodes"),
            key="console-pairing",
            state=state,
            advice=advice,
        )


def _build_node_problem(node: str, topic: str, severity: Severity, predicate: str, cause: str) -> Problem:
    return Problem(
        severity=severity,
        text=f"{node} {predicate}: {cause}",
        place=Place("nodes", node),
        key=f"{topic}:{node}",
        subject=node,
        subjects=(node,),
        state=predicate.removeprefix("is "),
        cause=cause,
        node=node,
    )
