"""Schedules the status checks of resources: intervals, depths and tolerated failures.

Each service has its own timer. Unlike in rgmanager, checks do not wait for the daemon to be idle, because a busy
daemon would never run them.
"""

import math
from collections.abc import Container, Iterable

from msgspec import Struct, structs

from standfast.conf.model import POLL_S_DEFAULT
from standfast.resources.order import start_order
from standfast.resources.resource import ResourceKey, ResourceNode, iter_subtree

SLOW_CHECK_MS = 1000  # an unscheduled check that takes this long has waited for its resource to return


class CheckTimer(Struct, frozen=True, kw_only=True):
    """The timer of one status action of a resource. `last_ms` is its last run or, initially, the service's start."""

    key: ResourceKey
    depth: int
    interval_ms: int
    last_ms: int

    @property
    def due_ms(self) -> int:
        """The time at which the check is next due."""
        return self.last_ms + self.interval_ms


class FailureTolerance(Struct, frozen=True, kw_only=True):
    """A resource's recent check failures; up to `failures_max` are tolerated within `expire_ms`."""

    key: ResourceKey
    failures_max: int
    expire_ms: int
    failed_at_ms: tuple[int, ...] = ()


class DueCheck(Struct, frozen=True):
    """One check to run now."""

    key: ResourceKey
    depth: int


class StatusCheckSchedule(Struct, frozen=True, kw_only=True):
    """The checks of one service, in the order of its resources. Rounds are `round_ms` apart."""

    started_ms: int
    round_ms: int
    last_round_ms: int
    timers: tuple[CheckTimer, ...] = ()
    tolerances: tuple[FailureTolerance, ...] = ()


def create_check_schedule(root: ResourceNode, now_ms: int, *, round_ms: int) -> StatusCheckSchedule:
    """Return the schedule of a service that has just started; each check is first due after its interval.

    `round_ms` is <rm status_poll_interval>; see `choose_round_ms`.
    """
    nodes = start_order(root)
    clocks = tuple(
        CheckTimer(key=node.key, depth=action.depth, interval_ms=action.interval_s * 1000, last_ms=now_ms)
        for node in nodes
        for action in node.actions
        if action.name == "status" and action.interval_s > 0
    )
    tolerances = tuple(
        FailureTolerance(
            key=node.key,
            failures_max=node.place.max_failures,
            expire_ms=node.place.failure_expire_s * 1000,
        )
        for node in nodes
        if node.place.max_failures
    )
    round_ms = choose_round_ms(round_ms, (clock.interval_ms for clock in clocks))
    return StatusCheckSchedule(
        started_ms=now_ms, round_ms=round_ms, last_round_ms=now_ms, timers=clocks, tolerances=tolerances
    )


def choose_round_ms(poll_ms: int, intervals_ms: Iterable[int]) -> int:
    """Return the resolution of a service's timer, to which the intervals of its checks are rounded up.

    That is status_poll_interval, `poll_ms`. Its default becomes as fine as the shorter intervals need.
    """
    if poll_ms != POLL_S_DEFAULT * 1000:
        return poll_ms
    return math.gcd(poll_ms, *(interval_ms for interval_ms in intervals_ms if interval_ms < poll_ms))


def continue_check_schedule(earlier: StatusCheckSchedule, fresh: StatusCheckSchedule) -> StatusCheckSchedule:
    """Return the checks of `fresh` with the timing of `earlier`, for a service that ran throughout an operation.

    Otherwise each operation would postpone every check by up to its interval. A new check counts from the latest
    round, so that it is not late either.
    """
    round_at_ms = fresh.started_ms - (fresh.started_ms - earlier.started_ms) % fresh.round_ms
    last_ms = {(timer.key, timer.depth): timer.last_ms for timer in earlier.timers}
    timers = tuple(
        structs.replace(timer, last_ms=last_ms.get((timer.key, timer.depth), round_at_ms))
        for timer in fresh.timers
    )
    return structs.replace(
        fresh, started_ms=earlier.started_ms, last_round_ms=earlier.last_round_ms, timers=timers
    )


def find_due_checks(schedule: StatusCheckSchedule, now_ms: int) -> tuple[DueCheck, ...]:
    """Return the deepest due check of each resource, in resource order."""
    deepest: dict[ResourceKey, int] = {}
    for clock in schedule.timers:
        if clock.due_ms <= now_ms:
            deepest[clock.key] = max(clock.depth, deepest.get(clock.key, clock.depth))
    return tuple(DueCheck(key, depth) for key, depth in deepest.items())


def begin_check_round(
    schedule: StatusCheckSchedule, now_ms: int
) -> tuple[StatusCheckSchedule, tuple[DueCheck, ...]]:
    """Return the updated schedule and the checks to run now; only the timers of those checks are reset.

    Timers restart from the round's nominal time even if the round is late. Otherwise a check would miss its next
    round.
    """
    checks = find_due_checks(schedule, now_ms)
    round_at_ms = now_ms - (now_ms - schedule.started_ms) % schedule.round_ms
    taken = {(check.key, check.depth) for check in checks}
    clocks = tuple(
        structs.replace(clock, last_ms=round_at_ms) if (clock.key, clock.depth) in taken else clock
        for clock in schedule.timers
    )
    return structs.replace(schedule, timers=clocks, last_round_ms=now_ms), checks


def compute_ms_since_last_check(
    schedule: StatusCheckSchedule, keys: Container[ResourceKey], round_ms: int, now_ms: int
) -> int:
    """Return how long the resources that failed in the round begun at `round_ms` had gone unchecked.

    An unscheduled round is triggered by the fault itself, such as a process exit. The result is then 0, unless the
    check has waited, as that of an address does for a lost link.
    """
    # A timer that a deeper check always overrides is never reset, so only the checks that ran count.
    ran = {(check.key, check.depth) for check in find_due_checks(schedule, round_ms) if check.key in keys}
    due = [
        timer.last_ms for timer in schedule.timers if timer.interval_ms and (timer.key, timer.depth) in ran
    ]
    if due:
        return now_ms - min(due)
    return now_ms - round_ms if now_ms - round_ms >= SLOW_CHECK_MS else 0


def next_deadline_ms(schedule: StatusCheckSchedule) -> int | None:
    """Return the time of the next round with a due check, aligned to the schedule's start; None without checks."""
    if not schedule.timers:
        return None
    step, begun = schedule.round_ms, schedule.started_ms
    after_last = (schedule.last_round_ms - begun) // step + 1
    first_due = min(clock.due_ms for clock in schedule.timers)
    return begun + step * max(after_last, -((begun - first_due) // step))


def coalesce_deadline_ms(deadline_ms: int, round_ms: int, services: int) -> int:
    """Round a deadline up, by at most a tenth of `round_ms`, so that the checks of several services coincide.

    Waking the daemon separately for each check costs about 50% more CPU time. With few services the delay is
    negligible.
    """
    slack_ms = max(1, min(round_ms // 10, services))
    return deadline_ms + -deadline_ms % slack_ms


def apply_failure_tolerance(
    schedule: StatusCheckSchedule, key: ResourceKey, now_ms: int
) -> tuple[StatusCheckSchedule, bool]:
    """Record a failed check; return the new schedule and whether `__max_failures` tolerates the failure."""
    tolerance = next((tolerance for tolerance in schedule.tolerances if tolerance.key == key), None)
    if tolerance is None:
        return schedule, False
    recent = tuple(ms for ms in tolerance.failed_at_ms if now_ms - ms < tolerance.expire_ms)
    passes = len(recent) < tolerance.failures_max
    remembered = structs.replace(tolerance, failed_at_ms=(*recent, now_ms) if passes else recent)
    tolerances = tuple(remembered if other.key == key else other for other in schedule.tolerances)
    return structs.replace(schedule, tolerances=tolerances), passes


def build_probe_schedule(root: ResourceNode) -> StatusCheckSchedule:
    """Return a schedule in which each resource's shallowest check is due and no failure is tolerated."""
    schedule = create_check_schedule(root, 0, round_ms=1)
    shallowest: dict[ResourceKey, CheckTimer] = {}
    for node in iter_subtree(root):
        depths = [action.depth for action in node.actions if action.name == "status"]
        if depths:
            shallowest[node.key] = CheckTimer(key=node.key, depth=min(depths), interval_ms=0, last_ms=0)
    return structs.replace(schedule, timers=tuple(shallowest.values()), tolerances=())


def restrict_schedule(
    schedule: StatusCheckSchedule, keys: frozenset[ResourceKey] | set[ResourceKey]
) -> StatusCheckSchedule:
    """Return the schedule restricted to these resources."""
    return structs.replace(schedule, timers=tuple(clock for clock in schedule.timers if clock.key in keys))
