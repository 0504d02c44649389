"""standfast cluster maintenance on|off: suspends and resumes the management of all services."""

from msgspec import Struct, json

from standfast.cli.admin.change import DRY_RUN
from standfast.cli.cluster.operation import CommandRun
from standfast.cli.services.wait import WAIT_OPTIONS, WaitOutcome, print_wait_outcome, wait_until_settled
from standfast.command_line.declaration import JSON, YES, Command, Invocation, Option
from standfast.operations.cluster.maintenance import EnterMaintenance, LeaveMaintenance
from standfast.wire.control.maintenance import (
    Difference,
)

Command(
    "standfast cluster maintenance",
    DRY_RUN,
    YES,
    JSON,
    description="In maintenance mode, services keep running but are not monitored, recovered or moved, and no node is "
    'fenced. "standfast node stop" and "standfast node start" then stop and start only corosync and the daemon. '
    "The mode survives reboots of all nodes. Watchdog fencing stays active: a node that loses quorum still stops its "
    "services, and can be reset.",
)


class MaintenanceResult(Struct, frozen=True, kw_only=True):
    """The JSON output. With `dry_run`, `changed` means that the mode would change."""

    changed: bool
    dry_run: bool
    differences: tuple[Difference, ...] = ()
    actions: tuple[str, ...] = ()
    wait: WaitOutcome | None = None
    warnings: tuple[str, ...] = ()


@Command("standfast cluster maintenance on")
def _turn_on(args: Invocation) -> int:
    run, operation = CommandRun(args), EnterMaintenance()
    changed = operation.plan(run.context)
    if not args.dry_run:
        operation.execute(run.context, changed)
    if args.json:
        result = MaintenanceResult(changed=changed, dry_run=bool(args.dry_run), warnings=run.result.warnings)
        args.print_line(json.encode(result).decode())
    elif args.dry_run and changed:
        args.print_line("Dry run: maintenance mode would be turned on")
    else:
        args.print_line(
            f"Maintenance mode is {'' if changed else 'already '}on: services are not monitored, and no node is fenced.\n"
            "End it with: standfast cluster maintenance off"
        )
    return 0


@Command(
    "standfast cluster maintenance off",
    Option("--force", "Fence absent nodes, stop duplicates of a service, and abandon an unfinished change"),
    *WAIT_OPTIONS,
    description="Probes every service on every node, shows the differences and what the cluster will do, and asks for "
    "confirmation if there is anything to show.",
)
def _turn_off(args: Invocation) -> int:
    run, operation = CommandRun(args), LeaveMaintenance(force=bool(args.force))
    if not args.dry_run:
        operation.require_finished_change(run.context)
    plan = operation.plan(run.context)
    if not plan.id:
        run.report("Maintenance mode is already off")
    elif args.dry_run:
        run.report("Dry run: maintenance mode is still on")
    else:
        operation.accept(plan, run.confirm if plan.differences or plan.actions else None)
        operation.execute(run.context, plan)
    outcome = wait_until_settled(args) if args.wait and not args.dry_run else None
    if outcome is not None:
        print_wait_outcome(args, outcome)
    if args.json:
        result = MaintenanceResult(
            changed=bool(plan.id),
            dry_run=bool(args.dry_run),
            differences=plan.differences,
            actions=plan.actions,
            wait=outcome,
            warnings=run.result.warnings,
        )
        args.print_line(json.encode(result).decode())
    return 0 if outcome is None else outcome.exit_status
