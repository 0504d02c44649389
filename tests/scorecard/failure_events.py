"""The rows of the failure table. Each is a context manager: entering it causes the failure, and leaving repairs it.

The trial then boots every machine that is off.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from typing import NamedTuple

from tests.corosync.booted import BootedMachine
from tests.scorecard.events import freeze_file_system, freeze_processes
from tests.scorecard.failure_lab import FailureLab, Link
from tests.scorecard.failure_setups import SLOW_STOP_S, Setup, Storage
from tests.scorecard.lab import run_in_parallel
from tests.support.waiting import WAIT_S_MAX, eventually

SLOW_PORT_S = 30  # the listening and learning states of the spanning tree protocol
PATIENCE_S = 30
HUNG_DISK_PATIENCE_S = 150  # a monitor times out twice, two stops fail, and then the node is fenced
LOSS_PERCENT = 60
LOSS_S = 75  # longer than a lease and its watchdog's timeout
IDLE_LINK_S = 15  # five times the time for which a link must be down to count as failed


class Failure(NamedTuple):
    """A failure of one node. `inject` also receives the unit of the manager's daemon."""

    name: str
    title: str
    inject: Callable[[FailureLab, BootedMachine, str], AbstractContextManager[None]]
    hits_standby: bool = False  # the service must then stay where it is
    lasts_s: float | None = None  # while the client is served; by default, the setup's `reaction_s`
    patience_s: float = PATIENCE_S  # added to `reaction_s`, before the administrator acts
    applies_to: Callable[[Setup], bool] = lambda _: True
    is_survivable: Callable[[Setup], bool] = lambda _: (
        True
    )  # another node could safely serve before the repair
    keeps_one_holder: bool = False  # the nodes can still see each other's virtual IP
    is_orderly: bool = False  # no node may be fenced or reset


@contextmanager
def _cut_power(lab: FailureLab, node: BootedMachine, _daemon: str) -> Iterator[None]:
    lab.power_off(node)
    yield


@contextmanager
def _pause(lab: FailureLab, node: BootedMachine, _daemon: str) -> Iterator[None]:
    with lab.hold(node, freeze_processes(node)):
        lab.set_forwarding(node, is_on=False)
        yield
        lab.set_forwarding(node, is_on=True)


def _hang(lab: FailureLab, node: BootedMachine, _daemon: str) -> AbstractContextManager[None]:
    return lab.hold(node, freeze_processes(node))


@contextmanager
def _kill_daemon(lab: FailureLab, node: BootedMachine, daemon: str) -> Iterator[None]:
    """Kill the main process only, as the OOM killer would."""
    directory = f"/run/systemd/system/{daemon}.service.d"
    node.write(f"{directory}/dead.conf", "[Service]\nRestart=no\n")
    lab.run_script(node, f"systemctl daemon-reload; kill -KILL $(systemctl show -P MainPID {daemon})")
    yield
    if node in lab.powered:
        lab.run_script(
            node, f"rm -r {directory}; systemctl daemon-reload; systemctl --no-block start {daemon}"
        )


@contextmanager
def _hang_data_disk(lab: FailureLab, node: BootedMachine, _daemon: str) -> Iterator[None]:
    """On a shared disk, only this node's path hangs."""
    lab.disks[node].hang(node.name)
    try:
        yield
    finally:
        lab.disks[node].recover(node.name)


@contextmanager
def _fill_data_disk(lab: FailureLab, node: BootedMachine, _daemon: str) -> Iterator[None]:
    filler = f"{lab.setup.data_directory}/filler"
    fill = f"fallocate --length 1G {filler}.1 || true; cat /dev/zero >{filler}.2 || true"
    lab.run_script(node, f"{fill}\n{lab.setup.use_space}")
    yield
    eventually(lambda: _remove_filler(lab, node), what="the removal of the filler")


def _remove_filler(lab: FailureLab, node: BootedMachine) -> bool:
    """A shared disk may have moved with its service, or be mounted nowhere."""
    if lab.setup.storage is Storage.SHARED:
        node = next(iter(lab.list_mounters()), node)
    if node not in lab.powered:
        lab.boot(node)
    script = f"mount {lab.find_device(node)} /mnt && rm -f /mnt/filler.? && umount /mnt"
    return node.run("sh", "-c", script).returncode == 0


def _hang_system_disk(lab: FailureLab, node: BootedMachine, _daemon: str) -> AbstractContextManager[None]:
    return lab.hold(node, freeze_file_system(node.system_disk))


@contextmanager
def _cut_link(link: Link, lab: FailureLab, node: BootedMachine, _daemon: str) -> Iterator[None]:
    lab.set_port(node, link, "down")
    yield
    lab.set_port(node, link, "up")


@contextmanager
def _reboot_with_slow_ports(lab: FailureLab, node: BootedMachine, _daemon: str) -> Iterator[None]:
    node.run("systemctl", "reboot")
    eventually(lambda: not node.is_on, what="the shutdown")
    lab.power_off(node)
    lab.blocked.add(node)
    lab.power_on(node)
    yield
    lab.blocked.remove(node)
    lab.set_forwarding(node, is_on=True)


@contextmanager
def _cut_all_power(lab: FailureLab, node: BootedMachine, _daemon: str) -> Iterator[None]:
    lab.run_script(node, lab.setup.begin_batch)
    run_in_parallel(lab.power_off, lab.nodes)
    for machine in lab.nodes:
        lab.power_on(machine)
    yield


@contextmanager
def _lose_packets(lab: FailureLab, node: BootedMachine, _daemon: str) -> Iterator[None]:
    lab.set_loss(node, Link.CLUSTER, LOSS_PERCENT)
    yield
    lab.set_loss(node, Link.CLUSTER, 0)


@contextmanager
def _shut_down_active_node(lab: FailureLab, node: BootedMachine, _daemon: str) -> Iterator[None]:
    lab.run_script(node, lab.setup.slow_down_stop)
    _shut_down(lab, node)
    yield


@contextmanager
def _shut_down_all(lab: FailureLab, node: BootedMachine, _daemon: str) -> Iterator[None]:
    lab.run_script(node, lab.setup.slow_down_stop)
    run_in_parallel(partial(_shut_down, lab), lab.nodes)
    for machine in lab.nodes:
        lab.power_on(machine)
    yield


def _shut_down(lab: FailureLab, node: BootedMachine) -> None:
    node.run("systemctl", "poweroff")
    eventually(lambda: not node.is_on, what="the shutdown", within_s=SLOW_STOP_S + WAIT_S_MAX)
    lab.power_off(node)


def _is_fenced(setup: Setup) -> bool:
    return setup.has_bmcs or setup.has_watchdogs


def _has_data(setup: Setup) -> bool:
    return setup.storage is not Storage.NONE


def _has_uplink(setup: Setup) -> bool:
    return setup.has_uplink


FAILURES = (
    Failure("power-loss", "The active node loses power", _cut_power),
    Failure("pause", "The active node is paused, and later resumes", _pause),
    Failure("hang", "The active node's processes hang, but its kernel answers", _hang),
    Failure("dead-daemon", "The active node's daemon dies, and nothing restarts it", _kill_daemon),
    Failure(
        "hung-data-disk",
        "The active node's data disk hangs",
        _hang_data_disk,
        patience_s=HUNG_DISK_PATIENCE_S,
        applies_to=_has_data,
    ),
    Failure(
        "full-data-disk",
        "The active node's data disk is full",
        _fill_data_disk,
        applies_to=_has_data,
        is_survivable=lambda setup: setup.storage is Storage.LOCAL,
    ),
    Failure("hung-system-disk", "The active node's system disk hangs", _hang_system_disk),
    Failure(
        "cluster-link",
        "The active node's cluster link fails",
        partial(_cut_link, Link.CLUSTER),
        keeps_one_holder=True,
    ),
    Failure("service-link", "The active node's link to the clients fails", partial(_cut_link, Link.SERVICE)),
    Failure(
        "uplink", "The active node's uplink fails", partial(_cut_link, Link.UPLINK), applies_to=_has_uplink
    ),
    Failure(
        "standby-cluster-link",
        "A standby's cluster link fails",
        partial(_cut_link, Link.CLUSTER),
        hits_standby=True,
        keeps_one_holder=True,
    ),
    Failure(
        "lossy-link",
        f"A standby's cluster link loses {LOSS_PERCENT}% of its packets",
        _lose_packets,
        hits_standby=True,
        lasts_s=LOSS_S,
        patience_s=LOSS_S,
        applies_to=_is_fenced,
        keeps_one_holder=True,
    ),
    Failure(
        "standby-service-link",
        "A standby's link to the clients fails",
        partial(_cut_link, Link.SERVICE),
        hits_standby=True,
        lasts_s=IDLE_LINK_S,
    ),
    Failure(
        "standby-uplink",
        "A standby's uplink fails",
        partial(_cut_link, Link.UPLINK),
        hits_standby=True,
        lasts_s=IDLE_LINK_S,
        applies_to=_has_uplink,
    ),
    Failure(
        "slow-port",
        f"A standby reboots, and its switch ports forward only after {SLOW_PORT_S} s",
        _reboot_with_slow_ports,
        hits_standby=True,
        lasts_s=SLOW_PORT_S,
    ),
    Failure("power-cut", "All nodes lose power, and boot at once", _cut_all_power, lasts_s=0),
    Failure(
        "slow-stop",
        f"The active node shuts down, and its server needs {SLOW_STOP_S} s to stop",
        _shut_down_active_node,
        applies_to=_is_fenced,
        is_orderly=True,
    ),
    Failure(
        "shutdown",
        "All nodes shut down with such a server, and then boot at once",
        _shut_down_all,
        lasts_s=0,
        applies_to=_is_fenced,
        is_orderly=True,
    ),
)
