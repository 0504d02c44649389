"""standfast cluster ports: prints the ports that a cluster needs, as a table or as firewall rules."""

import subprocess
from collections.abc import Iterable, Sequence
from contextlib import suppress
from ipaddress import ip_address

from msgspec import json

from standfast.cli.rhcs.ccs_config_validate import NO_FILE, USAGE_FAULT, choose_rhcs_exit_status
from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option
from standfast.conf.corosync.ports import Port, Protocol, Sources, list_required_ports
from standfast.conf.host_names import list_link_names
from standfast.conf.load import load
from standfast.conf.model import Cluster
from standfast.decoding import UnreadableError
from standfast.errors import StandfastError
from standfast.linux.firewall import format_firewalld_options, format_nft_sources
from standfast.linux.programs import FULL_PATH, run_program
from standfast.operations.config.archive import read_file_or_local_conf
from standfast.resources.drbd_config import DrbdConfig, parse_config
from standfast.resources.workload_ports import list_drbd_resources, list_workload_ports
from standfast.text import format_table, replace_unprintable
from standfast.this_machine.host_lookup import resolve_with_timeout
from standfast.wire.control import monitoring
from standfast.wire.management.ricci import PORT, STATUS_PORT
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

PROGRAM = "standfast cluster ports"
LOOKUP_S_MAX = 10.0


AGENT_PORTS = tuple(
    Port(port=port, protocol=Protocol.TCP, asked_by=asked_by, use=f"standfast-ricci, {use}")
    for port, asked_by, use in (
        (PORT, "consoles", "after standfast node pair"),
        (STATUS_PORT, "programs of RHEL 6", "status queries"),
    )
)
"""The ports of the optional management agent."""

METRICS_PORT = Port(
    port=monitoring.PORT, protocol=Protocol.TCP, asked_by="Prometheus", use="standfast metrics, with --listen"
)

_FORMS = ("--nftables", "--firewalld", "--json")


@Command(
    PROGRAM,
    Argument("[<file>]", "The cluster.conf to read (default: this node's)"),
    Option("--nftables", "Print rules for nft -f"),
    Option("--firewalld", "Print firewall-cmd commands"),
    JSON,
    Option("--metrics", "Include the port of standfast metrics"),
    exit_status="0 on success, 1 for malformed XML or an unknown node address, 3 for an invalid file, "
    "255 for a missing file or a usage error.",
    exclusive=_FORMS,
    getopt=True,
    usage_status=USAGE_FAULT,
)
def main(args: Invocation) -> int:
    """Print the ports in the requested format."""
    name = paths_under(args.environ.get(PREFIX_VARIABLE, "")).cluster_conf if args.file is None else args.file
    try:
        data = read_file_or_local_conf(args.file, args.environ)
    except OSError as error:
        args.err.write(f"{name}: {error.strerror or error}; specify a readable file\n")
        return NO_FILE
    loaded = load(name, data)
    if loaded.cluster is None:
        args.err.write("".join(f"{line}\n" for line in loaded.lines))
        return choose_rhcs_exit_status(loaded)
    cluster, form = loaded.cluster, next(iter(args.given.keys() & _FORMS), "")
    names = list_drbd_resources(cluster)
    drbd = _read_drbd_config(args, names)
    ports = (*list_required_ports(cluster), *AGENT_PORTS, *list_workload_ports(cluster, drbd))
    ports += (METRICS_PORT,) if args.metrics else ()
    if form in ("", "--json"):
        args.out.write(json.encode(ports).decode() + "\n" if form else render_table(ports))
        return 0
    addresses = _find_node_addresses(cluster, (drbd[name] for name in names if name in drbd))
    args.out.write((render_nftables if form == "--nftables" else render_firewalld)(cluster, ports, addresses))
    return 0


def _find_node_addresses(cluster: Cluster, drbd: Iterable[DrbdConfig]) -> list[str]:
    """Return the addresses of all links and DRBD connections. Raises StandfastError if a node's is unknown.

    Rules that lack an address would cut that node off.
    """
    names = [name for node in cluster.nodes for name in list_link_names(node)]
    resolved = resolve_with_timeout(names, limit_s=LOOKUP_S_MAX)
    found: list[str] = []
    for name in names:
        if not (usable := [text for text in resolved.get(name, ()) if not ip_address(text).is_loopback]):
            raise StandfastError(
                f'the node name "{replace_unprintable(name)}" has no address that other nodes can reach; '
                "add its address to /etc/hosts",
                code="name-unresolved",
            )
        found += usable
    for address in (address for config in drbd for host in config.hosts for address in host.addresses):
        with suppress(ValueError):
            found.append(str(ip_address(address.strip("[]"))))
    return list(dict.fromkeys(address.partition("%")[0] for address in found))


def _read_drbd_config(args: Invocation, names: Sequence[str]) -> dict[str, DrbdConfig]:
    """Return this machine's DRBD resources if any are in use, and warn of those among `names` that it lacks."""
    configs = {}
    if names:
        with suppress(OSError, subprocess.TimeoutExpired, UnreadableError):
            path = f"{args.environ.get('PATH') or FULL_PATH}:{FULL_PATH}"
            configs = parse_config(
                run_program(("drbdadm", "dump-xml", "all"), timeout_s=5, env={"PATH": path}).stdout
            )
    for name in names:
        if name not in configs:
            args.print_error(
                f'the port of DRBD resource "{replace_unprintable(name)}" is unknown here; run standfast cluster ports '
                "as root on a node that has the resource"
            )
    return configs


def render_table(ports: Sequence[Port]) -> str:
    """Return one line per port: its number, server, clients and purpose."""
    rows = [
        ("PORT", "ON", "FROM", "USE"),
        *(
            (
                f"{port.numbers}/{port.protocol}",
                port.host or "every node",
                port.asked_by or ("the other nodes" if port.host is None else "every node"),
                port.use,
            )
            for port in ports
        ),
    ]
    return format_table(rows)


def render_nftables(cluster: Cluster, ports: Sequence[Port], addresses: Sequence[str]) -> str:
    """Return a file for `nft -f` on every node.

    The rules go to the top of the chain that Debian's /etc/nftables.conf has: an accept in a table of our own would
    not help where that chain drops. Each rule is inserted above the earlier ones, so the file also overrides an earlier
    version of itself.
    """
    lines = [
        f"# Ports of cluster {cluster.name}, version {cluster.config_version} of cluster.conf.",
        (
            "# On every node, as root: nft -f FILE. To make the rules permanent, include FILE at the end of "
            "/etc/nftables.conf."
        ),
        "# The rules go first in chain input of table inet filter; change these names if yours differ.",
        *_list_notes(ports),
        "add table inet filter",
        "add chain inet filter input { type filter hook input priority filter; }",  # keeps an existing policy
        *(
            f'insert rule inet filter input {rule} comment "{port.use}"'
            for port in ports
            if _is_between_nodes(port)
            for rule in _list_nft_rules(port, addresses)
        ),
        *(
            f"# {_describe_scope(port)}: {port.protocol} dport {port.numbers} accept ({port.use})"
            for port in ports
            if port.host or port.asked_by
        ),
    ]
    return "".join(f"{line}\n" for line in lines)


def _list_nft_rules(port: Port, addresses: Sequence[str]) -> list[str]:
    match = f"{port.protocol} dport {port.numbers}"
    if port.sources is Sources.ANY:
        return [f"{match} accept"]
    accepts = [f"{sources} {match} accept" for sources in format_nft_sources(addresses)]
    # Debian's chain accepts whatever no rule drops.
    return [f'iifname != "lo" {match} drop', *accepts] if port.sources is Sources.NODES_ONLY else accepts


def render_firewalld(cluster: Cluster, ports: Sequence[Port], addresses: Sequence[str]) -> str:
    """Return firewalld commands to run on every node. The rules are permanent and take effect immediately."""
    own = [
        option
        for port in ports
        if _is_between_nodes(port)
        for option in format_firewalld_options(
            f"{port.numbers}/{port.protocol}", () if port.sources is Sources.ANY else addresses
        )
    ]
    lines = [
        f"# Ports of cluster {cluster.name}, version {cluster.config_version} of cluster.conf; on every node, as root:",
        *_list_notes(ports),
        *(f"firewall-cmd --permanent {option}" for option in own),
        "firewall-cmd --reload",
        *(
            f"# {_describe_scope(port)} ({port.use}): firewall-cmd --permanent --add-port={port.numbers}/{port.protocol}"
            for port in ports
            if port.host or port.asked_by
        ),
    ]
    return "".join(f"{line}\n" for line in lines)


def _is_between_nodes(port: Port) -> bool:
    return port.host is None and not port.asked_by


def _list_notes(ports: Sequence[Port]) -> list[str]:
    """Return the comments on when the rules must be changed."""
    open_ended = (port for port in ports if _is_between_nodes(port) and port.sources is Sources.NODES)
    return [
        "# Repeat this on every node after a node or a link is added or removed.",
        *(
            f"# If the nodes use another network for {port.numbers}/{port.protocol} ({port.use}), add its addresses."
            for port in open_ended
        ),
    ]


def _describe_scope(port: Port) -> str:
    """Describe the scope of a port that is not simply open between all nodes."""
    return f"On {port.host}" if port.host else f"For {port.asked_by}"
