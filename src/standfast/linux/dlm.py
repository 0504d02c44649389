"""The state of the kernel's lock manager and its daemons on this machine. Source: dlm_controld(8), dlm_tool(8)."""

import os
import re
import shutil
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from standfast.linux.distribution import read_distribution, suggest_install
from standfast.linux.process_table import read_proc_file, read_process_stat
from standfast.linux.programs import FULL_PATH, query_program
from standfast.wire.health import WarningFields

DLM_CONTROLD, LVMLOCKD = "dlm_controld", "lvmlockd"
MANAGED_VARIABLE = "STANDFAST_LOCK_DAEMON"  # in the environment of the daemons that Standfast has started
QUERY_S_MAX = 20.0
_PID_FILES = {DLM_CONTROLD: "/run/dlm_controld/dlm_controld.pid", LVMLOCKD: "/run/lvmlockd.pid"}


class ControlStatus(Struct, frozen=True):
    """The nodes as dlm_controld sees them. `unfenced` includes those that have not appeared since it started."""

    members: frozenset[int] = frozenset()
    unfenced: frozenset[int] = frozenset()
    is_ready: bool = False  # a lockspace can be joined without waiting for fencing

    @property
    def merged(self) -> frozenset[int]:
        """The nodes that returned from a network partition with their old lock state."""
        return self.members & self.unfenced


def parse_control_status(text: str) -> ControlStatus:
    """Parse the output of `dlm_tool status`."""
    members, unfenced = (
        frozenset(map(int, re.findall(pattern, text, re.MULTILINE)))
        for pattern in (r"^node (\d{1,10}) M ", r"^fence (\d{1,10}) ")
    )
    return ControlStatus(members, unfenced, bool(members) and not unfenced and "fence_init" not in text)


def read_control_status() -> ControlStatus:
    """Query dlm_controld. The status is empty if it does not answer."""
    return parse_control_status(_run_query("dlm_tool", "status") or "")


def list_kernel_lockspaces() -> list[str]:
    """Return the names of the lockspaces that this machine's kernel has joined."""
    try:
        return sorted(path.name for path in Path("/sys/kernel/dlm").iterdir())
    except FileNotFoundError:
        return []


def find_lock_daemon(name: str) -> int | None:
    """Return the PID of dlm_controld or lvmlockd, or None if it is not running."""
    with suppress(FileNotFoundError, ValueError), Path(_PID_FILES[name]).open("rb") as file:
        process = read_process_stat(int(file.read(32)))
        if process is not None and process.is_alive and process.name == name:
            return process.pid
    return None


def is_managed(name: str) -> bool:
    """Return True if dlm_controld or lvmlockd is running and Standfast has started it."""
    with suppress(FileNotFoundError, ProcessLookupError):
        if (pid := find_lock_daemon(name)) is not None:
            return f"{MANAGED_VARIABLE}=1".encode() in read_proc_file(pid, "environ").split(b"\0")
    return False


def list_missing_requirements(
    *, lvm: bool = False, gfs2: bool = False, sctp: bool = False
) -> list[WarningFields]:
    """Return a warning for each program or kernel module that this machine lacks. Loads nothing."""
    programs = {DLM_CONTROLD: "dlm-controld"}
    programs |= {LVMLOCKD: "lvm2-lockd"} if lvm else {}
    programs |= {"mkfs.gfs2": "gfs2-utils"} if gfs2 else {}  # the package also handles withdrawals
    missing = [
        WarningFields(f"{program} is not installed", suggest_install(package, "install it: "))
        for program, package in programs.items()
        if shutil.which(program, path=FULL_PATH) is None
    ]
    modules = {"dlm": True, "gfs2": gfs2, "sctp": sctp}
    return missing + list_missing_modules(*(name for name, is_needed in modules.items() if is_needed))


def list_missing_modules(*modules: str) -> list[WarningFields]:
    """Return a warning for each of the kernel modules that this machine lacks. Loads nothing."""
    return [
        WarningFields(f"kernel {os.uname().release} has no module {module}", _suggest_module_source(module))
        for module in modules
        if not Path("/sys/module", module).exists() and _run_query("modprobe", "--dry-run", module) is None
    ]


def _suggest_module_source(module: str) -> str:
    distribution = read_distribution()
    if module in ("dlm", "gfs2") and not distribution.has_dlm:
        return suggest_install("dlm-controld", distribution=distribution)
    if module == "sctp" and distribution.installer == "dnf":
        return suggest_install("kernel-modules-extra", "install it: ", distribution)
    return "boot a kernel that has it, such as the distribution's standard kernel"


def _run_query(*words: str) -> str | None:
    return query_program(words, timeout_s=QUERY_S_MAX, env={"PATH": FULL_PATH})
