"""Decides what a node reports: its own problems and, while it is the reporting node, those of the cluster.

The reporting node is the longest-standing member, so a returning node does not repeat notifications. A node that
takes over the role does repeat them, because its predecessor may have failed before delivering them.

Pure.
"""

from collections.abc import Iterator, Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.alerts import Alert, Key, News, make_alert_key, update_alerts
from standfast.alerting.events import (
    Occurrence,
    build_event,
    describe_outage,
    list_due_groups,
    track_reported_outages,
)
from standfast.alerting.problem_text import describe_remedy
from standfast.alerting.status_problems import assess_status
from standfast.ledger.causes import trace_causes
from standfast.ledger.crash_loops import STABLE_MS, group_repeated_outages
from standfast.ledger.incidents import Incident, build_incidents
from standfast.ledger.report import Outage, build_report
from standfast.ledger.sentences import describe_event, describe_root_cause
from standfast.monitoring.daemon_poll import PollResult, get_local_node_name
from standfast.monitoring.history_metrics import is_node_fenced_event
from standfast.operations.status_incidents import is_service_fault
from standfast.wire.control.monitoring import Link
from standfast.wire.control.protocol import Status
from standfast.wire.health import Place, Problem, ProblemKind, Severity
from standfast.wire.ledger import LedgerLine

EVENTS_BACK_MS = 3600 * 1000  # older events are not reported
EVENTS_MAX = 200  # only the newest fencings and outages are reported
# A new reporting node looks back this far, because its predecessor's failure is detected late.
HANDOVER_MS = 120_000


class NodeAlertState(Struct, frozen=True, kw_only=True):
    """The alert state kept between polls. `events` has the occurrences already reported, with their end times."""

    cluster: str
    node: str
    own: dict[Key, Alert] = {}
    links: dict[Key, Alert] = {}
    shared: dict[Key, Alert] = {}
    is_teller: bool = False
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


def choose_reporting_node(status: Status) -> str:
    """Return the node that reports cluster problems, or "" if there is no active member."""
    members = sorted(
        (node.membership.incarnation, node.membership.joined_s, node.nodeid, node.name)
        for node in status.nodes
        if node.manager and not node.victim
    )
    return members[0][-1] if members else ""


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
    # Each node alerts about its own links, per peer.
    found = assess_status(status, look.fencing).problems or ()
    problems = tuple(_append_remedy_text(one) for one in found if one.kind != ProblemKind.LINK)
    is_teller = choose_reporting_node(status) == known.node
    if is_teller and not known.is_teller:
        untold = {key: replace(alert, is_told=False) for key, alert in known.shared.items()}
        known = replace(known, shared=untold, events_since_ms=now_ms - HANDOVER_MS)
    shared, shared_news = update_alerts(
        known.shared, [_ProblemSource("cluster", known.cluster, problems)], now_ms
    )
    known = replace(known, shared=shared, is_teller=is_teller)
    if not is_teller:
        return known, news
    known, events = _update_events(known, _omit_unrecovered(occurrences, status), now_ms)
    return known, [*news, *shared_news, *events]


def list_occurrences(lines: Sequence[LedgerLine], since_ms: int) -> tuple[Occurrence, ...]:
    """Return the fencings since `since_ms`, and the outages that were not wholly planned, each with its incident."""
    if not lines:
        return ()
    # The earlier start shows whether the first failures continue a crash loop.
    report = build_report(lines, since_ms - 2 * STABLE_MS, lines[-1].at_ms)
    incidents = build_incidents(report)
    latest = {one.service: one.last_id for one in report.outages}
    fencings = [line for line in lines if line.at_ms >= since_ms and is_node_fenced_event(line)]
    found = [
        Occurrence(
            key=line.id,
            incident=next((n for n, one in enumerate(incidents) if _has_fencing(one, line)), -number),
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
        _build_outage_occurrence(one, number, is_latest=latest[one.service] == one.last_id)
        for number, incident in enumerate(incidents)
        for one in _list_reported_outages(incident)
        if (one.until_ms or one.from_ms) >= since_ms
    ]
    return (*found, *outages[-EVENTS_MAX:])


def _omit_unrecovered(occurrences: Sequence[Occurrence], status: Status) -> list[Occurrence]:
    """Hold back the outages that may yet continue, because the failed service has neither answered nor stayed up."""
    since_ms = {
        str(row.name): row.down_since_s * 1000
        for row in status.services or ()
        if row.down_since_s and not row.idle
    }
    return [
        one
        for one in occurrences
        if one.is_fencing
        or one.origin not in since_ms
        or (one.until_ms or one.from_ms) < since_ms[one.origin] - STABLE_MS
    ]


def _has_fencing(incident: Incident, result: LedgerLine) -> bool:
    nodes = {one.node for one in incident.absences} | {one.node for one in incident.fencings}
    return result.subject in nodes and incident.is_open_at(result.at_ms)


def _list_reported_outages(incident: Incident) -> list[Outage]:
    """Return the unplanned outages, without the repetitions of a crash loop, which is reported as a lasting problem."""
    repeated = {one.root_id for group in group_repeated_outages(incident.outages) for one in group[1:]}
    return [
        one
        for one in incident.outages
        if not one.is_planned and (one.target or one.until_ms is None) and one.root_id not in repeated
    ]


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
    new = (one for one in occurrences if (one.until_ms or now_ms) >= since_ms and one.key not in known.events)
    groups = list_due_groups(new, now_ms)
    sent = {key: at_ms for key, at_ms in known.events.items() if at_ms >= now_ms - 2 * EVENTS_BACK_MS}
    sent.update({one.key: one.until_ms or now_ms for group in groups for one in group})
    reported_ms = track_reported_outages(known.reported_ms, known.shared.values(), now_ms)
    events = [build_event(group, known.cluster, reported_ms) for group in groups]
    return replace(known, events=sent, reported_ms=reported_ms), events


def _update_local_alerts(
    known: NodeAlertState, look: PollResult, now_ms: int
) -> tuple[NodeAlertState, list[News]]:
    """Update the alerts that only this node can detect, or that no other node may be available to report."""
    own, news = update_alerts(
        known.own,
        [_ProblemSource("node", known.cluster, (*_find_membership_problems(look, known.node),))],
        now_ms,
    )
    if look.monitoring is None or not look.monitoring.links:  # without data, link alerts stay open
        return replace(known, own=own), [*news]
    down = (*_find_link_problems(look.monitoring.links, known),)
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
