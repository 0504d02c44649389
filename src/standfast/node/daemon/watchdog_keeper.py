"""Checks the daemon's liveness periodically, pets the watchdog and sends keep-alives to systemd."""

import asyncio
import logging
import math
from collections.abc import Callable
from pathlib import Path

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.decoding import UnreadableError
from standfast.errors import RefusedError
from standfast.ids import BootId
from standfast.linux.file_replacement import remove_file, replace_file
from standfast.linux.files import read_typed_json
from standfast.linux.watchdog import Watchdog
from standfast.node.daemon import liveness as judging
from standfast.node.daemon.liveness import CHECKS_PER_TIMEOUT, GRACE_TIMEOUTS, LivenessSample, LivenessState
from standfast.node.daemon.sd_notify import NotifySettings, SystemdNotifier
from standfast.node.stall_detection import read_boottime_ms

EXTEND_TIMEOUT_INTERVAL_MS = 5_000  # interval between requests to extend systemd's stop timeout
EXTEND_TIMEOUT_INTERVALS = 3  # length of each extension, in intervals

logger = logging.getLogger(__name__)


class GracePeriodRecord(Struct, frozen=True, kw_only=True):
    """The record for the next daemon of this boot: when the node became unsafe and when its grace period ends."""

    boot_id: BootId
    since_ms: int
    until_ms: int


class StateMachineCallbacks(Struct, frozen=True):
    """Callbacks into the state machine. `tick` triggers a step and returns the total number of steps.

    `may_run` returns whether services may be running. Its argument is the default until the state machine knows.
    """

    tick: Callable[[], int]
    is_active_member: Callable[[], bool]
    may_run: Callable[[bool], bool]


class WatchdogKeeper:
    """Pets the watchdog and notifies systemd while the daemon is healthy. Idle if neither is present."""

    def __init__(
        self,
        *,
        watchdog: Watchdog | None,
        notify_settings: NotifySettings,
        grace_file: Path,
        boot_id: BootId,
        may_run: bool,
        prepare_device: Callable[[str], Path] | None = None,
    ) -> None:
        """`grace_file` is read by the next daemon. `may_run` is True if an earlier daemon left services running.

        `prepare_device` is set if this machine's settings leave the use of a watchdog to cluster.conf.
        """
        self.prepare_device = prepare_device
        self.notifier = SystemdNotifier(notify_settings.address)
        self.watchdog = watchdog
        self._alive_ms = notify_settings.alive_ms
        self._sent_alive_ms: int | None = None
        self._grace_file = grace_file
        self._boot_id = boot_id
        self._may_run = may_run
        self._machine: StateMachineCallbacks | None = None
        self._is_member_at_exit: Callable[[], bool] = lambda: False
        self._is_leaving = False
        self._can_pet = True
        self._is_lost = False
        self._timer: asyncio.TimerHandle | None = None
        grace_period_ms = 0 if watchdog is None else watchdog.timeout_ms * GRACE_TIMEOUTS
        left = _read_grace_period_record(grace_file, boot_id)
        inherited_ms = None if left is None else left.since_ms
        self._liveness = judging.create_liveness_state(
            grace_period_ms, read_boottime_ms(), inherited_ms, may_run=may_run
        )

    @property
    def is_petting(self) -> bool:
        """Whether the watchdog was petted at the last check."""
        return self.watchdog is not None and self._can_pet and not self._is_lost

    @property
    def may_run(self) -> bool:
        """Whether a service or a holder of an application lock may be running on this node."""
        return self._may_run if self._machine is None else self._machine.may_run(self._may_run)

    def start(self) -> None:
        """Start the periodic liveness checks."""
        self._check_liveness()

    def set_watchdog(self, watchdog: Watchdog | None) -> None:
        """Feed another watchdog from now on, or none."""
        if self.watchdog is None and watchdog is not None:
            self._liveness = replace(
                self._liveness, grace_period_ms=watchdog.timeout_ms * GRACE_TIMEOUTS, unhealthy_since_ms=None
            )
            self._schedule_check(0)
        elif watchdog is None:
            remove_file(self._grace_file)
        self.watchdog = watchdog

    def set_stall_tolerance(self, tolerance_ms: int) -> None:
        """Keep systemd from killing the daemon after a stall that the cluster tolerates.

        A stall can begin just before a keep-alive is due, and the daemon needs time to send it afterwards, so the timeout
        is the tolerance plus two keep-alive intervals. It is never shorter than the unit's, and never enables one.
        """
        if self._alive_ms is None:
            return
        timeout_ms = max(self._alive_ms, tolerance_ms + 2 * self._alive_ms // CHECKS_PER_TIMEOUT)
        if (
            timeout_ms != self._sent_alive_ms
        ):  # also the unit's own, which the previous daemon may have raised
            self._sent_alive_ms = timeout_ms
            self.notifier.set_keepalive_timeout(timeout_ms)

    def attach_state_machine(self, machine: StateMachineCallbacks) -> None:
        """Include the state machine in the checks, now that it processes events."""
        self._machine = machine

    def begin_stop_timeout_extension(self) -> None:
        """Start extending systemd's stop timeout, because termination was requested."""
        self._is_leaving = True
        self._schedule_check(0)

    def end_stop_timeout_extension(self) -> None:
        """Stop extending systemd's stop timeout, because the termination was cancelled."""
        self._is_leaving = False

    def stop_state_machine_checks(self) -> None:
        """Stop checking the state machine, which processes no events while the daemon exits."""
        self._detach_state_machine()
        self.begin_stop_timeout_extension()

    def follow_membership(self, is_active_member: Callable[[], bool]) -> None:
        """Begin no grace period during the exit for as long as the node remains an active member."""
        self._is_member_at_exit = is_active_member

    def record_stop_result(self, *, everything: bool) -> None:
        """Record whether all services were stopped."""
        self._may_run = not everything

    def close(self) -> None:
        """Close the watchdog. It stays armed if any service may still be running, and is disarmed otherwise."""
        if self._timer is not None:
            self._timer.cancel()
        self._detach_state_machine()
        self.notifier.close()
        if self.watchdog is None:
            return
        if self._may_run:
            fields = {"device": self.watchdog.name, "ms": self.watchdog.timeout_ms}
            logger.warning("watchdog.left-counting", extra=fields)
            self.watchdog.abandon()
        else:
            self.watchdog.disarm()
            remove_file(self._grace_file)

    def _check_liveness(self) -> None:
        before = self._liveness
        self._liveness = judging.update_liveness_state(before, self._take_liveness_sample())
        if self.watchdog is not None:
            self._store_grace_period(before)
            self._pet(self.watchdog)
        if self._liveness.is_progressing and self._alive_ms is not None:
            self.notifier.send_keepalive()
        if self._is_leaving:
            self.notifier.extend_timeout(EXTEND_TIMEOUT_INTERVALS * EXTEND_TIMEOUT_INTERVAL_MS)
        self._schedule_check(self._compute_interval_ms())

    def _detach_state_machine(self) -> None:
        if self._machine is not None:
            self._may_run = self._machine.may_run(self._may_run)
            self._machine = None

    def _take_liveness_sample(self) -> LivenessSample:
        if self._machine is None:
            return LivenessSample(
                now_ms=read_boottime_ms(),
                steps=self._liveness.steps,
                is_active_member=self._is_member_at_exit(),
                may_run=self._may_run,
                stepping=False,
            )
        steps = self._machine.tick()
        return LivenessSample(
            now_ms=read_boottime_ms(),
            steps=steps,
            is_active_member=self._machine.is_active_member(),
            may_run=self._machine.may_run(self._may_run),
        )

    def _pet(self, watchdog: Watchdog) -> None:
        should_pet = judging.can_pet_watchdog(self._liveness)
        if should_pet is not self._can_pet:
            self._log_petting_change(watchdog, should_pet=should_pet)
        self._can_pet = should_pet
        if not should_pet:
            return
        try:
            watchdog.pet()
        except OSError as failure:
            if not self._is_lost:
                fields = {"device": watchdog.name, "reason": failure.strerror}
                logger.error("watchdog.lost", extra=fields)
            self._is_lost = True
        else:
            self._is_lost = False

    def _log_petting_change(self, watchdog: Watchdog, *, should_pet: bool) -> None:
        if should_pet:
            logger.warning("watchdog.petted-again", extra={"device": watchdog.name})
            return
        why = (
            "its services could not be brought to a safe state in time"
            if self._liveness.overdue
            else "the daemon is stalled"
        )
        fields = {"device": watchdog.name, "because": why, "resets_in_ms": watchdog.timeout_ms}
        logger.error("watchdog.not-petted", extra=fields)

    def _store_grace_period(self, before: LivenessState) -> None:
        """Store for the next daemon when the node became unsafe, or remove the record if it is safe."""
        since_ms = self._liveness.unhealthy_since_ms
        if since_ms is None:
            remove_file(self._grace_file)  # an earlier daemon may have written it
        elif since_ms != before.unhealthy_since_ms or not self._grace_file.exists():
            try:
                until_ms = since_ms + self._liveness.grace_period_ms
                left = GracePeriodRecord(boot_id=self._boot_id, since_ms=since_ms, until_ms=until_ms)
                replace_file(self._grace_file, json.encode(left))
            except OSError as failure:
                fields = {"file": str(self._grace_file), "reason": failure.strerror}
                logger.warning("watchdog.not-noted", extra=fields)

    def _schedule_check(self, pause_ms: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if math.isfinite(pause_ms):
            self._timer = asyncio.get_running_loop().call_later(pause_ms / 1000, self._check_liveness)

    def _compute_interval_ms(self) -> float:
        limits = [self._alive_ms, None if self.watchdog is None else self.watchdog.timeout_ms]
        pauses = [limit / CHECKS_PER_TIMEOUT for limit in limits if limit is not None]
        if self._is_leaving:
            pauses.append(EXTEND_TIMEOUT_INTERVAL_MS)
        return min(pauses, default=math.inf)


def refuse_start_if_reset_due(grace_file: Path, boot_id: BootId) -> None:
    """Raise RefusedError if a watchdog reset is already due, because opening the device would postpone it."""
    left = _read_grace_period_record(grace_file, boot_id)
    if left is not None and read_boottime_ms() >= left.until_ms:
        raise RefusedError(
            f"{grace_file}: local services were not brought to a safe state before the deadline, so the watchdog "
            "will reset this node; if it does not, reboot the node",
            code="watchdog-overdue",
        )


def _read_grace_period_record(path: Path, boot_id: BootId) -> GracePeriodRecord | None:
    """Return the record that a daemon of this boot stored, or None if the node was safe.

    An unreadable or implausible record counts as an expired grace period.
    """
    try:
        left = read_typed_json(path, GracePeriodRecord)
    except FileNotFoundError:
        return None
    except (OSError, UnreadableError) as failure:
        reason = str(failure)
    else:
        if left.boot_id != boot_id:
            return None
        if 0 <= left.since_ms <= min(read_boottime_ms(), left.until_ms):
            return left
        reason = "its timestamps are invalid"
    logger.warning("watchdog.unreadable", extra={"file": str(path), "reason": reason})
    return GracePeriodRecord(boot_id=boot_id, since_ms=0, until_ms=0)
