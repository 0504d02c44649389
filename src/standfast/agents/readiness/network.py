"""Checks interfaces, routes and TCP ports from the kernel's tables. Only a name look-up sends packets."""

import errno
import os
import shlex
import socket
import sys
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

from standfast.agents.contract import OperationError, is_false_value
from standfast.agents.network.interfaces import (
    Interface,
    VirtualIpConfig,
    choose_interface,
    find_vip_assignments,
    parse_address,
)
from standfast.agents.network.kernel_interfaces import interfaces
from standfast.agents.network.lvs_table import VirtualServer
from standfast.agents.readiness.inspection import Batch, Inspection, get_instance_name
from standfast.agents.readiness.programs import require_command, require_installed, require_kernel_module
from standfast.agents.readiness.servers import require_server_program
from standfast.agents.servers.duplicate_processes import is_in_unit
from standfast.conf.syntax.values import parse_zone
from standfast.linux import process_table
from standfast.linux.unit_guard import read_local_config
from standfast.resources.managed_units import list_replaced_units
from standfast.resources.real_servers import parse_servers
from standfast.resources.value_rules import check_command
from standfast.this_machine.own_configuration import (
    find_static_address_file,
    is_added_address,
    is_primary_address,
)
from standfast.wire.paths import paths_under
from standfast.wire.readiness import Listener, ServiceToCheck

LISTENERS_MAX = 16  # reported for one service

_TCP_LISTEN = "0A"
_IP_FREEBIND = 15
_PORT_FORWARDERS = frozenset(("systemd", "conmon", "docker-proxy"))  # they listen on behalf of others


def check_virtual_ip(check: Inspection) -> None:
    """Check that the `ip` agent would find an interface for the address."""
    address, prefix = parse_address(check.get("address"))
    if address.is_loopback:
        return
    wanted = VirtualIpConfig(
        address=address,
        prefix=prefix,
        interface=parse_zone(check.get("address")) or check.get("prefer_interface") or None,
        monitors_link=not is_false_value(check.get("monitor_link")),
    )
    known = check.batch.look_up(interfaces)
    if check.is_running_elsewhere:
        _report_assigned_address(check, known, wanted)
    root = check.batch.request.prefix
    if (
        check.batch.request.is_proposal
        and find_vip_assignments(known, wanted)
        and not is_added_address(str(address), root)
        and (file := find_static_address_file(str(address), root))
    ):
        check.report_static_address(f"{address} is a static address in {file}")
    try:
        choose_interface(known, wanted)
    except OperationError as error:
        if not find_vip_assignments(known, wanted):
            has_subnet = any(
                own.shares_subnet_with(address) for interface in known for own in interface.addresses
            )
            check.report_error(error, "" if has_subnet else check.find_provider("ip"))


def _report_assigned_address(
    check: Inspection, known: tuple[Interface, ...], wanted: VirtualIpConfig
) -> None:
    for interface, found in find_vip_assignments(known, wanted):
        if is_primary_address(found, interface.addresses):
            cause = f'{wanted.address} is a primary address of "{interface.name}"'
            check.report_possible_duplicate(cause, "remove it from the network configuration")
        else:
            command = f"ip address delete {wanted.address}/{found.prefix} dev {interface.name}"
            check.report_duplicate(f"the address {wanted.address}", command)


def check_route(check: Inspection) -> None:
    """Check the interface and the gateway of a route."""
    require_installed(check, "iproute2", "ip")
    known = check.batch.look_up(interfaces)
    if (device := check.get("device")) and not any(
        interface.name == device and interface.is_up for interface in known
    ):
        check.report_fault(f'interface "{device}" is missing or down', "configure it", check.find_provider())
    if gateway := check.get("gateway"):
        require_route(check, gateway)


def check_load_balancer(check: Inspection) -> None:
    """Check that IPVS is available, and that this node could check the real servers and forward to them."""
    require_server_program(check, "lvs")
    require_kernel_module(check, "ip_vs", "IPVS")
    if (command := check.get("check_command")) and not check_command("check_command", command, {}):
        require_command(check, shlex.split(command), check.require_user(check.get("check_user")))
    if file := check.get("check_ca_file"):
        check.require_path(file)
    servers = parse_servers(check.get("servers"), 1)  # the ports do not matter here
    if setting := VirtualServer(check.build_agent_environment()).find_missing_forwarding(servers):
        remedy = f"set {setting}=1 with sysctl and in /etc/sysctl.d"
        check.report_fault("IP forwarding is off", remedy, check.find_provider())


def check_connection_sync(check: Inspection) -> None:
    """Check that IPVS and the interface for its synchronization are available."""
    require_server_program(check, "lvs-sync")
    require_kernel_module(check, "ip_vs", "IPVS")
    if all(interface.name != check.get("interface") for interface in check.batch.look_up(interfaces)):
        check.report_fault(
            f'interface "{check.get("interface")}" is missing', "configure it", check.find_provider()
        )


def require_route(check: Inspection, host: str) -> None:
    """Check that a host has an address, and this node a route to it. Connecting a UDP socket sends nothing."""
    try:
        found = socket.getaddrinfo(host, 9, type=socket.SOCK_DGRAM)
    except socket.gaierror as error:
        if error.errno != socket.EAI_NONAME:
            raise
        check.report_fault(f'host "{host}" is unknown', "add it to /etc/hosts", check.find_provider("named"))
        return
    for family, kind, _, _, address in found:
        with socket.socket(family, kind) as probe:
            if probe.connect_ex(address) not in {errno.ENETUNREACH, errno.EHOSTUNREACH}:
                return
    check.report_fault(f"there is no route to {host}", "see: ip route", check.find_provider("ip", "route"))


def check_ports(check: Inspection) -> None:
    """Check that no program outside the cluster listens where the service would."""
    for cause, remedy in _iter_port_conflicts(check, check.listeners):
        if remedy:
            check.report_fault(cause, remedy)
        else:
            check.report_unknown(cause)


def check_new_ports(check: Inspection, listeners: set[Listener]) -> None:
    """Check the ports that a running server has yet to open. Apache exits if a reload finds one in use."""
    if open_ports := {listener.port for listener in _find_open_listeners(check)}:
        for cause, remedy in _iter_port_conflicts(
            check, {listener for listener in listeners if listener.port not in open_ports}
        ):
            if remedy:
                check.report_rejected_config(cause, remedy)


def _iter_port_conflicts(check: Inspection, listeners: set[Listener]) -> Iterator[tuple[str, str]]:
    """Yield a cause and a remedy for each port that is in use. The remedy is "" if the cluster may hold the port.

    Nodes below a prefix share the machine's ports, so the listener may be the service itself on another node.
    """
    if check.batch.request.prefix or not listeners:
        return
    sockets = check.batch.look_up(_list_listening_sockets)
    for wanted in sorted(listeners):
        inodes = [
            inode
            for inode, listener in sockets.items()
            if listener.port == wanted.port and _may_overlap(listener, wanted)
        ]
        if not inodes or not _is_port_taken(wanted):
            continue
        pid = check.batch.look_up(_map_sockets_to_pids).get(inodes[0])
        if pid and not check.is_running_here and is_in_unit(pid, _iter_replaced_units(check)):
            continue  # the start stops that unit
        name = process_table.read_process_name(pid) if pid else "another program"
        cause = f"port {wanted.port} is in use by {name}"
        if pid is None or name in _PORT_FORWARDERS or _may_belong_to_cluster(check, pid):
            yield cause, ""
        else:
            yield cause, f"stop that program; see: ss -ltnp sport = :{wanted.port}"


def list_service_listeners(check: Inspection) -> tuple[Listener, ...]:
    """Return where a running service listens, except at this node's own addresses and on ephemeral ports."""
    if not (found := _find_open_listeners(check)):
        return ()
    ephemeral = check.batch.look_up(_read_ephemeral_ports)
    portable = (
        listener
        for listener in found
        if listener.address in check.addresses
        or _is_wildcard(listener)
        or ip_address(listener.address).is_loopback
    )
    return tuple(sorted(listener for listener in portable if listener.port not in ephemeral))[:LISTENERS_MAX]


def _find_open_listeners(check: Inspection) -> set[Listener]:
    if not (pids := _list_service_pids(check.batch, check.service)):
        return set()
    sockets = check.batch.look_up(_list_listening_sockets)
    return {sockets[inode] for pid in pids for inode in _list_socket_inodes(pid) if inode in sockets}


def _is_wildcard(listener: Listener) -> bool:
    return not listener.address.strip("0.:")


def _may_overlap(listener: Listener, other: Listener) -> bool:
    return listener.address == other.address or _is_wildcard(listener) or _is_wildcard(other)


def _is_port_taken(wanted: Listener) -> bool:
    """Confirm a conflict by binding without listening: only the kernel knows whether an IPv6 socket covers IPv4."""
    try:
        is_ipv6 = bool(wanted.address) and ip_address(wanted.address).version == 6
        with socket.socket(socket.AF_INET6 if is_ipv6 else socket.AF_INET) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.setsockopt(socket.SOL_IP, _IP_FREEBIND, 1)
            probe.bind((wanted.address, wanted.port))
    except ValueError:  # a host name
        return False
    except OSError as error:
        return error.errno == errno.EADDRINUSE
    return False


def _iter_replaced_units(check: Inspection) -> Iterator[str]:
    for resource in check.service.resources:
        if not resource.agent:
            yield from list_replaced_units(
                resource.type.lower(), dict(resource.parameters), read_local_config
            )


def _may_belong_to_cluster(check: Inspection, pid: int) -> bool:
    """Return whether an agent has started a process, or the process runs in a unit of this service."""
    try:
        group, variables = (
            os.fsdecode(process_table.read_proc_file(pid, name)) for name in ("cgroup", "environ")
        )
    except OSError:
        return True
    units = (resource.get("unit") or Path(resource.get("file")).name for resource in check.service.resources)
    return (
        "OCF_RESOURCE_INSTANCE=" in variables
        or "/resources.standfast/" in group
        or any(f"/{unit.removesuffix('.service')}.service" in group for unit in units if unit)
        or pid in check.batch.look_up(_list_cluster_pids, check.batch)
    )


def _list_cluster_pids(batch: Batch) -> set[int]:
    return {pid for service in batch.request.services for pid in _list_service_pids(batch, service)}


def _list_service_pids(batch: Batch, service: ServiceToCheck) -> list[int]:
    """Return the processes that the service's agents have recorded, and their descendants."""
    paths, pids = batch.look_up(paths_under, batch.request.prefix), list[int]()
    for resource in service.resources:
        if resource.type != "vm":  # QEMU chooses free ports for its consoles
            with suppress(OSError, ValueError):
                lines = (
                    Path(paths.get_resource_pid_file(get_instance_name(resource))).read_text().splitlines()
                )
                pids += (
                    int(pid)
                    for pid, start, *_ in map(str.split, lines)
                    if process_table.read_start_time(int(pid)) == start
                )
    waiting = list(pids)
    while waiting:
        children = batch.look_up(_map_children)[waiting.pop()]
        pids += children
        waiting += children
    return pids


def _map_children() -> defaultdict[int, list[int]]:
    children = defaultdict(list)
    for process in process_table.scan_other_processes():
        children[process.parent].append(process.pid)
    return children


def _map_sockets_to_pids() -> dict[str, int]:
    """Return the lowest PID that has each socket."""
    pids = sorted(process_table.list_other_pids(), reverse=True)
    return {inode: pid for pid in pids for inode in _list_socket_inodes(pid)}


def _list_socket_inodes(pid: int) -> list[str]:
    links = []
    with suppress(OSError):
        for entry in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(OSError):
                links.append(str(entry.readlink()))
    return [link.removeprefix("socket:[")[:-1] for link in links if link.startswith("socket:[")]


def _list_listening_sockets() -> dict[str, Listener]:
    """Return the listening TCP sockets by inode. The kernel lists them before all connections."""
    found = {}
    for table in ("tcp", "tcp6"):
        with suppress(FileNotFoundError), Path("/proc/net", table).open() as lines:
            next(lines)
            for fields in map(str.split, lines):
                if fields[3] != _TCP_LISTEN:
                    break
                text, port = fields[1].split(":")
                words = (
                    int(text[at : at + 8], 16).to_bytes(4, sys.byteorder) for at in range(0, len(text), 8)
                )
                packed = b"".join(words).removeprefix(bytes(10) + b"\xff\xff")  # IPv4 on an IPv6 socket
                found[fields[9]] = Listener(str(ip_address(packed)), int(port, 16))
    return found


def _read_ephemeral_ports() -> range:
    lowest, highest = Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()
    return range(int(lowest), int(highest) + 1)
