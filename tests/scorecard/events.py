"""The scorecard's events. Each hits all workloads at once, on the node that runs them."""

import fcntl
import math
import os
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.corosync.booted import BootedMachine
from tests.scorecard.lab import Fault, Lab
from tests.support.waiting import eventually

from standfast.lab.postgresql import find_version

SLOW_ANSWERS_S = 40
PAUSE_S = 3
FREEZE_S = 30
_FIFREEZE, _FITHAW = 0xC0045877, 0xC0045878
_LOOP_MAJOR = 7


class Event(NamedTuple):
    """An event, and what it may cause. `repair` removes its cause after the clients' verdict."""

    name: str
    inject: Callable[[Lab], None]
    repair: Callable[[Lab], None] = lambda _: None
    is_harmful: bool = False
    planned_starts: int = 0  # of a server on each node
    copy_starts: int = 0  # further ones, of a replicated server
    is_move: bool = False
    is_upgrade: bool = False
    may_alert: bool = False  # clients wait so long that an alert is true; it must be cleared
    report_s_max: float = math.inf  # the benchmark's targets
    outage_s_max: float = math.inf


def _kill_servers(lab: Lab) -> None:
    """Kill the servers' processes, which are looked up in the owner's own PID namespace."""
    pids = [pid for one in lab.workloads for pid in lab.owner.must("pgrep", "-x", one.program).split()]
    lab.owner.run("kill", "-KILL", *pids)  # a session may have ended meanwhile


def _crash_at_each_start(lab: Lab) -> None:
    lab.set_fault(Fault.CRASH)
    _kill_servers(lab)


def _clear_fault(lab: Lab) -> None:
    lab.set_fault(Fault.NONE)


def _repair_servers(lab: Lab) -> None:
    """Only the operator knows that a server would start again on a node that it has left."""
    _clear_fault(lab)
    lab.run_script(lab.spare, lab.manager.cleanup)


def _set_service_link(lab: Lab, state: str) -> None:
    if lab.owner.is_on:
        lab.run_on_switch(f"ip link set port{lab.owner.init_pid} {state}")


def _restart_slowly(lab: Lab) -> None:
    lab.set_fault(Fault.SLOW_START)
    lab.run_for_services(lab.manager.restart, lab.owner)


def _answer_slowly(lab: Lab) -> None:
    lab.set_fault(Fault.SLOW_ANSWERS)
    time.sleep(SLOW_ANSWERS_S)
    _clear_fault(lab)


@contextmanager
def freeze_processes(node: BootedMachine) -> Iterator[None]:
    """Stop all processes of a machine. Its kernel keeps answering."""
    with node.seen("/sys/fs/cgroup/cgroup.freeze").open("wb", buffering=0) as freezer:
        try:
            freezer.write(b"1")
            yield
        finally:
            freezer.write(b"0")


@contextmanager
def freeze_file_system(path: Path) -> Iterator[None]:
    """Block all writes to one of the lab's file systems."""
    with ExitStack() as stack:
        disk = os.open(path, os.O_RDONLY)
        stack.callback(os.close, disk)
        assert os.major(os.fstat(disk).st_dev) == _LOOP_MAJOR, f"{path} is not a disk of the lab"
        fcntl.ioctl(disk, _FIFREEZE)
        stack.callback(fcntl.ioctl, disk, _FITHAW)
        yield


def _pause_machine(lab: Lab) -> None:
    with freeze_processes(lab.owner):
        time.sleep(PAUSE_S)


def _freeze_disks(lab: Lab) -> None:
    """Freeze all file systems of the owner, as for a snapshot of a virtual machine."""
    shared = [lab.owner.seen(one.mountpoint) for one in lab.workloads if one.mountpoint]
    with ExitStack() as stack:
        for path in (*shared, lab.owner.system_disk):
            stack.enter_context(freeze_file_system(path))
        time.sleep(FREEZE_S)


def upgrade_packages(lab: Lab, node: BootedMachine) -> None:
    """Reinstall the servers' packages, which replaces their files and runs the scripts of an upgrade."""
    packages = [one.package.replace("$PG", str(find_version())) for one in lab.workloads]
    subprocess.run(("apt-get", "download", *packages), cwd=lab.directory, capture_output=True, check=True)
    install = "dpkg --install --force-confold --force-depends-version --no-triggers"
    lab.run_script(node, f"DEBIAN_FRONTEND=noninteractive {install} {lab.directory}/*.deb")


def reboot(lab: Lab, node: BootedMachine) -> None:
    node.run("systemctl", "reboot")
    node.await_end()
    lab.boot(node)
    eventually(lambda: node.unit("multi-user.target", "ActiveState") == "active", what="the boot")


def _reboot_in_standby(lab: Lab) -> None:
    lab.run_script(lab.spare, lab.manager.standby.format(node=lab.owner.name))
    reboot(lab, lab.owner)
    lab.run_script(lab.spare, lab.manager.unstandby.format(node=lab.owner.name))


# Harmless events fill the time for which the services must run between two failures.
EVENTS = (
    Event("pause", _pause_machine),
    Event("killed", _kill_servers, is_harmful=True),
    Event("slow-answers", _answer_slowly),
    Event(
        "hung",
        lambda lab: lab.set_fault(Fault.HANG),
        _clear_fault,
        is_harmful=True,
        report_s_max=30,
        outage_s_max=90,
    ),
    Event("disk-freeze", _freeze_disks, may_alert=True),
    Event("crash-loop", _crash_at_each_start, _repair_servers, is_harmful=True, outage_s_max=60),
    Event("package-upgrade", lambda lab: upgrade_packages(lab, lab.owner), is_upgrade=True),
    Event(
        "lost-link",
        lambda lab: _set_service_link(lab, "down"),
        lambda lab: _set_service_link(lab, "up"),
        is_harmful=True,
    ),
    Event("slow-start", _restart_slowly, _clear_fault, planned_starts=1),
    Event(
        "move", lambda lab: lab.run_for_services(lab.manager.move, lab.spare), planned_starts=1, is_move=True
    ),
    Event("standby-reboot", _reboot_in_standby, planned_starts=1, is_move=True),
    Event("power-loss", lambda lab: lab.owner.close(), lambda lab: lab.boot(lab.owner), is_harmful=True),
)
