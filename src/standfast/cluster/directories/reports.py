"""Translates between the cluster and a node's copier: its orders, and the reports that follow from its status."""

from collections.abc import Mapping

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.directories.ownership import (
    collect_reports,
    explain_unusable_copy,
    find_holder,
    may_claim,
)
from standfast.cluster.directories.records import CopyLink, CopyReport, DirectoryRecord
from standfast.cluster.fencing.fence_waivers import requires_fencing
from standfast.cluster.state import ClusterState
from standfast.conf.directories import Directory
from standfast.services.state.record import ServiceState
from standfast.wire.directories import CopyPhase, CopyStatus, DirectoryOrder

LAG_STEP_S = 5  # up to a minute; a longer lag is reported in whole minutes
PERCENT_STEP = 5


class Progress(Struct, frozen=True):
    """The time up to which each copy has the owner's changes. The daemon keeps it, since its copier may be replaced."""

    term: int = 0
    synced_ms: Mapping[str, int] = {}
    separated_ms: int | None = None  # on a standby: since when the owner may have served without it
    is_cut_off: bool = False  # as in CopyReport


def build_order(
    state: ClusterState, directory: Directory, me: str, report: CopyReport | None
) -> DirectoryOrder:
    """Return the order of a node that may act. `report` is its latest, which the state may not have yet.

    Nobody sends while another node than the owner serves, as after a merge, because that node is about to claim.
    """
    known, holder = state.directories[directory.path], find_holder(state, directory)
    record, durable = known.record, known.durable
    is_applied = collect_reports(state, directory.path).get(me) == report
    order = DirectoryOrder(path=directory.path, is_recorded=is_applied and record == durable)
    is_claiming = is_applied and report is not None and report.phase is CopyPhase.CLAIMING
    if is_claiming and not may_claim(state, directory, me):
        why = explain_unusable_copy(state, directory, me) or "belongs to a service that is not starting here"
        return replace(order, refusal=f"this node's copy {why}")
    if record is None or durable is None or (durable.term, durable.owner) != (record.term, record.owner):
        return order
    members = [state.name_of(member.nodeid) for member in state.members]
    rival = None if holder == record.owner else collect_reports(state, directory.path).get(holder)
    if not known.is_verified or record.owner not in members or (rival and rival.phase is CopyPhase.SERVING):
        return order
    return replace(
        order,
        source=record.owner,
        term=record.term,
        peers=tuple(node for node in members if node != me and node in directory.nodes),
        followers=record.followers,
        may_serve=is_claiming and record.owner == me,
    )


def build_report(
    state: ClusterState,
    directory: Directory,
    me: str,
    status: CopyStatus,
    progress: Progress,
    *,
    now_ms: int,
    may_act: bool,
) -> tuple[CopyReport, Progress]:
    """Return a node's report, and its progress for the next call."""
    record = state.directories[directory.path].record
    is_owner_lost = record is None or record.owner not in collect_reports(state, directory.path)
    report = CopyReport(
        path=directory.path,
        phase=status.phase,
        is_intact=status.is_intact,
        size=status.size if record is None else 0,
        newest=status.newest if is_owner_lost else (0, 0),
        problem=status.problem,
        set_aside=status.set_aside,
    )
    if record is None:
        return report, Progress()
    if record.owner != me:
        progress = _track_separation(state, directory, record, progress, now_ms=now_ms, may_act=may_act)
        return replace(report, is_cut_off=progress.is_cut_off), progress
    # The followers of a term that this daemon meets for the first time have `max_lag` to prove themselves.
    synced = (
        dict(progress.synced_ms) if progress.term == record.term else dict.fromkeys(record.followers, now_ms)
    )
    links = status.links if status.term == record.term else ()
    proven = {link.node: link.synced_ms for link in links if link.synced_ms is not None}
    synced |= proven
    is_idle = status.phase in (CopyPhase.IDLE, CopyPhase.STOPPED)
    complete = [node for node, at_ms in proven.items() if is_idle and at_ms >= status.changed_ms]
    details = {link.node: link for link in links}
    shown = []
    for node in (node for node in directory.nodes if node != me):
        link = CopyLink(node=node)
        if node in synced:
            link = replace(link, lag_s=0 if node in complete else _round_lag_s(now_ms - synced[node]))
        if detail := details.get(node):
            percent = None if detail.percent is None else detail.percent // PERCENT_STEP * PERCENT_STEP
            link = replace(
                link, problem=detail.problem, percent=None if node in record.followers else percent
            )
        shown.append(link)
    report = replace(
        report,
        term=record.term,
        followers=_choose_followers(state, directory, record, status, synced, now_ms=now_ms),
        complete=tuple(sorted(complete)),
        links=tuple(shown),
    )
    return report, Progress(record.term, synced)


def _track_separation(
    state: ClusterState,
    directory: Directory,
    record: DirectoryRecord,
    progress: Progress,
    *,
    now_ms: int,
    may_act: bool,
) -> Progress:
    """Return a standby's progress. Once it is cut off, it stays so until it meets the owner, even if that is fenced.

    The node's own clock decides, because cluster time stands still while a start waits for its address.
    """
    if not state.ballot.table.arbiter or requires_fencing(state.config, directory.service):
        return Progress()
    if may_act and any(state.name_of(member.nodeid) == record.owner for member in state.members):
        return Progress()
    if may_act and all(state.name_of(victim.nodeid) != record.owner for victim in state.fence.victims):
        return Progress(is_cut_off=progress.is_cut_off)  # the owner has left, or has been fenced
    since_ms = now_ms if progress.separated_ms is None else progress.separated_ms
    is_cut_off = progress.is_cut_off or now_ms - since_ms > directory.max_lag_s * 1000
    return Progress(separated_ms=since_ms, is_cut_off=is_cut_off)


def _choose_followers(
    state: ClusterState,
    directory: Directory,
    record: DirectoryRecord,
    status: CopyStatus,
    synced_ms: Mapping[str, int],
    *,
    now_ms: int,
) -> tuple[str, ...]:
    """Return the copies that may take over if this owner is lost.

    The lag stops growing once the service has failed, so that a slow recovery does not end its own failover.
    In maintenance mode the service may outlive all daemons, and with them the copying, so nobody can be vouched for.
    """
    service = state.service(directory.service)
    is_running = status.phase is CopyPhase.SERVING and service is not None
    if is_running and state.maintenance is not None:
        return ()
    is_running = is_running and service is not None and service.state is not ServiceState.RECOVERABLE
    latest_ms, lag_ms = now_ms if is_running else status.changed_ms, directory.max_lag_s * 1000
    followers = []
    for node, at_ms in sorted(synced_ms.items()):
        allowed_ms = lag_ms if node in record.followers else lag_ms // 2  # a slow copy must not flap
        if node in directory.nodes and at_ms >= max(status.stopped_ms, latest_ms - allowed_ms):
            followers.append(node)
    return tuple(followers)


def _round_lag_s(lag_ms: int) -> int:
    lag_s = max(0, lag_ms // 1000)
    return lag_s - lag_s % (LAG_STEP_S if lag_s < 60 else 60)
