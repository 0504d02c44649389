"""Derives the outages of each service from the event log."""

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from itertools import pairwise
from operator import attrgetter

from msgspec.structs import replace

from standfast.conf.instances import get_configured_name, is_primary, make_copy_name
from standfast.ids import ServiceName
from standfast.ledger.endpoint_outages import add_endpoint_outages
from standfast.ledger.freezes import find_freezes, find_maintenance_periods
from standfast.ledger.last_alive import SOON_MS, LastAliveIndex, ServiceEndTime
from standfast.ledger.line_fields import get_reason
from standfast.ledger.log_continuity import LogContinuityTracker, find_one_sided_losses, get_founding_view
from standfast.ledger.service_state import (
    DOWN,
    UP,
    FirstStart,
    Interruption,
    ServiceDown,
    ServiceUp,
    State,
    begin_interruption,
    mark_interrupted,
    mark_running,
)
from standfast.ledger.split_brain import ServingInstance, follow_serving_instances
from standfast.ledger.unconfirmed_runs import join_unconfirmed_runs
from standfast.wire import ledger
from standfast.wire.reason_encoding import encode_reason
from standfast.wire.reasons import DAEMON_HUNG, EXPULSIONS, NO_REASON, OWNER_LOST, Reason, ReasonCode

MISSED_MS = 10_000  # maximum time until a node failure is detected and logged
FIRST_CHECK_MS = 2000  # within this time, a new daemon notices that an adopted process is gone
RECOVERY_MS_MIN = 200  # a service that resumed for less than this has not recovered
STOP_WAIT_MS_MIN = 200  # a shorter delay before a stop is ordinary message latency
_LOCAL_UP_EVENTS = frozenset({ledger.PARTS_RUN, ledger.STARTED_ALONE})  # reported only by the service's node
_RAN = frozenset({"service.stopping", "service.recoverable"})  # the service was running until these events
_LATE = frozenset({ledger.STARTED_ALONE, ledger.FAILED_ALONE})
_AT_REST = frozenset({"service.stopped", "service.disabled"})


def find_interruptions(lines: Sequence[ledger.LedgerLine]) -> tuple[Interruption, ...]:
    """Return the outages of all services, ordered by start time. `lines` must be in order."""
    lines = reorder_delayed_events(lines)
    fold = _OutageTracker(lines)
    for event in follow_serving_instances(lines):
        if isinstance(event, ServingInstance):
            fold.follow_instance(event.start)
        else:
            fold.apply_event(event)
    return add_endpoint_outages(join_unconfirmed_runs(fold.list_outages(), lines), lines)


class _OutageTracker:
    """Tracks the state of all services while the event log is read in order."""

    def __init__(self, lines: Sequence[ledger.LedgerLine]) -> None:
        self._signs = LastAliveIndex(lines)
        self._gone = {(_get_log_entry_id(line), line.subject) for line in lines if line.event in DOWN}
        self._found = {(_get_log_entry_id(line), line.subject) for line in lines if line.event in UP}
        self._ended: list[Interruption] = []
        self._now: dict[str, State] = {}
        self._successors: dict[str, str] = {}  # the new names of renamed services
        self._daemon_start_ms: dict[str, int] = {}
        self._daemon_exit_ms: dict[str, int] = {}  # by node, until its next daemon has probed the services
        self._adopted_ms: dict[str, tuple[int, int]] = {}  # by service: when last watched, and when adopted
        self._killed_ms: dict[str, int] = {}  # by node: when its daemon killed its services
        self._expelled: dict[str, Interruption] = {}  # by service: the outage that such a kill began
        self._maintenance = find_maintenance_periods(lines)
        # The start of each period without monitoring, by its end and its service ("" for all).
        self._unmonitored_ms = {(period.until_ms, ""): period.from_ms for period in self._maintenance}
        self._unmonitored_ms |= {
            (period.until_ms, period.line.subject): period.from_ms for period in find_freezes(lines)
        }
        self._last_ms = 0
        self._log = LogContinuityTracker()
        # the latest stall, which may have delayed the detection of a loss
        self._woke: ledger.LedgerLine | None = None
        self._woke_ms: dict[str, int] = {}  # by node: the end of its latest stall
        self._unwatched: dict[str, int] = {}  # by node: since when its services have been unmonitored
        self._online: set[str] = set()  # nodes whose current daemon has been an active member
        self._released: dict[str, set[str]] = {}  # by lost, unfenced node: the services it may still run
        self._losses: dict[str, ledger.LedgerLine] = {}  # by node: its latest loss
        # By the ID of a loss that its node never noticed: when the two nodes met again.
        self._merge_ms = {loss.id: merge.at_ms for loss, merge in find_one_sided_losses(lines)}
        self._alive_ms = 0  # when the cluster is known to have worked before it restarted

    def list_outages(self) -> tuple[Interruption, ...]:
        """Return all finished and ongoing outages, ordered by start time."""
        still = [
            replace(state.begun, less_ms=max(state.begun.less_ms, _compute_stop_wait_ms(state.begun)))
            for state in self._now.values()
            if isinstance(state, ServiceDown)
        ]
        for service, state in self._now.items():
            if isinstance(state, ServiceUp) and state.absent_ms is not None and not state.is_recorded:
                still.append(
                    self._begin_unobserved_outage(
                        state, _synthesize_stop_event(service, state.node, state.absent_ms)
                    ).begun
                )
        return tuple(
            sorted(
                (*self._ended, *still), key=lambda interruption: (interruption.from_ms, interruption.service)
            )
        )

    def apply_event(self, line: ledger.LedgerLine) -> None:
        """Apply the next event."""
        if not line.told_by:
            self._track_log_continuity(line)
        known = self._now.get(line.subject)
        if line.event == "service.migrating" and isinstance(known, ServiceDown):
            return  # a migration does not prove that the service is running
        if isinstance(known, ServiceDown) and self._is_overtaken_by_failure(known, line):
            return
        if line.event in UP or (line.event in _LOCAL_UP_EVENTS and isinstance(known, ServiceDown)):
            if isinstance(known, ServiceDown) and known.has_run and not self._was_never_stopped(known, line):
                self._end_outage(
                    self._allow_for_released_instance(known.begun, line), line, line.at_ms, line.node
                )
            elif isinstance(known, ServiceUp) and known.held is not None and line.event == "service.started":
                end = ServiceEndTime(
                    line.at_ms, line.at_ms - known.held.at_ms + known.held.silent_ms + known.held.unsure_ms
                )
                self._end_outage(
                    begin_interruption(line.subject, known.held, known.source, end),
                    line,
                    line.at_ms,
                    line.node,
                )
            self._now[line.subject] = mark_running(known, line)
        elif line.event in DOWN:
            self._now[line.subject] = self._handle_service_down(known, line)
        elif line.event == "service.starting":
            if known is None or isinstance(known, FirstStart):
                self._now[line.subject] = FirstStart()
            elif isinstance(known, ServiceDown):
                self._now[line.subject] = mark_interrupted(known, line)
            else:
                self._now[line.subject] = self._begin_unobserved_outage(known, line)
        elif line.event == "service.forgotten":
            self._handle_removal(line)
        elif line.event == ledger.RENAMED:
            self._successors[line.source] = line.subject
        elif line.event in (ledger.STOPPED_ALONE, ledger.PARTS_STOP, ledger.PART_DOWN, ledger.FAILED_ALONE):
            if isinstance(known, ServiceUp) and line.node in (known.node, known.source):
                self._now[line.subject] = ServiceDown(begin_interruption(line.subject, line, line.node))
            elif isinstance(known, ServiceDown) and known.begun.source == line.node:
                if known.begun.lines[-1].event == "service.stopping":  # the node never got the stop request
                    known = replace(known, begun=replace(known.begun, from_ms=line.at_ms, unsure_ms=0))
                self._now[line.subject] = self._handle_stop_after_stall(
                    known, line, ServiceEndTime(line.at_ms, 0)
                )
        else:
            self._apply_node_event(line)
        self._track_released_instances(line)
        self._last_ms = line.at_ms

    def _track_released_instances(self, line: ledger.LedgerLine) -> None:
        """Remember each service with requires="quorum" that was declared stopped on a node that may still run it."""
        if line.event in DOWN and get_reason(line) == OWNER_LOST:
            self._released.setdefault(line.node, set()).add(line.subject)
        elif line.event == ledger.DAEMON_STARTED and line.unsure_ms:  # the machine has rebooted
            self._released.pop(line.subject, None)
        elif line.node in self._released and line.event.startswith(("service.", ledger.STOPPED_ALONE)):
            self._released[line.node].discard(line.subject)

    def _allow_for_released_instance(self, begun: Interruption, end: ledger.LedgerLine) -> Interruption:
        """Mark a whole outage as uncertain if it ends with the discovery of an instance that was never stopped."""
        is_released = end.subject in self._released.get(end.node, ())
        if is_released and end.node != begun.source and get_reason(end).code is ReasonCode.FOUND_RUNNING:
            return replace(begun, less_ms=end.at_ms - begun.from_ms)
        return begun

    def _get_loss_reason(self, node: str) -> Reason:
        return get_reason(self._losses[node]) if node in self._losses else NO_REASON

    def _is_released(self, outage: Interruption) -> bool:
        """Return True if the instance with which an outage began was released, and is not known to have stopped."""
        return outage.service in self._released.get(outage.source, ())

    def _was_never_stopped(self, known: ServiceDown, end: ledger.LedgerLine) -> bool:
        """Return True if the node of a released instance reports that it still runs, and nothing suggests a stall."""
        source = known.begun.source
        return (
            self._is_released(known.begun)
            and (end.node, get_reason(end).code) == (source, ReasonCode.FOUND_RUNNING)
            and known.begun.first.event in ("member.lost", "service.stopped")
            and self._get_loss_reason(source) not in (NO_REASON, DAEMON_HUNG)
            and self._woke_ms.get(source, 0) < known.begun.from_ms
        )

    def _may_have_served(self, outage: Interruption, target: str) -> bool:
        """Return True if only the daemon of the outage's node is known to have failed, and nothing stopped the service.

        An address then answers until it expires, shortly before another node adds it.
        """
        if self._get_loss_reason(outage.source) not in (DAEMON_HUNG, ReasonCode.DAEMON_TIMED_OUT()):
            return False
        has_resumed = target == outage.source and all(line.event == "member.lost" for line in outage.lines)
        return has_resumed or (
            self._is_released(outage) and outage.first.event in ("member.lost", "service.stopped")
        )

    def follow_instance(self, start: ledger.LedgerLine) -> None:
        """Continue with the instance of a service that is serving on one side of a split-brain."""
        known = self._now.get(start.subject)
        if isinstance(known, ServiceDown) and known.is_assumed and known.begun.source == start.node:
            if known.woke_ms is None and (merge_ms := self._merge_ms.get(known.begun.first.id)):
                # The node's clients may have been cut off for as long as its peer was.
                possible = replace(known.begun, less_ms=merge_ms - known.begun.from_ms)
                self._end_outage(possible, start, merge_ms, start.node)
            self._mark_still_running(start.subject, known, start)
            return
        if isinstance(known, ServiceDown) and known.has_run:
            self._end_outage(known.begun, start, start.at_ms, start.node)
        self._now[start.subject] = mark_running(known, start)

    def _is_overtaken_by_failure(self, known: ServiceDown, line: ledger.LedgerLine) -> bool:
        """Return True if a start or an adoption is logged after the node saw the service fail, and so ends no outage."""
        last = known.begun.lines[-1]
        if (line.event, last.node) != ("service.started", line.node):
            return False
        if last.event == ledger.PART_DOWN and get_reason(line).code is ReasonCode.FOUND_RUNNING:
            return self._is_from_current_daemon(last)
        return last.event == ledger.FAILED_ALONE

    def _is_from_current_daemon(self, line: ledger.LedgerLine) -> bool:
        return line.at_ms > self._daemon_start_ms.get(line.node, line.at_ms)

    def _handle_removal(self, line: ledger.LedgerLine) -> None:
        """Forget a service. If it was renamed, its outage continues under the new name."""
        known, name = self._now.pop(line.subject, None), self._successors.pop(line.subject, None)
        if isinstance(known, ServiceUp) and not known.is_recorded:
            known = self._begin_unobserved_outage(known, line)
        if not isinstance(known, ServiceDown):
            return
        if name is None or not known.has_run:
            if not is_service_removal(known.begun.first):
                self._end_outage(known.begun, line, line.at_ms, "")
            return
        begun, successor = replace(known.begun, service=name), self._now.get(name)
        if isinstance(successor, ServiceUp):
            self._end_outage(begun, line, successor.since_ms, successor.node)
        elif not isinstance(successor, ServiceDown) or not successor.has_run:
            self._now[name] = ServiceDown(begun)

    def _begin_unobserved_outage(self, known: ServiceUp, line: ledger.LedgerLine) -> ServiceDown:
        """Begin the outage of a service that stopped while all daemons were down."""
        # Another partition may have recorded the stop.
        last_ms = known.since_ms if known.view != get_founding_view(line) else self._last_ms
        last_ms = self._unwatched.get(known.node, last_ms)
        unseen_ms = last_ms if known.unseen_ms is None else known.unseen_ms
        unseen_ms = known.since_ms if known.source else unseen_ms
        end = self._estimate_stop_time(
            line.subject, known, ServiceEndTime(line.at_ms, line.at_ms - unseen_ms)
        )
        return ServiceDown(begin_interruption(line.subject, line, known.node, end))

    def _estimate_stop_time(self, service: str, known: ServiceUp, assumed: ServiceEndTime) -> ServiceEndTime:
        """Estimate when a service stopped, between when it was last seen and when it was found missing."""
        at_ms = assumed.at_ms if known.absent_ms is None else min(assumed.at_ms, known.absent_ms)
        since_ms = max(assumed.at_ms - assumed.unsure_ms, known.since_ms)
        latest = ServiceEndTime(at_ms, max(0, at_ms - since_ms))
        if known.source:  # a migrating guest may have stopped on either node
            return latest
        end = self._signs.estimate_stop_time(service, known.node, latest, known.since_ms)
        if end.at_ms <= at_ms:
            return end
        return ServiceEndTime(at_ms, max(latest.unsure_ms, at_ms - end.at_ms + end.unsure_ms))

    def _handle_service_down(self, known: State | None, line: ledger.LedgerLine) -> State:
        """Return the state of a service that is being stopped or was found stopped."""
        if known is None and line.event in _AT_REST:
            return FirstStart()
        if isinstance(known, ServiceDown) and known.is_assumed and line.event == "service.stopping":
            # The node was healthy, although another partition had reported it lost.
            return ServiceDown(begin_interruption(line.subject, line, line.node))
        if isinstance(known, ServiceDown) and known.is_assumed and known.woke_ms is not None:
            source = known.begun.source
            assumed = ServiceEndTime(line.at_ms, line.at_ms - known.woke_ms)
            return self._handle_stop_after_stall(
                known, line, self._signs.estimate_stop_time(line.subject, source, assumed, known.woke_ms)
            )
        if isinstance(known, ServiceDown) and known.is_refuted and line.event in _RAN:
            return ServiceDown(begin_interruption(line.subject, line, known.begun.source))
        since_ms = self._find_unknown_since_ms(known, line) if isinstance(known, ServiceUp) else None
        if isinstance(known, ServiceUp) and since_ms is not None and line.event in _AT_REST:
            end = self._estimate_stop_time(
                line.subject, known, ServiceEndTime(line.at_ms, line.at_ms - since_ms)
            )
            return ServiceDown(begin_interruption(line.subject, line, known.node, end))
        down = mark_interrupted(known, line)
        return self._add_detection_delay(down, known) if isinstance(known, ServiceUp) else down

    def _add_detection_delay(self, down: ServiceDown, known: ServiceUp) -> ServiceDown:
        """Widen the uncertainty of a failure that was found when monitoring resumed, or in the copy under a primary."""
        begun, line = down.begun, down.begun.first
        if line.cause is None or line.cause.kind != ledger.CauseKind.FAILURE:
            return down
        seen_ms = min(self._unmonitored_ms.get((line.at_ms, name), line.at_ms) for name in ("", line.subject))
        if is_primary(line.subject):
            copy = self._now.get(make_copy_name(get_configured_name(ServiceName(line.subject)), known.node))
            if isinstance(copy, ServiceDown) and copy.begun.first.at_ms == line.at_ms:
                seen_ms = min(seen_ms, copy.begun.from_ms - copy.begun.unsure_ms)
        unsure_ms = max(begun.unsure_ms, begun.from_ms - max(seen_ms, known.since_ms))
        watched_ms, adopted_ms = self._adopted_ms.pop(line.subject, (0, 0))
        if adopted_ms and line.at_ms - adopted_ms < FIRST_CHECK_MS:
            killed = self._expelled.pop(line.subject, None)
            if killed is not None and killed.source == known.node and killed.from_ms > watched_ms - MISSED_MS:
                # The node returned unfenced, and its new daemon has found what the previous one killed.
                # Without quorum, the others may have logged the loss long after the kill.
                killed = replace(killed, unsure_ms=max(0, killed.from_ms - watched_ms))
                return mark_interrupted(ServiceDown(killed), line)
            unsure_ms = max(unsure_ms, begun.from_ms - watched_ms)
        return replace(down, begun=replace(begun, unsure_ms=unsure_ms))

    def _handle_stop_after_stall(
        self, known: ServiceDown, line: ledger.LedgerLine, end: ServiceEndTime
    ) -> ServiceDown:
        """Handle a service's stop on a lost node, which may have run it briefly after resuming from a stall."""
        if known.woke_ms is None:
            return mark_interrupted(known, line)
        ran_ms = end.at_ms - known.woke_ms
        if ran_ms < RECOVERY_MS_MIN:
            return mark_interrupted(replace(known, begun=replace(known.begun, less_ms=ran_ms)), line)
        self._end_outage(known.begun, line, known.woke_ms, known.begun.source)
        return ServiceDown(begin_interruption(line.subject, line, known.begun.source, end))

    def _find_unknown_since_ms(self, known: ServiceUp, line: ledger.LedgerLine) -> int | None:
        """Return since when the state of a service now reported stopped was unknown; None if it ran until now."""
        if known.source:
            return known.since_ms
        # If another partition had admitted the node, its absence is not recorded.
        since_ms = self._unwatched.get(
            known.node, known.since_ms if _is_caused_by_node(line, known.node) else None
        )
        return since_ms if since_ms is None or known.unseen_ms is None else min(since_ms, known.unseen_ms)

    def _track_log_continuity(self, line: ledger.LedgerLine) -> None:
        """Handle a restart of the replicated log, or its continuation without the nodes that recorded a loss."""
        if self._log.advance_position(line):
            for service, state in self._now.items():
                if isinstance(state, ServiceUp):
                    known_ms = self._unwatched.get(state.node, self._alive_ms)
                    alive_ms = max(state.since_ms, min(known_ms, self._alive_ms - MISSED_MS))
                    unseen_ms = alive_ms if state.unseen_ms is None else state.unseen_ms
                    self._now[service] = replace(state, unseen_ms=unseen_ms, is_recorded=False)
                elif isinstance(state, ServiceDown):
                    self._now[service] = replace(state, is_recorded=False)
        for service, state in list(self._now.items()) if self._log.has_view_changed else ():
            if isinstance(state, ServiceUp) and self._log.has_returned and state.absent_ms is None:
                self._now[service] = replace(state, is_recorded=True)
            if isinstance(state, ServiceDown) and self._log.is_on_abandoned_branch(state.begun.first):
                if state.is_assumed:
                    self._mark_still_running(service, state, line)
                elif _is_stop_unconfirmed(state):
                    self._now[service] = replace(state, is_refuted=True)
        for node, loss in self._losses.items() if self._log.has_view_changed else ():
            if loss.id in self._merge_ms and self._merge_ms[loss.id] == line.at_ms:
                self._unwatched.pop(node, None)  # it has been a member throughout
        self._alive_ms = max(self._alive_ms, line.at_ms)

    def _apply_node_event(self, line: ledger.LedgerLine) -> None:
        """Apply a node event: a loss, a return, or the node's report about itself."""
        if line.event == "member.lost":
            self._log.record_node_loss(line)
            self._losses[line.subject] = line
            self._handle_expulsion(line)
        elif line.event == "services.killed":
            self._killed_ms[line.subject] = line.at_ms
        if line.event == "member.lost" and get_reason(line) in (ReasonCode.UNRESPONSIVE(), DAEMON_HUNG):
            asleep_ms = self._woke.silent_ms if self._woke and line.at_ms - self._woke.at_ms < SOON_MS else 0
            end_ms = line.at_ms - line.silent_ms
            away_ms = self._unwatched.get(line.subject)  # its daemon may have been down earlier
            unseen_ms = 0 if away_ms is None else line.at_ms + line.unsure_ms - away_ms
            assumed = ServiceEndTime(end_ms, max(line.unsure_ms + asleep_ms, unseen_ms))
            for service, known in self._list_services_on(line.subject):
                if known.absent_ms is None:
                    end = self._signs.estimate_stop_time(
                        service, line.subject, assumed, known.since_ms, line.at_ms
                    )
                else:  # the service had already been found missing
                    seen_ms = known.since_ms if known.unseen_ms is None else known.unseen_ms
                    end = ServiceEndTime(known.absent_ms, max(0, known.absent_ms - seen_ms))
                self._now[service] = ServiceDown(
                    begin_interruption(service, line, line.subject, end), is_assumed=True
                )
            self._unwatched.setdefault(line.subject, end_ms - line.unsure_ms)
            for service, state in self._now.items():
                if isinstance(state, ServiceDown) and state.begun.source == line.subject:
                    self._now[service] = _widen_start_uncertainty(state, end_ms - line.unsure_ms, line)
                elif isinstance(state, ServiceUp) and state.source == line.subject:
                    self._now[service] = replace(state, held=line)
        elif line.event in ("member.away", "fence.victim", "fence.awaited"):
            self._unwatched.setdefault(line.subject, line.at_ms - line.unsure_ms)
        elif line.event == ledger.DAEMON_STARTED:
            self._handle_daemon_start(line)
            if line.unsure_ms:
                self._handle_power_loss(line)
        elif line.event == ledger.WOKE:
            self._handle_stall(line)
        elif line.event == "member.joined":
            self._handle_unfenced_return(self._log.pop_wrongly_lost_node(line.subject), line)
        elif line.event == "member.online":
            self._online.add(line.subject)
            self._unwatched.pop(line.subject, None)
            self._handle_unfenced_return(line.subject, line)
            self._end_partial_outages(line)
            self._apply_probe_results(line)
            self._handle_late_stop_request(line)
        elif line.event.startswith("fence.") and line.node:
            self._handle_unfenced_return(
                line.node, line
            )  # a node that fences is alive, even if its victim reported it lost

    def _handle_expulsion(self, loss: ledger.LedgerLine) -> None:
        """Begin the outages of a lost node's services if it has killed them. It reports that only when it returns."""
        killed_ms = self._killed_ms.pop(loss.subject, None)
        if killed_ms is None and get_reason(loss).code not in EXPULSIONS:
            return
        end = ServiceEndTime(killed_ms or loss.at_ms, 0)
        for service, _ in self._list_services_on(loss.subject):
            self._expelled[service] = begin_interruption(service, loss, loss.subject, end)
            self._now[service] = ServiceDown(self._expelled[service], is_assumed=True)

    def _list_services_on(self, node: str) -> list[tuple[str, ServiceUp]]:
        """Return the services running on a node, except incoming migrations, which may still be on the source."""
        return [
            (name, state)
            for name, state in self._now.items()
            if isinstance(state, ServiceUp) and state.node == node and not state.source
        ]

    def _handle_daemon_start(self, line: ledger.LedgerLine) -> None:
        """Handle a daemon start: the node's services may have stopped since the previous daemon exited."""
        self._daemon_start_ms[line.subject] = line.at_ms
        self._killed_ms.pop(line.subject, None)
        since_ms = line.at_ms - line.took_ms if line.took_ms else self._last_ms
        self._daemon_exit_ms.setdefault(line.subject, since_ms)
        if line.subject in self._online:
            self._online.discard(line.subject)
            self._alive_ms = max(self._alive_ms, since_ms)
        for service, state in self._list_services_on(line.subject):
            if state.unseen_ms is None:
                self._now[service] = replace(state, unseen_ms=since_ms)

    def _apply_probe_results(self, line: ledger.LedgerLine) -> None:
        """Update a node's services after its daemon has probed them and reported the result."""
        exit_ms = self._daemon_exit_ms.pop(line.subject, None)  # for services that were presumed down
        for service, state in self._list_services_on(line.subject):
            watched_ms = exit_ms if state.unseen_ms is None else state.unseen_ms
            if watched_ms is not None:
                self._adopted_ms[service] = watched_ms, line.at_ms
            if (place := (_get_log_entry_id(line), service)) in self._gone or place in self._found:
                continue
            if state.is_recorded:
                self._now[service] = ServiceUp(line.subject, line.at_ms)
            else:
                self._now[service] = replace(state, absent_ms=state.absent_ms or line.at_ms)

    def _end_partial_outages(self, line: ledger.LedgerLine) -> None:
        """End partial outages when a new daemon joins: it has started the resource or will report it again."""
        for service, state in list(self._now.items()):
            if (
                not isinstance(state, ServiceDown)
                or not state.is_recorded
                or state.begun.source != line.subject
            ):
                continue
            if (
                state.begun.lines[-1].event == ledger.PART_DOWN
                and not self._is_from_current_daemon(state.begun.lines[-1])
                and (_get_log_entry_id(line), service) not in self._gone
            ):
                self._end_outage(state.begun, line, line.at_ms, line.subject)
                self._now[service] = ServiceUp(line.subject, line.at_ms)

    def _handle_late_stop_request(self, line: ledger.LedgerLine) -> None:
        """Handle a stop request that only a new daemon received: the service may have run until then."""
        for service, state in self._now.items():
            if not isinstance(state, ServiceDown) or state.begun.source != line.subject:
                continue
            asked = state.begun.lines[-1]
            if asked.event == "service.stopping" and self._signs.has_daemon_exited(
                line.subject, asked.at_ms, line.at_ms
            ):
                self._now[service] = replace(
                    state, begun=replace(state.begun, less_ms=line.at_ms - asked.at_ms)
                )

    def _handle_power_loss(self, line: ledger.LedgerLine) -> None:
        """Handle a machine's power loss, even if no other node observed it."""
        for service, state in list(self._now.items()):
            if isinstance(state, ServiceUp) and state.node == line.subject:
                end_ms = line.at_ms - line.silent_ms
                unseen_ms = 0 if state.unseen_ms is None else end_ms - state.unseen_ms
                end = ServiceEndTime(end_ms, max(line.unsure_ms, unseen_ms))
                if state.source:  # a migrating guest may have stopped on either node
                    end = ServiceEndTime(end_ms, max(0, end_ms - state.since_ms))
                else:
                    end = self._estimate_stop_time(service, state, end)
                self._now[service] = ServiceDown(begin_interruption(service, line, line.subject, end))
            elif isinstance(state, ServiceDown) and state.begun.source == line.subject:
                state = _widen_start_uncertainty(state, line.at_ms - line.silent_ms - line.unsure_ms, line)
                self._now[service] = replace(state, is_assumed=False)

    def _handle_stall(self, line: ledger.LedgerLine) -> None:
        """Handle a node's stall. Its services stalled too, unless only the daemon was affected."""
        self._woke, self._woke_ms[line.subject] = line, line.at_ms
        for service, state in self._now.items():
            if isinstance(state, ServiceUp) and line.subject in (state.node, state.source):
                begun = begin_interruption(
                    service, line, line.subject, ServiceEndTime(line.at_ms, line.silent_ms)
                )
                self._end_outage(begun, line, line.at_ms, line.subject)
            elif isinstance(state, ServiceDown) and state.begun.source == line.subject:
                if state.is_assumed:
                    self._now[service] = replace(state, woke_ms=line.at_ms)
                elif (since_ms := state.begun.from_ms - line.at_ms + line.silent_ms) > 0:
                    unsure_ms = max(state.begun.unsure_ms, since_ms)
                    self._now[service] = replace(state, begun=replace(state.begun, unsure_ms=unsure_ms))

    def _handle_unfenced_return(self, node: str | None, line: ledger.LedgerLine) -> None:
        """Handle a lost node that returns unfenced: its services are still running."""
        for service, state in list(self._now.items()):
            if not isinstance(state, ServiceDown) or not state.is_assumed or state.begun.source != node:
                continue
            if (_get_log_entry_id(line), service) in self._gone:
                continue
            self._mark_still_running(service, state, line)

    def _mark_still_running(self, service: str, state: ServiceDown, line: ledger.LedgerLine) -> None:
        """Mark a service as having run throughout, or since its node resumed from a stall."""
        node = state.begun.source
        seen_ms = min(state.begun.from_ms - state.begun.unsure_ms, line.at_ms)
        self._now[service] = ServiceUp(node, seen_ms, is_recorded=state.is_recorded)
        if state.woke_ms is not None:
            self._end_outage(state.begun, line, state.woke_ms, node)

    def _end_outage(self, begun: Interruption, line: ledger.LedgerLine, until_ms: int, target: str) -> None:
        lines = tuple(begun.lines) if begun.lines[-1] is line else (*begun.lines, line)
        from_ms = min(begun.from_ms, until_ms)
        late_ms = max(begun.less_ms, _compute_stop_wait_ms(begun))
        if (
            begun.lines[-1].event == ledger.STOPPED_ALONE
            and get_reason(line).code is ReasonCode.FOUND_RUNNING
        ):
            late_ms += until_ms - begun.lines[-1].at_ms  # its daemon exited before the stop took effect
        count = bisect_right(self._maintenance, from_ms, key=attrgetter("from_ms"))
        if count and begun.first.event in ("member.lost", ledger.WOKE):
            # An operator may have moved the service away from that node.
            late_ms = max(late_ms, (self._maintenance[count - 1].until_ms or until_ms) - from_ms)
        if self._may_have_served(begun, target):
            late_ms = until_ms - from_ms
        less_ms = min(late_ms + estimate_unreported_uptime_ms(lines, self._signs), until_ms - from_ms)
        told = replace(begun, from_ms=from_ms, until_ms=until_ms, target=target, lines=lines, less_ms=less_ms)
        self._ended.append(told)


def _compute_stop_wait_ms(outage: Interruption) -> int:
    """Return how long a service kept running after the decision to stop it, such as while its dependents stopped."""
    decided, *later = outage.lines
    if (
        decided.event != "service.stopping"
        or not later
        or later[0].event not in _AT_REST
        or not later[0].took_ms
    ):
        return 0
    if (
        decided.cause is None or decided.cause.kind == ledger.CauseKind.FAILURE
    ):  # the service itself had failed
        return 0
    waited_ms = later[0].at_ms - later[0].took_ms - decided.at_ms
    return waited_ms if waited_ms >= STOP_WAIT_MS_MIN else 0


def _get_log_entry_id(line: ledger.LedgerLine) -> str:
    """Return the ID of the replicated log entry that produced an event. Its events are simultaneous."""
    return line.id.rpartition(".")[0]


def _synthesize_stop_event(service: str, node: str, at_ms: int) -> ledger.LedgerLine:
    """Synthesize a stop event for a service that has not been started since the cluster restarted."""
    reason = encode_reason(ReasonCode.NOT_RUNNING_AT_JOIN())
    return ledger.LedgerLine(
        id="",
        at_ms=at_ms,
        event="service.stopped",
        subject=service,
        node=node,
        reason=reason,
        has_fields=True,
    )


def _is_stop_unconfirmed(state: ServiceDown) -> bool:
    """Return True if the service's stop was requested but never confirmed."""
    first, *rest = state.begun.lines
    return first.event == "service.stopping" and all(line.event == "member.lost" for line in rest)


def _widen_start_uncertainty(state: ServiceDown, alive_ms: int, line: ledger.LedgerLine) -> ServiceDown:
    """Widen an outage's uncertainty: the node, last alive at `alive_ms`, may have died before the stop request."""
    begun = state.begun
    if state.is_assumed or begun.lines[-1].event != "service.stopping":
        return state
    unsure_ms = max(begun.unsure_ms, begun.from_ms - alive_ms)
    return replace(state, begun=replace(begun, unsure_ms=unsure_ms, lines=(*begun.lines, line)))


def is_service_removal(line: ledger.LedgerLine) -> bool:
    """Return True if a service was stopped because it is no longer configured, which is not an outage."""
    return (
        line.event == "service.stopping"
        and line.cause is not None
        and line.cause.kind == ledger.CauseKind.CONFIG
    )


def _is_caused_by_node(line: ledger.LedgerLine, node: str) -> bool:
    """Return True if the cause of a service event is this node, for example its fencing or power loss."""
    return line.cause is not None and line.cause.kind == ledger.CauseKind.NODE and line.cause.subject == node


def reorder_delayed_events(lines: Sequence[ledger.LedgerLine]) -> Sequence[ledger.LedgerLine]:
    """Return the events with late-reported starts and failures moved to the time at which they occurred."""
    if not any(line.event in _LATE and line.silent_ms for line in lines):
        return lines
    told = (
        replace(line, at_ms=line.at_ms - line.silent_ms, silent_ms=0) if line.event in _LATE else line
        for line in lines
    )
    return sorted(told, key=attrgetter("at_ms"))


def estimate_unreported_uptime_ms(lines: Iterable[ledger.LedgerLine], signs: LastAliveIndex) -> int:
    """Return how long a service may have run on nodes whose daemons exited before reporting its start."""
    found = 0
    for start, after in pairwise(line for line in lines if line.event.startswith("service.")):
        if start.event != "service.starting" or not signs.has_daemon_exited(
            start.node, start.at_ms, after.at_ms
        ):
            continue
        end_ms = after.at_ms
        if after.event != "service.started" or after.node != start.node:
            assumed = ServiceEndTime(end_ms, end_ms - start.at_ms)
            end_ms = signs.estimate_stop_time("", start.node, assumed, start.at_ms).at_ms
        found += end_ms - start.at_ms
    return found
