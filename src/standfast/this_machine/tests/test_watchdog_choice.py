"""Which watchdog a machine chooses, judged from a directory that stands for its root."""

import os
from pathlib import Path

import pytest

from standfast.this_machine.watchdog_choice import inspect_watchdog
from standfast.wire.paths import PREFIX_VARIABLE

HOST = "pid:[4026531836]"
MODULE = {f"lib/modules/{os.uname().release}/kernel/drivers/watchdog/softdog.ko.xz": ""}
FIRST = "sys/class/watchdog/watchdog0"
SOFTDOG = {
    "dev/watchdog": "",
    f"{FIRST}/identity": "Software Watchdog\n",
    "sys/module/softdog/initstate": "live",
}
HARDWARE = {"dev/watchdog1": "", "sys/class/watchdog/watchdog1/identity": "iTCO_wdt\n"}
CHIPSET = {"dev/watchdog": "", f"{FIRST}/identity": "iTCO_wdt\n"}
ADDED = {"dev/watchdog1": "", "sys/class/watchdog/watchdog1/identity": "i6300ESB timer\n"}
AMT = {"dev/watchdog": "", "dev/watchdog0": "", f"{FIRST}/identity": "iamt_wdt\n"}
GUEST = {"proc/cpuinfo": "flags\t\t: fpu sse2 hypervisor lahf_lm\n"}
LOADED = "6,1,2,-;softdog: initialized. soft_noboot={} soft_margin=60 sec soft_panic=0 (nowayout=0)\n"


def make_root(root: Path, files: dict[str, str], namespace: str = HOST) -> Path:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    (root / "proc/self/ns").mkdir(parents=True)
    (root / "proc/self/ns/pid").symlink_to(namespace)
    return root


@pytest.mark.parametrize(
    ("files", "device", "driver"),
    [
        (MODULE, "/dev/watchdog", "softdog"),
        (SOFTDOG | {"dev/kmsg": LOADED.format(1) + LOADED.format(0)}, "/dev/watchdog", "softdog"),
        (SOFTDOG | HARDWARE, "/dev/watchdog1", "iTCO_wdt"),
        (SOFTDOG | HARDWARE | GUEST, "/dev/watchdog1", "iTCO_wdt"),
        (CHIPSET | ADDED, "/dev/watchdog", "iTCO_wdt"),
        (CHIPSET | ADDED | GUEST, "/dev/watchdog1", "i6300ESB timer"),
        (AMT | HARDWARE, "/dev/watchdog1", "iTCO_wdt"),
        (AMT | HARDWARE | {f"{FIRST}/options": "0x480\n"}, "/dev/watchdog1", "iTCO_wdt"),
        (AMT | MODULE, "/dev/watchdog1", "softdog"),
        (CHIPSET | ADDED | {f"{FIRST}/options": "0x8180\n"}, "/dev/watchdog", "iTCO_wdt"),
        (CHIPSET | ADDED | {f"{FIRST}/options": "0x8080\n"}, "/dev/watchdog1", "i6300ESB timer"),
    ],
)
def test_most_dependable_watchdog_is_chosen(
    files: dict[str, str], device: str, driver: str, tmp_path: Path
) -> None:
    facts = inspect_watchdog({}, make_root(tmp_path, files))
    assert (facts.device, facts.driver, facts.problem) == (device, driver, "")


@pytest.mark.parametrize(
    ("files", "problem"),
    [
        ({}, "lacks the module softdog"),
        (SOFTDOG | {"dev/kmsg": LOADED.format(1)}, "soft_noboot"),
        (MODULE | {"etc/modprobe.d/trial.conf": "options softdog soft_noboot=1\n"}, "soft_noboot"),
        (SOFTDOG | {f"{FIRST}/nowayout": "1\n"}, "stopping the node would reset it"),
    ],
)
def test_unusable_watchdog_is_reported(files: dict[str, str], problem: str, tmp_path: Path) -> None:
    assert problem in inspect_watchdog({}, make_root(tmp_path, files)).problem


@pytest.mark.parametrize(("namespace", "has_prefix"), [("pid:[4026532500]", False), (HOST, True)])
def test_lab_machine_never_gets_the_watchdog_of_its_host(
    namespace: str, has_prefix: bool, tmp_path: Path
) -> None:
    environ = {PREFIX_VARIABLE: str(tmp_path) * has_prefix}
    facts = inspect_watchdog(environ, make_root(tmp_path, MODULE | HARDWARE, namespace))
    assert (facts.device, facts.driver, "has no watchdog" in facts.problem) == ("", "", True)
