"""Finds the systemd unit of a running server and builds a service proposal from its inspection."""

import os
import re
import shlex
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from fnmatch import fnmatchcase
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_interface
from pathlib import Path

from msgspec import Struct, structs

from standfast.agents.adopt import databases, machine_facts, units, web_and_other_servers
from standfast.agents.adopt.adoption import (
    FORMAT,
    AdoptError,
    AdoptionPlan,
    ConfElement,
    MigrationStep,
    NodeRequirements,
    StepScope,
    build_create_commands,
    render_element_xml,
)
from standfast.agents.adopt.data_disks import (
    StoragePlan,
    make_disk_label,
    plan_local_data,
    plan_storage,
    select_outermost_paths,
)
from standfast.agents.adopt.endpoint_proposal import propose_endpoint
from standfast.agents.adopt.running_server import (
    NODE_LOCAL_DIRECTORIES,
    RunningServer,
    ServerProfile,
    has_same_file_system_view,
    inspect_running_server,
    is_path_under,
    list_listen_addresses,
    list_non_system_libraries,
    read_process_user,
)
from standfast.agents.network.interfaces import (
    Interface,
    VirtualIpConfig,
    choose_interface,
    find_address_assignments,
    parse_address,
)
from standfast.agents.network.kernel_interfaces import interfaces
from standfast.agents.servers.unit_environment import ENVIRONMENT_FILES, read_optional_env_files
from standfast.agents.storage.disks import find_disk_if_present
from standfast.conf.syntax.document import Document, walk
from standfast.conf.syntax.parse import BYTES_MAX, parse_or_report
from standfast.linux.mount_table import list_mounts
from standfast.linux.security_modes import read_selinux_mode
from standfast.wire.agent_calls import normalize_unit_name
from standfast.wire.paths import PREFIX_VARIABLE, paths_under


class ServerKind(Struct, frozen=True):
    """A kind of server: its names (the first one names the service), its units and its inspection function."""

    words: tuple[str, ...]
    units: tuple[str, ...]
    survey: Callable[[RunningServer], ServerProfile]


_SYSTEM_UNITS = (
    r"(standfast|corosync|systemd-|dbus).*|"
    r".*\.(device|mount|scope|slice|swap)|(basic|graphical|multi-user)\.target"
)
_COVERED_BY_AGENTS = (  # variables of the distributions' units that the agents set, or replace by options
    r"(APACHE_STARTED_BY_SYSTEMD|CATALINA_(HOME|BASE|TMPDIR)|PGDATA|PG_OOM_ADJUST_\w+|_WSREP_\w+)=.*"
    r"|JAVA_OPTS=-Djava\.awt\.headless=true|LANG=C|SMBDOPTIONS="
    r"|SLAPD_(CONF|GROUP|OPTIONS|PIDFILE|SENTINEL_FILE|SERVICES|USER)=.*"
)
_WITHOUT_COPIES = {
    "postgresql": "replicate it with --replicas",
    **dict.fromkeys(
        ("mariadb", "samba", "slapd"), "see the steps for a shared disk, by giving only --address"
    ),
}
# the systemd agent's interval
_FREQUENT_CHECK = ConfElement("action", {"name": "status", "depth": "0", "interval": "10s"})

# Debian's units first, then those of Red Hat's family.
KINDS = (
    ServerKind(
        ("postgresql", "postgres", "postgres-8"),
        ("postgresql@*", "postgresql", "postgresql-[0-9][0-9]"),
        databases.inspect_postgresql,
    ),
    ServerKind(
        ("mariadb", "mysql"),
        ("mariadb", "mariadb@*", "mysql", "mysqld", "mysqld@*"),
        databases.inspect_mariadb,
    ),
    ServerKind(("redis",), ("redis-server", "redis-server@*", "redis"), databases.inspect_redis),
    ServerKind(("valkey",), ("valkey-server", "valkey-server@*", "valkey"), databases.inspect_redis),
    ServerKind(("slapd", "openldap"), ("slapd",), databases.inspect_slapd),
    ServerKind(
        ("apache", "httpd"),
        ("apache2", "apache2@*", "httpd", "httpd@*"),
        web_and_other_servers.inspect_apache,
    ),
    ServerKind(("nginx",), ("nginx",), web_and_other_servers.inspect_nginx),
    ServerKind(
        ("tomcat",),
        ("tomcat[0-9]", "tomcat[0-9][0-9]", "tomcat", "tomcat@*"),
        web_and_other_servers.inspect_tomcat,
    ),
    ServerKind(("samba", "smb"), ("smbd", "smb"), web_and_other_servers.inspect_samba),
    ServerKind(("named", "bind"), ("named",), web_and_other_servers.inspect_named),
)


class AdoptOptions(Struct, frozen=True, kw_only=True):
    """The options of `standfast service adopt`. `data` lists additional directories that move with the service."""

    server: str
    name: str = ""
    address: str = ""
    data: tuple[str, ...] = ()
    as_unit: bool = False
    as_agent: bool = False
    uses_local_disks: bool = False  # instead of a shared disk
    is_disposable: bool = False  # the data on those disks


def propose_service(options: AdoptOptions) -> AdoptionPlan:
    """Inspect a server without changing anything. Raises AdoptError, OperationError, OSError."""
    server = _find_running_server(options.server)
    unit = server.unit["Id"]
    kind = next(
        (
            kind
            for kind in KINDS
            if any(fnmatchcase(unit, f"{unit_name}.service") for unit_name in kind.units)
        ),
        None,
    )
    if kind and not (server.pids and has_same_file_system_view(server)):
        if not options.as_unit:
            raise AdoptError(f"{unit} has a private root or private mounts; use --unit and --data")
        kind = None
    survey = kind.survey(server) if kind else web_and_other_servers.inspect_generic_unit(server)
    keeps_confinement = (
        not (options.as_unit or options.as_agent or "unit" in survey.attributes)
        and read_selinux_mode() == "enforcing"
    )
    if keeps_confinement:
        note = "It keeps its unit, because SELinux would not confine it otherwise; --agent overrides that."
        survey = structs.replace(survey, notes=(*survey.notes, note))
    if options.as_unit or keeps_confinement:
        survey = structs.replace(
            survey,
            type="systemd",
            attributes={"unit": unit},
            units=(),
            notes=(*survey.notes, *survey.unit_notes),
            takes_address=False,
        )
    is_only = kind is not None and (options.server in kind.words or "@" not in unit)
    name = options.name or (
        kind.words[0] if kind and is_only else re.sub(r"[^\w-]+", "-", unit.rpartition(".")[0])[:40]
    )
    data = (*survey.data, *options.data)
    if (
        options.uses_local_disks
        and not options.is_disposable
        and kind
        and (remedy := _WITHOUT_COPIES.get(kind.words[0]))
    ):
        raise AdoptError(f"{unit} is a database, whose files cannot be copied while it runs; {remedy}")
    placing = (
        plan_local_data(() if options.is_disposable else _resolve_directories(data), list_mounts())
        if options.uses_local_disks
        else _plan_service_storage(name, data)
    )
    address, address_notes, address_steps = _choose_virtual_ip(options.address, server, survey)
    needs = _collect_requirements(server, survey, placing, data, address)
    endpoints, endpoint_notes = propose_endpoint(name, address, server, survey)
    resources = (
        *placing.elements,
        *((ConfElement("ip", {"address": address}),) if address else ()),
        # Restart in place: a client that finds the address missing waits at least a second to retry.
        ConfElement(
            survey.type,
            {"name": name, **survey.attributes, "__independent_subtree": "1"},
            () if survey.type == "systemd" else (_FREQUENT_CHECK,),
        ),
        *endpoints,
    )
    service = ConfElement("service", {"name": name}, resources)
    return AdoptionPlan(
        format=FORMAT,
        server=unit,
        node=os.uname().nodename,
        name=name,
        service=render_element_xml(service),
        commands=build_create_commands(service),
        notes=(
            *survey.notes,
            *address_notes,
            *endpoint_notes,
            *placing.notes,
            *_list_unit_warnings(server.unit, survey.type, needs),
        ),
        steps=(
            *_build_node_setup_steps(needs),
            _build_disable_units_step(needs),
            *address_steps,
            *placing.steps,
        ),
        needs=needs,
    )


def _find_running_server(word: str) -> RunningServer:
    kind = next((kind for kind in KINDS if word in kind.words), None)
    names = (
        units.list_active_units(*(f"{unit}.service" for unit in kind.units))
        if kind
        else [normalize_unit_name(word)]
    )
    if kind:
        names = [name for name in names if not units.is_postgresql_wrapper_unit(name)]
    if not names:
        raise AdoptError(
            f"no {word} unit is running on this machine; start it, or run this command on its host"
        )
    if len(names) > 1:
        raise AdoptError(f"{len(names)} instances are running; specify one: {', '.join(names)}")
    unit = units.read_unit_properties(names[0])
    if unit.get("LoadState") == "not-found":
        known = ", ".join(kind.words[0] for kind in KINDS)
        raise AdoptError(
            f'there is no unit {names[0]}; specify one from "systemctl list-units", or one of: {known}'
        )
    if unit.get("ActiveState") not in {"active", "reloading"}:
        raise AdoptError(
            f"{names[0]} is {unit.get('ActiveState')}; start it, or run this command on its host"
        )
    if re.fullmatch(_SYSTEM_UNITS, unit["Id"]):
        raise AdoptError(f"{unit['Id']} is a system unit and cannot move with a service; specify a server")
    if units.is_started_by_cluster(unit):
        raise AdoptError(f'the cluster already runs {names[0]}; see "standfast status"')
    pids = units.list_unit_processes(unit)
    if not pids and (parts := unit.get("ConsistsOf")):
        raise AdoptError(f"{names[0]} only starts other units; specify one: {parts.replace(' ', ', ')}")
    return inspect_running_server(unit, pids)


def _resolve_directories(data: Iterable[str]) -> set[str]:
    return {os.path.realpath(directory) for directory in data if directory and Path(directory).is_dir()}


def _plan_service_storage(name: str, data: Iterable[str]) -> StoragePlan:
    table = list_mounts()
    labelled = find_disk_if_present(f"LABEL={make_disk_label(name)}")
    placing = plan_storage(
        name, _resolve_directories(data), table, machine_facts.inspect_volume, is_made=labelled is not None
    )
    is_wanted = any(disk.device.startswith("LABEL=") for disk in placing.disks)
    is_mounted = labelled is not None and any(mount.device == labelled.number for mount in table)
    if is_wanted and (is_mounted or f"LABEL={make_disk_label(name)}" in _list_configured_devices()):
        raise AdoptError(
            f'a disk with the label "{make_disk_label(name)}" is already in use; choose another --name'
        )
    return placing


def _list_configured_devices() -> set[str | None]:
    """Return the disks that cluster.conf names: another node may have them mounted."""
    with suppress(FileNotFoundError):
        with Path(paths_under(os.environ.get(PREFIX_VARIABLE, "")).cluster_conf).open("rb") as file:
            document = parse_or_report(file.read(BYTES_MAX + 1))
        if isinstance(document, Document):
            return {element.get("device") for element in walk(document.root)}
    return set()


def _choose_virtual_ip(
    given: str, server: RunningServer, survey: ServerProfile
) -> tuple[str, list[str], list[MigrationStep]]:
    """Return the virtual IP, with notes and steps. It defaults to the server's only secondary address."""
    heard, here = list_listen_addresses(server), interfaces()
    own = {address for interface in here for address in _list_primary_addresses(interface)}
    outer = sorted(filter(_is_routable_address, heard - {"*"}))
    text = given or (outer[0] if len(outer) == 1 and outer[0] not in own else "")
    if not text:
        return "", ["The service has no virtual IP: specify a free one with --address."] * bool(heard), []
    address, prefix = parse_address(text)
    if str(address) in own:
        raise AdoptError(f"{address} is this machine's own address; specify a free one in its network")
    choose_interface(
        here, VirtualIpConfig(address=address, prefix=prefix, interface=None, monitors_link=False)
    )
    notes = []
    if survey.takes_address and heard and not outer and "*" not in heard:
        notes.append(
            "The server accepts only local connections now. It will be reachable from the network on "
            f"{address}."
        )
    elif survey.takes_address and heard - {str(address)}:
        notes.append(
            f"The server will listen only on {address}: all clients, including local ones, must use that "
            "address."
        )
    elif heard and heard.isdisjoint(("*", str(address))):
        notes.append(
            f"The server listens only on {', '.join(sorted(heard))}: add {address} to its configuration."
        )
    if not survey.takes_address and (stuck := [listened for listened in outer if listened != str(address)]):
        notes.append(
            f"Other nodes do not have {', '.join(stuck)}: remove that from the server's configuration."
        )
    steps = [
        MigrationStep(
            where=StepScope.HERE,
            text=f"remove {address} from the network configuration and from {interface.name}",
            commands=(
                shlex.join(("ip", "address", "del", f"{address}/{held.prefix}", "dev", interface.name)),
            ),
        )
        for interface, held in find_address_assignments(here, address)
    ]
    return text, notes, steps


def _list_primary_addresses(interface: Interface) -> Iterator[str]:
    """Yield the first address of each network: the others were added to it."""
    networks: list[IPv4Network | IPv6Network] = []
    for interface_address in interface.addresses:
        address = ip_interface(f"{interface_address.local}/{interface_address.prefix}")
        if not any(address.ip in network for network in networks):
            networks.append(address.network)
            yield interface_address.local


def _is_routable_address(text: str) -> bool:
    address = ip_address(text)
    return not (address.is_loopback or address.is_link_local)


def _collect_requirements(
    server: RunningServer, survey: ServerProfile, placing: StoragePlan, data: Iterable[str], address: str
) -> NodeRequirements:
    installed = {server.program, *units.list_unit_files(server.unit), *list_non_system_libraries(server)} - {
        ""
    }
    owning_packages = machine_facts.find_owning_packages(installed)
    files = {*(file for file in installed if file not in owning_packages), *survey.per_node_paths}
    if survey.type == "systemd":
        files |= {file for file in owning_packages if file.startswith("/etc/")}
    paths = {
        spelling
        for file in files
        if file and Path(file).exists()
        for spelling in (file, os.path.realpath(file))
    }
    packaged = machine_facts.find_owning_packages(
        path for path in paths if not path.startswith("/etc/") and Path(path).is_file()
    )
    places = select_outermost_paths(
        unpackaged_path
        for unpackaged_path in paths - packaged.keys()
        if not is_path_under(unpackaged_path, *placing.shared, *NODE_LOCAL_DIRECTORIES)
    )
    users = (*survey.users, *map(read_process_user, server.pids))
    return NodeRequirements(
        packages=machine_facts.read_package_versions({*owning_packages.values(), *packaged.values()}),
        accounts=machine_facts.collect_accounts(users, _resolve_directories(data)),
        places=places,
        shared=placing.shared,
        files=machine_facts.fingerprint_files(places, placing.shared),
        idle_units=(
            server.unit["Id"],
            *(unit for unit in survey.units if units.read_unit_properties(unit)["LoadState"] == "loaded"),
        ),
        unit=survey.attributes.get("unit", ""),
        disks=placing.disks,
        address=address,
    )


def list_unit_only_env_variables(unit: units.Unit, resource_type: str) -> list[str]:
    """Return the names of the variables that a unit sets and the agent of this type does not."""
    files = set(units.list_environment_files(unit)).difference(ENVIRONMENT_FILES.get(resource_type, ()))
    entries = (*shlex.split(unit.get("Environment", "")), *map("=".join, read_optional_env_files(files)))
    return sorted(
        {entry.partition("=")[0] for entry in entries if not re.fullmatch(_COVERED_BY_AGENTS, entry)}
    )


def _list_unit_warnings(unit: units.Unit, resource_type: str, needs: NodeRequirements) -> Iterator[str]:
    changes = [file for file in unit.get("DropInPaths", "").split() if file.startswith("/etc/")]
    if changes and not needs.unit:
        yield (
            f"The agent does not use {unit['Id']}, and therefore ignores {', '.join(changes)}; --unit keeps "
            "the unit."
        )
    if not needs.unit and (lost := list_unit_only_env_variables(unit, resource_type)):
        yield f"Its agent does not set these variables of its unit: {', '.join(lost)}; --unit keeps them."


def _build_node_setup_steps(needs: NodeRequirements) -> Iterator[MigrationStep]:
    if needs.packages:
        command = machine_facts.build_install_command(needs.packages)
        yield MigrationStep(where=StepScope.EVERYWHERE, text="install its packages", commands=(command,))
    if needs.places:
        command = shlex.join(("rsync", "-aRK", "--delete", *needs.places, "NODE:/"))
        yield MigrationStep(
            where=StepScope.HERE, text="copy its files to every other NODE", commands=(command,)
        )


def _build_disable_units_step(needs: NodeRequirements) -> MigrationStep:
    commands = [command for unit in needs.idle_units for command in units.build_disable_commands(unit)]
    # A unit that is disabled here is enabled by its package on a newly installed node.
    off = (
        unit
        for unit in needs.idle_units
        if units.read_unit_properties(unit).get("UnitFileState") == "disabled"
    )
    commands += (shlex.join(("systemctl", "disable", unit)) for unit in off)
    return MigrationStep(
        where=StepScope.EVERYWHERE,
        text="disable and stop the server. The downtime begins here",
        commands=(*commands, shlex.join(("systemctl", "stop", *needs.idle_units))),
    )
