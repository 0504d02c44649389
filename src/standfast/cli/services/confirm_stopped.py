"""standfast service confirm-stopped: an operator declares that a service whose stop failed no longer runs."""

from msgspec import json

from standfast.cli.services.clusvcadm import STATUS_S_MAX
from standfast.cli.services.service import describe_failure
from standfast.cli.services.service_state import resolve_node_name
from standfast.cli.services.wait import require_services, select_services
from standfast.command_line.declaration import JSON, YES, Argument, Command, Invocation, Option
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.operations.daemon_client import DaemonRequestSender, extract_status, make_daemon_client
from standfast.text import replace_unprintable
from standfast.wire.control import Failure, GetStatus, OperateService, ServiceOperationResult, Status
from standfast.wire.operations import CONFIRMATION_SINCE, Code, Operation

_Stop = tuple[ServiceName, str]  # an instance, and a node that may still run it


@Command(
    "standfast service confirm-stopped",
    Argument("<service>", "A service, also a deleted one, a whole clone, or a copy such as copy:web@node1"),
    Option("-m, --node <node>", "Only on this node; by default on every node that may still run it"),
    Option("-n, --dry-run", "Show what would be confirmed, and change nothing"),
    YES,
    JSON,
    description="Use it after a failed stop, once you have verified that no resource of the service is active on the "
    "node. No agent is called and no node is fenced. The service then continues as after a successful stop, and may "
    "start elsewhere at once. If it is in fact still running, it runs twice and can corrupt its data.",
    exit_status="0 on success, also if there is no failed stop; otherwise 1.",
)
def _confirm_stopped(args: Invocation) -> int:
    ask = make_daemon_client(args.environ)
    service = ServiceName(args.service if ":" in args.service else f"service:{args.service}")
    status = extract_status(ask(GetStatus(local=True), timeout_s=STATUS_S_MAX))
    stops = _list_failed_stops(status, service, args.values.get("node"))
    if stops and not args.dry_run:
        _require_consent(args, stops)
        for stop in stops:
            _send_confirmation(ask, stop)
    if args.json:
        stopped = [{"service": name, "node": node} for name, node in stops]
        args.print_line(json.encode({"changed": bool(stops), "stopped": stopped}).decode())
        return 0
    verb = "would count" if args.dry_run else "counts"
    lines = [f"{name} {verb} as stopped on {node}" for name, node in stops]
    for line in lines or [f"{service} has no failed stop to confirm"]:
        args.print_line(replace_unprintable(line))
    return 0


def _list_failed_stops(status: Status, service: ServiceName, node: str | None) -> list[_Stop]:
    """Return what the command confirms, with roles before their copies. Raises StandfastError."""
    if status.services is None:
        text = "this node does not know the state of the services; see why with: standfast status"
        raise StandfastError(text, code="stop-not-confirmed")
    if status.protocol < CONFIRMATION_SINCE:
        text = (
            "a node runs an earlier release, which cannot confirm a stop; upgrade all nodes, or fence the service's "
            "node with: standfast fence node NODE"
        )
        raise StandfastError(text, code="upgrade-needed")
    require_services(status, [service])
    only = None if node is None else resolve_node_name(status, node)
    rows = sorted(select_services(status, [service]), key=lambda row: row.is_copy)
    return [
        (row.name, host)
        for row in rows
        for host in row.unconfirmed_on
        if row.state in ("failed", "disabled") and only in (None, host)
    ]


def _require_consent(args: Invocation, stops: list[_Stop]) -> None:
    places = replace_unprintable(", ".join(f"{name} on {node}" for name, node in stops))
    can_ask = not args.json and args.stdin is not None and args.stdin.isatty()
    question = (
        f"A service that is still active would run twice. Have you verified that nothing is left of {places}?"
    )
    if not (args.yes or (can_ask and args.confirm(question))):
        text = f"nothing was changed; verify that nothing is left of {places}, then repeat the command with --yes"
        raise StandfastError(text, code="not-confirmed")


def _send_confirmation(ask: DaemonRequestSender, stop: _Stop) -> None:
    name, node = stop
    answer = ask(OperateService(operation=Operation.CONFIRM_STOPPED, service=name, target=node))
    if not isinstance(answer, ServiceOperationResult | Failure):
        raise StandfastError("unexpected response from the daemon; restart it", code="not-our-protocol")
    if isinstance(answer, Failure) or answer.code is not Code.SUCCESS:
        code = answer.code if isinstance(answer, Failure) else "stop-not-confirmed"
        raise StandfastError(replace_unprintable(f"{name}: {describe_failure(answer)}"), code=code)
