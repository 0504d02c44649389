"""standfast replica adopt: turns the PostgreSQL server of this node into a replicated clone."""

import ipaddress
import secrets
from collections.abc import Sequence

from standfast.cli.admin.change import make_change, prepare_change, read_config
from standfast.cli.cluster.operation import OPERATION_OPTIONS, Operation, run_operation
from standfast.cli.cluster.replica_progress import fetch_status, wait_for_standbys
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.conf.document import Document
from standfast.conf.edit.constraint_edits import ConstraintSpec, add_constraint
from standfast.conf.edit.resource_edits import ResourceSpec
from standfast.conf.edit.service_edits import create_service, list_services
from standfast.errors import StandfastError
from standfast.wire.postgresql_steps import (
    CheckPostgresqlTarget,
    InspectPostgresql,
    PostgresqlServer,
    ReleasePostgresql,
)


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
    wait_for_standbys(operation, args.name, [f"{args.name}-ip"] if args.address else [])
    return f"{args.name} is replicated to {', '.join(replicas)}; a failover now loses no acknowledged write"


def _choose_nodes(args: Invocation) -> list[str]:
    """Return this node, then the standbys. Raises StandfastError unless they are other online members."""
    status = fetch_status(args)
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
