"""Runs each <healthcheck> of the active configuration and publishes its result as an attribute of this node."""

import asyncio
import fcntl
import socket
import struct
from collections.abc import Callable
from functools import partial
from ipaddress import ip_address

from standfast.conf.model import Arguments
from standfast.conf.policy_model import NodeCheck
from standfast.decoding import collapse_to_line
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.errors import RefusedError
from standfast.ids import ServiceName
from standfast.linux.icmp_echo import answers_echo
from standfast.node.agents.executor import AgentCommand, AgentExecutor
from standfast.wire.attributes import NodeAttribute
from standfast.wire.paths import quote_file_name

_SIOCGIFFLAGS, _IFF_RUNNING = 0x8913, 0x40
_INTERFACE_REQUEST = struct.Struct("16sH22x")

_Result = tuple[int | None, str]
"""The value, or None if the check could not be made, and what failed."""


class HealthCheckRunner:
    """Keeps one task running for each configured check. `problems` describes the failing ones, by attribute."""

    def __init__(
        self,
        nodename: str,
        executor: AgentExecutor,
        environment: Arguments,
        *,
        submit: Callable[[NodeAttribute], None],
        record_event: Callable[[str, str], None],
        tasks: asyncio.TaskGroup,
    ) -> None:
        self.problems: dict[str, str] = {}
        self._nodename = nodename
        self._executor = executor
        self._environment = environment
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
        while not cancel.done():
            value, problem = await self._run_check(check, cancel)
            if cancel.done():
                break
            if value is not None and value != last:
                last = value
                self._record_event(
                    "attribute.changed", f"health check {name} is {value}{problem and ': '}{problem}"
                )
            self.problems[name] = (value is not None and self._publish(check, str(value))) or problem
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

    async def _run_check(self, check: NodeCheck, cancel: asyncio.Future[None]) -> _Result:
        try:
            if check.kind == "script":
                return await self._run_script(check, cancel)
            return await _ping_hosts(check) if check.kind == "ping" else _check_link(check.target)
        except (OSError, RuntimeError) as error:  # out of descriptors or threads
            return None, f"it cannot be run: {error}"

    async def _run_script(self, check: NodeCheck, cancel: asyncio.Future[None]) -> _Result:
        owner = ServiceName(f"healthcheck:{check.attribute}")
        if self._executor.hung.describe_for_service(owner):
            return None, "an earlier run of the script has not exited"
        command = AgentCommand(
            program="/bin/sh",
            arguments=("-c", check.target, "status"),  # a status check runs even if /run is full
            environment=self._environment,
            timeout_ms=check.timeout_s * 1000,
            record=f"{quote_file_name(owner)}.start",  # a start is tracked if it survives SIGKILL
        )
        outcome = await self._executor.run(command, cancel)
        if outcome.exit_code == 0:
            return 1, ""
        if outcome.lacks_resources:
            return None, f"it cannot be run: {collapse_to_line(outcome.output, 200)}"
        if outcome.timed_out:
            return 0, f"the script timed out after {check.timeout_s} s"
        return (
            0,
            f"the script exited with status {outcome.exit_code}"
            if outcome.exit_code
            else "the script was killed",
        )


def _check_link(interface: str) -> _Result:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        try:
            answer = fcntl.ioctl(control, _SIOCGIFFLAGS, _INTERFACE_REQUEST.pack(interface.encode(), 0))
        except OSError:
            return 0, f"there is no interface {interface}"
    return (1, "") if _INTERFACE_REQUEST.unpack(answer)[1] & _IFF_RUNNING else (0, f"{interface} has no link")


async def _ping_hosts(check: NodeCheck) -> _Result:
    async def ping(host: str) -> bool | None:
        try:
            return await call_in_thread_with_timeout(
                partial(_ping_host, host, check.timeout_s), 2 * check.timeout_s
            )
        except (TimeoutError, socket.gaierror, ValueError):
            return False

    hosts = check.target.split()
    answers = await asyncio.gather(*map(ping, hosts))
    if None in answers:
        return 0, "sending pings is not permitted"
    silent = ", ".join(host for host, answer in zip(hosts, answers, strict=True) if not answer)
    return answers.count(True), silent and f"no answer from {silent}"


def _ping_host(host: str, timeout_s: int) -> bool | None:
    return answers_echo(ip_address(socket.getaddrinfo(host, None)[0][4][0]), timeout_s * 1000)
