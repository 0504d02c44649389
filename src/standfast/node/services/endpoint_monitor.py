"""Repeats this node's endpoint checks in one background thread, and confirms their results."""

import logging
import resource
import threading
import time
from collections.abc import Callable, Sequence
from math import ceil, inf
from zlib import crc32

from msgspec.structs import replace

from standfast.resources.endpoint import CONNECT_TIMEOUT_S, Endpoint
from standfast.this_machine.endpoint_probe import EndpointProber, ProbeResult
from standfast.wire.endpoints import FAILURES, CheckOutcome, EndpointResult

RETRY_S = 1.0  # from the beginning of a failed check to the one that confirms it
CONFIRMATION_FACTOR = (
    4  # the check that confirms a timeout may take this many times as long as recent answers
)
OBSERVER_LAG_S = 0.3  # so that a dead server does not at first seem to answer locally
REPORTED_S_MIN = 20  # between the report of a failure and its recovery, unless recover_after is shorter
STABLE_AFTER_S = 3600  # an endpoint that has answered for this long may cause a recovery again
SETTLE_S = 10.0  # the rest of the startup period, once another check has a result
SLOT_S = 0.5  # checks begin in batches, which saves wakeups
PROBES_MAX = 1024  # at a time

_ANSWER_DECAY = 0.99  # for each check; a slow answer counts for some minutes

logger = logging.getLogger(__name__)


class MonitoredEndpoint:
    """One endpoint during one run of its service. Times are monotonic seconds.

    The monitor's thread writes `result` and `due_s`; the event loop writes the public flags.
    `get_last_start_s` returns when this node last began to start a resource of the service, and
    `is_server_busy` whether the kernel shows that one of its servers on this node works for other clients.
    """

    def __init__(
        self,
        endpoint: Endpoint,
        *,
        is_owner: bool,
        startup_until_s: float,
        get_last_start_s: Callable[[], float],
        is_server_busy: Callable[[], bool] = bool,
    ) -> None:
        self.endpoint = endpoint
        self.result: EndpointResult | None = None
        self.due_s = 0.0
        self.is_managed = True  # its service is neither frozen nor in maintenance
        self.was_recovered = False
        self.may_recover = endpoint.recover is not False
        self.has_answered = False  # in this run, or before the recovery that began it
        self.is_observed = False  # other nodes check it too
        self._get_last_start_s = get_last_start_s
        self._is_server_busy = is_server_busy
        self._renewable_after_s = get_last_start_s()  # a later resource start begins a warm-up
        self._warm_up_until_s = 0.0  # after a restart in place or an overload; failures cause no recovery
        self._lag_s = 0.0 if is_owner else OBSERVER_LAG_S
        self._startup_until_s = startup_until_s
        self._phase_s = crc32(endpoint.name.encode()) * SLOT_S % endpoint.interval_s
        self._last: ProbeResult | None = None
        self._streak_began_s = 0.0  # of the checks that all passed, or all did not
        self._result_since_s = 0.0
        self._alive_s = 0.0  # when a check last showed that the server works, if only with a wrong reply
        self._answer_s = 0.0  # the duration of the slowest recent answer
        self._has_timed_out = False  # the last check, after one that passed

    @property
    def next_check(self) -> Endpoint:
        """The endpoint as it is checked next. Unless `timeout` is set, a timeout is confirmed in less time."""
        endpoint = self.endpoint
        if not self._has_timed_out or endpoint.connect_timeout_s == endpoint.timeout_s:
            return endpoint
        limit_s = max(CONNECT_TIMEOUT_S, ceil(CONFIRMATION_FACTOR * self._answer_s))
        return replace(endpoint, timeout_s=min(endpoint.timeout_s, limit_s))

    def begin_new_run(self, now_s: float) -> MonitoredEndpoint:
        """Return a check of the same endpoint without a result, and with a full startup period."""
        until_s = now_s + self.endpoint.startup_wait_s
        return MonitoredEndpoint(
            self.endpoint,
            is_owner=not self._lag_s,
            startup_until_s=until_s,
            get_last_start_s=self._get_last_start_s,
            is_server_busy=self._is_server_busy,
        )

    def shorten_startup(self, now_s: float) -> None:
        """End the startup period soon, because another check has shown that the service is no longer warming up."""
        self._startup_until_s = min(self._startup_until_s, now_s + SETTLE_S)

    def record_probe(self, probe: ProbeResult, began_s: float, now_s: float, wall_s: float) -> bool:
        """Schedule the next check, and return True if `result` has changed. A failure counts when it repeats.

        Checks are aligned to the Unix time `wall_s`, so that all nodes see a change at about the same moment.
        """
        before, last, self._last = self.result, self._last, probe
        is_first = last is None or last.has_passed != probe.has_passed
        if is_first:
            self._streak_began_s = began_s
        self._update_warm_up(probe, began_s)
        self._has_timed_out = bool(last and last.has_passed) and now_s - began_s >= self.endpoint.timeout_s
        if probe.has_passed:
            self.has_answered = True
            self._answer_s = max(now_s - began_s, self._answer_s * _ANSWER_DECAY)
        if probe.outcome not in FAILURES or probe.has_replied:
            self._alive_s = now_s
        elif self.endpoint.recover is None and self._is_server_busy():
            self._warm_up_until_s = max(self._warm_up_until_s, now_s + self.endpoint.recover_after_s)
        if not probe.has_passed and (is_first or (before is None and now_s < self._startup_until_s)):
            self.due_s = max(now_s, began_s + RETRY_S) + (self._lag_s if is_first else 0)
            return False
        self.due_s = now_s + (self._phase_s - wall_s) % self.endpoint.interval_s
        if probe.has_passed and self._is_awaiting_observers(now_s):
            return False
        has_failed = probe.outcome in FAILURES
        if before is None or (
            before.outcome is not probe.outcome and not (has_failed and before.outcome in FAILURES)
        ):
            delay_ms = int((now_s - self._streak_began_s) * 1000) if has_failed else 0
            since_s = int(wall_s - delay_ms / 1000) if has_failed else 0
            result = EndpointResult(probe.outcome, probe.text, delay_ms, since_s=since_s)
            self._result_since_s = now_s
        elif (
            probe.text != before.text and probe == last and self.endpoint.address is not None
        ):  # whose output may vary
            result = replace(before, outcome=probe.outcome, text=probe.text)
        else:
            result = before
        if not self.is_managed:
            self._result_since_s = now_s
        is_due = now_s >= max(self._find_lasting_time_s(has_failed=has_failed), self._warm_up_until_s)
        self.result = replace(result, is_lasting=self.may_recover and is_due)
        if probe.has_passed:
            self._warm_up_until_s = 0.0
        return self.result != before

    def _find_lasting_time_s(self, *, has_failed: bool) -> float:
        """Return when the present result becomes lasting: a failure causes a recovery, or an answer allows a new one."""
        if not has_failed:
            return self._result_since_s + STABLE_AFTER_S if self.was_recovered else inf
        delay_s = self.endpoint.recover_after_s
        began_s = self._streak_began_s
        if self.endpoint.recover is None:
            began_s = max(began_s, self._alive_s) if self.has_answered else inf
        return max(began_s + delay_s, self._result_since_s + min(delay_s, REPORTED_S_MIN))

    def _update_warm_up(self, probe: ProbeResult, began_s: float) -> None:
        """Grant `startup_wait` to the first restart in place since the last answer, so that a crash loop gets it once."""
        if probe.has_passed:
            self._renewable_after_s = began_s
        elif self.may_recover and (start_s := self._get_last_start_s()) > self._renewable_after_s:
            self._warm_up_until_s = start_s + self.endpoint.startup_wait_s
            self._renewable_after_s = inf

    def _is_awaiting_observers(self, now_s: float) -> bool:
        """Return True while the owner withholds the answer that ends a warm-up.

        Observers do not know of the restart, so their failures may be lasting already. If the owner reported its
        answer before theirs, the service would seem to answer only locally, and be moved at once.
        """
        since_s = self._streak_began_s
        return self.is_observed and since_s < self._warm_up_until_s and now_s < since_s + SETTLE_S


class EndpointMonitor:
    """Checks the endpoints that it is given. `on_change` is called in its thread when a result has changed."""

    def __init__(self, on_change: Callable[[], None]) -> None:
        self._on_change = on_change
        self._endpoints: Sequence[MonitoredEndpoint] = ()
        self._assigned = threading.Event()

    def assign(self, endpoints: Sequence[MonitoredEndpoint]) -> None:
        """Replace the endpoints to check. Any thread may call this."""
        self._endpoints = endpoints
        self._assigned.set()

    def run_forever(self) -> None:
        """Run the checks. A defect makes all results unknown, and stops neither the checks nor the daemon."""
        while True:
            try:
                self._run_checks()
            except Exception:
                logger.exception("endpoint.defect")
                for endpoint in self._endpoints:
                    endpoint.result = EndpointResult(
                        CheckOutcome.UNKNOWN, "internal error, see the daemon's log"
                    )
                    endpoint.due_s = time.monotonic() + 60
                self._on_change()

    def _run_checks(self) -> None:
        prober: EndpointProber[tuple[MonitoredEndpoint, float]] = EndpointProber()
        probes_max = min(PROBES_MAX, resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 16)
        queue: list[MonitoredEndpoint] = []  # the most overdue last
        next_s = 0.0
        while True:
            now_s = time.monotonic()
            if self._assigned.is_set() or now_s >= next_s:
                self._assigned.clear()
                endpoints = self._endpoints
                queue = sorted(
                    (endpoint for endpoint in endpoints if endpoint.due_s <= now_s),
                    key=lambda endpoint: -endpoint.due_s,
                )
                next_s = min(
                    (endpoint.due_s for endpoint in endpoints if endpoint.due_s > now_s), default=inf
                )
            while queue and prober.running < probes_max:
                due = queue.pop()
                due.due_s = inf
                prober.start((due, now_s), due.next_check)
            finished = prober.collect(min(SLOT_S, next_s - now_s) if prober.running else 0)
            now_s, wall_s, has_changed = time.monotonic(), time.time(), False
            for (endpoint, began_s), probe in finished:
                has_changed |= endpoint.record_probe(probe, began_s, now_s, wall_s)
                next_s = min(next_s, endpoint.due_s)
            if has_changed:
                self._on_change()
            if not prober.running and not queue:
                self._assigned.wait(None if next_s == inf else next_s - now_s)
