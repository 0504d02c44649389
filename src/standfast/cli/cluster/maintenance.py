"""standfast maintenance on|off: suspends and resumes the management of all services."""

import time

from msgspec import Struct, json

from standfast.cli.admin.change import DRY_RUN
from standfast.cli.services.wait import WAIT_OPTIONS, WaitOutcome, print_wait_outcome, wait_until_settled
from standfast.command_line.declaration import JSON, YES, Command, Invocation, Option
from standfast.errors import StandfastError
from standfast.operations.daemon_client import (
    describe_unexpected_response,
    extract_status,
    make_daemon_client,
)
from standfast.text import replace_unprintable
from standfast.wire.control import Acknowledged, Answer, Failure, GetStatus, Status
from standfast.wire.maintenance import (
    ChangeMaintenance,
    Difference,
    MaintenanceAction,
    MaintenancePlan,
    describe_exit_obstacle,
)

STATUS_S_MAX = 30.0
BUSY_S_MAX = 60.0  # how long to wait for operations in progress
PROBE_S_MAX = 900.0
RETRY_S = 1.0

Command(
    "standfast maintenance",
    DRY_RUN,
    YES,
    JSON,
    description="In maintenance mode, services keep running but are not monitored, recovered or moved, and no node is "
    'fenced. "standfast down" and "standfast up" then stop and start only corosync and the daemon. The mode survives '
    "reboots of all nodes.",
)


class MaintenanceResult(Struct, frozen=True, kw_only=True):
    """The JSON output. With `dry_run`, `changed` means that the mode would change."""

    changed: bool
    dry_run: bool
    differences: tuple[Difference, ...] = ()
    actions: tuple[str, ...] = ()
    wait: WaitOutcome | None = None


@Command("standfast maintenance on")
def _turn_on(args: Invocation) -> int:
    changed = fetch_status(args).maintenance is None
    if not args.dry_run:
        enter_maintenance(args)
    if args.json:
        args.print_line(json.encode(MaintenanceResult(changed=changed, dry_run=bool(args.dry_run))).decode())
    elif args.dry_run and changed:
        args.print_line("Dry run: maintenance mode would be turned on")
    else:
        args.print_line(
            f"Maintenance mode is {'' if changed else 'already '}on: services are not monitored, and no node is fenced.\n"
            "End it with: standfast maintenance off"
        )
    return 0


@Command(
    "standfast maintenance off",
    Option("--force", "Fence absent nodes, stop duplicates of a service, and abandon an unfinished change"),
    *WAIT_OPTIONS,
    description="Probes every service on every node, shows the differences and what the cluster will do, and asks for "
    "confirmation if there is anything to show.",
)
def _turn_off(args: Invocation) -> int:
    current = fetch_status(args).maintenance
    if current is not None and current.purpose and not (args.force or args.dry_run):
        raise StandfastError(
            f"a change has not finished ({replace_unprintable(current.purpose)}), so the nodes' keys or configurations "
            "may differ; wait for it, repeat its command there, or abandon it with --force",
            code="in-maintenance",
        )
    plan = probe_services(args)
    if not plan.id:
        print_progress(args, "Maintenance mode is already off")
    elif args.dry_run:
        print_progress(args, "Dry run: maintenance mode is still on")
    else:
        leave_maintenance(args, plan, force=bool(args.force), must_ask=bool(plan.differences or plan.actions))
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
        )
        args.print_line(json.encode(result).decode())
    return 0 if outcome is None else outcome.exit_status


def fetch_status(args: Invocation) -> Status:
    """Return the local daemon's status. Raises UnreachableError."""
    return extract_status(make_daemon_client(args.environ)(GetStatus(), timeout_s=STATUS_S_MAX))


def print_progress(args: Invocation, text: str) -> None:
    """Print a line for the operator; to standard error if standard output is JSON."""
    print(replace_unprintable(text), file=args.err if args.values.get("json") else args.out, flush=True)


def enter_maintenance(args: Invocation, purpose: str = "") -> None:
    """Turn maintenance mode on, and wait until all members have confirmed it. Raises StandfastError."""
    answer = send_request(args, ChangeMaintenance(action=MaintenanceAction.ON, purpose=purpose))
    if isinstance(answer, Acknowledged) and answer.text:
        raise StandfastError(
            f"{answer.text}; fix this and repeat the command before stopping any node", code="request-failed"
        )


def probe_services(args: Invocation) -> MaintenancePlan:
    """Probe all nodes, and print the plan. Its ID is "" outside maintenance mode. Raises StandfastError."""
    if fetch_status(args).maintenance is not None:
        print_progress(args, "Probing all services on all nodes")
    plan = send_request(args, ChangeMaintenance(action=MaintenanceAction.PROBE))
    if not isinstance(plan, MaintenancePlan):
        raise StandfastError(describe_unexpected_response(plan), code="request-failed")
    if plan.id:
        print_progress(args, "Differences:" if plan.differences else "No differences")
    for one in plan.differences:
        print_progress(args, f"  {one.subject} {one.text}")
    if plan.actions:
        print_progress(args, "The cluster will then:")
    for action in plan.actions:
        print_progress(args, f"  {action}")
    return plan


def leave_maintenance(args: Invocation, plan: MaintenancePlan, *, force: bool, must_ask: bool) -> None:
    """Turn maintenance mode off, unless the cluster no longer matches the plan. Raises StandfastError."""
    obstacle = describe_exit_obstacle(plan.differences, force=force)
    if must_ask and not (obstacle or args.yes) and (args.json or not args.confirm("End maintenance mode?")):
        obstacle = "the plan was not confirmed; accept it with: standfast maintenance off --yes"
    if obstacle:
        raise StandfastError(f"maintenance mode is still on: {obstacle}", code="in-maintenance")
    answer = send_request(args, ChangeMaintenance(action=MaintenanceAction.OFF, plan=plan.id, force=force))
    if isinstance(answer, Acknowledged) and answer.text:
        args.print_error(f"warning: {answer.text}")
    print_progress(args, "Maintenance mode is off")


def send_request(args: Invocation, call: ChangeMaintenance) -> Answer:
    """Send a request, and repeat it while the cluster is busy. Raises StandfastError."""
    ask, deadline, shown = make_daemon_client(args.environ), time.monotonic() + BUSY_S_MAX, ""
    while isinstance(answer := ask(call, timeout_s=PROBE_S_MAX), Failure):
        if answer.code != "not-synced" or time.monotonic() > deadline:
            raise StandfastError(answer.text, code=answer.code)
        if answer.text != shown:
            shown = answer.text
            print_progress(args, f"Waiting: {shown.partition(';')[0]}")
        time.sleep(RETRY_S)
    return answer
