"""standfast node debug: switches the debug logging of the local daemon."""

from msgspec import json

from standfast.cli.services.operation_runner import CHANGE_NOTHING, run_operation
from standfast.command_line.declaration import JSON, Argument, Command, Invocation
from standfast.operations.membership import SetDebugLogging


@Command(
    "standfast node debug",
    Argument("<on|off>", key="state"),
    CHANGE_NOTHING,
    JSON,
    description="The setting applies to this node, and lasts until its daemon restarts.",
)
def _switch_debug_logging(args: Invocation) -> int:
    return run_operation(
        args,
        SetDebugLogging(int(args.state == "on")),
        show_plan=lambda args, _: _show_state(args) if args.dry_run else 0,
        show_result=lambda args, *_: _show_state(args),
    )


def _show_state(args: Invocation) -> int:
    text = f"debug logging {'would be' if args.dry_run else 'is'} {args.state} on this node"
    args.print_line(json.encode({"debug": args.state == "on"}).decode() if args.json else text)
    return 0
