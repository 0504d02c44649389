"""Collects the local facts for cluster.conf validation: fence agents, networks and agent parameters."""

import os
import shutil
import stat
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from msgspec import Struct, field
from msgspec.structs import replace

from standfast.conf.checks.findings import Finding
from standfast.conf.checks.machine import MachineFacts
from standfast.conf.corosync.node_addresses import read_link_names
from standfast.conf.fencing.fence_agent_quirks import PREFIX, WATCHDOG, is_fabric_fencing, is_fence_agent
from standfast.conf.fencing.fence_option_names import normalize_option_name
from standfast.conf.load import LoadedConfig, load_document
from standfast.conf.messaging_build import list_fence_device_elements, list_node_elements, read_text_attribute
from standfast.conf.model import Arguments
from standfast.conf.resource_identity import find_virtual_ip
from standfast.conf.syntax.document import Document, Element, exclude_actions, list_rm_elements, walk
from standfast.conf.syntax.parse import parse_or_report
from standfast.decoding import UnreadableError, from_json
from standfast.errors import AgentMetadataError
from standfast.linux.distribution import suggest_install
from standfast.linux.programs import SYSTEM_PATH, query_program
from standfast.resources.agent import AgentMetadata
from standfast.resources.agent_call import AGENT_DIRECTORY
from standfast.resources.builtin import BUILTIN_AGENTS, NON_OVERRIDABLE_AGENTS, OVERRIDABLE_TYPES
from standfast.resources.initscript_status import has_status_action
from standfast.resources.metadata import METADATA_BYTES_MAX, parse_metadata
from standfast.resources.ocf_agents import PREFIX as OCF_PREFIX
from standfast.resources.ocf_agents import ROOT as OCF_ROOT
from standfast.resources.ocf_agents import find_referenced_agents
from standfast.resources.pacemaker_only import explain_pacemaker_dependency
from standfast.this_machine.agent_descriptions import (
    ASKED_MAX,
    capture_output,
    describe_external_agents,
    map_agents,
)
from standfast.this_machine.agent_files import (
    get_ocf_agent_file,
    index_agent_files,
    list_fence_programs,
    list_ocf_agent_types,
    may_query_fence_agent,
    read_agent_source,
)
from standfast.this_machine.host_lookup import resolve_with_timeout
from standfast.this_machine.node_settings import find_node_name
from standfast.this_machine.own_configuration import is_primary_address, is_real_server_vip
from standfast.this_machine.own_resources import IP_S_MAX, find_host_resource_conflicts
from standfast.this_machine.start_obstacles import collect_invalid_values
from standfast.wire.paths import PREFIX_VARIABLE

IP_BYTES_MAX = 64 * 1024 * 1024  # maximum output of `ip`
_NUMBERS = frozenset({"integer", "second"})  # kinds of parameters in the metadata of fence agents
_DISK_LINKS = {"LABEL": "label", "UUID": "uuid", "PARTLABEL": "partlabel", "PARTUUID": "partuuid"}


class _Address(Struct):
    family: str = ""
    local: str = ""
    prefix: int = field(default=0, name="prefixlen")
    nodad: bool = False
    scope: str = ""


class _Interface(Struct):
    flags: tuple[str, ...] = ()
    addr_info: list[_Address] = []


def load_with_machine_facts(name: str, data: bytes, environ: Mapping[str, str]) -> LoadedConfig:
    """Read and check a file, also against this machine."""
    document = parse_or_report(data)
    return load_document(name, document, machine=collect_machine_facts(environ, document))


def collect_machine_facts(
    environ: Mapping[str, str], file: bytes | Document | Finding = b"", *, accepted: Document | None = None
) -> MachineFacts:
    """Collect facts about this machine without changing anything.

    This reads the metadata of the configured fence agents and resolves the node names. `file` is cluster.conf, as
    bytes or already parsed. `accepted` is a version that has been validated before. If it has the same fencing, the
    fence agents are not run, which takes longer than all the rest, and the facts do not describe their options.
    """
    document = parse_or_report(file) if isinstance(file, bytes) else file
    root, text = (document.root, document.text) if isinstance(document, Document) else (None, "")
    of_rm = () if root is None else exclude_actions(list_rm_elements(root))
    named = () if root is None else _list_configured_fence_agents(root)
    has_new_fencing = root is None or accepted is None or _list_fencing(root) != _list_fencing(accepted.root)
    described, endless = _query_fence_agents(named if has_new_fencing else (), environ)
    installed = index_agent_files(Path(AGENT_DIRECTORY))
    known_agents = describe_resource_agents(of_rm)
    interfaces = _list_interfaces(build_search_path(environ))
    return replace(
        derive_agent_facts(known_agents),
        hostname=find_node_name(environ),
        agents=frozenset(
            (*BUILTIN_AGENTS, *installed, *map(str.lower, list_ocf_agent_types(Path(OCF_ROOT))))
        ),
        fence_agents=_list_installed_fence_agents(named, build_search_path(environ)),
        fence_keys={
            agent: frozenset(normalize_option_name(parameter.name) for parameter in known.parameters)
            for agent, known in described.items()
            if known.parameters
        },
        fence_numbers={
            agent: frozenset(
                normalize_option_name(parameter.name)
                for parameter in known.parameters
                if parameter.content in _NUMBERS
            )
            for agent, known in described.items()
        },
        non_executable_agents=frozenset(name for name in named if _lacks_execute_permission(name, environ)),
        endless_agents=endless,
        unfenced={
            agent: is_fabric_fencing(
                {action.name for action in known.actions},
                is_automatic=any(action.name == "on" and action.automatic for action in known.actions),
            )
            for agent, known in described.items()
        },
        addresses={} if root is None else _resolve_node_addresses(root, of_rm),
        networks=_list_networks(interfaces),
        own_resources=find_host_resource_conflicts(
            of_rm,
            _list_primary_addresses(interfaces or ()),
            build_search_path(environ),
            environ.get(PREFIX_VARIABLE, ""),
        ),
        refused=_find_unsupported_agents(Path(OCF_ROOT), text),
        drbdadm_remedy=suggest_install("drbd-utils", "run: ")
        if any(element.name.lower() == "drbd" for element in of_rm)
        and shutil.which("drbdadm", path=build_search_path(environ)) is None
        else "",
        without_status=frozenset(_find_scripts_without_status(of_rm)),
        invalid_values=collect_invalid_values(document, of_rm, known_agents)
        if isinstance(document, Document)
        else {},
        shadowed=_find_shadowed_agents(installed),
        disks=_read_device_numbers(of_rm),
    )


def derive_agent_facts(known_agents: Mapping[str, AgentMetadata]) -> MachineFacts:
    """Return the facts that follow from the metadata of resource agents, on any machine."""
    return MachineFacts(
        parameters={
            kind: frozenset(parameter.name for parameter in agent.parameters)
            for kind, agent in known_agents.items()
        },
        required={
            kind: tuple(
                parameter.name
                for parameter in agent.parameters
                if (kind in OVERRIDABLE_TYPES if parameter is agent.primary else parameter.required)
            )
            for kind, agent in known_agents.items()
        },
        forbidden={
            kind: frozenset(child.type.lower() for child in agent.children if child.forbid)
            for kind, agent in known_agents.items()
        },
        instances={kind: agent.maxinstances for kind, agent in known_agents.items()},
        unique={
            kind: frozenset(
                parameter.name
                for parameter in agent.parameters
                if parameter.unique and (kind in OVERRIDABLE_TYPES or not parameter.primary)
            )
            for kind, agent in known_agents.items()
        },
        unpromotable=frozenset(kind for kind, agent in known_agents.items() if not agent.is_promotable),
        hints=frozenset(kind for kind, agent in known_agents.items() if agent.hints),
    )


def describe_resource_agents(of_rm: Sequence[Element]) -> dict[str, AgentMetadata]:
    """Return the built-in agents and the installed ones that a file names, as a daemon on this machine would load them."""
    others = describe_external_agents(of_rm, Path(AGENT_DIRECTORY), Path(OCF_ROOT)) if of_rm else {}
    return {**BUILTIN_AGENTS, **others, **NON_OVERRIDABLE_AGENTS}


def describe_fence_agent(program: str, environ: Mapping[str, str]) -> AgentMetadata:
    """Return a fence agent's metadata. Raises OSError, TimeoutExpired, AgentMetadataError."""
    return parse_metadata(_read_fence_metadata(program, environ))


def _read_fence_metadata(program: str, environ: Mapping[str, str]) -> bytes:
    """Return a fence agent's metadata output, truncated if it is endless.

    Other programs are refused: `sort -o metadata`, for example, would empty a file.
    """
    if not is_fence_agent(program):
        raise AgentMetadataError(
            f"{program} is not a fence agent: its name does not begin with {PREFIX}", code="agent-metadata"
        )
    if not may_query_fence_agent(program):
        return b""
    environ = {"PATH": build_search_path(environ), "LC_ALL": "C.UTF-8", "HOME": environ.get("HOME", "/")}
    return capture_output((program, "-o", "metadata"), environ)


def build_search_path(environ: Mapping[str, str]) -> str:
    """Return the daemon's program search path: PATH, the system directories and its own."""
    parts = (environ.get("PATH", ""), SYSTEM_PATH, str(Path(sys.executable).parent))
    return os.pathsep.join(part for part in parts if part)


def list_local_networks(path: str) -> tuple[str, ...] | None:
    """Return this machine's addresses with their prefixes, without loopback; None where `ip` cannot tell."""
    return _list_networks(_list_interfaces(path))


def _list_interfaces(path: str) -> list[_Interface] | None:
    """Return this machine's interfaces; None where `ip` cannot tell."""
    listing = query_program(("ip", "-json", "address", "show"), timeout_s=IP_S_MAX, env={"PATH": path})
    try:
        return (
            None if listing is None else from_json(listing or "[]", list[_Interface], bytes_max=IP_BYTES_MAX)
        )
    except UnreadableError:
        return None


def _list_primary_addresses(interfaces: Sequence[_Interface]) -> set[str]:
    assigned = (
        (interface.flags, [address for address in interface.addr_info if address.local])
        for interface in interfaces
    )
    return {
        address.local
        for flags, each in assigned
        for address in each
        if address.scope != "host"
        and is_primary_address(address, each)
        and not is_real_server_vip(address, each, flags)
    }


def _list_networks(interfaces: Sequence[_Interface] | None) -> tuple[str, ...] | None:
    if interfaces is None:
        return None
    return tuple(
        f"{address.local}/{address.prefix}"
        for interface in interfaces
        for address in interface.addr_info
        if address.scope != "host" and address.local
    )


def _find_unsupported_agents(root: Path, text: str) -> Mapping[str, str]:
    """Return why OCF agents that the file names cannot run outside a clone."""
    files = {
        f"{OCF_PREFIX}{provider}.{name}".lower(): get_ocf_agent_file(root, provider, name)
        for provider, name in find_referenced_agents(text)
    }
    return {
        kind: why
        for kind, file in files.items()
        if (why := explain_pacemaker_dependency(read_agent_source(file), kind))
    }


def _find_scripts_without_status(of_rm: Sequence[Element]) -> Iterator[str]:
    """Yield the locally available init scripts that have no status action."""
    scripts = (element for element in of_rm if element.name.lower() == "script")
    for file in {(script.get("file") or "").strip() for script in scripts}:
        status = stat_or_none(file) if file.startswith("/") else None
        if (
            status
            and stat.S_ISREG(status.st_mode)
            and has_status_action(read_agent_source(Path(file))) is False
        ):
            yield file


def _find_shadowed_agents(installed: Mapping[str, Path]) -> Mapping[str, str]:
    """Return the custom agent files that a built-in agent of the same type hides."""
    return {
        kind: str(file)
        for kind, file in installed.items()
        if kind in NON_OVERRIDABLE_AGENTS and file.name != "drbd.sh"  # of Debian's drbd-utils
    }


def _resolve_node_addresses(root: Element, of_rm: Sequence[Element]) -> Mapping[str, tuple[str, ...]]:
    """Resolve the node names, if there is a virtual IP that could conflict with them."""
    if not any(find_virtual_ip(element.name, element.attributes) for element in of_rm):
        return {}
    return resolve_with_timeout([name for node in list_node_elements(root) for name in read_link_names(node)])


def _list_configured_fence_agents(root: Element) -> tuple[str, ...]:
    devices = list_fence_device_elements(root)
    return tuple(sorted({agent for device in devices if (agent := read_text_attribute(device, "agent"))}))[
        :ASKED_MAX
    ]


def _list_fencing(root: Element) -> list[tuple[str, Arguments]]:
    """Return the names and attributes of all elements that are checked against the metadata of fence agents."""
    sections = (*root.elements("clusternodes"), *root.elements("fencedevices"))
    return [(element.name, element.attributes) for section in sections for element in walk(section)]


def _list_installed_fence_agents(named: Sequence[str], path: str) -> frozenset[str]:
    """Return the named fence agents that are installed. If one is missing, add all others, as possible corrections."""
    if 0 < len(named) < ASKED_MAX and all("/" not in name and find_fence_agent(name, path) for name in named):
        return frozenset(named)  # listing all programs is slow
    return frozenset(
        (*list_fence_programs(path), *(name for name in named if "/" in name and shutil.which(name)))
    )


def _read_device_numbers(of_rm: Sequence[Element]) -> Mapping[str, str]:
    """Return the device numbers of the configured devices that exist on this machine."""
    named = (read_text_attribute(element, "device") for element in of_rm if element.get("device"))
    return {text: number for text in named if text and (number := read_device_number(text))}


def _lacks_execute_permission(agent: str, environ: Mapping[str, str]) -> bool:
    """Return whether an agent's file exists but is not executable."""
    path = build_search_path(environ)
    directories = [""] if "/" in agent else path.split(os.pathsep)
    return shutil.which(agent, path=path) is None and any(
        Path(directory, agent).is_file() for directory in directories
    )


def find_fence_agent(agent: str, path: str) -> str | None:
    """Return the program of a fence agent. The daemon always runs our fence_watchdog, never Pacemaker's of that name."""
    own = shutil.which(agent, path=Path(sys.executable).parent) if agent == WATCHDOG else None
    return own or shutil.which(agent, path=path)


def _query_fence_agents(
    agents: Sequence[str], environ: Mapping[str, str]
) -> tuple[Mapping[str, AgentMetadata], frozenset[str]]:
    """Return the metadata of the installed fence agents, and the agents whose output did not finish."""

    def ask(agent: str) -> AgentMetadata | None:
        program = None if "/" in agent else find_fence_agent(agent, build_search_path(environ))
        if program is None:
            return None
        try:
            text = _read_fence_metadata(program, environ)
            if len(text) > METADATA_BYTES_MAX:
                endless.add(agent)
            return parse_metadata(text)
        except subprocess.TimeoutExpired:
            endless.add(agent)
        except OSError, AgentMetadataError:
            pass
        return None

    endless: set[str] = set()
    found = {agent: known for agent, known in zip(agents, map_agents(ask, agents), strict=True) if known}
    return found, frozenset(endless)


def read_device_number(device: str) -> str:
    """Return the number of a block device, "" where there is none. No disk is read for it."""
    tag, equals, value = device.partition("=")
    if equals and tag in _DISK_LINKS:
        device = str(Path(f"/dev/disk/by-{_DISK_LINKS[tag]}", value))
    status = stat_or_none(f"/{device}")
    return str(status.st_rdev) if status and stat.S_ISBLK(status.st_mode) else ""


def stat_or_none(path: str) -> os.stat_result | None:
    """Return what the kernel knows of a file, None where it shows none."""
    try:
        return os.stat(path.rstrip("/"))  # noqa: PTH116 - a Path costs five times as much, for each of thousands
    except OSError, ValueError:
        return None
