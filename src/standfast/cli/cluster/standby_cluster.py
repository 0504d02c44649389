"""standfast replica follow and promote: change the role of a site, or force the promotion of one copy."""

import re

from standfast.cli.cluster.operation import ACCESS_OPTIONS, OPERATION_OPTIONS, run_operation
from standfast.cli.service_state import qualify_service_name
from standfast.cli.services.operation_runner import FORCE
from standfast.cli.services.replica import force_promotion
from standfast.command_line.declaration import JSON, YES, Argument, Command, Invocation, Option, UsageError
from standfast.conf.checks.replication_checks import is_upstream_host
from standfast.ids import ServiceName
from standfast.operations.cluster.standby_cluster import FollowUpstream, PromoteSite
from standfast.wire.replica_agent import Upstream

HOSTS_MAX = 16


def parse_hosts(text: str) -> tuple[str, ...]:
    """Return the hosts of an upstream, sorted. Raises ValueError."""
    hosts = tuple(sorted({host.strip() for host in text.split(",")}))
    if len(hosts) > HOSTS_MAX or not all(map(is_upstream_host, hosts)):
        raise ValueError(
            f"expected up to {HOSTS_MAX} host names or IP addresses without a port, separated by commas"
        )
    return hosts


def parse_port(text: str) -> int:
    """Return a TCP port. Raises ValueError."""
    if not re.fullmatch(r"[1-9][0-9]{0,4}", text) or int(text) >= 2**16:
        raise ValueError("expected a port, such as 5432")
    return int(text)


UPSTREAM_PORT = Option(
    "--upstream-port <port>",
    "PostgreSQL's port on the upstream (default: that of this site)",
    convert=parse_port,
)
_SERVICE = Argument("<service>", "A clone with replication")


@Command(
    "standfast replica follow",
    _SERVICE,
    Option(
        "--upstream <hosts>",
        "All nodes of the other site, separated by commas (required)",
        convert=parse_hosts,
    ),
    UPSTREAM_PORT,
    *OPERATION_OPTIONS,
    FORCE,
    description="Demotes the primary, and lets every copy follow the other site. "
    "Use it for a planned switch of sites, for the return of a failed site, or to change the upstream's hosts.",
)
def _follow_upstream(args: Invocation) -> int:
    if not args.upstream:
        raise UsageError("name the nodes of the other site, such as --upstream east1,east2,east3")
    upstream = Upstream(hosts=args.upstream, port=args.upstream_port or 0)
    return run_operation(args, FollowUpstream(service=_get_service(args), upstream=upstream))


@Command(
    "standfast replica promote",
    _SERVICE,
    Argument("[<node>]", "The node of the copy"),
    Option(
        "--site", "Make a standby cluster the active site; this is refused while its upstream has a primary"
    ),
    Option("-n, --dry-run", "Show the copies and what would be lost, and change nothing"),
    Option("--force", "Accept the loss of acknowledged writes (required with a node)"),
    YES,
    JSON,
    *ACCESS_OPTIONS,
    description="Name a node only if the data that the cluster is waiting for will not return. It does not bypass fencing. "
    "The command waits until the promotion has begun, and the force ends with it.",
)
def _promote(args: Invocation) -> int:
    if bool(args.site) == bool(args.node):
        raise UsageError("name the node of a copy, or promote a standby cluster with --site")
    if args.site:
        return run_operation(args, PromoteSite(service=_get_service(args), force=args.force))
    if args.json:
        raise UsageError("--json needs --site")
    return force_promotion(args)


def _get_service(args: Invocation) -> ServiceName:
    return ServiceName(qualify_service_name(args.service))
