"""standfast replica adopt: turns the PostgreSQL server of this node into a replicated clone."""

import io
import ipaddress
import secrets
import socket
from collections.abc import Sequence
from contextlib import suppress

from standfast.cli.admin.change import make_change, prepare_change, read_config
from standfast.cli.cluster.operation import OPERATION_OPTIONS, Operation, describe_action, run_operation
from standfast.cli.cluster.replica_progress import fetch_status, wait_for_standbys
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.conf.document import Document
from standfast.conf.edit import postgresql_edits
from standfast.conf.edit.resource_edits import list_resources, set_resource
from standfast.conf.edit.service_edits import clone_service, list_services
from standfast.errors import StandfastError
from standfast.operations.configuration.change import Edit
from standfast.operations.daemon_client import ANSWER_S_MAX, make_daemon_client
from standfast.wire.config import GetPlan
from standfast.wire.config_plan import Plan
from standfast.wire.postgresql_steps import (
    CheckPostgresqlTarget,
    InspectPostgresql,
    PostgresqlServer,
    ReleaseAction,
    ReleasePostgresql,
)

RELEASE_S_MAX = 900.0  # includes a checkpoint and the server's shutdown


def _parse_address(text: str) -> str:
    try:
        ipaddress.ip_interface(text)
    except ValueError:
        raise ValueError("expected an IP address, such as 10.1.4.150 or 10.1.4.150/24") from None
    return text


@Command(
    "standfast replica adopt",
    Argument("<server>", "postgresql"),
    Option("--replicas <nodes>", "The nodes that get a standby, separated by commas (required)", default=""),
    Option("--address <address>", "The virtual IP of the primary", convert=_parse_address),
    Option(
        "--read-address <address>", "A virtual IP on a standby, for read-only clients", convert=_parse_address
    ),
    Option("--replication <degrade|strict|async>", "The replication policy (default: degrade)"),
    Option("--health-port <port>", "Answer the HTTP health checks of load balancers on this port"),
    Option("--name <name>", "The service's name (default: postgresql)", default="postgresql"),
    Option("--data <directory>", "The server's data directory, if several are running", default=""),
    *OPERATION_OPTIONS,
    description='Restarts the server under the cluster and seeds the standbys. "standfast adopt --replicas" is the same. '
    "Repeat the command to resume it, or to add options.",
)
def _adopt_server(args: Invocation) -> int:
    if args.server not in {"postgresql", "postgres"}:
        raise UsageError("only postgresql can be adopted with --replicas")
    if not args.replicas:
        raise UsageError("name the nodes for the standbys, such as --replicas node2,node3")
    args.values["name"] = args.name.removeprefix("service:")
    return run_operation(args, _adopt)


def _adopt(operation: Operation) -> str:
    args, nodes = operation.args, _choose_nodes(operation.args)
    _check_addresses(args)
    is_new = args.name not in list_services(read_config(args))
    if not (_hand_over_server if is_new else _update_services)(operation, nodes):
        return ""
    if args.replication == "strict":
        operation.report(
            "The policy becomes strict after the seeds; repeat this command if it is interrupted"
        )
    wait_for_standbys(operation, args.name, list(_list_addresses(args)))
    if args.replication == "strict":  # any earlier, it would block all writes during the seeds
        _apply_edit(args, lambda document: clone_service(document, args.name, {"replication": "strict"}))
        wait_for_standbys(operation, args.name, ())  # an asynchronous standby has yet to become synchronous
    (outcome,) = (one.text for one in fetch_status(args).replicas if one.service == f"service:{args.name}")
    return f"{args.name} is replicated on {', '.join(nodes)}; {outcome}"


def _choose_nodes(args: Invocation) -> list[str]:
    """Return this node, then the standbys. Raises StandfastError unless they all can run services."""
    status = fetch_status(args)
    others = {node.name.lower(): node for node in status.nodes if node.manager and not node.local}
    names = dict.fromkeys(name.strip().lower() for name in args.replicas.split(","))
    for name in names:
        if name not in others:
            text = f'"{name}" is not another online node; choose from: {", ".join(others)}'
            raise StandfastError(text, code="nodes-unfit")
    nodes = [next(node for node in status.nodes if node.local), *(others[name] for name in names)]
    if status.maintenance:
        text = "the cluster is in maintenance mode, so it would not start the server; end that first"
        raise StandfastError(text, code="request-failed")
    if idle := [node.name for node in nodes if node.drained or node.manager_stopped]:
        text = f"{idle[0]} is drained or runs no services; see: standfast status"
        raise StandfastError(text, code="nodes-unfit")
    return [node.name for node in nodes]


def _check_addresses(args: Invocation) -> None:
    """Raise StandfastError if a virtual IP is a node's own address, which the cluster would remove from it."""
    virtual = {str(ipaddress.ip_interface(address).ip) for address in _list_addresses(args).values()}
    for node in fetch_status(args).nodes if virtual else ():
        with suppress(OSError, UnicodeError):
            if taken := virtual & {str(entry[4][0]) for entry in socket.getaddrinfo(node.name, None)}:
                text = f"{min(taken)} is the address of {node.name}; choose an unused address"
                raise StandfastError(text, code="request-failed")


def _hand_over_server(operation: Operation, nodes: Sequence[str]) -> bool:
    """Check the nodes, take the server away from systemd, and configure it. Return False for a dry run."""
    args, access = operation.args, operation.access
    own, *replicas = nodes
    access.connect(nodes)
    server = access.run_step(own, InspectPostgresql(args.data)).postgresql
    assert server is not None
    password = secrets.token_hex(16)

    def edit(document: Document) -> Document:
        return _apply_options(args, _add_clone(document, args.name, server, nodes, password))

    _validate_edit(operation, edit)
    targets = access.map(replicas, lambda node: access.run_step(node, CheckPostgresqlTarget(server)))
    for warning in server.warnings:
        operation.warn(warning)
    plan = _describe_plan(args, server, nodes, [node for node in replicas if targets[node].changed])
    if not operation.approve(plan, "restarts PostgreSQL"):
        return False

    def run_on(names: Sequence[str], action: ReleaseAction) -> None:
        access.map(
            names, lambda node: access.run_step(node, ReleasePostgresql(server, action), RELEASE_S_MAX)
        )

    def undo() -> None:
        if args.name not in list_services(read_config(args)):
            run_on(nodes, ReleaseAction.UNDO)

    with operation.undo_on_failure("restoring the servers and their units", undo):
        run_on(replicas, ReleaseAction.STANDBY)
        operation.report(f"Restarting PostgreSQL on {own}")
        run_on([own], ReleaseAction.PRIMARY)
        _apply_edit(args, edit)
    try:
        run_on(nodes, ReleaseAction.COMMIT)
    except StandfastError as error:
        operation.warn(f"the rollback record was not deleted, which is harmless: {error}")
    return True


def _update_services(operation: Operation, nodes: Sequence[str]) -> bool:
    """Apply the options to a server that is already adopted. Return False for a dry run."""
    args = operation.args
    clones = (one for one in fetch_status(args).replicas if one.service == f"service:{args.name}")
    holders = [copy.node for clone in clones for copy in clone.copies]
    resources = list_resources(list_services(read_config(args))[args.name])
    directories = [
        one.element.get("directory") for one in resources if one.element.name == postgresql_edits.AGENT
    ]
    if not directories or (args.data and args.data.rstrip("/") not in directories):
        text = f'service "{args.name}" already exists for something else; choose another --name'
        raise StandfastError(text, code="request-failed")
    if set(holders) != set(nodes):
        text = f'service "{args.name}" already exists on {", ".join(holders)}; this command cannot change its nodes'
        raise StandfastError(text, code="request-failed")

    def edit(document: Document) -> Document:
        return _apply_options(args, document)

    def edit_with_policy(document: Document) -> Document:
        return clone_service(_apply_options(args, document), args.name, {"replication": "strict"})

    changes = _validate_edit(operation, edit_with_policy if args.replication == "strict" else edit)
    if args.health_port and not any(one.element.get("health_port") == args.health_port for one in resources):
        changes += ("restart PostgreSQL on each node in turn, which interrupts its clients",)
    if operation.approve(changes):
        _apply_edit(args, edit)
    return not args.dry_run


def _validate_edit(operation: Operation, edit: Edit) -> tuple[str, ...]:
    """Return the changes that an edit makes. Raises StandfastError if the cluster would refuse it."""
    args = operation.args
    text, change = prepare_change(args, read_config(args, for_edit=not args.dry_run), edit, ())
    plan = make_daemon_client(args.environ)(GetPlan(text), timeout_s=ANSWER_S_MAX) if change.changed else None
    if isinstance(plan, Plan) and plan.refusals:
        raise StandfastError("\n".join((*plan.refusals, "nothing was changed")), code="request-failed")
    operation.result.diff = change.diff
    for warning in change.warnings:
        operation.warn(warning)
    return change.changes


def _apply_edit(args: Invocation, edit: Edit) -> None:
    """Apply an edit without repeating its plan and warnings."""
    quiet = Invocation(args.command, args.out, io.StringIO(), args.stdin, args.environ)
    quiet.values = {**args.values, "json": True}
    make_change(quiet, edit)


def _describe_plan(
    args: Invocation, server: PostgresqlServer, nodes: Sequence[str], with_unused: Sequence[str]
) -> tuple[str, ...]:
    own, names = nodes[0], ", ".join(nodes[1:])
    return (
        *describe_action(f"prevent systemd from starting {server.unit or 'the server'} on", nodes),
        *describe_action(
            f"stop the unused database and rename it to {server.directory}.unused on", with_unused
        ),
        f"restart PostgreSQL {server.version} on {own} as service {args.name}, listening on all addresses",
        "add the role standfast_replication, and allow it in pg_hba.conf over TLS",
        *([f"add the virtual IP {args.address} to the primary"] if args.address else []),
        *([f"add the virtual IP {args.read_address} to a standby"] if args.read_address else []),
        *([f"answer health checks on port {args.health_port}"] if args.health_port else []),
        f"copy {server.directory} ({server.size >> 20} MiB, owned by {server.user}) and its settings to {names}",
        {
            "degrade": "replicate synchronously; without a standby, writes continue",
            "strict": "replicate synchronously; without a standby, writes block",
            "async": "replicate asynchronously; a failover can lose acknowledged writes",
        }[args.replication or "degrade"],
    )


def _add_clone(
    document: Document, name: str, server: PostgresqlServer, nodes: Sequence[str], password: str
) -> Document:
    settings = {
        "directory": server.directory,
        "config_file": server.config_file,
        "bindir": server.bindir,
        "port": str(server.port),
        "user": server.user,
        "password": password,
    }
    return postgresql_edits.add_database(document, name, settings, nodes)


def _apply_options(args: Invocation, document: Document) -> Document:
    """Add the virtual IPs, the health port, and any policy other than strict to an existing clone."""
    if args.replication in {"degrade", "async"}:
        document = clone_service(document, args.name, {"replication": args.replication})
    if args.health_port:
        resources = list_resources(list_services(document)[args.name])
        server = next(one for one in resources if one.element.name == postgresql_edits.AGENT)
        if args.health_port == (server.element.get("port") or "5432"):
            text = (
                f"PostgreSQL itself uses port {args.health_port}; choose another --health-port, such as 8008"
            )
            raise StandfastError(text, code="request-failed")
        document = set_resource(document, server, {"health_port": args.health_port})
    return postgresql_edits.add_addresses(document, args.name, args.address, args.read_address)


def _list_addresses(args: Invocation) -> dict[str, str]:
    """Return the requested virtual IPs by the name of their service."""
    return postgresql_edits.name_address_services(args.name, args.address, args.read_address)
