"""standfast service reload and standfast resource restart, which leave their service started."""

from collections.abc import Sequence

from msgspec import json

from standfast.cli.service_state import qualify_service_name
from standfast.cli.services.operation_runner import CHANGE_NOTHING, NEVER_ASKS, run_operation
from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option, UsageError
from standfast.ids import ServiceName
from standfast.operations.services.reload import InstanceReload, ReloadService
from standfast.text import replace_unprintable
from standfast.wire.control.reload import ReloadOutcome

_VERBS = {
    ReloadOutcome.PLANNED: "would be reloaded",
    ReloadOutcome.RELOADED: "is reloaded",
    ReloadOutcome.UNSUPPORTED: "does not support a reload",
    ReloadOutcome.FAILED: "failed to reload",
}
_RESTART_VERBS = {
    ReloadOutcome.PLANNED: "would be restarted",
    ReloadOutcome.RELOADED: "is restarted",
    ReloadOutcome.FAILED: "was not restarted",
}
_SERVICE = Argument("<service>", "A service, a whole clone, or a copy such as copy:web@node1")


@Command(
    "standfast service reload",
    _SERVICE,
    Option("--force", "Reload even if the readiness check finds a server's configuration invalid"),
    CHANGE_NOTHING,
    NEVER_ASKS,
    JSON,
    description="Each server rereads the files on the node that runs it. That node checks them first, and verifies "
    "afterwards that the server still runs. The copies of a clone are reloaded one at a time, up to the first failure.",
    exit_status="0 if a server was reloaded and none failed; otherwise 1.",
)
def _reload_service(args: Invocation) -> int:
    return run_operation(
        args,
        ReloadService(ServiceName(qualify_service_name(args.service)), force=args.force),
        show_plan=_show_plan,
        show_result=_show_reloads,
    )


@Command(
    "standfast resource restart",
    _SERVICE,
    Argument("<resource>", "TYPE:NAME, or only the name or the type if that is unique in the service"),
    Option("--force", "Restart even if the readiness check finds that the resource would not start again"),
    CHANGE_NOTHING,
    NEVER_ASKS,
    JSON,
    description="The resources nested in it restart too. All others, such as the address, keep running. "
    "The copies of a clone restart one at a time, up to the first failure. "
    'To restart a disk, an address or a whole service, use "standfast service restart".',
)
def _restart_resource(args: Invocation) -> int:
    if not args.resource:
        raise UsageError("the name of the resource is empty")
    service = ServiceName(qualify_service_name(args.service))
    return run_operation(
        args,
        ReloadService(service, force=args.force, restarted=args.resource),
        show_plan=_show_plan,
        show_result=_show_reloads,
    )


def _show_plan(args: Invocation, plan: Sequence[InstanceReload]) -> int:
    end = next((number for number, step in enumerate(plan, 1) if step.error), len(plan))
    return _show_reloads(args, plan, plan[:end]) if args.dry_run else 0


def _show_reloads(args: Invocation, plan: Sequence[InstanceReload], results: Sequence[InstanceReload]) -> int:
    last, skipped = results[-1], [reload.service for reload in plan[len(results) :]]
    error = last.error and f"{last.service} on {last.node}: {last.error}"
    resources = [(result.node, resource) for result in results for resource in result.resources]
    if args.json:
        changed = any(
            reload.outcome in (ReloadOutcome.PLANNED, ReloadOutcome.RELOADED) for _, reload in resources
        )
        failure = {"error": error, "code": "request-failed"} if error else {}
        args.print_line(
            json.encode({"changed": changed, "instances": results, "skipped": skipped, **failure}).decode()
        )
    else:
        verbs, done = (_RESTART_VERBS, "restarted") if "resource" in args.values else (_VERBS, "reloaded")
        lines = [
            f"{reload.resource} on {node} {verbs[reload.outcome]}{reload.text and ': '}{reload.text}"
            for node, reload in resources
        ]
        for line in (*lines, *(f"{name} was not {done}" for name in skipped)):
            args.print_message(replace_unprintable(line))
    if error:
        args.out.flush()
        args.print_error(replace_unprintable(error))
    return int(bool(error))
