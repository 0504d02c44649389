"""clusvcadm: enables, disables, stops, relocates, restarts and freezes services, and waits for the outcome."""

import os
import sys
from collections.abc import Sequence
from io import StringIO
from itertools import takewhile
from operator import eq
from typing import TextIO

from msgspec import json
from msgspec.structs import replace

from standfast.cli.options import Option, OptionError, read_options, render_usage
from standfast.cli.service_state import qualify_service_name
from standfast.command_line.operation_plan import show_forecast
from standfast.command_line.predicted_losses import accept_losses
from standfast.errors import StandfastError, UnreachableError
from standfast.ids import InstanceKind, ServiceName, get_instance_kind
from standfast.linux.command_wrapper import INTERRUPTED, run_cli_main
from standfast.operations.daemon_client import DaemonRequestSender, make_daemon_client, make_mismatch_error
from standfast.operations.operation import Context
from standfast.operations.services.lock import SetServiceLock, fetch_service_lock
from standfast.operations.services.service_operation import STATUS_S_MAX, ServiceAnswer, ServiceOperation
from standfast.release import release
from standfast.text import match_node_name
from standfast.wire.control import protocol as control
from standfast.wire.operations import RESULTS, Code, Operation

PROGRAM = "clusvcadm"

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


class ProgressPrinter:
    """Prints the daemon's messages on standard error, below the unfinished line of progress."""

    def __init__(self, program: str, err: TextIO) -> None:
        self._program, self._err = program, err

    def report(self, text: str) -> None:
        """Print a message."""
        print(f"\n{self._program}: {text}", file=self._err, flush=True)

    warn = report


def main(argv: Sequence[str], ask: DaemonRequestSender, out: TextIO, err: TextIO) -> int:
    """Run the command and return its exit status; `argv` is without the program's name."""
    try:
        options, rest = read_options(
            PROGRAM, argv, "lSue:M:d:r:n:m:FvR:s:Z:U:c:qh?", ["json", "plan", "force", "help", "version"]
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
    if order.by_domain and order.target is not None:
        err.write("Cannot use '-F' with '-n' or '-m'\n")
        return 1
    if order.operation is Operation.MIGRATE and order.target is None:
        err.write("Migration requires a target cluster member\n")
        return 1
    if order.by_domain and order.operation is not Operation.ENABLE:
        err.write(f"{PROGRAM}: -F requires -e; nothing was done\n")
        return 1
    names = {name for name, _ in options}
    is_json = "--json" in names
    context = Context(ask=ask, environ=os.environ, reporter=ProgressPrinter(PROGRAM, err))
    if "--plan" in names:
        refused = f"{PROGRAM}: nothing would be done"
        return show_forecast(refused, order.plan(context), (out, err), is_json=is_json)
    status, answer = _execute_request(
        order, context, StringIO() if is_json or "-q" in names else out, err, force="--force" in names
    )
    if is_json and answer is not None:
        out.write(json.encode(answer).decode() + "\n")
    return status


def _run_lock_command(option: str, ask: DaemonRequestSender, out: TextIO, err: TextIO) -> int:
    """Lock or unlock the services, or show whether they are locked."""
    verb = {"-l": "Lock", "-u": "Unlock", "-S": "Query"}[option]
    context = Context(ask=ask, environ=os.environ, reporter=ProgressPrinter(PROGRAM, err))
    is_locked, warning = option == "-l", ""
    try:
        if option == "-S":
            is_locked = fetch_service_lock(context)
        else:
            warning = SetServiceLock(locked=is_locked).execute(context)
    except StandfastError as error:
        err.write(f"{verb} operation failed\n{PROGRAM}: {error}\n")
        return 1
    out.write(LOCKED[is_locked])
    if warning:
        err.write(f"{PROGRAM}: {warning}\n")
    return 0


def run() -> int:
    """Run clusvcadm as a program."""
    return run_cli_main(
        PROGRAM, lambda out, err: main(sys.argv[1:], make_daemon_client(os.environ), out, err)
    )


def _parse_request(options: Sequence[Option]) -> ServiceOperation | None:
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
    return ServiceOperation(
        operation=operation,
        service=ServiceName(qualify_service_name(service)),
        target=member,
        by_domain="-F" in {name for name, _ in options},
    )


def _execute_request(
    order: ServiceOperation, context: Context, out: TextIO, err: TextIO, *, force: bool
) -> tuple[int, ServiceAnswer | None]:
    """Run the operation and print its outcome. Return the exit status and the daemon's response."""
    try:
        status = context.ask(control.GetStatus(local=True), timeout_s=STATUS_S_MAX)
    except UnreachableError as error:
        err.write(f"Could not connect to cluster service\n{PROGRAM}: {error}\n")
        return 1, None
    if isinstance(status, control.Failure):
        err.write(f"{PROGRAM}: {status.text}\n")
        return 1, status
    if not isinstance(status, control.Status):
        raise make_mismatch_error(status)
    if order.target is not None:
        target = match_node_name(order.target, (node.name for node in status.nodes))
        if target is None:
            err.write(_describe_unknown_member(order.target, [node.name for node in status.nodes]))
            return 1, None
        is_online = any(node.name == target and node.online for node in status.nodes)
        if order.operation is Operation.MIGRATE and not is_online:
            err.write(f"'{target}' is offline\n")
            return 1, None
        order = replace(order, target=target)
    out.write(format_progress(order))
    out.flush()
    try:
        answer = _find_refusal(order, context, status, force=force) or order.execute(context)
    except UnreachableError as error:
        if error.code == "not-our-protocol" and error.__cause__ is None:  # readable, but not an outcome
            raise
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
    return show_answer(PROGRAM, order, answer, (out, err)), answer


def _find_refusal(
    order: ServiceOperation, context: Context, status: control.Status, *, force: bool
) -> ServiceAnswer | None:
    """Return a failure if the operation would lose data, or stop a service that cannot start again.

    With `force`, tell the cluster instead that the loss is accepted.
    """
    try:
        accept_losses(context.ask, order.check_losses(context, status, force=force))
    except UnreachableError:
        raise
    except StandfastError as error:
        return control.ServiceOperationResult(code=Code.FAIL, text=str(error))
    try:
        return None if force else order.check_starts(context, status)
    except (
        StandfastError
    ):  # the operation itself reports a lost daemon or quorum, with rgmanager's exit status
        return None


def show_answer(
    program: str, order: ServiceOperation, answer: ServiceAnswer, streams: tuple[TextIO, TextIO]
) -> int:
    """Finish the line of progress with the outcome, explain a failure, and return clusvcadm's exit status."""
    out, err = streams
    if isinstance(answer, control.Failure):
        code = Code.PERMISSION if answer.code == "permission-denied" else Code.FAIL
        print(RESULTS[code], file=out, flush=True)
        err.write(f"{program}: {answer.text}\n")
        return _get_exit_status(code)
    out.write(f"{RESULTS[answer.code]}\n{_describe_new_owner(order, answer)}")
    out.flush()
    is_not_started = order.operation is Operation.ENABLE and answer.owner is None  # such as a spare copy
    if answer.text and (answer.code is not Code.SUCCESS or answer.not_durable or is_not_started):
        err.write(f"{program}: {answer.text}\n")
    return _get_exit_status(answer.code)


def format_progress(order: ServiceOperation) -> str:
    """Return the progress message, without a newline."""
    target = order.target
    if order.operation in {Operation.RELOCATE, Operation.MIGRATE}:
        return f"Trying to {order.operation.value} {order.service}{f' to {target}' if target else ''}..."
    who = "Local machine" if target is None else f"Member {target}"
    return f"{who} {ACTIONS[order.operation]} {order.service}..."


def _describe_new_owner(order: ServiceOperation, outcome: control.ServiceOperationResult) -> str:
    """Return the line that says where the service runs now, after a success that may have moved it."""
    if outcome.code is not Code.SUCCESS or outcome.owner is None:
        return ""
    if order.operation not in {Operation.ENABLE, Operation.RELOCATE}:
        return ""
    is_elsewhere = order.target is not None and outcome.owner.lower() != order.target.lower()
    name = (
        f"{order.service.rpartition('@')[0]}@{outcome.owner}"
        if get_instance_kind(order.service) is InstanceKind.COPY
        else order.service
    )
    return f"{'Warning: ' if is_elsewhere else ''}{name} is now running on {outcome.owner}\n"


def _describe_unknown_member(name: str, members: Sequence[str]) -> str:
    # Differs from rgmanager: a single closest match is shown and not used, because the guess could move a service
    # to a node that nobody named.
    said = f"'{name}' not in membership list\n"
    lengths = {
        member: sum(takewhile(bool, map(eq, name, member, strict=False))) for member in members
    }  # common prefixes
    longest = max(lengths.values(), default=0)
    closest = [member for member, length in lengths.items() if length == longest > 0]
    if not closest:
        return f"{said}No matches for '{name}' found\n"
    if len(closest) > 1:
        return f"{said}More than one possible match for '{name}' found\n"
    return f"{said}Closest match: '{closest[0]}'\n"


def _get_exit_status(code: Code) -> int:
    return 0 if code is Code.RUNNING else code % 256
