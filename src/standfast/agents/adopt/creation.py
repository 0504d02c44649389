"""standfast service adopt --create: hands a running server over to a new service on this node."""

import shlex
from collections.abc import Callable, Sequence
from io import StringIO

from standfast.agents.adopt.adoption import AdoptError, AdoptionPlan
from standfast.command_line.declaration import Invocation
from standfast.command_line.dispatch import dispatch_command
from standfast.errors import StandfastError
from standfast.linux.control_client import send_daemon_request
from standfast.wire.control.protocol import GetStatus, Status
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

STATUS_S_MAX = 10.0


def create_service(args: Invocation, adoption: AdoptionPlan, control_server: Callable[[str], object]) -> int:
    """Show the plan, create the service and start it here, where the data are. Return the exit status.

    `control_server` takes "stop" or "start". If the service does not start, it is deleted and the server runs again.
    Raises AdoptError and OperationError.
    """
    name, (create,) = adoption.name, adoption.commands
    node = _find_own_node(args, name)
    settings = [f"requires={args.requires}"] if args.requires else []
    settings += ["local_data=disposable"] if args.disposable else []
    forced = ("--force",) if args.force else ()
    create = (*create[:3], *settings, *create[3:], *forced)
    for note in adoption.notes:
        args.print_line(f"Note: {note}")
    if status := _run_command(args, (*create, "--dry-run")):
        return status
    if args.dry_run:
        return 0
    if not args.confirm(
        f"This stops {adoption.server}, and starts it again as the service {name}. Continue?"
    ):
        raise AdoptError(f"nothing was changed, because this stops {adoption.server}; confirm with --yes")

    control_server("stop")
    status = 1
    try:
        status = _run_command(
            args, (*create[:3], "autostart=0", *create[3:], "--yes", "--wait"), is_quiet=True
        ) or _run_command(args, ("service", "enable", name, "--node", node, "--yes", "--wait"))
    finally:
        if status:
            _roll_back(args, adoption, control_server)
    if status:
        return status
    _run_command(args, ("service", "set", name, "autostart=", "--yes"), is_quiet=True)
    if _run_command(args, ("service", "check", name)):
        args.print_line("To make the other nodes ready:")
        commands = (command for step in adoption.steps for command in step.commands)
        for command in (command for command in commands if not command.startswith("systemctl ")):
            args.print_line(f"  {command}")
        args.print_line(f"  standfast service check {shlex.quote(name)}")
    return 0


def _roll_back(args: Invocation, adoption: AdoptionPlan, control_server: Callable[[str], object]) -> None:
    args.print_error(f"{adoption.name} did not start, so {adoption.server} returns to how it ran before")
    if not _run_command(args, ("service", "delete", adoption.name, "--yes", "--wait"), is_quiet=True):
        control_server("start")


def _find_own_node(args: Invocation, name: str) -> str:
    """Return this node's name in the cluster. Raises AdoptError, also if the service exists."""
    path = paths_under(args.environ.get(PREFIX_VARIABLE, "")).control_socket
    try:
        status = send_daemon_request(GetStatus(), socket_path=path, timeout_s=STATUS_S_MAX)
    except StandfastError as error:
        raise AdoptError(str(error)) from error
    if not isinstance(status, Status) or status.services is None:
        raise AdoptError("this node is not part of a quorate cluster; see: standfast status")
    if any(f"service:{name}" in (row.name, row.service) for row in status.services):
        raise AdoptError(f"the service {name} exists already; choose another --name")
    return next(node.name for node in status.nodes if node.local)


def _run_command(args: Invocation, words: Sequence[str], *, is_quiet: bool = False) -> int:
    out = StringIO() if is_quiet else args.out
    return dispatch_command(f"standfast {words[0]} {words[1]}", words[2:], out, args.err, args.environ)
