"""standfast service debug-start and debug-stop: run a service's agents on this node through rg_test."""

import io
import logging
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import override

from msgspec import json

from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option
from standfast.conf.instances import make_copy_name
from standfast.conf.syntax.element_names import format_resource_type
from standfast.errors import UnreachableError
from standfast.ids import ServiceName
from standfast.linux.control_client import send_daemon_request
from standfast.messages.overrides import DEBUG_START_PREFIX, describe_forced_start
from standfast.node import rg_test
from standfast.node.files.debug_lock import hold_debug_lock
from standfast.node.files.log import EventFormatter, configure_logging
from standfast.node.offline.start_guard import find_active_config
from standfast.node.startstop.daemon_call import STATUS_S_MAX, describe_call_failure
from standfast.text import replace_unprintable
from standfast.wire.attributes import AttributeKind, NodeAttribute, SetAttribute
from standfast.wire.control import protocol as control
from standfast.wire.operations import Code, Operation
from standfast.wire.paths import PREFIX_VARIABLE, Paths, paths_under

_PARAMETERS = (
    Argument("<service>", "A disabled service, or vm:NAME"),
    Option("-n, --dry-run", "List the agent calls, and change nothing"),
    Option("--force", "Act even if the cluster may be running the service; this can corrupt data"),
    Option("--yes"),
    JSON,
)


@Command(
    "standfast service debug-start",
    *_PARAMETERS,
    description="The cluster does not monitor this instance, and stops it before the service starts anywhere.",
)
@Command("standfast service debug-stop", *_PARAMETERS)
def _run_agents(args: Invocation) -> int:
    paths = paths_under(args.environ.get(PREFIX_VARIABLE, ""))
    try:
        config = find_active_config(paths, rg_test.fetch_status_if_running(paths))
    except OSError as error:
        args.print_error(f"{error.filename}: {error.strerror}; run the command as root")
        return 1
    kind, name = args.service.split(":", 1) if ":" in args.service else ("service", args.service)
    operation = args.subcommand.removeprefix("debug-")
    argv = ["noop" if args.dry_run else "test", str(config), operation, kind, name, *["--force"] * args.force]
    configure_logging(args.err, AgentCallFormatter() if args.is_brief else None)
    logging.getLogger().setLevel(logging.INFO)
    captured = io.StringIO()
    out = captured if args.json else args.out
    service = ServiceName(f"{kind.lower()}:{name}")
    tracker = _DebugTracker(args, paths, service)
    is_start = operation == "start" and not args.dry_run
    if not (args.dry_run or args.force):
        tracker.stop_instance(is_local=False)
    with ExitStack() as locks:
        status = rg_test.main(
            argv,
            args.environ,
            out,
            args.err,
            guarded=(operation,),
            is_brief=args.is_brief,
            announce=lambda: tracker.announce_start(locks) if is_start else "",
        )
    if operation == "stop" and not (args.dry_run or status or tracker.stop_instance(is_local=True)):
        status = rg_test.FAILED
    has_run = status in (0, rg_test.FAILED)
    is_untracked = has_run and is_start and args.force and not tracker.is_announced
    if is_untracked:
        tracker.mark_untracked()
    elif operation == "stop" and not (args.dry_run or status):
        tracker.unmark_untracked()
    if args.json:
        args.print_line(
            json.encode({"changed": has_run, "ok": not status, "output": captured.getvalue()}).decode()
        )
    if is_untracked:
        args.print_note(describe_forced_start(service).ending)
    elif has_run and is_start:
        advice = (
            "to stop it, run" if tracker.is_announced else "before you enable the service, run on this node"
        )
        args.print_note(f"{advice}: standfast service debug-stop {args.service}")
    return int(status != 0)


class AgentCallFormatter(EventFormatter):
    """Formats the result of an agent call as a plain line, followed by the output of one that has failed."""

    @override
    def formatMessage(self, record: logging.LogRecord) -> str:
        """Return the lines for a record."""
        fields = vars(record)
        if record.msg == "agent.done":
            kind, _, name = fields["agent"].partition(":")
            lines = [f"  {format_resource_type(kind)} {name}: {fields['operation']} succeeded"]
        elif record.msg == "agent.failed":
            lines = [f"  {fields['text']}", *(f"    {line}" for line in fields["output"].splitlines())]
        else:
            return super().formatMessage(record)
        return "\n".join(map(replace_unprintable, lines))


class _DebugTracker:
    """Tells the cluster when a debug-start of one service begins and ends."""

    def __init__(self, args: Invocation, paths: Paths, service: ServiceName) -> None:
        self.is_announced = False
        self._args = args
        self._paths = paths
        self._service = service
        self._mark_name = DEBUG_START_PREFIX + service

    def announce_start(self, locks: ExitStack) -> str:
        """Have the cluster record the start, and add the service's lock to `locks`. Return a refusal, or ""."""
        status = rg_test.fetch_status_if_running(self._paths)
        if status is None or status.services is None:
            is_node = Path(self._paths.cluster_conf).exists()
            return (
                self._build_refusal("this node has no daemon or no quorum; see: standfast status")
                if is_node
                else ""
            )
        if (row := self._find_instance(status)) is None:
            return ""
        try:
            locks.enter_context(hold_debug_lock(self._args.environ.get(PREFIX_VARIABLE, ""), row.name))
            answer = self._ask(control.BeginDebugStart(ServiceName(row.name)), STATUS_S_MAX)
        except (OSError, UnreachableError) as error:
            return self._build_refusal(str(error))
        self.is_announced = isinstance(answer, control.Acknowledged)
        return "" if self.is_announced else self._build_refusal(describe_call_failure(answer))

    def stop_instance(self, *, is_local: bool) -> bool:
        """Have the cluster end a debug-start on this node, or else on another. Return False if that fails."""
        status = rg_test.fetch_status_if_running(self._paths)
        if status is None or status.maintenance is not None or (row := self._find_instance(status)) is None:
            return True
        if not row.debug_node or row.state != "disabled" or row.frozen:
            return True
        if is_local != (row.debug_node == _get_local_name(status)):
            return True
        self._args.print_note(f"ending the debug-start of {row.name} on {row.debug_node}")
        answer = self._ask(
            control.OperateService(operation=Operation.DISABLE, service=ServiceName(row.name)), None
        )
        if not isinstance(answer, control.ServiceOperationResult):
            self._args.print_error(describe_call_failure(answer))
            return False
        if answer.text:
            self._args.print_error(answer.text)
        return answer.code is Code.SUCCESS

    def mark_untracked(self) -> None:
        """Have the status repeat that the service may be running here, although the cluster has not recorded it."""
        if status := rg_test.fetch_status_if_running(self._paths):
            self._write_mark(status, "1")

    def unmark_untracked(self) -> None:
        """Undo `mark_untracked`. Without quorum, the status does not show a mark that is still to be replicated."""
        status = rg_test.fetch_status_if_running(self._paths)
        if status and (not status.quorate or any(mark.name == self._mark_name for mark in status.attributes)):
            self._write_mark(status, None)

    def _write_mark(self, status: control.Status, value: str | None) -> None:
        """Set or delete the mark. A daemon without quorum answers with a failure, but replicates it later."""
        mark = NodeAttribute(_get_local_name(status), self._mark_name, value, AttributeKind.PRIVATE)
        with suppress(UnreachableError):
            self._ask(SetAttribute(mark), STATUS_S_MAX)

    def _find_instance(self, status: control.Status) -> control.ServiceStatus | None:
        """Return the status of this node's copy if the service is a clone, and otherwise that of the service."""
        rows = {row.name: row for row in status.services or ()}
        return rows.get(make_copy_name(self._service, _get_local_name(status))) or rows.get(self._service)

    def _ask(self, call: control.Call, timeout_s: float | None) -> control.Answer:
        return send_daemon_request(
            call, socket_path=self._paths.control_socket, timeout_s=timeout_s, progress=self._args.print_error
        )

    def _build_refusal(self, cause: str) -> str:
        return (
            ""
            if self._args.force
            else self._args.format_message(f"refusing to start {self._service}: {cause}")
        )


def _get_local_name(status: control.Status) -> str:
    return next((node.name for node in status.nodes if node.local), "")
