"""./run torture --diskless: reboots, rollouts, partitions and power losses of container nodes and their boot server.

The service has a virtual IP, a web server, and a unit that is enabled on every node. The kernel's control groups show
where that unit runs. The rules are in docs/dev/torture.md.
"""

import random
import re
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cached_property
from pathlib import Path

from tests.boot.diskless_site import OVERLAY, DisklessSite
from tests.support.waiting import WaitTimeoutError
from tests.torture.judge import Violation

from standfast.devtools.emulated import container
from standfast.devtools.emulated.boot_site import SERVICE
from standfast.devtools.emulated.host_network import find_init_pid

RECOVERY_S = 300.0
JOIN_S = 45  # the default of two nodes
LOOP_S = (
    2 * JOIN_S + 30
)  # a fenced node that boots into the same partition would fence its peer within this time
WATCH_S = 0.05
SETTING = "/etc/cluster/torture"
_UNIT = "[Service]\nExecStart=/bin/sleep infinity\n"
_ENABLE = "[Unit]\nWants=exclusive.service\n"


class DisklessTrial:
    """One cluster and its rounds."""

    def __init__(
        self, site: DisklessSite, seed: int, counts: Counter[str], echo: Callable[[str], None]
    ) -> None:
        self._site, self._lab, self._counts, self._echo = site, site.lab, counts, echo
        self._random = random.Random(seed)
        self._overlaps: list[list[str]] = []
        self._setting = ""
        self._is_server_off = False
        self._faults = [
            self._reboot,
            self._roll_out,
            self._cut_power,
            self._hang,
            self._partition,
            self._black_out,
        ]
        self._pending: list[Callable[[str], None]] = []

    def prepare(self) -> None:
        """Add the exclusive unit to the service, and enable it on all nodes once they have its guard."""
        site, server = self._site, self._lab.site
        server.write_server_file(f"{OVERLAY}/etc/systemd/system/exclusive.service", _UNIT)
        site.run("core", f"standfast boot apply; standfast boot overlay push {' '.join(site.nodes)}")
        site.run("vapp1", f"standfast config set post_join_delay={JOIN_S} --yes")
        site.run("vapp1", f"standfast resource add {SERVICE} systemd name=exclusive --yes")
        guard = "/etc/systemd/system/exclusive.service.d/standfast-guard.conf"
        for node in site.nodes:
            site.wait(lambda node=node: site.attempt(node, f"test -e {guard}").returncode == 0)
        site.await_stored(guard)
        server.write_server_file(f"{OVERLAY}/etc/systemd/system/multi-user.target.d/exclusive.conf", _ENABLE)
        site.run("core", "standfast boot apply")
        site.wait(self._list_unit_nodes)

    @contextmanager
    def watch_unit(self) -> Iterator[None]:
        """Record each moment at which the unit runs on several nodes."""
        is_done = threading.Event()

        def watch() -> None:
            while not is_done.wait(WATCH_S):
                # The files are read one after the other, so a single reading can straddle a relocation.
                if len(nodes := self._list_unit_nodes()) > 1 and self._list_unit_nodes() == nodes:
                    self._overlaps.append(nodes)

        watcher = threading.Thread(target=watch)
        watcher.start()
        try:
            yield
        finally:
            is_done.set()
            watcher.join()

    def run_round(self) -> None:
        """Change a setting, inject one fault, repair everything, and check the rules. Raises Violation."""
        site = self._site
        self._pending = self._pending or self._random.sample(self._faults, len(self._faults))
        fault, owner = self._pending.pop(), site.await_service()
        node = self._random.choice((owner, self._random.choice(site.nodes)))
        self._change_setting()
        version = self._read_version()
        self._is_server_off = fault != self._roll_out and self._random.random() < 0.4
        name = fault.__name__.strip("_").replace("_", " ")
        self._echo(
            f"{name} {node}; {owner} serves; the boot server is {'off' if self._is_server_off else 'on'}"
        )
        if self._is_server_off:
            self._lab.switch_off("core")
            self._counts["boot server off"] += 1
        try:
            fault(node)
            self._lab.heal()
            self._restore_server()
            site.switch_on()
            site.await_service(RECOVERY_S)
        except WaitTimeoutError as timeout:
            raise Violation(f"the cluster has not recovered from: {name} {node}: {timeout}") from timeout
        self._require(not self._overlaps, f"the unit has run on {self._overlaps[:1]} at once")
        self._require(self._read_version() >= version, f"version {version} of cluster.conf is lost")
        for node in site.nodes:
            self._require(
                site.attempt(node, f"cat {SETTING}").stdout == self._setting, f"{node} has lost {SETTING}"
            )
            self._require(
                site.request_identity(node) == "403", f"the client can fetch the identity of {node}"
            )
        self._counts.update(("round", name))

    def _change_setting(self) -> None:
        self._setting = f"{self._random.random()}\n"
        for node in self._site.nodes:
            self._site.run(node, f"printf %s '{self._setting}' >{SETTING}")
        self._site.await_stored(SETTING)
        self._site.run(
            "vapp1",
            f"standfast service set {SERVICE} description={self._setting.strip()} --yes",
        )
        self._site.await_stored("/etc/cluster/cluster.conf")

    def _reboot(self, node: str) -> None:
        with self._limit_power_cuts(0, "a reboot"):
            boot = self._site.run(node, "cat /proc/sys/kernel/random/boot_id")
            self._site.attempt(node, "systemctl reboot")
            self._await_failover(node)
            self._restore_server()
            read = "cat /proc/sys/kernel/random/boot_id"
            self._site.wait(lambda: self._site.attempt(node, read).stdout not in {"", boot}, RECOVERY_S)

    def _roll_out(self, _node: str) -> None:
        with self._limit_power_cuts(0, "a rollout"):
            image = self._site.clone_image()
            result = self._site.attempt("core", f"standfast boot image use {image}; standfast boot rollout")
            self._require(result.returncode == 0, f"the rollout has failed: {result.stdout}{result.stderr}")

    def _cut_power(self, node: str) -> None:
        self._lab.switch_off(node)
        self._await_failover(node)

    def _hang(self, node: str) -> None:
        before = len(self._site.list_power_cuts())
        self._lab.site.lab.freeze(node)
        self._site.wait(lambda: node in self._site.list_power_cuts()[before:], RECOVERY_S)
        self._await_failover(node)

    def _partition(self, node: str) -> None:
        """Cut a node off until it is fenced. One of two then boots into the partition, and must leave its peer alone."""
        site, before = self._site, len(self._site.list_power_cuts())
        with self._limit_power_cuts(1, "one partition"):
            if len(site.nodes) == 2:
                self._lab.cut_link(*site.nodes)
            else:
                self._lab.unplug(node)
            (victim, *_) = site.wait(lambda: site.list_power_cuts()[before:], RECOVERY_S)
            self._await_failover(victim)
            self._restore_server()
            with suppress(WaitTimeoutError):
                site.wait(lambda: site.list_power_cuts()[before + 1 :], LOOP_S if len(site.nodes) == 2 else 1)

    def _black_out(self, node: str) -> None:
        """Cut all power. Half of the time, one machine then hangs in its firmware, and the others must serve."""
        is_stuck = self._random.random() < 0.5
        self._site.cut_all_power()
        if is_stuck:
            self._lab.unplug(node)
        self._site.switch_on()
        self._restore_server()
        if is_stuck:
            self._await_failover(node)
            self._counts["stuck machine"] += 1

    def _await_failover(self, node: str) -> None:
        self._site.wait(lambda: self._site.find_owner() not in {"", node}, RECOVERY_S)

    def _restore_server(self) -> None:
        self._lab.switch_on("core")

    @contextmanager
    def _limit_power_cuts(self, limit: int, cause: str) -> Iterator[None]:
        before = len(self._site.list_power_cuts())
        yield
        cuts = self._site.list_power_cuts()[before:]
        self._require(len(cuts) <= limit, f"{cause} has powered off {', '.join(cuts)}")

    def _read_version(self) -> int:
        return int(
            re.search(r'config_version="(\d+)"', self._site.run("vapp1", "cat /etc/cluster/cluster.conf"))[1]
        )

    def _list_unit_nodes(self) -> list[str]:
        def is_running(group: Path) -> bool:
            with suppress(OSError):
                return (
                    "populated 1"
                    in (group / "machine/system.slice/exclusive.service/cgroup.events").read_text()
                )
            return False

        return [node for node, group in self._groups.items() if is_running(group)]

    @cached_property
    def _groups(self) -> dict[str, Path]:
        root, rack = f"/proc/{find_init_pid(self._lab.site.core)}/root", self._lab.site.lab.rack
        return {node: Path(f"{root}{container.get_control_group(rack, node)}") for node in self._site.nodes}

    @staticmethod
    def _require(is_true: bool, text: str) -> None:
        if not is_true:
            raise Violation(text)


def run_diskless_rounds(
    trial: DisklessTrial, rounds: int, deadline: float, interrupt: threading.Event
) -> None:
    """Run rounds until the deadline. Raises Violation."""
    trial.prepare()
    with trial.watch_unit():
        for _ in range(rounds):
            trial.run_round()
            if time.monotonic() > deadline or interrupt.is_set():
                return
