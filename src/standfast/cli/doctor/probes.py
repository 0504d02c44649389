"""Read-only probes for `standfast doctor`: name resolution, autostart, mounts, files and limits."""

import os
import re
import resource
import shutil
import stat
import subprocess
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatch
from glob import escape
from pathlib import Path
from shlex import quote

from msgspec import DecodeError, json

from standfast.cli.doctor.drbd_checks import check_drbd
from standfast.cli.doctor.fence_probe import probe_fence_devices
from standfast.cli.doctor.iscsi_checks import check_iscsi
from standfast.cli.doctor.machine_checks import (
    AutostartConflict,
    MachineFacts,
    MtuProblem,
    ResolvedNodeName,
    SecretFile,
)
from standfast.conf.host_names import list_link_names
from standfast.conf.messaging_build import list_fence_device_elements
from standfast.conf.model import Cluster
from standfast.conf.own_node import find_own_node
from standfast.conf.redact import collect_secrets
from standfast.conf.syntax.document import Document, Element, walk
from standfast.linux.programs import build_module_command, run_program
from standfast.linux.unit_guard import GUARD, read_local_config
from standfast.resources.builtin import DECLARATIONS
from standfast.resources.drbd_config import LINBIT_AGENT
from standfast.resources.managed_units import list_managed_units
from standfast.this_machine.facts import build_search_path, list_local_networks
from standfast.this_machine.node_settings import (
    find_name_override,
)

NAME_S_MAX = 5.0  # longest look-up of a name
MTU_PROBE_S_MAX = 20.0  # timeout for the path MTU probes
_WORKERS = 16
_SCRIPT_BYTES_MAX = 64 * 1024
_UNIT_DIRECTORIES = ("etc/systemd/system", "usr/local/lib/systemd/system", "usr/lib/systemd/system")
_RESUMERS = ("usr/lib/libvirt/libvirt-guests.sh", "usr/libexec/libvirt-guests.sh")
_ON_BOOT = re.compile(r"""^\s*ON_BOOT=["']?(\w+)""", re.MULTILINE)

_PROGRAMS = (("ip", "iproute2"),)


def gather_machine_facts(
    cluster: Cluster, document: Document, environ: Mapping[str, str], path: str
) -> MachineFacts:
    """Collect the facts about this machine. `path` is the location of its cluster.conf."""
    own = find_own_node(cluster, find_name_override(environ), os.uname().nodename)
    networks = list_local_networks(build_search_path(environ))
    own_names = set(list_link_names(own)) if own else set()
    names = [name for node in cluster.nodes for name in list_link_names(node)]
    with ThreadPoolExecutor(_WORKERS) as pool:
        addresses = tuple(pool.map(_resolve_name, names))
    devices, missing = probe_fence_devices(list_fence_device_elements(document.root), environ)
    resources = [element for rm in document.root.elements("rm") for element in walk(rm)]
    resolved = dict(zip(names, addresses, strict=True))
    nodes = {
        node.name: [found for name in list_link_names(node) if (found := resolved[name])]
        for node in cluster.nodes
    }
    return MachineFacts(
        addresses=None if networks is None else tuple(network.partition("/")[0] for network in networks),
        names=tuple(
            ResolvedNodeName(name, address, name in own_names)
            for name, address in zip(names, addresses, strict=True)
        ),
        autostart_conflicts=tuple(
            starter for element in resources for starter in find_autostart_conflicts(element)
        ),
        mtu_problems=() if own is None else _probe_path_mtu(path, own.nodeid),
        drbd=tuple(check_drbd(resources, nodes, build_search_path(environ))),
        iscsi=tuple(check_iscsi(document.root, own.name if own else "", build_search_path(environ))),
        mount_points=tuple(
            point
            for element in resources
            if (point := element.get("mountpoint")) and not Path(point).exists()
        ),
        devices=devices,
        files=tuple(_find_secret_files(document, path)),
        programs=(
            *(pair for pair in _PROGRAMS if not shutil.which(pair[0], path=build_search_path(environ))),
            *missing,
        ),
        other_acknowledger=_find_fifo_fence_ack_program(environ.get("PATH", "")),
        open_files=resource.getrlimit(resource.RLIMIT_NOFILE)[0],
        kernel=_parse_kernel_version(os.uname().release),
    )


def _find_fifo_fence_ack_program(path: str) -> str:
    """Return the first fence_ack_manual in PATH if it is the one that uses the override FIFO, else ""."""
    found = shutil.which("fence_ack_manual", path=path) or ""
    try:
        with Path(found).open("rb") as stream:
            return found if b"fenced_override" in stream.read(_SCRIPT_BYTES_MAX) else ""
    except OSError:
        return ""


def find_autostart_conflicts(element: Element, root: Path = Path("/")) -> Iterator[AutostartConflict]:
    """Yield what else starts a resource at boot: init's links, systemd's, libvirt's, and the table of file systems."""
    point = element.get("mountpoint") or ""
    what, units = _get_unit_patterns(element)
    if units and not _is_guarded(element, root):
        for link in sorted(root.glob("etc/systemd/system/*.wants/*.service")):
            if any(fnmatch(link.stem, unit) for unit in units):
                yield AutostartConflict(what, str(link), f"systemctl disable {link.stem}")
        for link in sorted(root.glob("etc/rc[2345].d/S[0-9][0-9]*"))[:1000]:
            if any(fnmatch(link.name[3:], unit) for unit in units):
                name = link.name[3:]
                yield AutostartConflict(what, str(link), f"update-rc.d {name} disable (chkconfig {name} off)")
                break
    if point:
        yield from _find_fstab_conflicts(point.rstrip("/"), root / "etc/fstab")
    if element.name == "vm" and (guest := element.get("name")):
        yield from _find_guest_autostart(guest, root)


def _is_guarded(element: Element, root: Path) -> bool:
    """Return whether the daemon keeps systemd from starting the resource's unit."""
    units = list_managed_units(element.name, dict(element.attributes), read_local_config)
    return any((root / f"etc/systemd/system/{unit}.d" / GUARD).is_file() for unit in units)


def _find_guest_autostart(guest: str, root: Path) -> Iterator[AutostartConflict]:
    """Yield the libvirt mechanisms that start a guest at boot and that Standfast's drop-in does not disable."""
    link = root / f"etc/libvirt/qemu/autostart/{guest}.xml"
    if link.is_symlink() and not _has_drop_in("libvirtd", root):
        yield AutostartConflict(f"vm {guest}", str(link), f"virsh autostart --disable {quote(guest)}")
    if (file := _find_guest_resume_config(root)) and not _has_drop_in("libvirt-guests", root):
        remedy = (
            f"install systemd/libvirt-guests.service.d/standfast.conf, or write ON_BOOT=ignore into {file}"
        )
        yield AutostartConflict(f"vm {guest}", "libvirt-guests, which resumes guests at boot", remedy)


def _has_drop_in(unit: str, root: Path) -> bool:
    return any(
        (root / directory / f"{unit}.service.d/standfast.conf").is_file() for directory in _UNIT_DIRECTORIES
    )


def _find_guest_resume_config(root: Path) -> str:
    """Return the settings file of libvirt-guests if it resumes guests at boot, otherwise "".

    The script contains distribution-specific defaults and then reads one settings file. That file's path is taken
    from the script, because SUSE and Red Hat also have an /etc/default directory for other programs.
    """
    if not any(root.glob("etc/systemd/system/*.wants/libvirt-guests.service")):
        return ""
    script = "".join(_read_text_or_empty(root / place) for place in _RESUMERS)
    directory = "sysconfig" if "sysconfig" in script else "default"
    settings = f"etc/{directory}/libvirt-guests"
    on_boot = ["start", *_ON_BOOT.findall(script), *_ON_BOOT.findall(_read_text_or_empty(root / settings))][
        -1
    ]
    return f"/{settings}" if on_boot == "start" else ""


def _read_text_or_empty(file: Path) -> str:
    """Return a file's text, "" where there is none."""
    try:
        return file.read_text(errors="replace")
    except OSError:
        return ""


def _get_unit_patterns(element: Element) -> tuple[str, tuple[str, ...]]:
    """Return a resource's label and the patterns of unit or init script names that would start it."""
    if element.name in {"script", "systemd"}:
        what = element.get("file") or element.get("unit") or ""
        name = Path(element.get("unit") or what).name.removesuffix(".service")
        return what, (escape(name),) if name else ()
    if element.get("ref") is not None:
        return "", ()  # its definition is checked instead
    agent = DECLARATIONS.get(element.name)
    units = ("drbd",) if element.name == LINBIT_AGENT else agent.units if agent else ()
    return f"{element.name} {element.get('name') or ''}".rstrip(), units


def _find_fstab_conflicts(point: str, table: Path) -> Iterator[AutostartConflict]:
    for row in map(str.split, _read_text_or_empty(table).splitlines()):
        if len(row) > 3 and row[1].rstrip("/") == point and "noauto" not in row[3].split(","):
            yield AutostartConflict(
                f"the mount of {point}", str(table), f"add noauto to the line of {point}, or remove it"
            )


def _probe_path_mtu(path: str, nodeid: int) -> tuple[MtuProblem, ...]:
    """Find the paths that drop large packets. Uses a subprocess, because commands must not import daemon code."""
    try:
        done = run_program(
            build_module_command("standfast.node.corosync.packet_size", path, str(nodeid)),
            timeout_s=MTU_PROBE_S_MAX,
        )
        return json.decode(done.stdout, type=tuple[MtuProblem, ...]) if done.returncode == 0 else ()
    except OSError, subprocess.TimeoutExpired, DecodeError:
        return ()


def _resolve_name(name: str) -> str:
    """Resolve a name in a subprocess, so that a slow name server can be timed out."""
    try:
        done = run_program(("getent", "ahosts", name), timeout_s=NAME_S_MAX)
    except OSError, ValueError, subprocess.TimeoutExpired:
        return ""
    return done.stdout.split()[0] if done.returncode == 0 and done.stdout else ""


def _find_secret_files(document: Document, path: str) -> Iterator[SecretFile]:
    if collect_secrets(document):
        for name in (path, f"{path}.old"):
            if Path(name).exists():
                yield _stat_secret_file(name, 0o640)
    for element in walk(document.root):
        for name, value in element.attributes:
            if name.endswith(("passwd_file", "password_file")) or name == "identity_file":
                yield _stat_secret_file(value, 0o600)


def _stat_secret_file(path: str, mode_max: int) -> SecretFile:
    try:
        return SecretFile(path, stat.S_IMODE(Path(path).stat().st_mode), mode_max)
    except OSError as failure:
        return SecretFile(path, refusal=failure.strerror or str(failure))


def _parse_kernel_version(release: str) -> tuple[int, int] | None:
    found = re.match(r"(\d+)\.(\d+)", release)
    return (int(found[1]), int(found[2])) if found else None
