"""The watchdog drivers that no hardware event loads, and loading one for the daemon.

Source: modprobe(8), modprobe.d(5), modules-load.d(5).
"""

import re
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from standfast.errors import RefusedError
from standfast.linux.programs import SYSTEM_PATH, run_program
from standfast.linux.waiting import wait_until
from standfast.this_machine.node_settings import DEFAULTS, find_setting

MODULE_VARIABLE = "STANDFAST_WATCHDOG_MODULE"
LOAD_S_MAX = 30.0
DEVICE_S_MAX = 10.0  # ipmi_watchdog creates its device only when the BMC's driver is ready
_POLL_S = 0.05
_CONFIG_ROOTS = ("etc", "usr/lib", "lib")


def load_watchdog_module(environ: Mapping[str, str], device: Path) -> None:
    """Load the configured module, if any, and wait briefly for `device`. Raises RefusedError.

    Unlike modules-load.d, modprobe loads a blacklisted module that it is given by name. Ubuntu blacklists all watchdogs.
    """
    if not (name := find_setting(MODULE_VARIABLE, environ)):
        return
    if not re.fullmatch(r"\w[\w-]{0,63}", name, re.ASCII):
        raise RefusedError(
            f"{MODULE_VARIABLE} is not the name of a kernel module; set it to one, such as softdog, in {DEFAULTS}",
            code="watchdog-unusable",
        )
    # After a kernel upgrade, modprobe may no longer find a module that is loaded.
    if not Path("/sys/module", name.replace("-", "_")).exists() and (reason := _run_modprobe(name, environ)):
        raise RefusedError(
            f"cannot load the watchdog module {name}: {reason}; correct {MODULE_VARIABLE} in {DEFAULTS}",
            code="watchdog-unusable",
        )
    wait_until(device.exists, DEVICE_S_MAX, _POLL_S)


def find_transient_module(device: str, root: Path = Path("/")) -> str:
    """Return the module that provides a watchdog device now, but that the next boot will not load; otherwise ""."""
    name = Path(device).name
    entry = root / "sys/class/watchdog" / ("watchdog0" if name == "watchdog" else name)
    if entry.exists():
        module = "softdog" if list(_read_lines([entry / "identity"])) == [["Software", "Watchdog"]] else ""
    else:  # ipmi_watchdog has no entry, and only the unnumbered device
        module = "ipmi_watchdog" if name == "watchdog" else ""
    if not module or not (root / "sys/module" / module / "initstate").exists():  # absent, or built in
        return ""
    is_listed = [module] in _read_lines([root / "etc/modules", *_list_config_files(root, "modules-load.d")])
    is_blacklisted = ["blacklist", module] in _read_lines(_list_config_files(root, "modprobe.d"))
    return "" if is_listed and not is_blacklisted else module


def _run_modprobe(name: str, environ: Mapping[str, str]) -> str:
    """Load a module. Return "" or the reason for the failure."""
    path = ":".join(filter(None, (environ.get("PATH"), SYSTEM_PATH)))
    try:
        done = run_program(("modprobe", name), env={"PATH": path}, timeout_s=LOAD_S_MAX)
    except OSError as failure:
        return f"modprobe: {failure.strerror}"
    except subprocess.TimeoutExpired:
        return f"modprobe timed out after {LOAD_S_MAX:g} s"
    return "" if done.returncode == 0 else " ".join(done.stderr.split())[-300:] or "modprobe failed"


def _list_config_files(root: Path, directory: str) -> list[Path]:
    return [file for top in _CONFIG_ROOTS for file in (root / top / directory).glob("*.conf")]


def _read_lines(files: Iterable[Path]) -> Iterator[list[str]]:
    """Yield the words of each line. Module names treat hyphens as underscores."""
    for file in files:
        with suppress(OSError):
            yield from map(str.split, file.read_text(errors="replace").replace("-", "_").splitlines())
