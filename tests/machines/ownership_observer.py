"""A web service for the storage lab, and an observer on the host that tracks its owners without asking the cluster.

A machine is an owner while its kernel has the virtual IP or its web server is started. It reports both on a serial
port, which no fault affects. A frozen or disconnected machine remains an owner until its emulator exits.
"""

import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

from standfast.devtools.emulated.boot_site import ADDRESS
from standfast.devtools.emulated.storage_lab import StorageLab

SCRIPT = "/usr/local/bin/web"
SERVICE = f'<service name="web"><ip address="{ADDRESS}"/><script name="web" file="{SCRIPT}"/></service>'
_SCRIPT_TEXT = """#!/bin/sh -e
case $1 in
start) echo server >/dev/ttyS1; mkdir -p /run/web; hostname >/run/web/index.html; busybox httpd -h /run/web ;;
stop) while fuser -sk 80/tcp; do sleep 0.1; done; echo Deleted server >/dev/ttyS1 ;;
status) grep -q ':0050 0*:0000 0A' /proc/net/tcp /proc/net/tcp6 ;;
esac
"""
_MONITOR_UNIT = """[Service]
ExecStart=ip -4 -oneline monitor address
StandardOutput=file:/dev/ttyS1
Slice=lab.slice
[Install]
WantedBy=multi-user.target
"""


class OwnershipObserver:
    """Records each change of the set of owners in `history`."""

    def __init__(self, lab: StorageLab) -> None:
        self.history: list[set[str]] = [set()]
        self.stopped = threading.Event()
        self._lab = lab
        self._held: set[tuple[str, str]] = set()
        self._lock = threading.Lock()

    def check_single_owner(self) -> None:
        """Fail if two machines were ever owners at the same time."""
        assert all(len(owners) < 2 for owners in self.history), f"two owners: {self.history}"

    def watch_machine(self, name: str) -> None:
        """Follow a machine's reports, across restarts, until `stopped` is set."""
        while not self.stopped.is_set():
            for line in self._read_lines(name):
                resources = {(name, resource) for resource in (ADDRESS, "server") if resource in line}
                self._record(resources, held=not line.startswith("Deleted"))
            self._record({(name, ADDRESS), (name, "server")}, held=False)
            time.sleep(0.1)

    def _read_lines(self, name: str) -> Iterator[str]:
        with socket.socket(socket.AF_UNIX) as port, suppress(ConnectionError, FileNotFoundError):
            port.connect(str(self._lab.rack.get_shell_socket(name)))
            port.settimeout(1)
            rest = ""
            while not self.stopped.is_set():
                with suppress(TimeoutError):
                    if not (data := port.recv(4096)):
                        return
                    *lines, rest = (rest + data.decode(errors="replace")).split("\n")
                    yield from lines

    def _record(self, resources: set[tuple[str, str]], *, held: bool) -> None:
        with self._lock:
            self._held = self._held | resources if held else self._held - resources
            if (owners := {name for name, _ in self._held}) != self.history[-1]:
                self.history.append(owners)


@contextmanager
def observe_ownership(lab: StorageLab) -> Iterator[OwnershipObserver]:
    """Install the service's files on all machines, and observe them."""
    observer = OwnershipObserver(lab)
    with ThreadPoolExecutor() as pool:
        watchers = [pool.submit(observer.watch_machine, machine.name) for machine in lab.machines]
        try:
            for machine in lab.machines:
                machine.write_file(SCRIPT, _SCRIPT_TEXT, 0o755)
                machine.write_file("/etc/systemd/system/address-monitor.service", _MONITOR_UNIT)
            lab.shell_on_all("systemctl enable --now --no-reload address-monitor; sync -f /")
            yield observer
        finally:
            observer.stopped.set()
            for watcher in watchers:
                watcher.result()
