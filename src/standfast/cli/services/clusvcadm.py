"""clusvcadm: enables, disables, stops, relocates, restarts and freezes services, and waits for the outcome."""

import os
import sys
from collections.abc import Sequence
from io import StringIO
from typing import TextIO

from msgspec import Struct, json

from standfast.cli.options import Option, OptionError, read_options, render_usage
from standfast.cli.services.service_state import qualify_service_name
from standfast.errors import UnreachableError
from standfast.ids import ServiceName
from standfast.linux.command_wrapper import INTERRUPTED, run_cli_main
from standfast.operations.daemon_client import DaemonRequestSender, make_daemon_client
from standfast.release import release
from standfast.text import match_node_name
from standfast.wire import control
from standfast.wire.operations import Code, Operation

PROGRAM = "clusvcadm"
STATUS_S_MAX = 5.0  # longest wait for the member list; the operation itself may take as long as it takes

OPERATIONS = {
    "-M": Operation.MIGRATE,
    "-c": Operation.CONVALESCE,
    "-d": Operation.DISABLE,
    "-e": Operation.ENABLE,
    "-r": Operation.RELOCATE,
    "-R": Operation.RESTART,
    "-s": Operation.STOP,
    "-U": Operation.UNFREEZE,
    "-Z": Operation.FREEZE,
}
ACTIONS = {
    Operation.CONVALESCE: "convalescing",
    Operation.DISABLE: "disabling",
    Operation.ENABLE: "trying to enable",
    Operation.RESTART: "trying to restart",
    Operation.STOP: "stopping",
    Operation.UNFREEZE: "unfreezing",
    Operation.FREEZE: "freezing",
}
LOCKED = {True: "Resource groups locked\n", False: "Resource groups unlocked\n"}
RESULTS = {
    Code.SUCCESS: "Success",
    Code.FAIL: "Failure",
    Code.ABORT: "Aborted; service failed",
    Code.NO_SERVICE: "Service does not exist",
    Code.DEADLOCK: "Operation would cause a deadlock",
    Code.AGAIN: "Temporary failure; try again",
    Code.DEPEND: "Operation violates dependency rule",
    Code.INVALID: "Invalid operation for resource",
    Code.NO_QUORUM: "Operation requires quorum",
    Code.RUNNING: "Service is already running",
    Code.FROZEN: "Failure: Service is frozen",
    Code.NODE_DEAD: "Target node dead / nonexistent",
    Code.FENCING: "Fencing operation pending; try again later",
    Code.DOMAIN: "Service not runnable",
    Code.EXCLUSIVE: "Service not runnable: cannot run exclusive",
    Code.RELOCATE_FAILED: "Failed; service running on original owner",
    Code.PERMISSION: "Permission denied",
    Code.WARNING: "Warning; see system logs",
}


class OperationRequest(Struct, frozen=True, kw_only=True):
    """The service operation that the command line requests."""

    operation: Operation
    service: ServiceName
    member: str | None
    by_domain: bool


def main(argv: Sequence[str], ask: DaemonRequestSender, out: TextIO, err: TextIO) -> int:
    """Run the command and return its exit status; `argv` is without the program's name."""
    try:
        options, rest = read_options(
            PROGRAM, argv, "lSue:M:d:r:n:m:FvR:s:Z:U:c:qh?", ["json", "plan", "help", "version"]
        )
    except OptionError as error:
        err.write(f"{error}\n")
        out.write(render_usage(PROGRAM))
        return 1
    for name, _ in options:
        if name in {"-h", "-?", "--help"}:
            out.write(render_usage(PROGRAM))
            return 1
        if name in {"-v", "--version"}:
            out.write(f"{release()}\n")
            return 0
        if name in {"-l", "-u"} and ("--plan", "") in options:
            err.write(f"{PROGRAM}: --plan cannot be combined with {name}; nothing was done\n")
            return 1
        if name in {"-l", "-u", "-S"}:
            return _run_lock_command(name, ask, StringIO() if ("-q", "") in options else out, err)
    if rest:
        err.write(f'{PROGRAM}: unexpected argument "{rest[0]}"; name one service, and a member with -m\n')
        return 1
    order = _parse_request(options)
    if order is None:
        out.write(render_usage(PROGRAM))
        return 1
    if order.by_domain and order.member is not None:
        err.write("Cannot use '-F' with '-n' or '-m'\n")
        return 1
    if order.operation is Operation.MIGRATE and order.member is None:
        err.write("Migration requires a target cluster member\n")
        return 1
    if order.by_domain and order.operation is not Operation.ENABLE:
        err.write(f"{PROGRAM}: -F requires -e; nothing was done\n")
        return 1
    names = {name for name, _ in options}
    if "--plan" in names:
        from standfast.cli.services.operation_plan import show_plan

        call = control.PlanOperation(operation=order.operation, service=order.service, target=order.member)
        return show_plan(
            f"{PROGRAM}: nothing would be done", call, ask, (out, err), is_json="--json" in names
        )
    is_json = "--json" in names
    is_quiet = "-q" in names and not is_json
    return run_operation(order, ask, StringIO() if is_quiet else out, err, is_json=is_json)


def run_operation(
    order: OperationRequest, ask: DaemonRequestSender, out: TextIO, err: TextIO, *, is_json: bool
) -> int:
    """Request the operation, print its outcome and return the exit status."""
    status, answer = _execute_request(order, ask, StringIO() if is_json else out, err)
    if is_json and answer is not None:
        out.write(json.encode(answer).decode() + "\n")
    return status


def _run_lock_command(option: str, ask: DaemonRequestSender, out: TextIO, err: TextIO) -> int:
    """Lock or unlock the services, or show whether they are locked."""
    verb = {"-l": "Lock", "-u": "Unlock", "-S": "Query"}[option]
    try:
        answer = (
            ask(control.GetStatus(), timeout_s=STATUS_S_MAX)
            if option == "-S"
            else ask(control.LockServices(locked=option == "-l"))
        )
    except UnreachableError as error:
        err.write(f"{verb} operation failed\n{PROGRAM}: {error}\n")
        return 1
    if isinstance(answer, control.Status) and not answer.unavailable:
        out.write(LOCKED[answer.locked])
        return 0
    if isinstance(answer, control.Acknowledged):
        out.write(LOCKED[option == "-l"])
        if answer.text:
            err.write(f"{PROGRAM}: {answer.text}\n")
        return 0
    text = answer.unavailable if isinstance(answer, control.Status) else getattr(answer, "text", "")
    err.write(f"{verb} operation failed\n{PROGRAM}: {text or 'the daemon runs a different release'}\n")
    return 1


def run() -> int:
    """Run clusvcadm as a program."""
    return run_cli_main(
        PROGRAM, lambda out, err: main(sys.argv[1:], make_daemon_client(os.environ), out, err)
    )


def _parse_request(options: Sequence[Option]) -> OperationRequest | None:
    """Read the options, the last operation wins; None where there is none or its service has no name."""
    operation: Operation | None = None
    service = ""
    member: str | None = None
    for name, value in options:
        if name in OPERATIONS:
            operation, service = OPERATIONS[name], value
        elif name in {"-m", "-n"}:
            member = value
    if operation is None or not service:
        return None
    return OperationRequest(
        operation=operation,
        service=ServiceName(qualify_service_name(service)),
        member=member,
        by_domain="-F" in {name for name, _ in options},
    )


def _execute_request(
    order: OperationRequest, ask: DaemonRequestSender, out: TextIO, err: TextIO
) -> tuple[int, control.ServiceOperationResult | control.Failure | None]:
    """Run the operation and print its outcome. Return the exit status and the daemon's response."""
    try:
        status = ask(control.GetStatus(local=True), timeout_s=STATUS_S_MAX)
    except UnreachableError as error:
        err.write(f"Could not connect to cluster service\n{PROGRAM}: {error}\n")
        return 1, None
    if isinstance(status, control.Failure):
        err.write(f"{PROGRAM}: {status.text}\n")
        return 1, status
    if not isinstance(status, control.Status):
        raise _make_protocol_error(status)
    target: str | None = None
    if order.member is not None:
        target = match_node_name(order.member, (node.name for node in status.nodes))
        if target is None:
            err.write(_describe_unknown_member(order.member, [node.name for node in status.nodes]))
            return 1, None
        is_online = any(node.name == target and node.online for node in status.nodes)
        if order.operation is Operation.MIGRATE and not is_online:
            err.write(f"'{target}' is offline\n")
            return 1, None
    out.write(_format_progress(order, target))
    out.flush()
    call = control.OperateService(
        operation=order.operation, service=order.service, target=target, by_domain=order.by_domain
    )
    try:
        answer = ask(call, progress=lambda text: _print_progress(err, text))
    except UnreachableError as error:
        never_began = error.code in {"daemon-down", "daemon-denied"}
        first = "Could not connect to resource group manager" if never_began else "Error receiving reply!"
        err.write(f"{first}\n{PROGRAM}: {error}\n")
        return 1, None
    except KeyboardInterrupt:
        out.write("\n")
        err.write(
            f"{PROGRAM}: the operation on {order.service} continues; watch it with: clustat -s "
            f"{order.service}\n"
        )
        return INTERRUPTED, None
    if isinstance(answer, control.Failure):
        code = Code.PERMISSION if answer.code == "permission-denied" else Code.FAIL
        out.write(f"{RESULTS[code]}\n")
        out.flush()
        err.write(f"{PROGRAM}: {answer.text}\n")
        return _get_exit_status(code), answer
    if not isinstance(answer, control.ServiceOperationResult):
        raise _make_protocol_error(answer)
    out.write(f"{RESULTS[answer.code]}\n")
    out.write(_describe_new_owner(order, target, answer))
    out.flush()
    is_not_started = order.operation is Operation.ENABLE and answer.owner is None  # such as a spare copy
    if answer.text and (answer.code is not Code.SUCCESS or answer.not_durable or is_not_started):
        err.write(f"{PROGRAM}: {answer.text}\n")
    return _get_exit_status(answer.code), answer


def _format_progress(order: OperationRequest, target: str | None) -> str:
    """Return the progress message, without a newline."""
    if order.operation in {Operation.RELOCATE, Operation.MIGRATE}:
        return f"Trying to {order.operation.value} {order.service}{f' to {target}' if target else ''}..."
    who = "Local machine" if target is None else f"Member {target}"
    return f"{who} {ACTIONS[order.operation]} {order.service}..."


def _describe_new_owner(
    order: OperationRequest, target: str | None, outcome: control.ServiceOperationResult
) -> str:
    """Return the line that says where the service runs now, after a success that may have moved it."""
    if outcome.code is not Code.SUCCESS or outcome.owner is None:
        return ""
    if order.operation not in {Operation.ENABLE, Operation.RELOCATE}:
        return ""
    is_elsewhere = target is not None and outcome.owner.lower() != target.lower()
    name = (
        f"{order.service.rpartition('@')[0]}@{outcome.owner}"
        if order.service.startswith("copy:")
        else order.service
    )
    return f"{'Warning: ' if is_elsewhere else ''}{name} is now running on {outcome.owner}\n"


def _describe_unknown_member(name: str, members: Sequence[str]) -> str:
    # Differs from rgmanager: a single closest match is shown and not used, because the guess could move a service
    # to a node that nobody named.
    said = f"'{name}' not in membership list\n"
    lengths = {member: len(os.path.commonprefix((name, member))) for member in members}  # noqa: RUF071 - not paths
    longest = max(lengths.values(), default=0)
    closest = [member for member, length in lengths.items() if length == longest > 0]
    if not closest:
        return f"{said}No matches for '{name}' found\n"
    if len(closest) > 1:
        return f"{said}More than one possible match for '{name}' found\n"
    return f"{said}Closest match: '{closest[0]}'\n"


def _get_exit_status(code: Code) -> int:
    return 0 if code is Code.RUNNING else code % 256


def _print_progress(err: TextIO, text: str) -> None:
    err.write(f"\n{PROGRAM}: {text}\n")
    err.flush()


def _make_protocol_error(answer: control.Answer) -> UnreachableError:
    return UnreachableError(
        f"unexpected response {type(answer).__name__}: the daemon runs a different release; restart it",
        code="not-our-protocol",
    )
