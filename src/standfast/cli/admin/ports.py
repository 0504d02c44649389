"""standfast cluster ports: prints the ports that a cluster needs, as a table or as firewall rules."""

import subprocess
from collections.abc import Sequence
from contextlib import suppress

from msgspec import json

from standfast.cli.rhcs.ccs_config_validate import NO_FILE, USAGE_FAULT, choose_rhcs_exit_status
from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option
from standfast.conf.corosync.ports import Port, Protocol, list_required_ports
from standfast.conf.load import load
from standfast.conf.model import Cluster
from standfast.decoding import UnreadableError
from standfast.linux.programs import FULL_PATH, run_program
from standfast.operations.config.archive import read_file_or_local_conf
from standfast.resources.drbd_config import DrbdConfig, parse_config
from standfast.resources.workload_ports import list_drbd_resources, list_workload_ports
from standfast.text import format_table, replace_unprintable
from standfast.wire.control import monitoring
from standfast.wire.management.ricci import PORT, STATUS_PORT
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

PROGRAM = "standfast cluster ports"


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
    exit_status="0 on success, 1 for malformed XML, 3 for an invalid file, 255 for a missing file or a usage error.",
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
    more = list_workload_ports(loaded.cluster, _read_drbd_config(args, list_drbd_resources(loaded.cluster)))
    more += (METRICS_PORT,) if args.metrics else ()
    args.out.write(render_ports(loaded.cluster, next(iter(args.given.keys() & _FORMS), ""), more))
    return 0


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


def render_ports(cluster: Cluster, form: str, more: Sequence[Port] = ()) -> str:
    """Return the ports in the form that the option `form` asks for; "" is the table."""
    ports = (*list_required_ports(cluster), *AGENT_PORTS, *more)
    match form:
        case "--nftables":
            return render_nftables(cluster, ports)
        case "--firewalld":
            return render_firewalld(cluster, ports)
        case "--json":
            return json.encode(ports).decode() + "\n"
        case _:
            return render_table(ports)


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


def render_nftables(cluster: Cluster, ports: Sequence[Port]) -> str:
    """Return a file for `nft -f` on every node.

    The rules go to the top of the chain that Debian's /etc/nftables.conf has: an accept in a table of our own would
    not help where that chain drops.
    """
    lines = [
        f"# Ports of cluster {cluster.name}, version {cluster.config_version} of cluster.conf.",
        (
            "# On every node, as root: nft -f FILE. To make the rules permanent, include FILE at the end of "
            "/etc/nftables.conf."
        ),
        "# The rules go first in chain input of table inet filter; change these names if yours differ.",
        "add table inet filter",
        "add chain inet filter input",
        *(
            f'insert rule inet filter input {port.protocol} dport {port.numbers} accept comment "{port.use}"'
            for port in ports
            if port.host is None and not port.asked_by
        ),
        *(
            f"# {_describe_scope(port)}: {port.protocol} dport {port.numbers} accept ({port.use})"
            for port in ports
            if port.host or port.asked_by
        ),
    ]
    return "".join(f"{line}\n" for line in lines)


def render_firewalld(cluster: Cluster, ports: Sequence[Port]) -> str:
    """Return firewalld commands to run on every node. The rules are permanent and take effect immediately."""
    own = [
        f"--add-port={port.numbers}/{port.protocol}"
        for port in ports
        if port.host is None and not port.asked_by
    ]
    lines = [
        f"# Ports of cluster {cluster.name}, version {cluster.config_version} of cluster.conf; on every node, as root:",
        *(f"firewall-cmd --permanent {option}" for option in own),
        "firewall-cmd --reload",
        *(
            f"# {_describe_scope(port)} ({port.use}): firewall-cmd --permanent --add-port={port.numbers}/{port.protocol}"
            for port in ports
            if port.host or port.asked_by
        ),
    ]
    return "".join(f"{line}\n" for line in lines)


def _describe_scope(port: Port) -> str:
    """Describe the scope of a port that is not simply open between all nodes."""
    return f"On {port.host}" if port.host else f"For {port.asked_by}"
