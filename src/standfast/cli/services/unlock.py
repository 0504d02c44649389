"""standfast service unlock: lets services start again after they were locked."""

from msgspec import json

from standfast.cli.services.operation_runner import CHANGE_NOTHING, CommandReporter, run_operation
from standfast.command_line.declaration import JSON, Command, Invocation
from standfast.operations.services.lock import SetServiceLock


@Command(
    "standfast service unlock",
    CHANGE_NOTHING,
    JSON,
    description="Removes the lock that RHCS tools and the console can set. The services that have waited for it then "
    'start. To suspend the cluster, use "standfast cluster maintenance on".',
    exit_status="0 on success, also if the services were not locked; otherwise 1.",
)
def _unlock_services(args: Invocation) -> int:
    return run_operation(
        args,
        SetServiceLock(locked=False),
        show_plan=lambda args, changed: _show_change(args, changed=changed) if args.dry_run else 0,
        show_result=lambda args, changed, warning: _show_change(args, changed=changed, warning=warning),
    )


def _show_change(args: Invocation, *, changed: bool, warning: str = "") -> int:
    state = "are not locked" if not changed else "would be unlocked" if args.dry_run else "are unlocked"
    args.print_line(json.encode({"changed": changed}).decode() if args.json else f"the services {state}")
    if warning:
        CommandReporter(args).warn(warning)
    return 0
