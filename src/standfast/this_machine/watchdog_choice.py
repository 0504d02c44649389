"""Chooses this machine's watchdog for a fence device with `driver`, which needs no settings on the node.

Source: the kernel's Documentation/ABI/testing/sysfs-class-watchdog.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from standfast.conf.fencing.self_fencing import HARDWARE_DRIVER
from standfast.errors import RefusedError
from standfast.linux.files import read_file
from standfast.linux.watchdog import (
    DEFAULT_DEVICE,
    NONE,
    OPTION_ALARM_ONLY,
    OPTION_MAGIC_CLOSE,
    SIMULATED_VARIABLE,
    SOFTDOG_IDENTITY,
    WATCHDOG_VARIABLE,
    describe_softdog_defect,
)
from standfast.this_machine.node_settings import DEFAULTS, find_setting
from standfast.this_machine.watchdog_module import MODULE_VARIABLE, load_watchdog_module
from standfast.wire.paths import PREFIX_VARIABLE
from standfast.wire.watchdog_facts import NEEDS_HARDWARE, SOFTDOG, USE_FENCE_DEVICE, WatchdogFacts

_HOST_PID_NAMESPACE = "pid:[4026531836]"  # the kernel's PROC_PID_INIT_INO
_CLASS = "sys/class/watchdog"
_CHIPSET_DRIVER = "iTCO_wdt"
_AMT_DRIVER = "iamt_wdt"


def inspect_watchdog(environ: Mapping[str, str], root: Path = Path("/")) -> WatchdogFacts:
    """Return the watchdog that this machine uses or would choose. Opens no watchdog and loads no module."""
    device = find_setting(WATCHDOG_VARIABLE, environ) or find_setting(SIMULATED_VARIABLE, environ)
    if device == NONE:
        return WatchdogFacts(
            problem=f"its watchdog is turned off; remove {WATCHDOG_VARIABLE} from {DEFAULTS}"
        )
    if device:
        return WatchdogFacts(device=device, driver=read_driver(device, root))
    if not _owns_kernel(environ, root):
        return WatchdogFacts(
            problem=f"it is a container or a lab machine, and has no watchdog; {USE_FENCE_DEVICE}"
        )
    found = sorted(f"/dev/{path.name}" for path in root.glob("dev/watchdog*"))
    present = [name for name in found if _can_reset(name, root)]
    # A module that is loaded now gets the next number, and /dev/watchdog only if it is the first.
    unused = f"{DEFAULT_DEVICE}{len(found) - 1}" if found else str(DEFAULT_DEVICE)
    device = min(present, key=lambda name: _rank_device(name, root), default=unused)
    driver = read_driver(device, root) if present else find_setting(MODULE_VARIABLE, environ) or SOFTDOG
    modules, problem = root / "lib/modules" / os.uname().release, ""
    if driver == SOFTDOG and (defect := describe_softdog_defect(root)):
        problem = f"{defect}; remove it from /etc/modprobe.d, and run: modprobe -r softdog"
    elif driver == SOFTDOG and not present and not any(modules.glob("kernel/drivers/watchdog/softdog.ko*")):
        problem = f"it has no watchdog, and its kernel lacks the module softdog; {USE_FENCE_DEVICE}"
    elif _read_attribute(device, "nowayout", root) == "1":
        problem = f"{device} has the option nowayout, so stopping the node would reset it; load its driver with nowayout=0"
    is_busy = _read_attribute(device, "state", root) == "active"
    return WatchdogFacts(device=device, driver=driver, problem=problem, is_busy=is_busy)


def prepare_watchdog(environ: Mapping[str, str], driver_setting: str) -> Path:
    """Choose a watchdog, load its module if necessary, and return the device. Raises RefusedError."""
    facts = _require_watchdog(environ, driver_setting)
    if not Path(facts.device).exists() and _owns_kernel(environ, Path("/")):
        load_watchdog_module({**environ, MODULE_VARIABLE: facts.driver}, Path(facts.device))
        facts = _require_watchdog(environ, driver_setting)
    return Path(facts.device)


def read_driver(device: str, root: Path = Path("/")) -> str:
    """Return the name of a watchdog's driver. One without a name may be softdog, if that is loaded."""
    if device.endswith(".sock"):
        return "simulated"
    if identity := _read_attribute(device, "identity", root):
        return SOFTDOG if identity == SOFTDOG_IDENTITY else identity
    return SOFTDOG if (root / "sys/module/softdog").exists() else HARDWARE_DRIVER


def _can_reset(device: str, root: Path) -> bool:
    """Return False for a device that only raises an alarm, as Intel AMT's does, or that stops when it is closed.

    Older kernels do not show the options. Source: the kernel's drivers/watchdog/mei_wdt.c.
    """
    try:
        options = int(_read_attribute(device, "options", root), 16)
    except ValueError:
        return _read_attribute(device, "identity", root) != _AMT_DRIVER
    return bool(options & OPTION_MAGIC_CLOSE) and not options & OPTION_ALARM_ONLY


def _rank_device(device: str, root: Path) -> int:
    """Return a lower number for a more dependable watchdog.

    Every q35 machine of QEMU has a chipset watchdog, so another device was added on purpose. The chipset's resets the
    machine only after twice its timeout, and never if the host sets ICH9-LPC.noreboot, which a guest cannot read.
    Source: QEMU's hw/acpi/ich9_tco.c, and the kernel's drivers/watchdog/iTCO_wdt.c.
    """
    driver = read_driver(device, root)
    if driver == SOFTDOG:
        return 2
    with suppress(OSError):
        if driver == _CHIPSET_DRIVER and b" hypervisor" in read_file(root / "proc/cpuinfo"):
            return 1
    return 0


def _require_watchdog(environ: Mapping[str, str], driver_setting: str) -> WatchdogFacts:
    facts = inspect_watchdog(environ)
    if facts.problem or (facts.driver, driver_setting) == (SOFTDOG, HARDWARE_DRIVER):
        raise RefusedError(facts.problem or NEEDS_HARDWARE, code="watchdog-unusable")
    return facts


def _owns_kernel(environ: Mapping[str, str], root: Path) -> bool:
    """Return False if the kernel's watchdog would reset more than this node, as in a container or a lab."""
    with suppress(OSError):
        namespace = str((root / "proc/self/ns/pid").readlink())
        return namespace == _HOST_PID_NAMESPACE and not environ.get(PREFIX_VARIABLE)
    return False


def _read_attribute(device: str, name: str, root: Path) -> str:
    entry = "watchdog0" if device == str(DEFAULT_DEVICE) else Path(device).name
    with suppress(OSError):
        return read_file(root / _CLASS / entry / name).decode(errors="replace").strip()
    return ""
