"""standfast replica adopt: turns the PostgreSQL server of this node into a replicated clone."""

import ipaddress
import secrets
import time
from collections.abc import Sequence

from standfast.cli.admin.change import make_change, prepare_change, read_config
from standfast.cli.client import extract_status, make_daemon_client
from standfast.cli.cluster.operation import OPERATION_OPTIONS, Operation, run_operation
from standfast.cli.config.plan import ANSWER_S_MAX
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.conf.document import Document
from standfast.conf.edit.constraint_edits import ConstraintSpec, add_constraint
from standfast.conf.edit.resource_edits import ResourceSpec
from standfast.conf.edit.service_edits import create_service, list_services
from standfast.errors import StandfastError
from standfast.wire.control import GetStatus, Status
from standfast.wire.postgresql_steps import (
    CheckPostgresqlTarget,
    InspectPostgresql,
    PostgresqlServer,
    ReleasePostgresql,
)
from standfast.wire.replica_agent import ReplicaState
from standfast.wire.replicas import CopyStatus, FailoverRisk

STALL_S_MAX = 300.0  # longest wait without a change, unless a seed is running
_BAR_WIDTH = 20


def _parse_address(text: str) -> str:
    ipaddress.ip_interface(text)
    return text


@Command(
    "standfast replica adopt",
    Argument("<server>", "postgresql"),
    Option("--replicas <nodes>", "The nodes that get a standby, separated by commas (required)", default=""),
    Option("--address <address>", "The virtual IP of the primary", convert=_parse_address),
    Option("--name <name>", "The service's name (default: postgresql)", default="postgresql"),
    Option("--data <directory>", "The server's data directory, if several are running", default=""),
    *OPERATION_OPTIONS,
    description='Restarts the server under the cluster and seeds the standbys. "standfast adopt --replicas" is the same.',
)
def _adopt_server(args: Invocation) -> int:
    if args.server not in {"postgresql", "postgres"}:
        raise UsageError("only postgresql can be adopted with --replicas")
    if not args.replicas:
        raise UsageError("name the nodes for the standbys, such as --replicas node2,node3")
    return run_operation(args, _adopt)


def _adopt(operation: Operation) -> str:
    args, access = operation.args, operation.access
    config = read_config(args, for_edit=not args.dry_run)
    own, *replicas = nodes = _choose_nodes(args)
    if args.name in list_services(config):
        text = (
            f'service "{args.name}" already exists; see "standfast replica status", or choose another --name'
        )
        raise StandfastError(text, code="request-failed")
    access.connect(nodes)
    server = access.run_step(own, InspectPostgresql(args.data)).postgresql
    assert server is not None
    password = secrets.token_hex(16)

    def edit(document: Document) -> str:
        return _add_services(args, document, server, nodes, password).text

    change = prepare_change(args, config, edit, ())[1]
    access.map(replicas, lambda node: access.run_step(node, CheckPostgresqlTarget(server)))
    operation.result.diff = change.diff
    for warning in server.warnings:
        operation.warn(warning)
    plan = (
        f"disable the automatic start of {server.unit or 'the server'} on {', '.join(nodes)}",
        f"restart PostgreSQL {server.version} on {own} as service {args.name}, listening on all addresses",
        "add the role standfast_replication, and allow it in pg_hba.conf over TLS",
        *([f"add the virtual IP {args.address} to the primary"] if args.address else []),
        f"copy {server.directory} ({server.size >> 20} MiB) and its configuration to {', '.join(replicas)}",
    )
    if not operation.approve(plan, "restarts PostgreSQL"):
        return ""

    def restore_unit() -> None:
        if args.name not in list_services(read_config(args)):
            access.run_step(own, ReleasePostgresql(server, undo=True))

    access.map(replicas, lambda node: access.run_step(node, ReleasePostgresql(server)))
    with operation.undo_on_failure(f"returning the server on {own} to systemd", restore_unit):
        access.run_step(own, ReleasePostgresql(server))
        make_change(args, edit)
    operation.report(
        "The cluster continues even if you interrupt this command; see: standfast replica status"
    )
    _wait_for_standbys(operation)
    return f"{args.name} is replicated to {', '.join(replicas)}; a failover now loses no acknowledged write"


def _fetch_status(args: Invocation) -> Status:
    return extract_status(make_daemon_client(args.environ)(GetStatus(), timeout_s=ANSWER_S_MAX))


def _choose_nodes(args: Invocation) -> list[str]:
    """Return this node, then the standbys. Raises StandfastError unless they are other online members."""
    status = _fetch_status(args)
    if status.services is None:
        raise StandfastError(
            f"cannot read the replicas: {status.unavailable}; see: standfast status", code="request-failed"
        )
    others = {node.name.lower(): node.name for node in status.nodes if node.manager and not node.local}
    names = dict.fromkeys(name.strip().lower() for name in args.replicas.split(","))
    for name in names:
        if name not in others:
            text = f'"{name}" is not another online node; choose from: {", ".join(others.values())}'
            raise StandfastError(text, code="nodes-unfit")
    return [next(node.name for node in status.nodes if node.local), *(others[name] for name in names)]


def _add_services(
    args: Invocation, document: Document, server: PostgresqlServer, nodes: Sequence[str], password: str
) -> Document:
    settings = {
        "name": args.name,
        "directory": server.directory,
        "config_file": server.config_file,
        "bindir": server.bindir,
        "port": str(server.port),
        "user": server.user,
        "password": password,
    }
    clone = {"primaries": "1", "replication": "degrade"}
    document = create_service(document, args.name, clone, [ResourceSpec("postgresql-replica", settings)])
    document = add_constraint(document, ConstraintSpec(args.name, "require", tuple(nodes)))
    if args.address:
        name = f"{args.name}-ip"
        document = create_service(document, name, {}, [ResourceSpec("ip", {"address": args.address})])
        for kind in ("colocate", "after"):
            document = add_constraint(document, ConstraintSpec(name, kind, (args.name,), {"role": "primary"}))
    return document


def _wait_for_standbys(operation: Operation) -> None:
    """Show each copy's progress until all stream, a failover is safe and the virtual IP is up."""
    args, shown, changed_at = operation.args, set[str](), time.monotonic()
    while time.monotonic() - changed_at < STALL_S_MAX:
        status = _fetch_status(args)
        started = {one.name for one in status.services or () if one.state == "started"}
        has_address = not args.address or f"service:{args.name}-ip" in started
        for clone in (one for one in status.replicas if one.service == f"service:{args.name}"):
            for copy in clone.copies:
                if (line := _format_progress(copy)) not in shown:
                    operation.report(line)
                    shown.add(line)
                    changed_at = time.monotonic()
                if copy.report and copy.report.state is ReplicaState.SEEDING and not copy.report.problem:
                    changed_at = time.monotonic()  # the agent ends a seed that stalls
            states = {copy.report and copy.report.state for copy in clone.copies}
            if (
                has_address
                and clone.failover is FailoverRisk.SAFE
                and states == {ReplicaState.PRIMARY, ReplicaState.STREAMING}
            ):
                return
        time.sleep(0.5)
    text = (
        f"no progress for {STALL_S_MAX:.0f} s; the service remains configured; see: standfast replica status"
    )
    raise StandfastError(text, code="request-failed")


def _format_progress(copy: CopyStatus) -> str:
    if (report := copy.report) is None:
        return f"{copy.node}: not running"
    text = f"{copy.node}: {report.state}"
    if report.progress is not None:
        done = report.progress * _BAR_WIDTH // 100
        text += f" [{'#' * done:{_BAR_WIDTH}}] {done * 100 // _BAR_WIDTH}%"
    return f"{text} ({report.problem})" if report.problem else text
