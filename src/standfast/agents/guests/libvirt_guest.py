"""Reads a virtual machine's state from libvirt, or from the kernel if libvirt does not respond.

Source: virsh(1).
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from xml.etree import ElementTree

from msgspec import Struct

from standfast.agents.contract import Exit, OperationError, parameter, require_parameter
from standfast.agents.guests.resumed_guests import RESUMED, remove_from_resume_list
from standfast.agents.programs import RUN_S_MAX, run_program, summarize_failure

PACKAGE = "libvirt-clients"
ARRIVING = "arriving"  # an incoming migration is in progress
RUNNING = frozenset(("running", "paused", "idle", "no state", "blocked", "in shutdown", "pmsuspended"))
ENDED = frozenset(("", "shut off"))  # a guest that has crashed may be kept, with its disks
_UNKNOWN = ("failed to get domain", "domain not found")
_AWAY = re.compile("failed to connect socket .*(connection refused|no such file)", re.IGNORECASE)
_MIGRATING = "migrating)"  # reported on both the source and the destination
_IO_ERROR = "I/O error)"
_HALF = (_MIGRATING, "starting up)")  # the latter also before a migration transfers memory
_INCOMING = "only on the source host"  # domjobinfo's error on the destination of a migration


class GuestState(Struct, frozen=True):
    """A guest's virsh state, "" if undefined. `libvirt_error` is the libvirt error if the kernel was used instead."""

    state: str
    libvirt_error: str = ""
    has_io_error: bool = False  # the hypervisor has paused it for that reason


def get_guest_name(env: Mapping[str, str]) -> str:
    """Return the guest's name in libvirt; raises OperationError if it has none."""
    name = require_parameter(env, "name", "guest1")
    if name.startswith("-"):
        raise OperationError(Exit.ARGUMENT, f'name "{name}" is not a guest name; see: virsh list --all')
    return name


def build_virsh_command(env: Mapping[str, str], *words: str) -> tuple[str, ...]:
    """Return a virsh command line for the configured hypervisor."""
    uri = parameter(env, "hypervisor_uri")
    if uri in {"", "auto"}:
        uri = "xen:///system" if parameter(env, "hypervisor") == "xen" else "qemu:///system"
    return ("virsh", "--connect", uri, *words)


def run_virsh(env: Mapping[str, str], *words: str, limit_s: float = RUN_S_MAX) -> str:
    """Run a virsh command and return its error message, or "" on success."""
    try:
        ended = run_program(build_virsh_command(env, *words), package=PACKAGE, limit_s=limit_s)
    except OperationError as failure:
        return str(failure)
    return summarize_failure(ended) if ended.returncode != 0 else ""


def read_guest_state(env: Mapping[str, str]) -> GuestState:
    """Return the guest's state on this node. Raises OperationError if it cannot be determined."""
    name = get_guest_name(env)
    try:
        ended = run_program(build_virsh_command(env, "domstate", "--reason", name), package=PACKAGE)
    except OperationError as failure:
        if find_qemu_pid(name) is None:
            raise
        return GuestState("running", str(failure))
    if ended.returncode == 0:
        state, _, reason = ended.stdout.strip().partition(" (")
        if state != "paused" or reason not in _HALF:
            return GuestState(state, has_io_error=reason == _IO_ERROR)
        refusal = run_virsh(env, "domjobinfo", name) if reason == _MIGRATING else _INCOMING
        if any(text in refusal.lower() for text in _UNKNOWN):
            return read_guest_state(env)  # it has gone since
        return GuestState(ARRIVING if _INCOMING in refusal else state)
    words = summarize_failure(ended)
    doubt = f"cannot query libvirt: {words}; see: systemctl status libvirtd"
    # virsh also reports an unknown guest if it loses the connection, as during a libvirt restart.
    if find_qemu_pid(name) is not None:
        return GuestState("running", doubt)
    is_ours = build_virsh_command(env)[2].startswith("qemu:///")  # only local QEMU has a process to check
    if any(text in words.lower() for text in _UNKNOWN) or (is_ours and _AWAY.search(words)):
        return GuestState("")
    raise OperationError(Exit.GENERIC, doubt)


def prevent_resume_at_boot(env: Mapping[str, str]) -> None:
    """Remove the guest from the libvirt-guests list, since it may be running elsewhere at the next boot."""
    file = Path("/", RESUMED)
    if file.is_file():
        uuid = run_program(
            build_virsh_command(env, "domuuid", get_guest_name(env)), package=PACKAGE
        ).stdout.strip()
        with suppress(FileNotFoundError):
            remove_from_resume_list({uuid}, file)


def find_qemu_pid(name: str) -> int | None:
    """Return the process of QEMU in which the system's libvirt runs this guest, whether libvirt itself runs or not."""
    try:
        process = int(Path(f"/run/libvirt/qemu/{name}.pid").read_text())
        words = Path(f"/proc/{process}/cmdline").read_text(errors="replace").split("\0")
    except OSError, ValueError:
        return None
    return process if any(word.split(",")[0] == f"guest={name}" for word in words) else None


def find_definition_file(env: Mapping[str, str]) -> str:
    """Return the guest's XML file, or "" if the guest is defined in libvirt.

    Raises OperationError if the file has another guest name: that guest could be started twice.
    """
    file = locate_definition_file(env)
    if not file:
        return ""
    try:
        given = (ElementTree.parse(file).findtext("name") or "").strip()
    except OSError as failure:
        raise OperationError(Exit.NOT_INSTALLED, f"{file} cannot be read: {failure.strerror}") from None
    except ElementTree.ParseError as failure:
        raise OperationError(
            Exit.NOT_CONFIGURED, f"{file} is not a valid libvirt definition: {failure}"
        ) from None
    if given != get_guest_name(env):
        raise OperationError(
            Exit.NOT_CONFIGURED,
            f'{file} defines the guest "{given}"; give it and the resource "{get_guest_name(env)}" the same name',
        )
    return file


def locate_definition_file(env: Mapping[str, str]) -> str:
    """Return the guest's XML file without reading it, or "" if the guest is defined in libvirt."""
    if xmlfile := parameter(env, "xmlfile"):
        return xmlfile
    name = get_guest_name(env)
    for directory in parameter(env, "path").split(":"):
        for file in (Path(directory, name), Path(directory, f"{name}.xml")):
            if directory not in {"", "/etc/xen"} and file.is_file():  # not in libvirt's format
                return str(file)
    return ""
