"""One fault of one node: its beginning and end, the warnings that it must and may raise, and what it excuses."""

import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path
from random import Random

from tests.torture.hosts import faults
from tests.torture.operations import inject_fault
from tests.torture.trial import Trial

from standfast.lab.client_protocol import DiskState
from standfast.lab.disk_server import HANG_S_MAX
from standfast.wire.health import ADVISORY

FAULTS = {  # and the checks of which one must name the node
    "stalled-disk": ("disk-failure",),
    "no-fork": ("agents",),
    "large-packets": ("network", "network-path"),
    "full-disk": ("disk-failure", "disk-space"),
    "killed-monitor": (),
    "no-descriptors": ("agents",),
    "wrong-clock": ("clock",),
    "slow-disk": ("disk-slow", "disk-failure"),
    "damaged-file": ("damaged-file",),
    "blocked-stderr": (),
    "packet-loss": ("network", "network-path"),
    "read-only-disk": ("disk-failure",),
    "no-threads": (),
    "failed-disk": ("disk-failure",),
}
SIDE_EFFECTS = {  # further checks that may name it
    "stalled-disk": ("disk-slow",),
    "no-fork": ("healthcheck",),
    "no-descriptors": ("healthcheck",),
    "no-threads": ("agents", "healthcheck"),
}
FAULT_S_MIN = 20  # longer than the token timeout and the interval of the monitors
REPORT_S = 60
PROGRESS_S = 60
NOT_TCP = "meta l4proto != tcp"  # clients and replication keep working, so an outage is the cluster's doing
YEAR_S = 365 * 86400


class Impairment:
    """`node` has the fault. `absent` is another node that is stopped meanwhile, or ""."""

    def __init__(self, trial: Trial, fault: str) -> None:
        self.fault, self.node, self.absent = fault, "", ""
        # The daemon starts OCF agents itself, and only built-in ones through its fork server.
        has_ocf_agents = trial.workload.variant.clones or trial.workload.variant.commands
        self.blocks_agents = fault in ("no-fork", "no-descriptors") or (
            fault == "no-threads" and has_ocf_agents
        )
        self.blocks_store = fault in ("stalled-disk", "full-disk", "read-only-disk", "failed-disk")
        # Every decision waits for a lost token, and each step of a promotion for a slow disk.
        self.progress_s = PROGRESS_S * (4 if fault in ("packet-loss", "slow-disk") else 1)
        self._trial = trial
        self._undo = ExitStack()
        self._is_reported = not FAULTS[fault]

    @property
    def healthy(self) -> list[str]:
        return [one for one in self._trial.names if one not in (self.node, self.absent)]

    @property
    def is_mild(self) -> bool:
        """Whether every node remains a member that can run agents."""
        may_leave = self.fault in ("stalled-disk", "failed-disk", "damaged-file")
        return not (self.absent or self.blocks_agents or may_leave)

    @contextmanager
    def apply(self, rng: Random) -> Iterator[None]:
        """Keep the fault during the block. Then reset the node if it needs that, and wait for all nodes."""
        trial, node = self._trial, self.node
        if self.absent and not self.blocks_store:
            self._stop_node(self.absent)
        trial.log(f"impair {node}: {self.fault}")
        trial.counts["impairment"] += 1
        is_ambiguous = self.fault == "wrong-clock" and len(self.healthy) == 1
        checks = FAULTS[self.fault] + SIDE_EFFECTS.get(self.fault, ())
        trial.causes.allow_warnings(checks, trial.names if is_ambiguous else (node,))
        boot, began_s = trial.nodes.read_boot_id(node), time.monotonic()
        with self._undo:
            self._undo.enter_context(self._create_fault(rng))
            trial.impaired = node
            if self.absent and self.blocks_store:  # so that no majority can store the new membership
                self.await_report()
                self._stop_node(self.absent)
            yield
            self.await_report()
            trial.watch(began_s + FAULT_S_MIN - time.monotonic())
            self.end()
        # I/O errors leave the file system unusable, and the lab ends a long hang with them.
        has_timed_out = self.fault == "stalled-disk" and time.monotonic() > began_s + HANG_S_MAX
        if self.fault == "failed-disk" or has_timed_out or trial.nodes.read_boot_id(node) != boot:
            trial.switch_power(node, "off")
        trial.await_absence("no recovery", self._start_missing_nodes)

    def end(self) -> None:
        self._trial.log("end the fault")
        self._trial.impaired = ""
        self._trial.timers.clear()
        self._undo.close()

    def allow_fencing(self, *, needs_stop: bool) -> None:
        """Excuse the node's fencing if an operation waits for a stop there, or for its replication record."""
        variant = self._trial.workload.variant
        needs_store = variant.replication and (len(variant.nodes) == 2 or variant.quorum_disk)
        if not self.absent and ((self.blocks_agents and needs_stop) or (self.blocks_store and needs_store)):
            self._trial.causes.blocking.add(self.node)

    def await_report(self) -> None:
        """Wait until every healthy node has warned of the fault, unless the node was fenced; raises Violation."""
        if not self._is_reported:
            self._trial.await_absence("not reported", self._find_omission, REPORT_S)
            self._trial.counts["statement"] += 1
            self._is_reported = True

    def find_remaining_warning(self) -> str:
        """Return a warning that the fault has left, or ""."""
        statuses = filter(None, map(self._trial.nodes.read_status, self._trial.names))
        ignored = (*ADVISORY, "healthcheck")  # the operator of clones leaves uplinks down
        return next((one.line for its in statuses for one in its.health if one.check not in ignored), "")

    def _find_omission(self) -> str:
        for node in self.healthy if self.node in self._trial.boot_ids else ():
            status = self._trial.nodes.read_status(node)
            warnings = status.health if status else ()
            lines = [
                one.line for one in warnings if one.check in FAULTS[self.fault] and self.node in one.line
            ]
            if not lines:
                return f"{node} does not report {self.fault} on {self.node}, but {[one.line for one in warnings]}"
            self._trial.log(f"{node} reports: {lines[0]}")
        return ""

    def _start_missing_nodes(self) -> str:
        """Start the nodes that are off or stopped, and describe one that is not a member yet."""
        for node in self._trial.names:
            self._trial.start_node(node)
        for node in self._trial.names:
            status = self._trial.nodes.read_status(node)
            if not (
                status and status.services and all(one.manager and not one.victim for one in status.nodes)
            ):
                return f"{node} does not see all nodes as members"
        return ""

    def _stop_node(self, node: str) -> None:
        trial = self._trial
        trial.start_command(f"daemon {node}", node, "standfast node stop --yes")
        trial.await_absence(
            "held up",
            lambda: f"{node} has not stopped" if trial.pending or trial.nodes.find_daemon(node) else "",
        )

    def _create_fault(self, rng: Random) -> AbstractContextManager:
        host = faults.Host(
            self._trial.nodes.lab,
            self.node,
            "/var/lib/standfast",
            lambda line: "impairable-daemon" in line or "fork_server" in line,
            self._trial.workload.variant.own_disks["state", self.node],
        )
        return {
            "stalled-disk": faults.break_disk(host),
            "slow-disk": faults.break_disk(host, DiskState.SLOW),
            "full-disk": faults.fill_disk(host),
            "read-only-disk": faults.make_disk_read_only(host),
            "failed-disk": faults.break_disk(host, DiskState.FAILED),
            "blocked-stderr": faults.block_stderr(host),
            "no-fork": faults.forbid_new_tasks(host),
            "no-threads": faults.forbid_new_tasks(host._replace(is_daemon=lambda line: "impairable" in line)),
            "no-descriptors": faults.exhaust_descriptors(host, limit=4),
            "killed-monitor": self._kill_monitor(),
            "packet-loss": faults.drop_packets(
                host, f"{NOT_TCP} numgen random mod 100 < {rng.choice((5, 15))}"
            ),
            "large-packets": faults.drop_packets(host, f"{NOT_TCP} meta length > {rng.choice((1000, 1400))}"),
            "wrong-clock": faults.shift_clock(host, rng.choice((-YEAR_S, -3600, 3600, YEAR_S))),
            "damaged-file": self._damage_file(rng, host),
        }[self.fault]

    @contextmanager
    def _kill_monitor(self) -> Iterator[None]:
        trial = self._trial
        inject_fault(trial, self.node, "killed-monitor")
        pending = trial.workload.directory / f"faults/{self.node}.killed-monitor"
        trial.await_absence("no recovery", lambda: "no monitor has run" if pending.exists() else "")
        yield

    @contextmanager
    def _damage_file(self, rng: Random, host: faults.Host) -> Iterator[None]:
        """Stop the node, flip a bit in one of its state files or truncate it, and start the node again."""
        self._stop_node(host.name)
        init = host.find_processes(lambda line: "machine_init" in line)[0]
        file = Path(f"/proc/{init}/root{host.state_dir}", rng.choice(("store.json", "store.json", "epoch")))
        content = bytearray(file.read_bytes())
        position = rng.randrange(1, len(content) // 2)
        content[position] ^= 1
        file.write_bytes(rng.choice((content, content[:position])))
        self._trial.log(f"damage {file.name} at byte {position}")
        self._trial.await_absence("no recovery", self._start_missing_nodes)
        with host.undo_with(f"rm {host.state_dir}/*.damaged"):
            yield
