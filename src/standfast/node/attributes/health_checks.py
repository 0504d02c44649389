"""Runs each <healthcheck> of the active configuration and publishes its result as an attribute of this node."""

import asyncio
from collections.abc import Callable

from standfast.conf.policy_model import NodeCheck
from standfast.errors import RefusedError
from standfast.node.attributes.check_run import CheckExecutor
from standfast.node.attributes.result_streak import ResultStreak, count_result
from standfast.wire.attributes import NodeAttribute


class HealthCheckRunner:
    """Keeps one task running for each configured check. `problems` describes the failing ones, by attribute."""

    def __init__(
        self,
        nodename: str,
        executor: CheckExecutor,
        *,
        read_value: Callable[[str], int | None],
        submit: Callable[[NodeAttribute], None],
        record_event: Callable[[str, str], None],
        tasks: asyncio.TaskGroup,
    ) -> None:
        """`read_value` returns the result that an attribute has from an earlier daemon or definition of its check."""
        self.problems: dict[str, str] = {}
        self._nodename = nodename
        self._executor = executor
        self._read_value = read_value
        self._submit = submit
        self._record_event = record_event
        self._tasks = tasks
        self._checks: tuple[NodeCheck, ...] = ()
        self._running: dict[NodeCheck, tuple[asyncio.Task[None], asyncio.Future[None]]] = {}

    def follow_configuration(self, checks: tuple[NodeCheck, ...]) -> None:
        """Start new checks and stop removed ones."""
        if checks == self._checks:
            return
        self._checks = checks
        for check in self._running.keys() - checks:
            self._running.pop(check)[1].set_result(None)
        for check in checks - self._running.keys():
            cancel = asyncio.get_running_loop().create_future()
            self._running[check] = self._tasks.create_task(self._repeat_check(check, cancel)), cancel

    async def close(self) -> None:
        """Stop all checks and wait for their scripts to exit. The attributes keep their values."""
        for _, cancel in self._running.values():
            cancel.set_result(None)
        await asyncio.gather(*(task for check, (task, _) in self._running.items() if check.kind == "script"))

    async def _repeat_check(self, check: NodeCheck, cancel: asyncio.Future[None]) -> None:
        name, last = check.attribute, None
        streak = ResultStreak(self._read_value(name))
        while not cancel.done():
            value, problem = await self._executor.run_active_check(check, cancel)
            if cancel.done():
                break
            if value is not None:
                streak = count_result(streak, value, rise=check.rise or 1, fall=check.fall or 1)
                problem = _describe_streak(check, streak, problem)
                if streak.value != last:
                    last = streak.value
                    self._record_event(
                        "attribute.changed", f"health check {name} is {last}{problem and ': '}{problem}"
                    )
                problem = self._publish(check, str(last)) or problem
            self.problems[name] = problem
            await asyncio.wait((cancel,), timeout=check.interval_s)
        if all(other.attribute != name for other in self._checks):
            self.problems.pop(name, None)
            self._publish(check, None)

    def _publish(self, check: NodeCheck, value: str | None) -> str:
        """Write the check's attribute, and return "" or the error."""
        try:
            self._submit(
                NodeAttribute(self._nodename, check.attribute, value, damping_ms=check.damping_s * 1000)
            )
        except RefusedError as error:
            return str(error)
        return ""


def _describe_streak(check: NodeCheck, streak: ResultStreak, problem: str) -> str:
    """Return the problem to report for the latest result. A failure that does not count yet is none."""
    if streak.length < 0:
        return ""
    if streak.length > 0 and streak.value == 0:
        return f"it has not yet passed {check.rise} times in a row (rise)"
    return problem
