"""Builds the data of `standfast report`: outages and their causes, fencings, and operator changes."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise
from operator import attrgetter

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.instances import get_configured_name, is_copy, is_primary
from standfast.ids import ServiceName
from standfast.ledger.absences import Absence, exclude_refuted_losses, find_absences
from standfast.ledger.causes import find_full_stop_request, trace_causes
from standfast.ledger.clone_conversions import find_conversion_outages
from standfast.ledger.clone_outages import get_outage_subject, merge_clone_outages
from standfast.ledger.clone_shortfalls import Shortfall, clip_interruption, find_shortfalls
from standfast.ledger.interruptions import find_interruptions
from standfast.ledger.line_fields import (
    describe_operation,
    get_reason,
    get_requester_fields,
    is_fencing_due,
    is_missing_fence_method,
)
from standfast.ledger.outage_origin import find_outage_origin
from standfast.ledger.outage_shares import OutageDivider, OutageShare
from standfast.ledger.partial_periods import PartialPeriod, find_partial_periods
from standfast.ledger.sentences import (
    describe_event,
    describe_failure,
    describe_failure_with_reason,
    get_requester,
    get_service_reason,
    split_requester,
)
from standfast.ledger.service_state import FAILURE_EVENTS, Interruption
from standfast.ledger.split_brain import Overlap, find_overlaps
from standfast.ledger.storage_periods import StoragePeriod, find_storage_periods
from standfast.ledger.unknown_time import UNSURE_MS, UnknownPeriod, find_unknown_periods
from standfast.wire.ledger import (
    CHANGES_MISSING,
    DAEMON_STARTED,
    EARLY_EXIT,
    ENDPOINT_CHECKED,
    ENDPOINT_FAILED,
    EXEMPT,
    NO_WRITE_LOST,
    PART_DOWN,
    PLANNED,
    RENAMED,
    REPLICATION_CHANGED,
    CauseKind,
    LedgerLine,
    Requester,
)
from standfast.wire.reasons import EXPULSIONS, ReasonCode


class Step(Struct, frozen=True):
    """One event in a report's timeline."""

    at_ms: int
    text: str


class Outage(Struct, frozen=True, kw_only=True):
    """A period in which a service was unavailable. `until_ms` is None if it was still down at the end of the report.

    The outage may have begun up to `unsure_ms` earlier, or have been up to `less_ms` shorter.
    """

    service: str
    from_ms: int
    until_ms: int | None
    ms: int
    unsure_ms: int
    less_ms: int = 0
    source: str
    target: str
    why: str
    troubles: tuple[Step, ...]  # failures that prolonged the outage
    steps: tuple[Step, ...]
    restored_ms: int | None = None  # when the outage ended, if that was after the end of the report
    is_failure: bool = False  # the service itself failed, as opposed to a node failure or a planned stop
    is_planned: bool = (
        False  # all of its time was planned: an operator's action or a failback, and nothing failed
    )
    count: int = 1  # the number of failed runs, or of the outages that were merged into this one
    shares: tuple[OutageShare, ...] = ()  # `ms` by cause, the root cause first
    planned_ms: int = 0
    running: int = 0  # of a degraded clone: how many copies ran, of `wanted`
    wanted: int = 0
    setback: str = ""  # the first failure during planned work, such as "its stop failed on vapp2"
    setback_event: str = ""  # that failure with the name of the service and the agent's message
    origin: str = ""  # of an unplanned outage: the node or service whose fault caused it
    request: str = ""  # the ID of the request that is the root cause
    is_end_unknown: bool = False  # it may have ended unnoticed, and `ms` is the part that is known
    root_id: str = ""  # the ID of the event that is the root cause
    root_event: str = ""  # the name of that event
    end_request: str = ""  # the ID of the request that made the service run again
    failed_starts: tuple[str, ...] = ()  # the node of each start that failed during it
    start_error: str = ""  # of the failed start with which it began
    resource_error: str = ""  # of the resource whose restart in place is its root cause
    last_id: str = ""  # the ID of its last event
    kept_running: bool = False  # only an endpoint has shown the outage
    write_loss: str = ""  # of a replicated primary: whether its promotions have lost writes, if that is known
    is_on_probation: bool = False  # the service runs again, but an early exit would continue this outage

    @property
    def recovered_ms(self) -> int | None:
        """When the outage ended, or None while it lasts or may still continue."""
        return None if self.is_on_probation else self.until_ms

    @property
    def later_shares(self) -> tuple[OutageShare, ...]:
        """The causes that prolonged the outage."""
        return self.shares[1:]


class Fencing(Struct, frozen=True, kw_only=True):
    """The fencing of a node. `ended_ms` is None while it is pending."""

    node: str
    from_ms: int
    ended_ms: int | None
    why: str
    how: str
    attempts: tuple[Step, ...]
    is_cancelled: bool = False  # the node joined or left in time, or rejoined without a recorded result
    is_confirmed: bool = False  # an operator declared that the node is off
    by: str = ""  # the node that ran the agent, or the user who confirmed it

    @property
    def was_attempted(self) -> bool:
        """False if the fencing was cancelled before any attempt had failed."""
        return bool(self.attempts) or not self.is_cancelled


class QuorumLoss(Struct, frozen=True, kw_only=True):
    """A period in which a node had no quorum and ran no services."""

    node: str
    from_ms: int
    until_ms: int | None
    text: str


class OperatorAction(Struct, frozen=True, kw_only=True):
    """An operator's request, the value that it replaces if that is known, and the result if it was refused."""

    at_ms: int
    operator: str
    command: str
    subject: str
    text: str
    refusal: str = ""
    previous: str = ""
    node: str = ""  # where the command ran
    is_config_change: bool = False  # the report also has it as a configuration change
    operation: str = ""  # `text` in the words of today's commands
    user: str = ""  # with `origin`, the parts of `operator`
    origin: str = ""
    request: str = ""  # its ID
    failure: str = ""  # `refusal` without remedies
    error_code: str = ""  # of `refusal`, if it has one

    @property
    def was_running(self) -> bool:
        """Whether `refusal` is only the result code for a service that runs already, which is no failure."""
        return self.refusal == "running"

    @property
    def requester(self) -> str:
        """The user and the node."""
        return _join_requester(self.operator, self.node)

    @property
    def description(self) -> str:
        """The request with the old value."""
        return f"{self.operation}, was {self.previous}" if self.previous else self.operation


class NewConfig(Struct, frozen=True, kw_only=True):
    """The activation of a new cluster.conf. `changes` describes the differences, or is "" if none were recorded."""

    at_ms: int
    text: str
    operator: str
    changes: str = ""
    node: str = ""  # where the command ran
    version: int = 0
    caller: str = ""  # with `command`, the parts of `operator`
    command: str = ""
    request: str = ""  # its ID
    previous_version: int = 0
    summary: str = ""  # `changes` in the words of the commands

    @property
    def requester(self) -> str:
        """The user, the node and the command; "" if they are unknown."""
        return Requester(_join_requester(self.caller, self.node), command=self.command).text


class Rename(Struct, frozen=True):
    """The change of a service's name."""

    at_ms: int
    old: str
    new: str


class Report(Struct, frozen=True, kw_only=True):
    """The events from `since_ms` to `until_ms`. `services` lists all services in the event log for that time."""

    since_ms: int
    until_ms: int
    services: tuple[str, ...] = ()
    outages: tuple[Outage, ...] = ()
    fencings: tuple[Fencing, ...] = ()
    blackouts: tuple[QuorumLoss, ...] = ()
    absences: tuple[Absence, ...] = ()
    configs: tuple[NewConfig, ...] = ()
    deeds: tuple[OperatorAction, ...] = ()
    unknown: tuple[UnknownPeriod, ...] = ()
    storage: tuple[StoragePeriod, ...] = ()
    lost_locks: tuple[Step, ...] = ()
    degraded: tuple[Outage, ...] = ()  # periods in which a clone ran some copies, but too few
    renames: tuple[Rename, ...] = ()
    partial: tuple[PartialPeriod, ...] = ()
    overlaps: tuple[Overlap, ...] = ()
    # Since when this node has been cut off from the cluster; 0 if it is not.
    unknown_since_ms: int = 0


_LOCK_LOSSES = frozenset({"lock.lost", "lock.killed"})
_TROUBLES = frozenset({"service.recoverable", "service.failed"})
UNRECORDED_FENCING = "it rejoined, and no result of the fencing is recorded"


def build_report(lines: Sequence[LedgerLine], since_ms: int, until_ms: int, service: str = "") -> Report:
    """Build the report for a time range.

    `lines` are in order. Earlier ones show what ran where; later ones show failures that were detected late, and recoveries.
    """
    recent = [line for line in lines if since_ms <= line.at_ms <= until_ms]
    told = find_interruptions(lines)
    outages = [*merge_clone_outages(told, lines), *find_conversion_outages(lines)]
    outages.sort(key=lambda interruption: interruption.from_ms)
    renames = _list_renames(recent)

    def is_reported(name: str, period: Interruption | Shortfall) -> bool:
        names = name, follow_renames(get_outage_subject(name), period.from_ms, renames)
        return _is_in_range(period, since_ms, until_ms) and any(
            is_selected(reported, service) for reported in names
        )

    found = [outage for outage in outages if is_reported(outage.service, outage)]
    end_ms = max(until_ms, lines[-1].at_ms) if lines else until_ms
    upheld = exclude_refuted_losses(lines)
    away = tuple(
        absence for absence in find_absences(upheld, since_ms, end_ms, told) if absence.from_ms <= until_ms
    )
    unknown = find_unknown_periods(lines, outages, away, since_ms, until_ms)
    nodes = (
        set() if service else {absence.node for absence in away}
    )  # a daemon's crash loop may have been folded
    fencings, blackouts = _list_fencings(upheld, since_ms), _list_quorum_losses(lines, since_ms)
    if service:
        away = tuple(_narrow_absence(absence, service) for absence in away)
    services = _list_known_services(lines, until_ms, service)
    listed = services | {interruption.service for interruption in found}
    divider = OutageDivider(lines)
    power_losses: dict[str, list[Interruption]] = {}
    for outage in outages:
        if outage.first.event == DAEMON_STARTED:
            power_losses.setdefault(outage.service, []).append(outage)
    degraded = (
        _build_degradation(shortfall, divider, lines, until_ms)
        for shortfall in find_shortfalls(told, lines)
        if is_reported(shortfall.missing.service, shortfall)
        and not _is_within_power_loss(shortfall, power_losses)
    )
    configs, actions = _list_operator_changes(lines, recent, service)
    return Report(
        since_ms=since_ms,
        until_ms=until_ms,
        services=tuple(sorted(services)),
        outages=tuple(_build_outage(interruption, divider, lines, until_ms) for interruption in found),
        degraded=tuple(outage for outage in degraded if outage.ms >= UNSURE_MS or outage.is_failure),
        fencings=tuple(fencing for fencing in fencings if fencing.from_ms <= until_ms),
        blackouts=tuple(loss for loss in blackouts if loss.from_ms <= until_ms),
        absences=away,
        renames=renames,
        partial=tuple(
            period
            for period in find_partial_periods(lines, since_ms, until_ms)
            if is_selected(period.service, service)
        ),
        overlaps=tuple(
            overlap
            for overlap in find_overlaps(lines)
            if _is_in_range(overlap, since_ms, until_ms) and is_selected(overlap.service, service)
        ),
        lost_locks=tuple(
            Step(line.at_ms, describe_event(line)) for line in recent if line.event in _LOCK_LOSSES
        ),
        storage=find_storage_periods(lines, since_ms, until_ms),
        unknown=tuple(
            period
            for period in unknown
            if get_outage_subject(period.service) in listed or period.service in nodes
        ),
        configs=configs,
        deeds=actions,
    )


def _list_known_services(lines: Sequence[LedgerLine], until_ms: int, service: str) -> set[str]:
    """Return the selected services that the cluster had at the end of the range."""
    last = {
        line.subject: line.event
        for line in lines
        if line.at_ms <= until_ms and line.event.startswith("service.")
    }
    return {
        get_outage_subject(name)
        for name, event in last.items()
        if event != "service.forgotten" and is_selected(name, service)
    }


def _list_renames(lines: Sequence[LedgerLine]) -> tuple[Rename, ...]:
    return tuple(
        dict.fromkeys(
            Rename(line.at_ms, get_outage_subject(line.source), get_outage_subject(line.subject))
            for line in lines
            if line.event == RENAMED
        )
    )


def _narrow_absence(absence: Absence, service: str) -> Absence:
    return replace(absence, unwatched=tuple(name for name in absence.unwatched if is_selected(name, service)))


def _list_operator_changes(
    lines: Sequence[LedgerLine], recent: Sequence[LedgerLine], service: str
) -> tuple[tuple[NewConfig, ...], tuple[OperatorAction, ...]]:
    """Return the configuration changes and the operators' requests among the `recent` lines."""
    asked = {line.request: line for line in lines if line.event == "operator.asked"}
    refusals = {line.request: line for line in lines if line.event == "operator.refused"}
    activations = [line for line in recent if line.event == "config.activated"]
    activated = {line.cause.subject for line in activations if line.cause is not None}
    actions = tuple(
        replace(
            _build_operator_action(line, refusals.get(line.request)),
            is_config_change=line.request in activated,
        )
        for line in recent
        if line.event == "operator.asked" and is_selected(line.subject, service)
    )
    return tuple(_build_config_change(line, asked) for line in activations), actions


def is_selected(name: str, service: str) -> bool:
    """Return True if a report on `service` covers this name. A clone covers its instances, and "" everything."""
    return not service or service in (name, get_configured_name(ServiceName(name)))


def follow_renames(name: str, at_ms: int, renames: Iterable[Rename]) -> str:
    """Return the latest name of the service that had `name` at this time. `renames` are in order."""
    for rename in renames:
        if rename.old == name and rename.at_ms > at_ms:
            name, at_ms = rename.new, rename.at_ms
    return name


def list_downtimes(outages: Iterable[Outage], degraded: Sequence[Outage]) -> list[Outage]:
    """Return the outages and the degraded periods in order, without the failures of copies that the latter include."""
    clones = {outage.service for outage in degraded}
    whole = (
        outage
        for outage in outages
        if not (is_copy(outage.service) and get_outage_subject(outage.service) in clones)
    )
    return sorted((*whole, *degraded), key=lambda outage: outage.from_ms)


def _is_in_range(period: Interruption | Shortfall | Overlap, since_ms: int, until_ms: int) -> bool:
    return period.from_ms <= until_ms and (period.until_ms is None or period.until_ms >= since_ms)


def _is_within_power_loss(shortfall: Shortfall, outages: Mapping[str, Sequence[Interruption]]) -> bool:
    """Return True if the copies that seem to have run may have lost power before the period began."""
    own = outages.get(get_outage_subject(shortfall.missing.service), ())
    following = bisect_left(own, shortfall.from_ms, key=lambda interruption: interruption.from_ms)
    return any(
        interruption.from_ms - interruption.unsure_ms <= shortfall.from_ms
        for interruption in own[following : following + 1]
    )


def _build_degradation(
    shortfall: Shortfall, divider: OutageDivider, lines: Sequence[LedgerLine], until_ms: int
) -> Outage:
    missing = clip_interruption(shortfall)
    if shortfall.node_return is not None:  # the copy was not wanted until then
        missing = replace(missing, first=shortfall.node_return)
    outage = _build_outage(missing, divider, lines, until_ms)
    return replace(
        outage, service=get_outage_subject(outage.service), running=shortfall.running, wanted=shortfall.wanted
    )


def _trace_outage_causes(outage: Interruption, lines: Sequence[LedgerLine]) -> tuple[LedgerLine, ...]:
    """Return the causes of an outage. The exit of an expelled node's daemon is one, although it follows the loss."""
    first = outage.first
    if first.event == "member.lost" and get_reason(first).code in EXPULSIONS and outage.lines[1:]:
        root = trace_causes(outage.lines[1], lines)[0]
        if (root.event, root.subject) == ("daemon.ended", first.subject):
            return root, first
    return trace_causes(first, lines)


def _build_outage(
    interruption: Interruption, divider: OutageDivider, lines: Sequence[LedgerLine], until_ms: int
) -> Outage:
    restored_ms = None
    if interruption.until_ms is not None and interruption.until_ms > until_ms:
        interruption, restored_ms = replace(interruption, until_ms=None, target=""), interruption.until_ms
    causes = _trace_outage_causes(interruption, lines)
    shares = divider.divide_outage(
        interruption, causes, interruption.from_ms + interruption.compute_duration_ms(until_ms)
    )
    troubles = [line for line in interruption.lines[1:] if line.event in _TROUBLES]
    is_planned = all(share.is_planned for share in shares)
    setback = troubles[0] if troubles and shares[0].is_planned else None
    older_exits = set([line.id for line in troubles if line.outcome == EARLY_EXIT][:-1])
    is_full_stop = causes[0].event == "cluster.halting"
    return Outage(
        setback=describe_failure(setback) if setback else "",
        setback_event=describe_failure_with_reason(setback) if setback else "",
        count=1 + sum(line.outcome == EARLY_EXIT for line in troubles),
        is_planned=is_planned,
        origin="" if is_planned else find_outage_origin(interruption, causes, lines),
        shares=shares,
        request=find_full_stop_request(lines, causes[0].at_ms) if is_full_stop else causes[0].request,
        root_id=causes[0].id,
        failed_starts=tuple(
            b.node
            for a, b in pairwise(line for line in interruption.lines if line.event.startswith("service."))
            if (a.event == "service.starting" or b.outcome == EARLY_EXIT) and b.event in _TROUBLES
        ),
        start_error=get_service_reason(interruption.first)
        if get_reason(interruption.first).code is ReasonCode.START_FAILED
        else "",
        resource_error=(interruption.first.detail or interruption.first.text)
        if interruption.first.event == PART_DOWN and causes[0].id == interruption.first.id
        else "",
        root_event=causes[0].event,
        end_request=trace_causes(interruption.lines[-1], lines)[0].request if interruption.target else "",
        last_id=interruption.lines[-1].id,
        kept_running=all(line.event in (ENDPOINT_FAILED, ENDPOINT_CHECKED) for line in interruption.lines),
        write_loss=_find_write_loss(interruption, lines, until_ms),
        planned_ms=sum(share.ms for share in shares if share.is_planned),
        restored_ms=restored_ms,
        is_on_probation=interruption.is_on_probation,
        is_failure=interruption.first.event in FAILURE_EVENTS and interruption.first.outcome != PLANNED,
        service=interruption.service,
        from_ms=interruption.from_ms,
        until_ms=interruption.until_ms,
        ms=interruption.compute_duration_ms(until_ms),
        unsure_ms=interruption.unsure_ms,
        less_ms=interruption.less_ms,
        source=interruption.source,
        target=interruption.target,
        why=shares[0].why,
        troubles=tuple(
            Step(line.at_ms, describe_event(line)) for line in troubles if line.id not in older_exits
        ),
        steps=tuple(Step(line.at_ms, describe_event(line)) for line in interruption.lines),
    )


def _find_write_loss(interruption: Interruption, lines: Sequence[LedgerLine], until_ms: int) -> str:
    clone = get_configured_name(ServiceName(interruption.service))
    event = REPLICATION_CHANGED if is_primary(interruption.service) else CHANGES_MISSING
    first = bisect_left(lines, interruption.from_ms, key=attrgetter("at_ms"))
    end = bisect_right(lines, interruption.until_ms or until_ms, key=attrgetter("at_ms"))
    found = [line.detail for line in lines[first:end] if (line.event, line.subject) == (event, clone)]
    return "; ".join(dict.fromkeys(found)) if event == CHANGES_MISSING else select_write_loss(found)


def select_write_loss(statements: Iterable[str]) -> str:
    """Return the statement that stands for several promotions: a possible loss outweighs the others."""
    return min(filter(None, statements), key=lambda text: text == NO_WRITE_LOST, default="")


def _list_fencings(lines: Sequence[LedgerLine], since_ms: int) -> tuple[Fencing, ...]:
    """List the fencings. One without a recorded result, as after a restart of all nodes, ends when its node rejoins."""
    ended: list[tuple[list[LedgerLine], LedgerLine | None]] = []
    open_ones: dict[str, list[LedgerLine]] = {}
    rejoined: dict[str, LedgerLine] = {}
    for line in lines:
        if line.event in ("fence.victim", "fence.awaited"):
            if line.subject in rejoined:
                ended.append((open_ones[line.subject], rejoined.pop(line.subject)))
            open_ones[line.subject] = [line]
        elif line.event == "member.online" and line.subject in open_ones:
            rejoined.setdefault(line.subject, line)
        elif line.event.startswith("fence.") and line.subject in open_ones:
            open_ones[line.subject].append(line)
            if line.event == "fence.done":
                ended.append((open_ones.pop(line.subject), line))
                rejoined.pop(line.subject, None)
        elif line.event == "fence.done" and line.outcome == "external":
            # An operator fenced the node before the cluster had missed it.
            ended.append(([replace(line, event="fence.victim", text="an operator asked for it")], line))
    ended += [(told, rejoined.get(node)) for node, told in open_ones.items()]
    users = {line.request: split_requester(line)[0] for line in lines if line.event == "operator.asked"}
    found = (
        _build_fencing(told, end, users)
        for told, end in ended
        if (end is None or end.at_ms >= since_ms) and _should_report_fencing(told)
    )
    return tuple(sorted(found, key=lambda fencing: fencing.from_ms))


def _should_report_fencing(told: Sequence[LedgerLine]) -> bool:
    """Return False if a node merely joined slightly later than the others at cluster startup, or needed no fencing."""
    is_required = told[0].event == "fence.victim" and told[0].outcome != EXEMPT
    return is_required or any(map(is_fencing_due, told))


def _build_fencing(told: Sequence[LedgerLine], ended: LedgerLine | None, users: Mapping[str, str]) -> Fencing:
    first, how, is_cancelled = told[0], "", False
    if ended is not None and ended.event == "fence.done":
        how, is_cancelled = describe_event(ended), ended.outcome in ("member", "left")
    elif ended is not None:
        how, is_cancelled = UNRECORDED_FENCING, True
    return Fencing(
        node=first.subject,
        from_ms=first.at_ms,
        ended_ms=None if ended is None else ended.at_ms,
        why=first.text,
        is_cancelled=is_cancelled,
        is_confirmed=ended is not None and not is_cancelled and ended.outcome == "override",
        how=how,
        by=""
        if ended is None or is_cancelled
        else users.get(ended.cause.subject if ended.cause else "", ended.node),
        attempts=tuple(
            Step(
                line.at_ms,
                f"attempt {line.attempt} by {line.node} failed: {line.words or line.text}",
            )
            for line in told
            if line.event == "fence.failed" and not is_missing_fence_method(line)
        ),
    )


def _list_quorum_losses(lines: Sequence[LedgerLine], since_ms: int) -> tuple[QuorumLoss, ...]:
    found: list[QuorumLoss] = []
    lost: dict[str, LedgerLine] = {}
    for line in lines:
        if line.event == "quorum.lost":
            lost[line.subject] = line
        elif line.event in ("quorum.regained", "daemon.started") and line.subject in lost:
            first = lost.pop(line.subject)
            if line.at_ms >= since_ms:
                found.append(
                    QuorumLoss(node=first.subject, from_ms=first.at_ms, until_ms=line.at_ms, text=first.text)
                )
    found.extend(
        QuorumLoss(node=line.subject, from_ms=line.at_ms, until_ms=None, text=line.text)
        for line in lost.values()
    )
    return tuple(sorted(found, key=lambda blackout: blackout.from_ms))


def list_config_changes(lines: Sequence[LedgerLine]) -> list[NewConfig]:
    """Return the activations among these events, each with the request that caused it."""
    asked = {line.request: line for line in lines if line.event == "operator.asked"}
    return [_build_config_change(line, asked) for line in lines if line.event == "config.activated"]


def _build_config_change(line: LedgerLine, asked: Mapping[str, LedgerLine]) -> NewConfig:
    request = line.cause.subject if line.cause is not None and line.cause.kind == CauseKind.REQUEST else ""
    by = asked.get(request)
    return NewConfig(
        at_ms=line.at_ms,
        text=line.text,
        operator="" if by is None else by.operator or get_requester(by),
        changes=line.words,
        summary=line.detail,
        node="" if by is None else by.node,
        version=line.version,
        previous_version=line.previous_version,
        request=request,
        caller="" if by is None else get_requester(by),
        command="" if by is None else get_requester_fields(by).command,
    )


def _build_operator_action(line: LedgerLine, refusal: LedgerLine | None) -> OperatorAction:
    user, origin = split_requester(line)
    return OperatorAction(
        at_ms=line.at_ms,
        operator=get_requester(line),
        command=get_requester_fields(line).command,
        subject=line.subject,
        text=line.text,
        refusal="" if refusal is None else refusal.text,
        failure="" if refusal is None else refusal.detail or refusal.text,
        error_code="" if refusal is None else refusal.outcome,
        operation=describe_operation(line),
        user=user,
        request=line.request,
        origin=origin,
        previous=line.previous,
        node=line.node,
    )


def _join_requester(user: str, node: str) -> str:
    return f"{user} on {node}" if node and not user.endswith(f" on {node}") else user
