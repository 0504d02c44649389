"""Estimates how long a lost node kept running its services, from what it reported after returning."""

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Sequence
from itertools import accumulate
from operator import attrgetter

from msgspec import Struct
from msgspec.structs import replace

from standfast.ledger.line_fields import select_period
from standfast.wire.ledger import DAEMON_STARTED, DAEMONLESS, MISSED, STOPPED_ALONE, WOKE, LedgerLine

SOON_MS = 1000  # losses are logged within this time after quorum returns
REBOOT_MS = 5000  # minimum time from a power loss to a running daemon
_UNTIL_BACK = 2**63
_at_ms = attrgetter("at_ms")
_UNFENCED = frozenset({"member", "left"})  # the node rejoined or had left, and was not powered off


class ServiceEndTime(Struct, frozen=True):
    """The time at which a service stopped on a node: `at_ms`, or up to `unsure_ms` earlier."""

    at_ms: int
    unsure_ms: int


class _ContactLoss(Struct, frozen=True):
    """An inquorate node's report that another node was unreachable, uncontradicted until `until_ms`."""

    end: ServiceEndTime
    until_ms: int


class LastAliveIndex:
    """An index of the events that show when lost nodes were last alive."""

    def __init__(self, lines: Sequence[LedgerLine]) -> None:
        self._starts: dict[str, list[LedgerLine]] = defaultdict(list)  # daemon starts, by node
        self._fenced: dict[str, list[int]] = defaultdict(list)
        self._stops: dict[tuple[str, str], list[int]] = defaultdict(list)  # local stops, by service and node
        self._begun: dict[str, list[int]] = defaultdict(list)  # starts of each service
        self._woke: dict[str, list[LedgerLine]] = defaultdict(list)
        reports: dict[tuple[str, int], list[LedgerLine]] = defaultdict(list)  # by reporter and time
        self._silent_ms_max = max(
            (line.silent_ms for line in lines if line.event in (WOKE, MISSED)), default=0
        )
        self._missed = _index_contact_losses(lines)
        self._missed_until_ms = {  # for each loss of contact, when it and all earlier ones had expired
            node: list(accumulate((loss.until_ms for loss in losses), max))
            for node, losses in self._missed.items()
        }
        for line in lines:
            if line.event == WOKE:
                self._woke[line.subject].append(line)
            elif line.event == DAEMON_STARTED:
                self._starts[line.subject].append(line)
            elif is_successful_fencing(line):
                self._fenced[line.subject].append(line.at_ms)
            elif line.event == "service.starting":
                self._begun[line.subject].append(line.at_ms)
            elif line.event == STOPPED_ALONE:
                self._stops[line.subject, line.node].append(line.at_ms)
            elif line.event == MISSED:
                reports[line.node, line.at_ms].append(line)
        self._prolonged: dict[str, list[LedgerLine]] = defaultdict(
            list
        )  # detections that a reboot has delayed
        for report in reports.values():
            if any(map(self._has_rebooted_meanwhile, report)):
                for line in report:
                    self._prolonged[line.subject].append(line)

    def estimate_stop_time(
        self, service: str, node: str, assumed: ServiceEndTime, since_ms: int = 0, lost_ms: int | None = None
    ) -> ServiceEndTime:
        """Return when a service stopped on a node that is presumed dead since `assumed`.

        The service was still running there at `since_ms`, so earlier node events are ignored. `lost_ms` is when the
        other nodes reported the node lost.
        """
        end = self._estimate_unclamped_stop_time(service, node, assumed, since_ms, lost_ms)
        at_ms = max(end.at_ms, since_ms)
        return ServiceEndTime(at_ms, min(end.unsure_ms, at_ms - since_ms))

    def has_daemon_exited(self, node: str, since_ms: int, until_ms: int) -> bool:
        """Return True if the node's daemon restarted, or the node was fenced, between the two times."""
        starts = self._starts[node]
        place = bisect_left(starts, since_ms, key=_at_ms)
        fenced_ms = _find_next_time(self._fenced[node], since_ms)
        has_begun = place < len(starts) and starts[place].at_ms <= until_ms
        return has_begun or (fenced_ms is not None and fenced_ms <= until_ms)

    def _has_rebooted_meanwhile(self, missed: LedgerLine) -> bool:
        """Return True if a node that was reported as missing was already running again after a power loss."""
        starts = self._starts[missed.subject]
        place = bisect_left(starts, missed.at_ms, key=_at_ms)
        return any(
            line.unsure_ms and line.at_ms < missed.at_ms + REBOOT_MS for line in starts[place : place + 1]
        )

    def _allow_for_second_round(self, node: str, end: ServiceEndTime) -> ServiceEndTime:
        """Widen the uncertainty if a rebooted node restarted corosync's consensus timeout, which delays all losses."""
        near_ms = self._silent_ms_max + SOON_MS
        for missed in select_period(self._prolonged[node], end.at_ms - near_ms, end.at_ms + near_ms):
            if abs(end.at_ms - missed.at_ms) <= missed.silent_ms + SOON_MS:
                return ServiceEndTime(end.at_ms, end.unsure_ms + missed.silent_ms)
        return end

    def _find_missed_heartbeats(self, node: str, since_ms: int, at_ms: int) -> ServiceEndTime | None:
        """Return when the node fell silent, if that silence began after `since_ms` and covers `at_ms`."""
        losses = self._missed.get(node, ())
        first = bisect_left(self._missed_until_ms.get(node, ()), at_ms)
        end = bisect_right(losses, at_ms, key=_get_loss_start_ms)
        return next(
            (loss.end for loss in losses[first:end] if loss.end.at_ms >= since_ms and at_ms <= loss.until_ms),
            None,
        )

    def _estimate_unclamped_stop_time(
        self, service: str, node: str, assumed: ServiceEndTime, since_ms: int, lost_ms: int | None
    ) -> ServiceEndTime:
        heard = self._find_missed_heartbeats(node, since_ms, assumed.at_ms)
        assumed = self._allow_for_second_round(node, heard or assumed)
        from_ms = max(assumed.at_ms - assumed.unsure_ms, since_ms)
        starts = self._starts[node]
        place = bisect_left(starts, from_ms, key=_at_ms)
        # A daemon restart without a power loss does not stop services.
        later = (starts[n] for n in range(place, len(starts)))
        back = next((line for line in later if line.unsure_ms or not line.took_ms), None)
        stop_ms = _find_next_time(self._stops[service, node], from_ms)
        again_ms = _find_next_time(self._begun[service], assumed.at_ms)
        limits_ms = (back.at_ms if back else None, again_ms)
        if stop_ms is not None and all(ms is None or stop_ms <= ms for ms in limits_ms):
            stalls = select_period(self._woke[node], from_ms, stop_ms)
            return ServiceEndTime(min((w.at_ms - w.silent_ms for w in stalls), default=stop_ms), 0)
        stalls = select_period(self._woke[node], assumed.at_ms, assumed.at_ms + self._silent_ms_max)
        stood_still = any(w.at_ms - w.silent_ms <= assumed.at_ms for w in stalls)
        if back is None or not back.unsure_ms or stood_still:
            return assumed
        first = starts[place]
        if back is not first and first.at_ms - first.took_ms <= assumed.at_ms:
            return assumed  # its daemon was down, so the service may have stopped unobserved
        last_ms = back.at_ms - back.silent_ms
        alive_ms = last_ms - back.unsure_ms
        fenced_ms = _find_next_time(self._fenced[node], alive_ms)
        if fenced_ms is not None and fenced_ms <= back.at_ms:
            last_ms = fenced_ms  # the service may have run without a daemon until the fencing
        elif lost_ms is not None and alive_ms < lost_ms <= back.at_ms < lost_ms + REBOOT_MS:
            # The node restarted before its loss was detected; its return revealed the loss.
            return ServiceEndTime(lost_ms, lost_ms - max(alive_ms, from_ms - SOON_MS))
        if alive_ms <= assumed.at_ms:  # otherwise the node was isolated but still running
            last_ms = min(last_ms, assumed.at_ms)
            # If the cluster logged the absence late, the node's own heartbeat record dates it.
            is_early = lost_ms is None and heard is None and alive_ms < from_ms - SOON_MS
            alive_ms = max(alive_ms, since_ms if is_early else from_ms)
        return ServiceEndTime(last_ms, max(0, last_ms - alive_ms))


def is_successful_fencing(line: LedgerLine) -> bool:
    """Return True if a node was fenced. The cluster records an operator's fencing only after it has missed the node."""
    if line.event == "fence.done":
        return line.outcome not in _UNFENCED
    return line.event == "fence.by-hand-success"


def _index_contact_losses(lines: Sequence[LedgerLine]) -> dict[str, list[_ContactLoss]]:
    """Return, per node, when inquorate peers lost contact with it and how long each report remained valid.

    Reports from a node that the cluster itself had lost are ignored, because its peers were healthy.
    """
    crowds = Counter((line.node, line.at_ms) for line in lines if line.event == MISSED)
    missing: dict[str, list[LedgerLine]] = defaultdict(list)  # by inquorate reporter
    found: dict[str, list[_ContactLoss]] = defaultdict(list)
    lost: dict[str, int] = {}
    begun: dict[str, int] = {}
    woke: dict[str, LedgerLine] = {}
    gone: set[str] = set()  # nodes without which the cluster has continued
    refuted: dict[str, int] = defaultdict(int)  # by node: the number of reports that have expired
    for line in lines:
        node = line.subject
        if line.event == DAEMON_STARTED:
            begun[node] = line.at_ms
        elif line.event == WOKE:
            woke[node] = line
        elif line.event == MISSED and begun.get(node, 0) < line.at_ms - line.silent_ms:
            told = _add_stall_uncertainty(line, woke.get(line.node))
            if line.text == DAEMONLESS:
                told = replace(told, unsure_ms=told.at_ms)  # its services may have stopped much earlier
            elif crowds[line.node, line.at_ms] > 1:  # a network failure: the node served until it noticed
                late_ms = told.unsure_ms
                told = replace(told, silent_ms=-late_ms, unsure_ms=told.silent_ms + 2 * late_ms)
            if line.at_ms - lost.get(node, 0) < SOON_MS:  # the replicated log was stalled
                _record_contact_loss(found[node], refuted[node], told, _UNTIL_BACK)
            else:
                missing[line.node].append(told)
        elif line.event in ("member.lost", "fence.awaited"):
            lost[node] = line.at_ms
        elif line.event in ("quorum.regained", "member.online"):
            for ledger_line in missing.pop(node, ()):
                if lost.get(node, 0) < ledger_line.at_ms - ledger_line.silent_ms:
                    until_ms = _UNTIL_BACK if ledger_line.subject in gone else line.at_ms + SOON_MS
                    _record_contact_loss(
                        found[ledger_line.subject], refuted[ledger_line.subject], ledger_line, until_ms
                    )
        if line.event in ("member.online", "service.started"):  # the node is an active member
            there = line.node or node
            _set_contact_loss_expiry(found[there], refuted[there], line.at_ms, until_ms=line.at_ms)
            refuted[there] = len(found[there])
            gone.discard(there)
            for by_one in missing.values():
                by_one[:] = [line for line in by_one if line.subject != there]
        if line.event in ("fence.awaited", "member.away"):  # the cluster continues without the node
            _set_contact_loss_expiry(found[node], refuted[node], line.at_ms, until_ms=_UNTIL_BACK)
            gone.add(node)
    return {node: sorted(losses, key=_get_loss_start_ms) for node, losses in found.items()}


def _get_loss_start_ms(loss: _ContactLoss) -> int:
    return loss.end.at_ms


def _add_stall_uncertainty(missed: LedgerLine, woke: LedgerLine | None) -> LedgerLine:
    """Add the reporter's stall to the uncertainty, since the other node may have failed during it."""
    if woke is None or missed.at_ms - woke.at_ms >= SOON_MS:
        return missed
    return replace(missed, unsure_ms=missed.unsure_ms + woke.silent_ms)


def _record_contact_loss(of_node: list[_ContactLoss], first: int, missed: LedgerLine, until_ms: int) -> None:
    """Record a loss of contact. If an earlier report is still valid, the loss dates from that report."""
    end = ServiceEndTime(missed.at_ms - missed.silent_ms, missed.unsure_ms)
    before = next((loss for loss in of_node[first:] if loss.end.at_ms <= end.at_ms <= loss.until_ms), None)
    of_node.append(_ContactLoss(end if before is None else before.end, until_ms))


def _set_contact_loss_expiry(of_node: list[_ContactLoss], first: int, at_ms: int, until_ms: int) -> None:
    """Make the reports that are valid at `at_ms` expire at `until_ms`. Those before index `first` have expired."""
    for place in range(first, len(of_node)):
        if of_node[place].until_ms >= at_ms:
            of_node[place] = replace(of_node[place], until_ms=until_ms)


def _find_next_time(times: Sequence[int], since_ms: int) -> int | None:
    place = bisect_left(times, since_ms)
    return times[place] if place < len(times) else None
