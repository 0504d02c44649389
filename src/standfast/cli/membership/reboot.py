"""standfast node reboot: reboots this machine gracefully, so that its services move first. Used by consoles."""

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from standfast.cli.services.objections import render_warnings
from standfast.cli.services.operation_runner import FORCE, NEVER_ASKS
from standfast.command_line.declaration import Command, Invocation
from standfast.command_line.node_departure import FORECAST_S_MAX, check_local_departure, describe_departure
from standfast.errors import StandfastError, UnreachableError
from standfast.linux.programs import run_attached
from standfast.linux.systemd import RUNTIME_UNIT_DIR
from standfast.linux.waiting import pause
from standfast.operations.daemon_client import extract_status, make_daemon_client
from standfast.operations.services.standby import fetch_shutdown_blockers
from standfast.wire.control.protocol import GetStatus
from standfast.wire.control.quorum_loss import describe_quorum_loss
from standfast.wire.paths import PREFIX_VARIABLE

PROGRAM = "standfast node reboot"
CANCEL_S = 10  # how long an operator at a terminal has to react to a warning


@Command(
    PROGRAM,
    NEVER_ASKS,
    FORCE,
    description="On a terminal, it names the services that it interrupts, and warns if the other nodes would lose quorum.",
    extra_argument_hint="run this command on the node that is to reboot",
    getopt=True,
)
def main(args: Invocation, booted: Path = RUNTIME_UNIT_DIR) -> int:
    """Reboot through systemd. The path `booted` exists if the machine was booted with systemd."""
    if args.environ.get(PREFIX_VARIABLE) or not booted.is_dir():
        args.print_error(
            "this node was not booted with systemd; run standfast node stop, then reboot it manually"
        )
        return 1
    check_local_departure(args)
    if args.is_for_terminal:
        print_reboot_effects(args)
    warn_if_node_required(args.environ, args.err)
    # systemctl goes through logind, where the daemon holds an inhibitor lock until the node has left.
    try:
        status = run_attached(["systemctl", "reboot"], env=args.environ)
    except OSError as failure:
        args.print_error(f"systemctl: {failure.strerror}; run standfast node stop, then reboot it manually")
        return 1
    if status == 0:
        args.out.write("This node will reboot once its services have moved or stopped.\n")
    return status


def print_reboot_effects(args: Invocation) -> None:
    """Print which services the reboot interrupts, or that it costs quorum."""
    try:
        status = extract_status(make_daemon_client(args.environ)(GetStatus(), timeout_s=FORECAST_S_MAX))
    except StandfastError:
        return
    if warning := describe_quorum_loss(status) or describe_departure(args, status):
        args.print_message(warning)


def warn_if_node_required(environ: Mapping[str, str], err: TextIO) -> None:
    """Warn if a resource cannot spare this node. A node without a daemon reboots without a warning."""
    with suppress(UnreachableError):
        objections = fetch_shutdown_blockers(make_daemon_client(environ))
        err.write(render_warnings(objections, "this node"))
        if objections and err.isatty():
            err.write(f"Rebooting in {CANCEL_S} s; press Ctrl-C to cancel.\n")
            err.flush()
            pause(CANCEL_S)
