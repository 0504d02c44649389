"""Tracks the agent calls that cannot run for lack of resources, and the status checks that have not answered.

Times are monotonic seconds.
"""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from shlex import quote

from msgspec import Struct

from standfast.alerting.problem_builder import shorten_service_name
from standfast.conf.instances import get_configured_name
from standfast.ids import ServiceName
from standfast.linux.process_table import read_process_stat
from standfast.linux.shortage import SHORTAGE_REMEDY
from standfast.node.services.process_exit_watch import read_pid_file
from standfast.resources.agent_call import AgentOperation, find_action
from standfast.resources.resource import ResourceNode
from standfast.resources.walk import RunAgent
from standfast.wire.health import OverdueAction, WarningFields

ANSWER_S_MAX = 15  # a status check is overdue after this time
SUSPENDED_S_MAX = 2  # or after this time, if it waits for a process that a signal has stopped
SHORTAGE_S_MIN = 2.0  # a shorter shortage is not reported
SHORTAGE_GAP_S = 5.0  # a shortage has ended when no attempt has failed for this long
STOP_DELAY_S_MAX = 120  # a stop that could not run for this long is overdue
# It ceases to be overdue this long after its last failed attempt. When a shortage ends on all nodes at once, that is before
# any of them counts as healthy, so none is fenced.
STOP_GAP_S = 2.0


class _Shortage(Struct, frozen=True):
    """An unbroken series of attempts that have failed for lack of resources."""

    first_s: float
    last_s: float
    reason: str


class _Check(Struct, frozen=True):
    """A status check that has not answered yet."""

    call: RunAgent
    began_s: float
    declared_s: int  # its timeout in cluster.conf, or 0
    pid_file: str


class AgentDelays:
    """The delayed agent calls of one node."""

    def __init__(self) -> None:
        self.address_conflicts: dict[ServiceName, WarningFields] = {}  # of the starts that wait
        self._checks: dict[ServiceName, _Check] = {}
        self._shortages: dict[ServiceName | None, _Shortage] = {}  # of each stop; None: of the whole node

    def begin_check(
        self, service: ServiceName, node: ResourceNode, call: RunAgent, now_s: float, pid_file: str = ""
    ) -> None:
        """Start timing a check, unless it repeats an unanswered one. A configured timeout declares it slow."""
        action = find_action(node, AgentOperation.STATUS, call.depth)
        declared_s = action.timeout_s if action is not None and action.timeout_written else 0
        self._checks.setdefault(service, _Check(call, now_s, declared_s, pid_file))

    def end_check(self, service: ServiceName) -> None:
        """Stop timing the check of a service."""
        self._checks.pop(service, None)

    def record_shortage(self, reason: str, now_s: float, stopping: ServiceName | None = None) -> None:
        """Record an attempt that lacked resources. `stopping` is the service whose stop it was, if any."""
        for key in {None, stopping}:
            last = self._shortages.get(key)
            if last is None or now_s - last.last_s > SHORTAGE_GAP_S:
                last = _Shortage(now_s, now_s, reason)
            self._shortages[key] = _Shortage(last.first_s, now_s, last.reason)

    def describe_shortage(self, now_s: float) -> WarningFields | None:
        """Return the node's warning while a shortage lasts."""
        self._drop_ended_shortages(now_s)
        shortage = self._shortages.get(None)
        if shortage is None or shortage.last_s - shortage.first_s < SHORTAGE_S_MIN:
            return None
        return WarningFields(f"it cannot run agents ({shortage.reason})", SHORTAGE_REMEDY)

    def list_overdue(self, now_s: float) -> Iterator[tuple[ServiceName, OverdueAction, WarningFields]]:
        """Yield a warning for each overdue start, stop and check."""
        for service, conflict in self.address_conflicts.items():
            yield service, OverdueAction.START, conflict
        self._drop_ended_shortages(now_s)
        for stopping, shortage in self._shortages.items():
            is_failing = now_s - shortage.last_s <= STOP_GAP_S
            if stopping is not None and is_failing and shortage.last_s - shortage.first_s >= STOP_DELAY_S_MAX:
                problem = f"its node has been unable to run its stop for more than {STOP_DELAY_S_MAX} s"
                remedy = "fix the shortage, or fail over with: standfast fence node NODE"
                yield stopping, OverdueAction.STOP, WarningFields(problem, remedy)
        for service, check in self._checks.items():
            if warning := _describe_overdue_check(service, check, now_s - check.began_s):
                yield service, OverdueAction.MONITOR, warning

    def _drop_ended_shortages(self, now_s: float) -> None:
        self._shortages = {
            key: shortage
            for key, shortage in self._shortages.items()
            if now_s - shortage.last_s <= SHORTAGE_GAP_S
        }


def _describe_overdue_check(service: ServiceName, check: _Check, waited_s: float) -> WarningFields | None:
    call, limit_s = check.call, max(ANSWER_S_MAX, check.declared_s)
    name = quote(shorten_service_name(get_configured_name(service)))
    if waited_s >= SUSPENDED_S_MAX and check.pid_file and (pid := _find_suspended_process(check.pid_file)):
        return WarningFields(
            f'{call.agent} "{call.name}" is suspended by a signal (process {pid})',
            f"resume it with SIGCONT, or prevent its recovery with: standfast service freeze {name}",
        )
    if waited_s < limit_s:
        return None
    setting = f"monitor{f'.{call.depth}' if call.depth else ''}.timeout"
    return WarningFields(
        f'the monitor of {call.agent} "{call.name}" has not answered for more than {limit_s} s',
        "check the resource, or, if its monitor is always this slow, run: "
        f"standfast resource set {name} {quote(f'{call.agent}:{call.name}')} {setting}=DURATION",
    )


def _find_suspended_process(pid_file: str) -> int | None:
    with suppress(OSError):
        for pid, start in read_pid_file(Path(pid_file)):
            if (stat := read_process_stat(pid)) and (stat.start_time, stat.state) == (start, "T"):
                return pid
    return None
