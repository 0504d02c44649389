"""Runs a health check once, for the node's attribute or as a trial for a plan."""

import asyncio
import fcntl
import socket
import struct
from collections.abc import Iterable
from functools import partial
from ipaddress import ip_address

from standfast.conf.model import Arguments
from standfast.conf.policy_model import NodeCheck
from standfast.decoding import collapse_to_line
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.ids import ServiceName
from standfast.linux.icmp_echo import answers_echo
from standfast.node.agents.executor import AgentCommand, AgentExecutor
from standfast.wire.control.check_trial import TRIAL_S_MAX, CheckResult, ProposedCheck
from standfast.wire.paths import quote_file_name

_SIOCGIFFLAGS, _IFF_RUNNING = 0x8913, 0x40
_INTERFACE_REQUEST = struct.Struct("16sH22x")

_Result = tuple[int | None, str]
"""The value, or None if the check could not be made, and what failed."""


class CheckExecutor:
    """Runs the tests of health checks on this node."""

    def __init__(self, executor: AgentExecutor, environment: Arguments) -> None:
        self._executor = executor
        self._environment = environment

    async def run_active_check(self, check: NodeCheck, cancel: asyncio.Future[None]) -> _Result:
        """Run a check of the active configuration, unless its previous run still hangs."""
        owner = ServiceName(f"healthcheck:{check.attribute}")
        try:
            if check.kind == "script" and self._executor.hung.describe_for_service(owner):
                return None, "an earlier run of the script has not exited"
        except OSError as error:
            return None, f"it cannot be run: {error}"
        # A start is tracked if it survives SIGKILL.
        return await self._run_test(check, check.timeout_s, f"{quote_file_name(owner)}.start", cancel)

    async def try_checks(self, checks: Iterable[ProposedCheck], nodename: str) -> tuple[CheckResult, ...]:
        """Run checks that are not active yet, all at once. This sets no attribute, and disturbs no active check."""
        return tuple(await asyncio.gather(*(self._try_check(check, nodename) for check in checks)))

    async def _try_check(self, check: ProposedCheck, nodename: str) -> CheckResult:
        loop, record = (
            asyncio.get_running_loop(),
            f"{quote_file_name(f'healthcheck:{check.attribute}')}.status",
        )
        started_s = loop.time()
        value, problem = await self._run_test(
            check, min(check.timeout_s, TRIAL_S_MAX), record, loop.create_future()
        )
        if not value and check.timeout_s > TRIAL_S_MAX and loop.time() - started_s >= TRIAL_S_MAX:
            value, problem = None, f"it needs more than {TRIAL_S_MAX} s"
        return CheckResult(attribute=check.attribute, node=nodename, value=value, problem=problem)

    async def _run_test(
        self, check: NodeCheck | ProposedCheck, timeout_s: int, record: str, cancel: asyncio.Future[None]
    ) -> _Result:
        try:
            if check.kind == "script":
                return await self._run_script(check.target, timeout_s, record, cancel)
            if check.kind == "ping":
                return await _ping_hosts(check.target.split(), timeout_s)
            return _check_link(check.target)
        except (OSError, RuntimeError) as error:  # out of descriptors or threads
            return None, f"it cannot be run: {error}"

    async def _run_script(
        self, script: str, timeout_s: int, record: str, cancel: asyncio.Future[None]
    ) -> _Result:
        command = AgentCommand(
            program="/bin/sh",
            arguments=("-c", script, "status"),  # a status check runs even if /run is full
            environment=self._environment,
            timeout_ms=timeout_s * 1000,
            record=record,
        )
        outcome = await self._executor.run(command, cancel)
        if outcome.exit_code == 0:
            return 1, ""
        if outcome.lacks_resources:
            return None, f"it cannot be run: {collapse_to_line(outcome.output, 200)}"
        if outcome.timed_out:
            return 0, f"the script timed out after {timeout_s} s"
        if outcome.exit_code:
            return 0, f"the script exited with status {outcome.exit_code}"
        return 0, "the script was killed"


def _check_link(interface: str) -> _Result:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        try:
            answer = fcntl.ioctl(control, _SIOCGIFFLAGS, _INTERFACE_REQUEST.pack(interface.encode(), 0))
        except OSError:
            return 0, f"there is no interface {interface}"
    return (1, "") if _INTERFACE_REQUEST.unpack(answer)[1] & _IFF_RUNNING else (0, f"{interface} has no link")


async def _ping_hosts(hosts: list[str], timeout_s: int) -> _Result:
    async def ping(host: str) -> bool | None:
        try:
            return await call_in_thread_with_timeout(partial(_ping_host, host, timeout_s), 2 * timeout_s)
        except TimeoutError, socket.gaierror, ValueError:
            return False

    answers = await asyncio.gather(*map(ping, hosts))
    if None in answers:
        return 0, "sending pings is not permitted"
    silent = ", ".join(host for host, answer in zip(hosts, answers, strict=True) if not answer)
    return answers.count(True), silent and f"no answer from {silent}"


def _ping_host(host: str, timeout_s: int) -> bool | None:
    return answers_echo(ip_address(socket.getaddrinfo(host, None)[0][4][0]), timeout_s * 1000)
