"""Decides what a node reports: its own problems and, while it is the reporting node, those of the cluster.

The reporting node is the longest-standing member whose alert service works, so a node that rejoins repeats nothing.
The others follow the problems silently. One that replaces a failed sender repeats the notifications, because they may
not have been delivered. One that takes over from a working sender, as at a planned stop or a restart of the
daemon, repeats them only if that node fails soon afterwards.

Pure.
"""

from collections.abc import Iterator, Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.alerts import LASTING_MS, Alert, Key, News, make_alert_key, update_alerts
from standfast.alerting.events import (
    Occurrence,
    build_event,
    describe_outage,
    list_due_groups,
    track_reported_outages,
)
from standfast.alerting.problem_text import describe_remedy
from standfast.conf.instances import get_configured_name, is_copy, is_primary
from standfast.ids import ServiceName
from standfast.ledger.causes import trace_causes
from standfast.ledger.crash_loops import STABLE_MS, group_repeated_outages
from standfast.ledger.incidents import Incident, build_incidents
from standfast.ledger.report import Outage, build_report
from standfast.ledger.sentences import describe_event, describe_root_cause
from standfast.monitoring.daemon_poll import PollResult, get_local_node_name
from standfast.monitoring.history_metrics import is_node_fenced_event
from standfast.operations.status_incidents import is_service_fault
from standfast.wire.control.monitoring import Link
from standfast.wire.control.protocol import NodeState, NodeStatus, Status
from standfast.wire.health import Acknowledgement, Check, Place, Problem, ProblemKind, Severity
from standfast.wire.ledger import WOKE, LedgerLine

EVENTS_BACK_MS = 3600 * 1000  # older events are not reported
EVENTS_MAX = 200  # only the newest fencings and outages are reported
# A new reporting node looks back this far, because its predecessor's failure is detected late.
HANDOVER_MS = 120_000
SILENCE_MS = 40_000  # a stopped or hung alert service is detected within this time
OVERLAP_MS = 5000  # a node sends this long after losing the role, because the nodes poll at different times


class Handover(Struct, frozen=True, kw_only=True):
    """A takeover from a working sender. `skipped` has the events that were left to that node."""

    node: str
    at_ms: int
    skipped: frozenset[Key]


class NodeAlertState(Struct, frozen=True, kw_only=True):
    """The alert state kept between polls. `events` has the occurrences already reported, with their end times."""

    cluster: str
    node: str
    own: dict[Key, Alert] = {}
    links: dict[Key, Alert] = {}
    shared: dict[Key, Alert] = {}
    peers: tuple[
        str, ...
    ] = ()  # the other nodes that last had an alert service, and can report this one's absence
    is_teller: bool = False
    sender: str = ""  # the reporting node at the last poll
    chosen_ms: int = 0  # when that was last this node
    delivering_ms: int = 0  # when a reporting node was last seen that could reach its receivers
    was_silent: bool = False  # this node did not count as a sender at the last poll
    all_clears: tuple[News, ...] = ()  # the recent ones that another node should have sent
    handover: Handover | None = None
    events_since_ms: int = 0
    events: dict[Key, int] = {}
    reported_ms: dict[str, int] = {}  # see `track_reported_outages`

    @property
    def ongoing_alerts(self) -> frozenset[Key]:
        """The ongoing problems whose resolution this node will report."""
        return frozenset((*self.own, *self.links, *(self.shared if self.is_teller else ())))


class _ProblemSource(Struct, frozen=True):
    id: str
    name: str
    problems: tuple[Problem, ...]


def list_senders(status: Status) -> list[str]:
    """Return the active members that can report the cluster's problems. The first one does."""
    members = sorted(
        (node for node in status.nodes if node.manager and not node.victim),
        key=lambda node: (node.membership.incarnation, node.membership.joined_s, node.nodeid),
    )
    unable = _find_warned_nodes(status, Check.ALERT_SERVICE)
    able = [node.name for node in members if node.name not in unable]
    without_log = _find_warned_nodes(status, Check.DISK_FAILURE)  # these see problems, but no new events
    unconfigured = {node.name for node in members if not node.has_alert_service}
    leaving = {node.name for node in members if node.membership.state is NodeState.LEAVING}
    for avoided in (unconfigured, leaving, without_log):
        able = [name for name in able if name not in avoided] or able
    return able


def drop_unsent_alerts(known: NodeAlertState) -> NodeAlertState:
    """Return a saved state without the problems that were too short to report. They may not have lasted since."""
    own, links, shared = (
        {key: alert for key, alert in alerts.items() if alert.is_told}
        for alerts in (known.own, known.links, known.shared)
    )
    return replace(known, own=own, links=links, shared=shared)


def update_alert_state(
    known: NodeAlertState, look: PollResult, occurrences: Sequence[Occurrence], now_ms: int
) -> tuple[NodeAlertState, list[News]]:
    """Return the alert state after a poll and the notifications to send."""
    status = look.status
    if status is not None:
        known = replace(known, cluster=status.cluster, node=get_local_node_name(status))
    known, news = _update_local_alerts(known, look, now_ms)
    if status is None or status.services is None:
        return known, news  # cluster problems stay open while this node cannot see them
    known = replace(
        known, peers=tuple(node.name for node in status.nodes if _can_report_absence(node, known))
    )
    # Each node alerts about its own links, per peer.
    found = status.problems or ()
    problems = tuple(_append_remedy_text(problem) for problem in found if problem.kind != ProblemKind.LINK)
    occurrences = _reopen_unrecovered(occurrences, status)
    known, missed = _update_role(known, status, occurrences, now_ms)
    shared, shared_news = update_alerts(
        known.shared, [_ProblemSource("cluster", known.cluster, problems)], now_ms
    )
    known = replace(known, shared=shared)
    if not known.is_teller:
        all_clears = (
            item
            for item in (*known.all_clears, *shared_news)
            if item.is_over and now_ms < item.alert.seen_ms + LASTING_MS + SILENCE_MS
        )
        if known.node in list_senders(status)[1:2]:  # the sender cannot report that it reaches no receiver
            key = f"health:{known.sender} {Check.ALERT_DELIVERY}"
            news += (item for item in shared_news if item.alert.problem == key)
        return replace(known, all_clears=tuple(all_clears)), news
    known, events = _update_events(known, occurrences, now_ms)
    return known, [*news, *missed, *shared_news, *events]


def list_occurrences(lines: Sequence[LedgerLine], since_ms: int) -> tuple[Occurrence, ...]:
    """Return the fencings since `since_ms`, and the outages that were not wholly planned, each with its incident."""
    if not lines:
        return ()
    # The earlier start shows whether the first failures continue a crash loop.
    report = build_report(lines, since_ms - 2 * STABLE_MS, lines[-1].at_ms)
    incidents = build_incidents(report)
    latest = {outage.service: outage.last_id for outage in report.outages}
    fencings = [line for line in lines if line.at_ms >= since_ms and is_node_fenced_event(line)]
    found = [
        Occurrence(
            key=line.id,
            incident=next(
                (n for n, incident in enumerate(incidents) if _has_fencing(incident, line)), -number
            ),
            subject=line.subject,
            origin=line.subject,
            from_ms=line.at_ms - line.took_ms,
            until_ms=line.at_ms,
            text=describe_event(line),
            cause=describe_root_cause(chain) if len(chain := trace_causes(line, lines)) > 1 else "",
            is_fencing=True,
        )
        for number, line in enumerate(fencings[-EVENTS_MAX:], 1)
    ]
    outages = [
        _build_outage_occurrence(outage, number, is_latest=latest[outage.service] == outage.last_id)
        for number, incident in enumerate(incidents)
        for outage in _list_reported_outages(incident)
        if (outage.until_ms or outage.from_ms) >= since_ms
    ]
    return (*found, *outages[-EVENTS_MAX:])


def _reopen_unrecovered(occurrences: Sequence[Occurrence], status: Status) -> list[Occurrence]:
    """Hold back the outages that may yet continue, because the failed service has neither answered nor stayed up."""
    since_ms = {
        str(row.name): row.down_since_s * 1000
        for row in status.services or ()
        if row.down_since_s and not row.idle
    }

    def may_continue(outage: Occurrence) -> bool:
        names = since_ms.keys() & {outage.origin, outage.subject}
        return any((outage.until_ms or 0) >= since_ms[name] - STABLE_MS for name in names)

    return [
        replace(occurrence, until_ms=None) if may_continue(occurrence) else occurrence
        for occurrence in occurrences
    ]


def _can_report_absence(node: NodeStatus, known: NodeAlertState) -> bool:
    """Return True for another node with an alert service. The status does not tell that of an absent node."""
    return not node.local and (node.has_alert_service if node.manager else node.name in known.peers)


def _find_warned_nodes(status: Status, *checks: Check) -> set[str]:
    return {warning.node for warning in status.health if warning.check in checks}


def _update_role(
    known: NodeAlertState, status: Status, occurrences: Sequence[Occurrence], now_ms: int
) -> tuple[NodeAlertState, tuple[News, ...]]:
    """Follow a change of the reporting node. Return the state, and what the previous one may not have sent."""
    senders, before = list_senders(status), known
    known = replace(known, sender=next(iter(senders), ""), was_silent=known.node not in senders)
    if senders and known.sender not in _find_warned_nodes(status, Check.ALERT_DELIVERY):
        known = replace(known, delivering_ms=now_ms)
    if known.sender != known.node:
        return replace(known, is_teller=known.is_teller and 0 <= now_ms - known.chosen_ms < OVERLAP_MS), ()
    known = replace(known, is_teller=True, chosen_ms=now_ms, all_clears=())
    if before.is_teller:
        return _review_handover(known, status, now_ms)
    known = replace(known, events_since_ms=now_ms - HANDOVER_MS, handover=None)
    if before.sender in senders and before.was_silent:  # that node has sent all that is due
        shared = {key: replace(alert, may_be_older=True) for key, alert in known.shared.items()}
        return _update_events(replace(known, shared=shared), occurrences, now_ms)[0], ()
    previous = next((node for node in status.nodes if node.name == before.sender), None)
    if previous and now_ms - before.delivering_ms < LASTING_MS and _has_handed_over(previous, status):
        # It may have stopped just before its poll, so what has only now become due is still sent.
        known = _update_events(known, occurrences, now_ms - OVERLAP_MS)[0]
        skipped = frozenset(known.events.keys() - before.events.keys())
        handover = Handover(node=previous.name, at_ms=now_ms, skipped=skipped)
        return replace(known, handover=handover), _list_latest_news(before, now_ms)
    ongoing = _list_ongoing_news(known, status)
    return known, ongoing if previous and not previous.manager else (*before.all_clears, *ongoing)


def _review_handover(
    known: NodeAlertState, status: Status, now_ms: int
) -> tuple[NodeAlertState, tuple[News, ...]]:
    """Repeat what was left to the previous sender if it fails within HANDOVER_MS, as when its daemon does not return."""
    handover = known.handover
    if handover is None or now_ms - handover.at_ms >= HANDOVER_MS:
        return replace(known, handover=None), ()
    if not any(node.name == handover.node and _has_sender_failed(node, status) for node in status.nodes):
        return known, ()
    events = {key: at_ms for key, at_ms in known.events.items() if key not in handover.skipped}
    return replace(known, events=events, handover=None), _list_ongoing_news(known, status)


def _has_handed_over(node: NodeStatus, status: Status) -> bool:
    """Return True if a node has not failed, but is leaving, has left, or is restarting its daemon."""
    joined_s = node.membership.joined_s  # a quick restart can fall between two polls
    has_rejoined = joined_s > 0 and abs(status.time_s - joined_s) * 1000 < LASTING_MS
    is_leaving = node.membership.state is NodeState.LEAVING
    has_stopped = node.victim or not node.manager or is_leaving or has_rejoined
    return has_stopped and not _has_sender_failed(node, status)


def _has_sender_failed(node: NodeStatus, status: Status) -> bool:
    """Return True if a node may be unable to deliver its queue. Its alert service does not need the daemon for that."""
    is_expelled = node.fencing is not None and node.fencing.is_expelled
    return (
        node.was_fenced
        or node.is_lost_unfenced
        or bool(node.impairment)
        or (node.victim and (is_expelled or not node.online))
        or node.name in _find_warned_nodes(status, Check.ALERT_SERVICE, Check.ALERT_DELIVERY)
    )


def _list_ongoing_news(known: NodeAlertState, status: Status) -> tuple[News, ...]:
    """Return the notifications that repeat the cluster's open, unacknowledged problems."""
    repeated = {problem.key for problem in status.problems or () if problem.acknowledgement is None}
    incidents = {alert.incident for alert in known.shared.values() if alert.problem in repeated}
    return tuple(
        News(alert, is_over=False)
        for alert in known.shared.values()
        if alert.is_told and alert.incident in incidents
    )


def _list_latest_news(known: NodeAlertState, now_ms: int) -> tuple[News, ...]:
    """Return the alerts and all-clears that became due within the last OVERLAP_MS."""
    since_ms = now_ms - LASTING_MS - OVERLAP_MS
    begun = (alert for alert in known.shared.values() if alert.is_told and alert.since_ms >= since_ms)
    ended = (item for item in known.all_clears if item.alert.seen_ms >= since_ms)
    return (*ended, *(News(alert, is_over=False) for alert in begun))


def _has_fencing(incident: Incident, result: LedgerLine) -> bool:
    nodes = {absence.node for absence in incident.absences} | {fencing.node for fencing in incident.fencings}
    return result.subject in nodes and incident.is_open_at(result.at_ms)


def _list_reported_outages(incident: Incident) -> list[Outage]:
    """Return the unplanned outages, without the repetitions of a crash loop, which is reported as a lasting problem.

    A stall after which the service still runs on its node is left out too, if it is only a possible outage.
    So is a copy that failed with its primary: it can return much later, and is reported as a problem until then.
    """
    outages = [outage for outage in incident.outages if not _is_possible_stall(outage)]
    repeated = {outage.root_id for group in group_repeated_outages(outages) for outage in group[1:]}
    reported = [
        outage
        for outage in outages
        if not outage.is_planned
        and (outage.target or outage.until_ms is None)
        and outage.root_id not in repeated
    ]
    names = [ServiceName(outage.service) for outage in reported]
    clones = {get_configured_name(name) for name in names if is_primary(name)}
    copies = {name for name in names if is_copy(name) and get_configured_name(name) in clones}
    return [outage for outage in reported if outage.service not in copies]


def _is_possible_stall(outage: Outage) -> bool:
    """Return True if a service may have served throughout a stall of its node, tolerated or not, and has not moved."""
    if outage.root_event == WOKE:
        return not outage.ms
    return (
        outage.root_event == "member.lost" and outage.target == outage.source and outage.less_ms >= outage.ms
    )


def _build_outage_occurrence(outage: Outage, incident: int, *, is_latest: bool) -> Occurrence:
    node = outage.target if is_latest and not outage.kept_running else ""
    return Occurrence(
        key=f"{outage.service} {outage.last_id}",
        incident=incident,
        subject=outage.service,
        origin=outage.origin,
        from_ms=outage.from_ms,
        until_ms=outage.until_ms,
        text=describe_outage(outage.service, _format_outage_duration(outage), node),
        cause=next(share.why for share in outage.shares if not share.is_planned),
    )


def _format_outage_duration(outage: Outage) -> str:
    """Return the length of an outage, as a range if it is uncertain by a second or more."""
    ms = outage.ms
    if outage.unsure_ms + outage.less_ms < 1000:
        return f"{ms / 1000:.1f} s"
    return f"{max(0, ms - outage.less_ms) / 1000:.1f} to {(ms + outage.unsure_ms) / 1000:.1f} s"


def _update_events(
    known: NodeAlertState, occurrences: Sequence[Occurrence], now_ms: int
) -> tuple[NodeAlertState, list[News]]:
    """Return the state after sending the events that are due, and those events."""
    since_ms = max(known.events_since_ms, now_ms - EVENTS_BACK_MS)
    new = (
        occurrence
        for occurrence in occurrences
        if (occurrence.until_ms or now_ms) >= since_ms and occurrence.key not in known.events
    )
    groups = list_due_groups(new, now_ms)
    sent = {key: at_ms for key, at_ms in known.events.items() if at_ms >= now_ms - 2 * EVENTS_BACK_MS}
    sent.update({occurrence.key: occurrence.until_ms or now_ms for group in groups for occurrence in group})
    reported_ms = track_reported_outages(known.reported_ms, known.shared.values(), now_ms)
    events = [build_event(group, known.cluster, reported_ms) for group in groups]
    return replace(known, events=sent, reported_ms=reported_ms), events


def _update_local_alerts(
    known: NodeAlertState, look: PollResult, now_ms: int
) -> tuple[NodeAlertState, list[News]]:
    """Update the alerts that only this node can detect, or that no other node may be available to report."""
    if look.is_booting and not known.own:
        return known, []
    own, news = update_alerts(
        known.own,
        [_ProblemSource("node", known.cluster, (*_find_membership_problems(look, known.node),))],
        now_ms,
    )
    if look.monitoring is None or not look.monitoring.links:  # without data, link alerts stay open
        return replace(known, own=own), [*news]
    acknowledgement = look.status and _find_link_acknowledgement(look.status, known.node)
    down = tuple(
        replace(problem, acknowledgement=acknowledgement)
        for problem in _find_link_problems(look.monitoring.links, known)
    )
    links, more = update_alerts(known.links, [_ProblemSource("node", known.cluster, down)], now_ms)
    return replace(known, own=own, links=links), [*news, *more]


def _find_membership_problems(look: PollResult, me: str) -> Iterator[Problem]:
    """Treat the node's absence as one problem regardless of cause, resolved when it is an active member again."""
    if look.is_planned:
        return
    if look.status is None:
        yield Problem(severity=Severity.DOWN, text=f"{me}: {look.because}", place=Place("nodes", "own"))
    elif look.status.services is None:
        text = (
            f"{me} is not an active cluster member: {look.status.unavailable}; run on that node: standfast "
            "status"
        )
        yield Problem(severity=Severity.DOWN, text=text, place=Place("nodes", "own"))


def _find_link_problems(links: Sequence[Link], known: NodeAlertState) -> Iterator[Problem]:
    """Report failed links. A wholly unreachable node is a cluster problem, but links already down stay reported."""
    heard = {link.node for link in links if link.connected}
    for link in links:
        problem = Problem(
            severity=Severity.DANGER,
            text=f"link {link.number} from {known.node} to {link.node} is down; check that network",
            place=Place("links", f"{link.node} {link.number}"),
        )
        if not link.connected and (link.node in heard or make_alert_key("node", problem) in known.links):
            yield problem


def _find_link_acknowledgement(status: Status, me: str) -> Acknowledgement | None:
    """Return an acknowledgement if all of this node's link problems in the status have one."""
    found = [
        problem.acknowledgement
        for problem in status.problems or ()
        if problem.kind == ProblemKind.LINK and problem.node == me
    ]
    return found[0] if found and all(found) else None


def _append_remedy_text(problem: Problem) -> Problem:
    """Add the remedy unless the text names it, because an email cannot show the console's button."""
    if problem.remedy is None:
        return problem
    if " ".join(problem.remedy.command) in problem.text and not (
        is_service_fault(problem) and problem.advice
    ):
        return problem
    where = problem.remedy.node and f" on {problem.remedy.node}"
    return replace(problem, text=f"{problem.text}; next step{where}: {describe_remedy(problem)}")
