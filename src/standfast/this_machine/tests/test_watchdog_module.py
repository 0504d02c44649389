"""Loading the watchdog's module with a stand-in for modprobe, and detecting one that a reboot would lose."""

from pathlib import Path

import pytest

from standfast.errors import RefusedError
from standfast.this_machine.watchdog_module import (
    MODULE_VARIABLE,
    find_transient_module,
    load_watchdog_module,
)

MODPROBE = """#!/bin/sh
[ "$*" = test_dog ] || {{ echo "modprobe: FATAL: Module $1 not found" >&2; exit 1; }}
touch {device}
"""
SOFTDOG = {
    "sys/class/watchdog/watchdog0/identity": "Software Watchdog\n",
    "sys/module/softdog/initstate": "live\n",
}
LISTED = {"etc/modules-load.d/dog.conf": "# the watchdog\nsoftdog\n"}
IPMI = {"sys/module/ipmi_watchdog/initstate": "live\n"}


def load_module(name: str, directory: Path) -> bool:
    """Return whether the device exists afterwards."""
    (directory / "modprobe").write_text(MODPROBE.format(device=directory / "device"))
    (directory / "modprobe").chmod(0o755)
    load_watchdog_module({"PATH": str(directory), MODULE_VARIABLE: name}, directory / "device")
    return (directory / "device").exists()


def test_module_is_loaded_only_if_it_is_set(tmp_path: Path) -> None:
    assert [load_module(name, tmp_path) for name in ("", "test_dog")] == [False, True]


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("absent_dog", "Module absent_dog not found; correct STANDFAST_WATCHDOG_MODULE"),
        ("-r", "is not the name of a kernel module"),
        ("../dog", "is not the name of a kernel module"),
        ("test_dog x=1", "is not the name of a kernel module"),
    ],
)
def test_wrong_module_is_refused_with_a_remedy(name: str, message: str, tmp_path: Path) -> None:
    with pytest.raises(RefusedError, match=message):
        load_module(name, tmp_path)


@pytest.mark.parametrize(
    ("device", "files", "module"),
    [
        ("/dev/watchdog", SOFTDOG, "softdog"),
        ("/dev/watchdog0", SOFTDOG, "softdog"),
        ("/dev/watchdog1", SOFTDOG, ""),
        ("", SOFTDOG, ""),
        ("/dev/watchdog", SOFTDOG | LISTED, ""),
        (
            "/dev/watchdog",
            SOFTDOG | LISTED | {"lib/modprobe.d/kernel.conf": "blacklist softdog\n"},
            "softdog",
        ),
        ("/dev/watchdog", SOFTDOG | IPMI | {"sys/class/watchdog/watchdog0/identity": "iTCO_wdt\n"}, ""),
        ("/dev/watchdog", {"sys/class/watchdog/watchdog0/identity": "Software Watchdog\n"}, ""),
        ("/dev/watchdog", IPMI, "ipmi_watchdog"),
        ("/dev/watchdog", IPMI | {"etc/modules": "ipmi-watchdog\n"}, ""),
    ],
)
def test_module_that_no_boot_loads_is_found(
    device: str, files: dict[str, str], module: str, tmp_path: Path
) -> None:
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert find_transient_module(device, tmp_path) == module
