"""Everyday work on an ordinary site. None of it may cause a restart, a failover or an alert."""

import socket
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from tests.corosync.booted import BootedMachine
from tests.scorecard.events import Event, reboot, upgrade_packages
from tests.scorecard.lab import Lab, run_in_parallel
from tests.scorecard.outside import open_thread

LONG_S = 50  # more than any resource may take to answer before it counts as hung
IDLE_CONNECTIONS = 20
_BACKUPS = {
    "mariadb": "mariadb-dump --all-databases --single-transaction",
    "redis": "redis-cli -h 10.1.4.164 -a secret --no-auth-warning --rdb -",
    "postgresql": "runuser -u postgres -- pg_basebackup -D - -Ft -Xnone --checkpoint=fast",
}


def _run_on_all(script: str) -> Callable[[Lab], None]:
    return lambda lab: run_in_parallel(lambda node: lab.run_script(node, script), lab.nodes)


def _list_spares(lab: Lab) -> list[BootedMachine]:
    return [node for node in lab.nodes if node is not lab.owner]


def _restart_units_on_spares(lab: Lab) -> None:
    """Do what configuration management does after it has changed a file."""
    units = [workload.unit for workload in lab.workloads if workload.unit and not workload.is_replicated]
    for node in _list_spares(lab) if units else ():
        lab.run_script(node, f"systemctl restart {' '.join(units)}")


def _upgrade_packages_on_spares(lab: Lab) -> None:
    for node in _list_spares(lab):
        upgrade_packages(lab, node)


def _restart_daemons(lab: Lab) -> None:
    for node in lab.nodes:
        lab.run_script(node, "standfast node restart-daemon")


def _back_up_slowly(lab: Lab) -> None:
    """Dump each database and archive each file system, to a receiver that does not read for a long time."""
    commands = [_BACKUPS[workload.name] for workload in lab.workloads if workload.name in _BACKUPS]
    commands += [f"tar -cC {workload.mountpoint} ." for workload in lab.workloads if workload.mountpoint]
    run_in_parallel(
        lambda command: lab.run_script(lab.owner, f"{command} | (sleep {LONG_S}; wc -c) | grep -vx 0"),
        commands,
    )


@contextmanager
def _connect_to_servers(lab: Lab, count: int) -> Iterator[None]:
    with open_thread(lab.owner.switch) as thread, ExitStack() as stack:
        for workload in [*lab.workloads] * count:
            address = (workload.address, workload.port)
            stack.enter_context(thread.submit(socket.create_connection, address, 5).result())
        yield


def _hold_idle_connections(lab: Lab) -> None:
    with _connect_to_servers(lab, IDLE_CONNECTIONS):
        time.sleep(LONG_S)


def _use_cluster_commands(*commands: str) -> Callable[[Lab], None]:
    """Return an event that runs the commands in turn, each for all services if it has `{service}`."""

    def run(lab: Lab) -> None:
        for command in commands:
            if "{service}" in command:
                lab.run_for_services(command, lab.spare)
            else:
                lab.run_script(lab.spare, command.format(node=lab.spare.name))

    return run


ROUTINE_EVENTS = (
    # A replicated database has a copy on the node, which starts again.
    Event("spare-reboot", lambda lab: reboot(lab, lab.spare), copy_starts=1),
    Event("spare-unit-restart", _restart_units_on_spares),
    Event("spare-package-upgrade", _upgrade_packages_on_spares),
    Event("log-rotation", _run_on_all("logrotate --force /etc/logrotate.conf || true")),
    Event("systemd-upgrade", _run_on_all("systemctl daemon-reexec; systemctl restart systemd-journald")),
    Event("daemon-restart", _restart_daemons),
    Event("long-backup", _back_up_slowly),
    Event("idle-connections", _hold_idle_connections),
    Event(
        "maintenance-mode",
        _use_cluster_commands(
            "standfast cluster maintenance on --yes", "standfast cluster maintenance off --yes"
        ),
    ),
    Event(
        "freeze",
        _use_cluster_commands(
            "standfast service freeze {service}", "standfast service unfreeze {service} --yes"
        ),
    ),
    Event("readiness-check", _use_cluster_commands("standfast service check {service}")),
)
