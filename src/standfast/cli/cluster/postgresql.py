"""standfast replica adopt and create: turn this node's PostgreSQL server, or a new database, into a replicated clone."""

import io
import ipaddress
import re
import shlex
from functools import partial
from pathlib import Path

from standfast.cli.admin.change import review_change
from standfast.cli.cluster.operation import (
    OPERATION_OPTIONS,
    run_operation,
)
from standfast.cli.cluster.replacement import parse_directory, parse_text
from standfast.cli.cluster.standby_cluster import UPSTREAM_PORT, parse_hosts, parse_port
from standfast.cli.services.operation_runner import FORCE
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.operations.cluster.postgresql import AdoptPostgresql
from standfast.operations.cluster.postgresql_creation import NewDatabase
from standfast.wire.replica_agent import Upstream
from standfast.wire.steps.replacements import Recovery


def _parse_address(text: str) -> str:
    try:
        ipaddress.ip_interface(text)
    except ValueError:
        raise ValueError("expected an IP address, such as 10.1.4.150 or 10.1.4.150/24") from None
    return text


def _read_password(path: str) -> str:
    try:
        with Path(path).open("rb") as file:
            password = file.read(200).decode(errors="replace").strip()
    except (OSError, ValueError) as error:
        raise UsageError(f"cannot read --password-file: {error}") from None
    if not re.fullmatch("[!-~]{16,99}", password):
        raise UsageError(
            "--password-file must hold only the password: 16 to 99 ASCII characters without spaces"
        )
    return password


def _parse_initdb_options(text: str) -> tuple[str, ...]:
    words = tuple(shlex.split(parse_text(text)))
    if fixed := next((word for word in words if re.match(r"-[DUX]|--(pg|u|wald)", word)), None):
        raise ValueError(f"{fixed} is not allowed; the paths and the user are the resource's")
    return words


_SERVER = Argument("<server>", "postgresql")
_REPLICAS = Option(
    "--replicas <nodes>", "The nodes that get a standby, separated by commas (required)", default=""
)
_ADDRESSES = (
    Option("--address <address>", "The virtual IP of the primary", convert=_parse_address),
    Option(
        "--read-address <address>", "A virtual IP on a standby, for read-only clients", convert=_parse_address
    ),
)
_SERVICE_OPTIONS = (
    Option(
        "--requires <fencing|quorum>",
        "What a failover waits for (default: fencing); quorum needs three nodes, but no fence device",
    ),
    Option("--health-port <port>", "Answer the HTTP health checks of load balancers on this port"),
    Option("--name <name>", "The service's name (default: postgresql)", default="postgresql"),
)


@Command(
    "standfast replica adopt",
    _SERVER,
    _REPLICAS,
    *_ADDRESSES,
    Option(
        "--replication <degrade|strict|async>",
        "The replication policy (default: strict if commits wait for a standby now, else degrade)",
    ),
    *_SERVICE_OPTIONS,
    Option("--data <directory>", "The server's data directory, if several are running", default=""),
    *OPERATION_OPTIONS,
    FORCE,
    description="Restarts the server and its standbys under the cluster, and seeds the nodes that have no standby. "
    "It replaces a paused Patroni. "
    '"standfast service adopt --replicas" is the same. '
    "Repeat the command to resume it, or to add options.",
)
def _adopt_server(args: Invocation) -> int:
    if args.server not in {"postgresql", "postgres"}:
        raise UsageError("only postgresql can be adopted with --replicas")
    return _replicate_database(args)


@Command(
    "standfast replica create",
    _SERVER,
    _REPLICAS,
    *_ADDRESSES,
    Option("--replication <degrade|strict|async>", "The replication policy (default: degrade)"),
    *_SERVICE_OPTIONS,
    Option("--data <directory>", "The data directory (default: the distribution's)", convert=parse_directory),
    Option("--bindir <directory>", "PostgreSQL's programs (default: the newest)", convert=parse_directory),
    Option("--port <port>", "PostgreSQL's port (default: 5432)", convert=parse_port),
    Option(
        "--initdb <options>",
        "Options of initdb, after --data-checksums --locale=C.UTF-8",
        convert=_parse_initdb_options,
    ),
    Option(
        "--from-command <shell-command>",
        "A shell command that restores a backup into the directory %p, as the database's user",
        convert=parse_text,
    ),
    Option(
        "--restore-command <shell-command>",
        "PostgreSQL's restore_command for that backup (default: that of the backup tool)",
        convert=parse_text,
    ),
    Option(
        "--upstream <hosts>",
        "Create a standby cluster of the primary among these hosts, separated by commas",
        convert=parse_hosts,
    ),
    UPSTREAM_PORT,
    Option("--password-file <file>", "A file with the password of standfast_replication on the upstream"),
    *OPERATION_OPTIONS,
    exclusive=("--initdb", "--from-command", "--upstream"),
    description="Creates the database on this node, and seeds the others. No node may have data in the directory. "
    "A database from a backup has neither the archive nor the subscriptions of its original.",
)
def _create_database(args: Invocation) -> int:
    if args.server not in {"postgresql", "postgres"}:
        raise UsageError("only postgresql can be created; for disks, see: standfast replica mirror")
    if args.restore_command and not args.from_command:
        raise UsageError("--restore-command needs --from-command")
    if bool(args.upstream) != bool(args.password_file) or (args.upstream_port and not args.upstream):
        raise UsageError("a standby cluster needs both --upstream and --password-file")
    new = NewDatabase(
        upstream=Upstream(hosts=args.upstream, port=args.upstream_port or 0) if args.upstream else None,
        password=_read_password(args.password_file) if args.upstream else "",
        bindir=args.bindir or "",
        port=args.port or 5432,
        initdb_options=args.initdb or (),
        recovery=Recovery(command=args.from_command or "", restore_command=args.restore_command or ""),
    )
    return _replicate_database(args, new)


def _replicate_database(args: Invocation, new: NewDatabase | None = None) -> int:
    if not args.replicas:
        raise UsageError("name the nodes for the standbys, such as --replicas node2,node3")
    # The adoption has its own plan, so that of the configuration change is not printed.
    quiet = Invocation(args.command, args.out, io.StringIO(), args.stdin, args.environ)
    quiet.values = {**args.values, "json": True}
    operation = AdoptPostgresql(
        name=args.name.removeprefix("service:"),
        replicas=tuple(args.replicas.split(",")),
        review=partial(review_change, quiet),
        data=args.data or "",
        address=args.address,
        read_address=args.read_address,
        replication=args.replication,
        requires=args.requires,
        health_port=args.health_port,
        new=new,
    )
    return run_operation(args, operation)
