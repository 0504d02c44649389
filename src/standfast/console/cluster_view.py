"""Builds a cluster's `ClusterPicture`, including its problems, from the reports of its nodes.

Pure.
"""

from collections.abc import Iterator, Sequence

from standfast.alerting.status_problems import (
    describe_node_state,
    find_status_problems,
    sort_problems_by_severity,
)
from standfast.console.cluster_picture import ClusterPicture, NodePicture
from standfast.console.status_source import SILENT_MS, NodeObservation, choose_status_source
from standfast.wire.control import NodeStatus, Status
from standfast.wire.fencing import FenceReport
from standfast.wire.health import Place, Problem, Severity
from standfast.wire.ricci import Daemon

CLOCK_MS_MAX = 60_000  # tolerated clock skew between a node and the console


def build_cluster_status_view(
    cluster: str, name: str, heard: Sequence[NodeObservation], fencing: FenceReport | None, now_ms: int
) -> ClusterPicture:
    """Build the displayed status of a cluster. `heard` holds its paired nodes, and `now_ms` is Unix time.

    `cluster` is the cluster's id and `name` its last known name.
    """
    speaker = choose_status_source(heard, now_ms)
    status = None if speaker is None else speaker.status
    by_name = {node.name: node for node in heard}
    # A node that was removed from cluster.conf is listed only while it is online or awaits fencing.
    known = [one for one in (status.nodes if status else ()) if one.online or one.victim or not one.estranged]
    others = sorted(set(by_name) - {node.name for node in known})
    nodes = (
        *(_build_member_view(node, status, by_name.get(node.name), now_ms) for node in known),
        *(_build_non_member_view(by_name[other], now_ms) for other in others),
    )
    return ClusterPicture(
        id=cluster,
        name=name if status is None else status.cluster,
        problems=list_problems(status, tuple(heard), fencing, now_ms),
        nodes=nodes,
        services=() if status is None else status.services or (),
        quorate=status is not None and status.quorate,
        config_version=_config_version(status, heard),
        spokesman="" if speaker is None else speaker.name,
        status=status,
        fencing=fencing,
        seen_ms=0 if speaker is None else speaker.heard_ms,
    )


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
        note=node.note or (heard.fault if heard else ""),
        daemon=daemon,
        load=heard.report.load if daemon and heard and heard.report else None,
        services=tuple(service.name for service in services if service.owner == node.name),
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


def list_problems(
    status: Status | None, heard: Sequence[NodeObservation], fencing: FenceReport | None, now_ms: int
) -> tuple[Problem, ...]:
    """Return all problems of a cluster. `status` comes from its status source, and `now_ms` is Unix time."""
    found = [*_find_missing_status_problems(status, heard, now_ms)]
    if status is not None:
        found += find_status_problems(status, fencing)
        found += _find_connection_problems(status, heard, now_ms)
    return sort_problems_by_severity(found)


def _find_missing_status_problems(
    status: Status | None, heard: Sequence[NodeObservation], now_ms: int
) -> Iterator[Problem]:
    """Yield a problem if the cluster status is missing or stale."""
    if any(node.status is not None and now_ms - node.heard_ms <= SILENT_MS for node in heard):
        return
    down = [node for node in heard if node.report and not node.fault and node.report.daemon is Daemon.DOWN]
    if down and status is None:
        for node in down:
            because = node.report.because if node.report else ""
            yield Problem(
                severity=Severity.DOWN,
                text=f"{node.name} has not joined the cluster: {because or 'its daemon is down'}",
                place=Place("nodes", node.name),
                cure=("standfast", "up"),
                cure_node=node.name,
            )
        return
    faults = "; ".join(dict.fromkeys(node.fault for node in heard if node.fault))
    since = "no node is responding (showing the last known state)" if status else "no node is responding"
    yield Problem(
        severity=Severity.DOWN, text=f"{since}: {faults}" if faults else since, place=Place("nodes")
    )


def _find_connection_problems(
    status: Status, heard: Sequence[NodeObservation], now_ms: int
) -> Iterator[Problem]:
    """Yield the problems with the connections between the console and the nodes."""
    for node in heard:
        place = Place("nodes", node.name)
        if node.fault:
            changed = node.fault_code in {"node-certificate", "ricci-not-paired"}
            severity = Severity.DANGER if changed else Severity.HINT
            yield Problem(
                severity=severity,
                text=f"{node.name} is not reporting to the console: {node.fault}",
                place=place,
            )
        elif node.report is None or now_ms - node.heard_ms > SILENT_MS:
            continue
        elif abs(ahead_ms := node.report.time_ms - node.heard_ms) > CLOCK_MS_MAX:
            way = "ahead of" if ahead_ms > 0 else "behind"
            text = (
                f"the clock of {node.name} is {abs(ahead_ms) // 1000} s {way} the console's; synchronize "
                "both with chrony"
            )
            yield Problem(severity=Severity.HINT, text=text, place=place)
    if len(status.nodes) > 1 and len(heard) == 1:
        text = f"the console loses access to this cluster if {heard[0].name} fails; pair a second node"
        yield Problem(severity=Severity.HINT, text=text, place=Place("nodes"))
