"""standfast replica adopt: turns the PostgreSQL server of this node into a replicated clone."""

import io
import ipaddress
from functools import partial

from standfast.cli.admin.change import review_change
from standfast.cli.cluster.operation import (
    OPERATION_OPTIONS,
    run_operation,
)
from standfast.cli.services.operation_runner import FORCE
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.operations.cluster.postgresql import AdoptPostgresql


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
    Option(
        "--replication <degrade|strict|async>",
        "The replication policy (default: strict if commits wait for a standby now, else degrade)",
    ),
    Option(
        "--requires <fencing|quorum>",
        "What a failover waits for (default: fencing); quorum needs three nodes, but no fence device",
    ),
    Option("--health-port <port>", "Answer the HTTP health checks of load balancers on this port"),
    Option("--name <name>", "The service's name (default: postgresql)", default="postgresql"),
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
    if not args.replicas:
        raise UsageError("name the nodes for the standbys, such as --replicas node2,node3")
    # The adoption has its own plan, so that of the configuration change is not printed.
    quiet = Invocation(args.command, args.out, io.StringIO(), args.stdin, args.environ)
    quiet.values = {**args.values, "json": True}
    operation = AdoptPostgresql(
        name=args.name.removeprefix("service:"),
        replicas=tuple(args.replicas.split(",")),
        review=partial(review_change, quiet),
        data=args.data,
        address=args.address,
        read_address=args.read_address,
        replication=args.replication,
        requires=args.requires,
        health_port=args.health_port,
    )
    return run_operation(args, operation)
