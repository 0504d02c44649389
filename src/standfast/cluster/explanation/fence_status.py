"""Builds the report for fence_tool and `standfast fence` from one node's view of the cluster."""

from msgspec.structs import replace

from standfast.cluster.explanation.status_warnings import (
    list_device_problems,
    list_unresolved_device_failures,
)
from standfast.cluster.explanation.victim_text import describe_victim, is_due_without_method
from standfast.cluster.fencing.distrusted_devices import list_check_reports, list_distrusted_devices
from standfast.cluster.fencing.method_drills import list_method_reports
from standfast.cluster.fencing.offline_nodes import (
    find_pending_victim,
    is_exempt_from_fencing,
    list_pending_victims,
)
from standfast.cluster.fencing.power_probe import build_probe_reports
from standfast.cluster.fencing.watchdog_proof import needs_watchdog_drill
from standfast.cluster.participant import Participant
from standfast.cluster.replication.replica import get_coordinator, has_epoch_begun
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.conf.fencing.fence_effects import find_shared_failure
from standfast.conf.fencing.fence_option_names import GIVES_BACK
from standfast.fencing.device_checks import (
    CheckReport,
    is_report_complete,
)
from standfast.fencing.record import Fencing
from standfast.ids import NodeId
from standfast.wire.control.fencing import (
    NO_METHOD_TEXT,
    FencePath,
    FenceRecord,
    FenceReport,
    FenceRow,
    PathReport,
    Proof,
    VictimReport,
)
from standfast.wire.protocol_versions import METHOD_DRILLS_SINCE

NO_NODE = NodeId(0)


def build_fence_report(node: Participant, history: tuple[FenceRecord, ...], time_s: int) -> FenceReport:
    """Return this node's answer to GetFencing. `history` is its stored fencing history, and `time_s` is Unix time."""
    session, state = node.session, node.session.state
    history = tuple(map(_omit_empty_attempts, history))
    if state is None:
        return FenceReport(
            members=(),
            victims=(),
            victim_now=NO_NODE,
            master=NO_NODE,
            wait_state="quorum" if session.quorate is not True else "messages",
            nodes=(),
            history=history,
        )
    fence = state.fence
    wait_state = _get_wait_state(node, state)
    is_decided = wait_state not in {"quorum", "messages"}
    victims = tuple(
        VictimReport(
            name=state.name_of(v.nodeid),
            nodeid=v.nodeid,
            since_s=v.since_s,
            attempts=0 if is_due_without_method(v, state) else v.attempts,
            by="" if v.attempt is None or is_due_without_method(v, state) else state.name_of(v.attempt.by),
            text=describe_victim(v, state, time_s, is_decided=is_decided),
            reason=str(v.reason),
            reason_code=v.reason.code.name,
            view_id=v.view_id,
            heard_s=v.heard_s,
            told=str(v.told),
            answers=session.view is not None and v.nodeid in session.view.hosts,
        )
        for v in fence.victims
    )
    members = _list_online_members(node, state)
    reports = list_check_reports(state, members)
    checked = {
        report.by
        for report in reports
        if report.round >= fence.checks_asked and is_report_complete(state.config.nodes, report)
    }
    return FenceReport(
        members=members,
        victims=victims,
        victim_now=next((v.nodeid for v in fence.victims if v.attempt is not None), NO_NODE),
        master=get_coordinator(session) or NO_NODE,
        wait_state=wait_state,
        nodes=_build_node_rows(state, members),
        history=history,
        paths=_build_device_check_reports(state, reports, history),
        missing=tuple(state.name_of(n) for n in members if n not in checked),
        alarms=tuple(problem.text for problem in list_device_problems(state, reports, time_s)),
        probes=build_probe_reports(state, members),
    )


def build_fence_record(state: ClusterState, done: Fencing) -> FenceRecord:
    """Convert a completed fencing to its stored form, which has node names."""
    return FenceRecord(
        victim=state.name_of(done.nodeid),
        nodeid=done.nodeid,
        how=done.how,
        reason=str(done.reason),
        reason_code=done.reason.code.name,
        view_id=done.view_id,
        heard_s=done.heard_s,
        told=str(done.told),
        since_s=done.since_s,
        ended_s=done.ended_s,
        took_ms=max(0, done.at_ms - done.since_ms),
        by="" if done.by is None else state.name_of(done.by),
        text=done.text,
        attempts=done.attempts,
        last_failure=done.last_failure,
        runs=done.runs,
        waited=done.waited,
        generation=done.generation,
    )


def _omit_empty_attempts(record: FenceRecord) -> FenceRecord:
    """Return a stored record without the attempts that tried no device, because the node had no fence method."""
    if record.last_failure != NO_METHOD_TEXT:
        return record
    if record.how == "agent":  # a method was added meanwhile
        return replace(record, attempts=1, last_failure="")
    return replace(record, attempts=0, runs=())


def _list_online_members(node: Participant, state: ClusterState) -> tuple[NodeId, ...]:
    """Return the online members in the current view. Without quorum the state is not updated and may list lost nodes."""
    view = node.session.view
    present = () if view is None else view.members
    return tuple(
        m.nodeid
        for m in state.members
        if m.status is MemberStatus.ONLINE and m.nodeid in present and state.fence.victim(m.nodeid) is None
    )


def _get_wait_state(node: Participant, state: ClusterState) -> str:
    if node.session.quorate is not True:
        return "quorum"
    if not has_epoch_begun(node.session):
        return "messages"
    return "fencing" if list_pending_victims(state) else "none"


def _build_node_rows(state: ClusterState, members: tuple[NodeId, ...]) -> tuple[FenceRow, ...]:
    last = {done.nodeid: done for done in state.fence.history}
    return tuple(
        FenceRow(
            name=node.name,
            nodeid=node.nodeid,
            member=node.nodeid in members,
            victim=find_pending_victim(state, node.nodeid) is not None,
            last_master=(last[node.nodeid].by or NO_NODE) if node.nodeid in last else NO_NODE,
            how=last[node.nodeid].how if node.nodeid in last else "none",
            has_methods=bool(node.methods),
            is_exempt=is_exempt_from_fencing(state, node.nodeid),
            # A defective watchdog is reported as a distrusted device instead.
            needs_watchdog_drill=needs_watchdog_drill(state, node)
            and not list_distrusted_devices(state, node.nodeid),
            methods=list_method_reports(state, node) if state.protocol >= METHOD_DRILLS_SINCE else (),
        )
        for node in sorted(state.config.nodes, key=lambda node: node.nodeid)
    )


def _build_device_check_reports(
    state: ClusterState, reports: tuple[CheckReport, ...], history: tuple[FenceRecord, ...]
) -> tuple[PathReport, ...]:
    last_success_s = {
        (r.victim, run.device, run.agent): r.ended_s
        for r in history
        for run in r.runs
        if run.result == "success" and run.action not in {*GIVES_BACK, "status"}
    }
    # No check resolves a failure while its victim is still unfenced.
    current = (
        failure
        for failure in list_unresolved_device_failures(state, ())
        if state.fence.victim(failure.nodeid)
    )
    failures = {
        (failure.nodeid, failure.device): failure
        for failure in (*list_unresolved_device_failures(state, state.fence.reports), *current)
    }
    drills = {
        (node.nodeid, method.name): method.failure
        for node in state.config.nodes
        for method in list_method_reports(state, node)
    }

    def apply_failure(path: FencePath) -> FencePath:
        """Let a failed fencing or drill override a check, which only shows that the device responds."""
        if path.proof is Proof.FAILED:
            return path
        if failure := failures.get((path.victim, path.device)):
            return replace(path, proof=Proof.FAILED, text=f"the last fencing failed: {failure.said}")
        if cause := drills.get((path.victim, path.method)):
            return replace(path, proof=Proof.FAILED, text=f"the last drill failed: {cause}")
        return path

    sharing = {node.nodeid for node in state.config.nodes if find_shared_failure(node)}
    return tuple(
        PathReport(
            by=state.name_of(report.by),
            victim=state.name_of(path.victim),
            at_s=report.at_s,
            path=apply_failure(path),
            cut_s=last_success_s.get((state.name_of(path.victim), path.device, path.agent), 0),
            shares_power=path.victim in sharing,
        )
        for report in reports
        for path in report.paths
    )
