"""standfast service check, and the check that other commands run before their plan."""

from collections.abc import Iterable, Iterator

from msgspec import json

from standfast.cli.service_state import qualify_service_name
from standfast.cli.services.operation_runner import run_operation
from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option, UsageError
from standfast.conf.instances import get_configured_name
from standfast.ids import ServiceName
from standfast.operations.daemon_client import ANSWER_S_MAX, DaemonRequestSender, make_daemon_client
from standfast.operations.services.readiness import CheckServices, ReadinessResult
from standfast.text import replace_unprintable
from standfast.wire.control.readiness import CheckReadiness, ServiceReadiness


@Command(
    "standfast service check",
    Argument("[<service>...]", "The services to check (default: all)"),
    Option("--accept", "Accept the present differences between the nodes' configuration files"),
    JSON,
    description="Every node that may run a service checks what it needs there, without starting or changing anything. "
    "OCF agents are also called with validate-all.",
    exit_status='1 if a service is not ready on a node, or a member did not answer; otherwise 0, also for "unknown".',
)
def _check_services(args: Invocation) -> int:
    if args.accept and not args.service:
        raise UsageError("--accept needs the name of a service")
    names = tuple(ServiceName(qualify_service_name(name)) for name in args.service)
    return run_operation(
        args,
        CheckServices(services=names, accepts_differences=args.accept),
        show_plan=lambda _args, _plan: 0,
        show_result=_show_result,
    )


def refresh_readiness(
    args: Invocation, ask: DaemonRequestSender | None, services: Iterable[ServiceName] = ()
) -> None:
    """On a terminal, check the services (none: all) before a plan. If that is refused, the plan uses the last results."""
    if args.is_interactive:
        call = CheckReadiness(services=tuple(map(get_configured_name, services)), is_for_plan=True)
        (ask or make_daemon_client(args.environ))(call, timeout_s=ANSWER_S_MAX)


def _show_result(args: Invocation, _plan: CheckReadiness, result: ReadinessResult) -> int:
    if args.json:
        args.print_line(json.encode(result).decode())
    else:
        lines = [replace_unprintable(line) for row in result.services for line in _render_row(row)]
        args.print_message("\n".join(lines) or "No service was checked")
    for node in result.silent_nodes:
        args.print_error(f"{node} did not answer, so its results are older; see: standfast status")
    return int(bool(result.silent_nodes) or any(row.not_ready for row in result.services))


def _render_row(row: ServiceReadiness) -> Iterator[str]:
    name = row.service.removeprefix("service:")
    groups = (("ready", row.ready), ("not ready", row.not_ready), ("unknown", row.unknown))
    summary = "; ".join(f"{word} on {', '.join(nodes)}" for word, nodes in groups if nodes)
    yield f"{name}: {summary or 'no node may run it'}"
    for finding in row.findings:
        yield f"  {finding.node}: {finding.cause}{finding.remedy and '; '}{finding.remedy}"
    for node in row.unknown:
        if all(finding.node != node for finding in row.findings):
            yield f"  {node}: it is offline, or has not reported yet"
    for file in row.differences:
        hint = (
            f"; copy it with: standfast service copy-files {name} --from NODE"
            f"; if the difference is intended, run: standfast service check --accept {name}"
        )
        yield f"  {file.describe()}{' (accepted)' if file.is_accepted else hint}"
