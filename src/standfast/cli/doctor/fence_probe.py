"""Probes fence devices for `standfast doctor`, using the addresses and programs that their agents would use.

Agents are run only to read their metadata, because one that does not understand "status" might power off a node.
"""

import shutil
import socket
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor

from standfast.cli.doctor.machine_checks import FenceDeviceProbe
from standfast.conf.fencing.fence_option_names import normalize_option_name
from standfast.conf.syntax.document import Element
from standfast.conf.syntax.values import read_flag
from standfast.errors import AgentMetadataError
from standfast.resources.agent import AgentMetadata
from standfast.this_machine.facts import build_search_path, describe_fence_agent, find_fence_agent

DEVICE_S_MAX = 3.0  # longest wait for a fence device
_WORKERS = 16
_ADDRESSES = ("ip", "ipaddr", "server", "hostname", "host")
_SECURED = {  # an agent's usual port, the options that change it, and what it is then. Source: fence-agents, fencing.py
    "23": (("ssh", "secure"), 22),
    "80": (("ssl", "ssl_secure", "ssl_insecure"), 443),
}
_PACKAGES = {
    "ipmitool_path": "ipmitool",
    "snmpget_path": "snmp",
    "ssh_path": "openssh-client",
    "telnet_path": "telnet",
}
_IPMI_PING = bytes.fromhex("0600ff06000011be80000000")  # ASF presence ping; needs no BMC login


def probe_fence_devices(
    devices: Iterable[Element], environ: Mapping[str, str]
) -> tuple[tuple[FenceDeviceProbe, ...], tuple[tuple[str, str], ...]]:
    """Probe the devices. Return the results, and the programs that their agents lack, with package names."""
    found = tuple(devices)
    names = sorted({name for device in found if (name := device.get("agent"))})
    with ThreadPoolExecutor(_WORKERS) as pool:
        agents = dict(
            zip(names, pool.map(lambda name: _load_agent_metadata(name, environ), names), strict=True)
        )
        known = [(device, agent) for device in found if (agent := agents.get(device.get("agent") or ""))]
        tried = tuple(probe for probe in pool.map(lambda pair: _probe_device(*pair), known) if probe)
    needed = sorted({pair for device, agent in known for pair in list_required_programs(device, agent)})
    return tried, tuple(
        (program.rpartition("/")[2], package)
        for program, package in needed
        if not shutil.which(program, path=build_search_path(environ))
    )


def get_device_port(device: Element, agent: AgentMetadata) -> int | None:
    """Return the port to which an agent connects for a device; None where it has none."""
    written = _get_device_options(device).get("ipport") or ""
    usual = _get_agent_defaults(agent).get("ipport") or ""
    if written.isdecimal():
        return int(written)
    names, port = _SECURED.get(usual, ((), 0))
    if any(_is_option_enabled(device, name) for name in names):
        return port
    return int(usual) if usual.isdecimal() else None


def list_required_programs(device: Element, agent: AgentMetadata) -> Iterator[tuple[str, str]]:
    """Yield the programs that an agent calls for a device, and their packages."""
    defaults = _get_agent_defaults(agent)
    is_ssh = "telnet_path" not in defaults or any(
        _is_option_enabled(device, name) or read_flag(defaults.get(name) or "") for name in ("ssh", "secure")
    )
    unused = "telnet_path" if is_ssh else "ssh_path"
    for option, package in _PACKAGES.items():
        program = _get_device_options(device).get(option) or defaults.get(option)
        if program and option != unused:
            yield program, package


def _get_agent_defaults(agent: AgentMetadata) -> dict[str, str | None]:
    return {normalize_option_name(parameter.name): parameter.default for parameter in agent.parameters}


def _get_device_options(device: Element) -> dict[str, str]:
    return {normalize_option_name(name): value.strip() for name, value in device.attributes}


def _is_option_enabled(device: Element, name: str) -> bool:
    return bool(read_flag(_get_device_options(device).get(name) or ""))


def _load_agent_metadata(name: str, environ: Mapping[str, str]) -> AgentMetadata | None:
    program = find_fence_agent(name, build_search_path(environ))
    try:
        return None if program is None else describe_fence_agent(program, environ)
    except OSError, subprocess.TimeoutExpired, AgentMetadataError:
        return None


def _probe_device(device: Element, agent: AgentMetadata) -> FenceDeviceProbe | None:
    """Test the connection to a device. Return None if it has no address or cannot be probed without a login."""
    options, defaults = _get_device_options(device), _get_agent_defaults(agent)
    name = device.get("name") or ""
    address = next((text for key in _ADDRESSES if (text := options.get(key))), None)
    port = get_device_port(device, agent)
    if address is None or port is None or "snmpget_path" in defaults:
        return None
    if "ipmitool_path" in defaults:
        return FenceDeviceProbe(name, address, _ping_ipmi(address, port))
    try:
        socket.create_connection((address, port), timeout=DEVICE_S_MAX).close()
    except (OSError, OverflowError, UnicodeError) as failure:
        return FenceDeviceProbe(
            name, f"{address} port {port}", getattr(failure, "strerror", None) or str(failure)
        )
    return FenceDeviceProbe(name, f"{address} port {port}", "")


def _ping_ipmi(address: str, port: int) -> str:
    try:
        family, kind, protocol, _, target = socket.getaddrinfo(address, port, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind, protocol) as sender:
            sender.settimeout(DEVICE_S_MAX)
            sender.connect(target)
            sender.send(_IPMI_PING)
            sender.recv(64)
    except (OSError, OverflowError, UnicodeError) as failure:
        return getattr(failure, "strerror", None) or str(failure)
    return ""
