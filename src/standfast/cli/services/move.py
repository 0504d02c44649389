"""standfast move: relocates a service like clusvcadm -r, but first prints what will move.

A virtual machine is live-migrated, as with clusvcadm -M. The move leaves no location constraint behind.
"""

from msgspec import json

from standfast.cli.services import clusvcadm
from standfast.cli.services.drain import NEVER_ASKS
from standfast.cli.services.operation_plan import fetch_planned_moves, render_moves, show_plan
from standfast.cli.services.service_state import qualify_service_name
from standfast.cli.services.wait import WAIT_OPTIONS, wait_if_requested
from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option, UsageError
from standfast.ids import ServiceName
from standfast.operations.daemon_client import DaemonRequestSender, make_daemon_client
from standfast.wire.control import GetStatus, Moves, PlanOperation, ServiceOperationResult, Status
from standfast.wire.operations import Code, Operation

PROGRAM = "standfast move"


@Command(
    PROGRAM,
    Argument("<service>", "A service, a clone with one primary, or a copy such as copy:web@node1"),
    Argument("[<node>]", "The target node (default: the best other node)"),
    Option("-m <node>", "The target node, as for clusvcadm"),
    Option("-n, --dry-run, --plan", "Show which services would move, and change nothing"),
    NEVER_ASKS,
    JSON,
    *WAIT_OPTIONS,
    description="A virtual machine is live-migrated. The move leaves no location constraint behind.",
    getopt=True,
)
def main(args: Invocation, ask: DaemonRequestSender | None = None) -> int:
    """Move the service and return clusvcadm's exit status."""
    ask = ask or make_daemon_client(args.environ)
    targets = [node for node in (args.node, args.m) if node is not None]
    if len(targets) > 1:
        raise UsageError("specify the target node only once")
    name, is_json = qualify_service_name(args.service), args.json
    status = ask(GetStatus(), timeout_s=clusvcadm.STATUS_S_MAX)
    services = status.services if isinstance(status, Status) else None
    names = (name, name.replace("service:", "primary:", 1))  # moving a clone moves its primary
    service = next((service for service in services or () if service.name in names), None)
    if service is not None and targets and (service.owner or "").lower() == targets[0].lower():
        text = f"{service.name} is already running on {service.owner}"
        there = ServiceOperationResult(code=Code.SUCCESS, owner=service.owner, text=text)
        args.out.write(f"{json.encode(there).decode() if is_json else text}\n")
        return 0 if args.plan else wait_if_requested(args, [service.name], ask)
    order = clusvcadm.OperationRequest(
        operation=Operation.MIGRATE if name.startswith("vm:") else Operation.RELOCATE,
        service=ServiceName(name),
        member=targets[0] if targets else None,
        by_domain=False,
    )
    call = PlanOperation(operation=order.operation, service=order.service, target=order.member)
    if args.plan:
        return show_plan(
            f"{PROGRAM}: {name} would not move", call, ask, (args.out, args.err), is_json=is_json
        )
    plan = fetch_planned_moves(call, ask) if args.wait or not is_json else None
    moves = (
        plan.moves if isinstance(plan, Moves) else ()
    )  # if planning fails, the operation itself reports why
    if not is_json:
        args.out.write(render_moves(moves))
        args.out.flush()
    exit_status = clusvcadm.run_operation(order, ask, args.out, args.err, is_json=is_json)
    return exit_status or wait_if_requested(args, [name, *(move.service for move in moves)], ask)
