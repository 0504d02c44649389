"""standfast service: enables, disables, freezes, unfreezes, restarts and cleans up a service."""

from msgspec import json, to_builtins

from standfast.cli.services.clusvcadm import OPERATIONS, RESULTS, STATUS_S_MAX
from standfast.cli.services.drain import NEVER_ASKS
from standfast.cli.services.operation_plan import show_plan
from standfast.cli.services.service_state import resolve_node_name
from standfast.cli.services.wait import WAIT_OPTIONS, select_services, wait_if_requested
from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option
from standfast.conf.instances import get_configured_name, make_copy_name
from standfast.conf.spelling import did_you_mean
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.linux.command_wrapper import INTERRUPTED
from standfast.operations.daemon_client import extract_status, make_daemon_client
from standfast.text import replace_unprintable
from standfast.wire.control import (
    PERMANENT,
    Failure,
    GetStatus,
    OperatePermanently,
    OperateService,
    PlanOperation,
    ServiceOperationResult,
    ServiceStatus,
    Status,
)
from standfast.wire.operations import PERMANENT_SINCE, Code, Operation

PROGRAM = "standfast service"
_RESULTS = {
    "enable": "enabled permanently",
    "disable": "disabled permanently",
    "freeze": "frozen permanently",
    "unfreeze": "unfrozen",
    "restart": "restarted",
    "cleanup": "cleaned up",
}
_ONE_TIME_OPERATIONS = (Operation.RESTART, Operation.CLEANUP)
DRY_RUN = Option("-n, --dry-run", "Show which services would start or stop, and change nothing")
_PARAMETERS = (
    Argument("<service>", "A service, a whole clone, or a copy such as copy:web@node1"),
    DRY_RUN,
    NEVER_ASKS,
    JSON,
    *WAIT_OPTIONS,
)

Command(
    PROGRAM,
    description="Enabling, disabling and freezing are permanent. Decisions made with clusvcadm last only "
    "until the whole cluster is stopped.",
    exit_status="0 on success, also if the service was already in that state; otherwise 1.",
    getopt=True,
)


@Command(
    f"{PROGRAM} enable",
    Option("-m, --node <node>", "Try this node first; by default the failover domain decides"),
    *_PARAMETERS,
)
@Command(f"{PROGRAM} disable", *_PARAMETERS)
@Command(f"{PROGRAM} freeze", *_PARAMETERS)
@Command(f"{PROGRAM} unfreeze", *_PARAMETERS)
@Command(f"{PROGRAM} restart", *_PARAMETERS, description="A clone is restarted one copy at a time.")
@Command(
    f"{PROGRAM} cleanup",
    *_PARAMETERS,
    description="Resets the fail count, the restart count and the delay before the next start attempt. "
    "A failed service is stopped again, and starts only if that stop succeeds. A disabled service stays disabled.",
)
def _run_operation(args: Invocation) -> int:
    operation, is_json, ask = Operation(args.subcommand), args.json, make_daemon_client(args.environ)
    service = ServiceName(args.service if ":" in args.service else f"service:{args.service}")
    change, result = {"changed": False, "diff": ""}, _RESULTS[operation]
    try:
        status = extract_status(ask(GetStatus(local=True), timeout_s=STATUS_S_MAX))
        rows = select_services(status, [service])
        is_deleted = bool(rows) and all(one.waits_for == "removal" for one in rows)
        if is_deleted and operation is not Operation.UNFREEZE:
            if operation not in (Operation.CLEANUP, Operation.DISABLE):
                raise StandfastError(f"{rows[0].name}: {rows[0].because}", code="service-unknown")
            operation, result = Operation.DISABLE, "stopped, and is no longer configured"
        call = _build_operation_request(operation, service, args.values.get("node"), status)
        if call.target and any(
            one.name == make_copy_name(service, call.target) for one in status.services or ()
        ):
            service = make_copy_name(service, call.target)
        change["changed"] = any(_would_change(operation, one) for one in select_services(status, [service]))
        if args.dry_run:
            plan = PlanOperation(operation=operation, service=service, target=call.target)
            return show_plan(
                f"{args.command.name}: nothing would be done",
                plan,
                ask,
                (args.out, args.err),
                is_json=is_json,
                extra_fields=change,
            )
        answer = ask(call, progress=lambda text: args.print_error(replace_unprintable(text)))
    except StandfastError as error:
        answer = Failure(code=error.code, text=str(error))
    except KeyboardInterrupt:
        args.print_error("interrupted; the operation may continue, see: standfast status")
        return INTERRUPTED
    if not isinstance(answer, ServiceOperationResult | Failure):
        answer = Failure(code="not-our-protocol", text="unexpected response from the daemon; restart it")
    if is_json:
        change["changed"] = change["changed"] and answer.code in {Code.SUCCESS, Code.RUNNING, Code.WARNING}
        args.print_line(json.encode(to_builtins(answer) | change).decode())
    if isinstance(answer, Failure) or answer.code not in {Code.SUCCESS, Code.RUNNING}:
        args.print_error(replace_unprintable(describe_failure(answer)))
        return 1
    if not is_json:
        where = (
            f" and runs on {answer.owner}"
            if answer.owner and operation in (Operation.ENABLE, *_ONE_TIME_OPERATIONS)
            else ""
        )
        args.out.write(replace_unprintable(f"{service} is {result}{where}") + "\n")
    if answer.text and answer.code is Code.SUCCESS:
        args.print_error(replace_unprintable(answer.text))
    return wait_if_requested(args, [service])


def _would_change(operation: Operation, row: ServiceStatus) -> bool:
    """Return False if the instance is already in the state that the operation leads to."""
    match operation:
        case Operation.ENABLE:
            return not (row.state == "started" or row.idle) or row.state_lifetime not in ("", PERMANENT)
        case Operation.DISABLE:
            return row.state != "disabled" or row.state_lifetime != PERMANENT
        case Operation.FREEZE:
            return row.freeze_lifetime != PERMANENT
        case Operation.UNFREEZE:
            return row.frozen
        case Operation.CLEANUP:
            return any(
                (
                    row.fail_count,
                    row.restarts,
                    row.restarts_counted,
                    row.waits_for == "retry",
                    row.state == "failed",
                )
            )
        case _:
            return True


def _build_operation_request(
    operation: Operation, service: ServiceName, node: str | None, status: Status
) -> OperateService:
    """Check the names and the cluster's release, and return the request. Raises StandfastError."""
    if status.services is not None:  # otherwise the daemon explains why it cannot act
        known = {name for one in status.services for name in (one.name, get_configured_name(one.name))}
        if service not in known:
            name = service.removeprefix("service:")
            hint = did_you_mean(name, [one.removeprefix("service:") for one in sorted(known)])
            raise StandfastError(
                f'there is no service "{name}"{hint or "; list them with: standfast status"}',
                code="service-unknown",
            )
        if status.protocol < PERMANENT_SINCE and operation not in _ONE_TIME_OPERATIONS:
            option = next(option for option, one in OPERATIONS.items() if one is operation)
            raise StandfastError(
                "a node runs an earlier release, which cannot store permanent decisions; upgrade all "
                f"nodes, or use clusvcadm {option}, which lasts until the whole cluster is stopped",
                code="upgrade-needed",
            )
    target = None if node is None else resolve_node_name(status, node)
    if operation in _ONE_TIME_OPERATIONS:
        return OperateService(operation=operation, service=service)
    by_domain = operation is Operation.ENABLE and target is None
    return OperatePermanently(operation=operation, service=service, target=target, by_domain=by_domain)


def describe_failure(answer: ServiceOperationResult | Failure) -> str:
    """Return the message for an operation that has failed."""
    if isinstance(answer, Failure):
        return answer.text
    return f"{RESULTS[answer.code]}: {answer.text}" if answer.text else RESULTS[answer.code]
