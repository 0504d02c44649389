"""Serves attribute writes and the emulated Pacemaker commands on the control socket."""

import os
import shlex
import shutil
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import override

from msgspec.structs import replace

from standfast.decoding import collapse_to_line
from standfast.errors import RefusedError
from standfast.linux.file_replacement import remove_file, replace_file, replace_symlink
from standfast.linux.files import read_file
from standfast.node.agents.executor import AgentExecutor
from standfast.node.attributes import pacemaker_commands as commands
from standfast.node.attributes.ban_expiry import BanExpiry
from standfast.node.attributes.check_run import CheckExecutor
from standfast.node.attributes.health_checks import HealthCheckRunner
from standfast.node.attributes.pacemaker_commands import META_PREFIX, CommandError
from standfast.node.attributes.writer import AttributeWriter
from standfast.node.control.call_gate import Caller, CallGate
from standfast.node.control.control_socket import ReplyCallback
from standfast.node.control.node_lookup import build_unknown_node_failure
from standfast.node.control.peer_credentials import AccessLevel
from standfast.node.daemon.exit_reason import ExitReason, Left, Told
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.startup_inputs import build_helper_environment
from standfast.node.daemon.subsystem import Subsystem
from standfast.wire.acknowledgements import (
    ACKNOWLEDGED_PREFIX,
)
from standfast.wire.attributes import (
    CLUSTER,
    AttributeCall,
    AttributeKind,
    CommandOutput,
    NodeAttribute,
    RunPacemakerCommand,
    SetAttribute,
)
from standfast.wire.bans import list_bans
from standfast.wire.control.protocol import Acknowledged, Answer, Failure
from standfast.wire.health import Check, WarningFields

CONFIRM_S_MAX = 10.0
BEST_EFFORT_S_MAX = 1.0  # for a write that succeeds even if it is not confirmed
WARNING_S = 3600.0  # how long the status shows a failed call
WARNINGS_MAX = 5


class AttributeSubsystem(Subsystem):
    """Connects agents, operators and health checks to the node attributes."""

    def __init__(self, runtime: DaemonRuntime, executor: AgentExecutor, gate: CallGate) -> None:
        self._gate = gate
        self._runtime = runtime
        self._launcher = runtime.setup.paths.state_dir / "pacemaker-command"
        self._writer = AttributeWriter(runtime.dispatcher, runtime.setup.paths)
        self._ban_expiry = BanExpiry(self._writer, runtime.get_participant)
        self._checks = HealthCheckRunner(
            runtime.setup.me.name,
            CheckExecutor(executor, build_helper_environment(runtime.setup)),
            read_value=self._writer.read_own_number,
            submit=self._writer.submit,
            record_event=runtime.record_event,
            tasks=runtime.tasks,
        )
        self._warnings: dict[
            str, tuple[WarningFields, float]
        ] = {}  # with their expiry, by caller and program

    @override
    def start(self) -> None:
        """Create the command directory and resume the previous daemon's writes."""
        directory = self._runtime.setup.paths.pacemaker_commands
        try:
            _link_commands(directory, self._launcher)
        except OSError as error:
            self._warn(
                "",
                WarningFields(
                    f"cannot create {directory}: {error.strerror}", "fix that and restart the daemon"
                ),
            )
        self._writer.resubmit_saved_writes()

    @override
    async def close(self, exit_reason: ExitReason) -> None:
        """Stop the checks. Drop this node's transient attributes and the command directory if the node has left."""
        await self._checks.close()
        if exit_reason in (Left(), Told(at_once=False)):
            self._writer.discard_own_attributes()
            shutil.rmtree(self._runtime.setup.paths.pacemaker_commands, ignore_errors=True)
            remove_file(self._launcher)

    @override
    def handle_state_change(self) -> None:
        """Follow the replicated state."""
        self._writer.handle_state_change()
        self._ban_expiry.handle_state_change()
        state = self._runtime.get_participant().session.state
        if state is not None and not self._runtime.dispatcher.is_closed:
            self._checks.follow_configuration(state.config.rm.checks)

    def list_warnings(self) -> Iterator[tuple[Check, WarningFields]]:
        """Yield the failing health checks, and the recent calls that could not be carried out."""
        for name, problem in self._checks.problems.items():
            if problem:
                yield Check.HEALTHCHECK, WarningFields(f"health check {name}: {problem}")
        for warning, until_s in self._warnings.values():
            if time.monotonic() < until_s:
                yield Check.PACEMAKER_COMMANDS, warning

    def handle_call(self, call: AttributeCall, caller: Caller, reply: ReplyCallback) -> None:
        """Answer a call, possibly later."""

        async def answer() -> None:
            if isinstance(call, RunPacemakerCommand):
                reply(await self._run_command(call, caller))
            else:
                reply(await self._set_attribute(call.attribute))

        self._runtime.tasks.create_task(answer())

    async def _set_attribute(self, attribute: NodeAttribute) -> Answer:
        nodes = self._runtime.get_participant().session.config.nodes
        if attribute.value is not None and attribute.node not in (CLUSTER, *(node.name for node in nodes)):
            return build_unknown_node_failure(attribute.node, nodes)
        try:
            await self._write_confirmed(replace(attribute, damping_ms=0, damped_value=None))
        except RefusedError as error:
            return Failure(code=error.code, text=str(error))
        self._runtime.record_event("attribute.changed", f"{_describe_write(attribute)} by an operator")
        return Acknowledged()

    async def _write_confirmed(self, attribute: NodeAttribute) -> None:
        if reason := self._writer.describe_obstacle():
            raise RefusedError(f"{attribute.name} was not changed: {reason}", code="request-failed")
        if reason := await self._writer.write(attribute, CONFIRM_S_MAX):
            raise RefusedError(f"the change of {attribute.name} may be lost: {reason}", code="request-failed")

    async def _run_command(self, call: RunPacemakerCommand, caller: Caller) -> CommandOutput:
        session = self._runtime.get_participant().session
        try:
            result = commands.interpret_command(call, session, self._writer.list_attributes())
            if isinstance(result, str):
                return CommandOutput(result and f"{result}\n")
            await self._write_for_command(call, caller, result)
            for ban in list_bans([result]):
                self._report_call(call, f"it banned {ban.service} from {ban.node}")
        except CommandError as error:
            text, status = str(error), error.status
        except RefusedError as error:
            text, status = (
                str(error),
                commands.USAGE if error.code == "value-refused" else commands.NOT_CONNECTED,
            )
        else:
            return CommandOutput()
        if status == commands.UNSUPPORTED:
            text = f"not supported by Standfast: {text}"
        if caller.level is AccessLevel.ALL and status != commands.NOT_FOUND:
            self._report_call(call, text)
        return CommandOutput(stderr=text, status=status)

    async def _write_for_command(
        self, call: RunPacemakerCommand, caller: Caller, attribute: NodeAttribute
    ) -> None:
        """Make a command's write. An agent's is part of its work, and an operator's is recorded as a change."""
        write = SetAttribute(attribute)
        if refusal := self._gate.authorize(write, caller):
            raise CommandError(refusal.text, commands.DENIED)
        is_agent = "OCF_RESOURCE_INSTANCE" in call.environment
        lines = [] if is_agent else self._gate.record_changes(write, caller.describe)
        try:
            await self._write_for_agent(call, attribute)
        except RefusedError as error:
            self._gate.record_failure(lines, Failure(code=error.code, text=str(error)))
            raise

    async def _write_for_agent(self, call: RunPacemakerCommand, attribute: NodeAttribute) -> None:
        if attribute.kind is not AttributeKind.DURABLE:
            await self._writer.write(attribute, BEST_EFFORT_S_MAX)
            return
        is_own = attribute.node == self._runtime.setup.me.name
        if not (_is_stopping(call.environment) or (is_own and _is_probing(call.environment))):
            await self._write_confirmed(attribute)
            return
        is_change = attribute not in self._writer.list_attributes()
        if (reason := await self._writer.write(attribute, CONFIRM_S_MAX / 2)) and is_change:
            self._report_call(call, f"the change may be lost: {reason}")

    def _report_call(self, call: RunPacemakerCommand, result: str) -> None:
        caller = call.environment.get("OCF_RESOURCE_INSTANCE", "a program")
        line = collapse_to_line(shlex.join((call.program, *call.arguments)), 120)
        problem = collapse_to_line(f'{caller} called "{line}": {result}', 360)
        self._warn(f"{caller} {call.program}", WarningFields(problem, "see docs/workloads/ocf-agents.md"))

    def _warn(self, key: str, warning: WarningFields) -> None:
        if self._warnings.pop(key, (None, 0))[1] < time.monotonic():
            self._runtime.record_event("agent.pacemaker-call", warning.text)
        self._warnings[key] = warning, time.monotonic() + WARNING_S
        if len(self._warnings) > WARNINGS_MAX:
            del self._warnings[next(iter(self._warnings))]


def _describe_write(attribute: NodeAttribute) -> str:
    for ban in list_bans([replace(attribute, value=attribute.value or "")]):
        if attribute.value is None:
            return f"the ban of {ban.service} from {ban.node} was cleared"
        return f"{ban.service} was banned from {ban.node}"
    if attribute.name.startswith(ACKNOWLEDGED_PREFIX):
        return "a problem was acknowledged" if attribute.value else "an acknowledgement was withdrawn"
    change = "deleted" if attribute.value is None else f"set to {attribute.value!r}"
    return f"{attribute.name} of {attribute.node or 'the cluster'} was {change}"


def _is_stopping(environment: Mapping[str, str]) -> bool:
    action = environment.get(f"{META_PREFIX}name")
    if action == "notify":
        action = environment.get(f"{META_PREFIX}notify_operation")
    return action in ("stop", "demote")


def _is_probing(environment: Mapping[str, str]) -> bool:
    return [environment.get(META_PREFIX + key) for key in ("name", "interval")] == ["monitor", "0"]


def _link_commands(directory: Path, launcher: Path) -> None:
    """Fill the command directory with symbolic links, which also work where /run is mounted noexec.

    They lead to copies, because a package with another Python removes this one's files before it restarts the daemon.
    """
    package = Path(commands.__file__).parent
    directory.mkdir(mode=0o755, exist_ok=True)
    replace_symlink(directory / ".python", sys.executable)
    replace_file(directory / ".client", read_file(package / "pacemaker_client.py"), mode=0o644)
    program = _copy_program(package / "bin/pacemaker-command", launcher)
    for name in commands.PROGRAMS:
        replace_symlink(directory / name, program)


def _copy_program(original: Path, copy: Path) -> Path:
    """Return an executable copy, or the original if the copy's file system is full or mounted noexec."""
    with suppress(OSError):
        data = read_file(original)
        if not copy.exists() or read_file(copy) != data:
            replace_file(copy, data, mode=0o755)
        if os.access(copy, os.X_OK):
            return copy.absolute()
    return original
