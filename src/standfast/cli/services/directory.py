"""standfast directory: the files that were set aside, and the forced takeover of an older copy."""

from msgspec import json

from standfast.cli.services.operation_runner import CHANGE_NOTHING, CommandReporter, run_operation
from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option, UsageError
from standfast.decoding import collapse_to_line
from standfast.operations.services.directories import ForceDirectories, HandleSetAside, SetAsideFiles
from standfast.wire.directories import CopierAction

Command("standfast directory", exit_status="0 on success, 1 if refused, 2 for a usage error.")


@Command(
    "standfast directory set-aside",
    Argument("[<id>]", "List the files with this ID"),
    Option(
        "--restore", "Add them to the service's directory; one whose name is in use gets the ID as a suffix"
    ),
    Option("--drop", "Delete them for good"),
    CHANGE_NOTHING,
    JSON,
    description="A node sets aside the files that it would otherwise lose when it receives a directory: those that "
    "it wrote but never sent, and those that were there before. Without an ID, this lists the IDs.",
    exit_status="0 on success, 1 if refused, 2 for a usage error.",
)
def _handle_set_aside(args: Invocation) -> int:
    if (args.restore and args.drop) or ((args.restore or args.drop) and not args.id):
        raise UsageError("give one ID, with either --restore or --drop")
    action = CopierAction.DROP if args.drop else CopierAction.LIST
    return run_operation(
        args,
        HandleSetAside(id=args.id or "", action=CopierAction.RESTORE if args.restore else action),
        show_plan=lambda args, plan: _show_files(args, plan, ()) if args.dry_run else 0,
        show_result=_show_files,
    )


@Command(
    "standfast directory promote",
    Argument("<service>", "The service that waits for a newer copy"),
    Argument("<node>", "The node whose copy it is to serve"),
    Option("--force", "Accept that the copy may be old or incomplete"),
    CHANGE_NOTHING,
    description="Makes a node's copies the source of a stopped service's directories. The other nodes set aside the "
    "files that these copies lack.",
    exit_status="0 on success, 1 if refused, 2 for a usage error.",
)
def _promote_copy(args: Invocation) -> int:
    return run_operation(
        args,
        ForceDirectories(service=args.service, node=args.node, force=bool(args.force)),
        show_plan=_show_faults,
        show_result=_show_promotion,
    )


def _show_files(args: Invocation, plan: tuple[SetAsideFiles, ...], names: tuple[str, ...]) -> int:
    if args.json:
        args.print_line(json.encode({"set_aside": plan, "files": names}).decode())
        return 0
    verb = "restored" if args.restore else "dropped"
    outcome = f": {'would be ' if args.dry_run else ''}{verb}" if args.restore or args.drop else ""
    for files in plan:
        args.print_line(
            f"{files.id}  {files.contents} of {files.path} ({files.service}) on {files.node}{outcome}"
        )
    for name in names:
        args.print_line(f"  {'renamed to ' if args.restore else ''}{collapse_to_line(name, 4096)}")
    if not plan:
        args.print_line("nothing is set aside on the nodes that are online")
    return 0


def _show_faults(args: Invocation, faults: tuple[str, ...]) -> int:
    for fault in faults:
        args.print_line(fault)
    return 0


def _show_promotion(args: Invocation, _faults: tuple[str, ...], warning: str) -> int:
    args.print_line(f"{args.service} may now start on {args.node}")
    if warning:
        CommandReporter(args).warn(warning)
    return 0
