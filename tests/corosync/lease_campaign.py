"""Broken and flapping links between three real nodes that are fenced by watchdog leases, with the default timers.

As root: python -m tests.corosync.lease_campaign [--runs N] [--jobs N] [FAULT...]

Each node has a service of its own. The torture test's judge watches their servers: a node whose links all work must be
neither reset nor interrupted, no server may run twice, and all must run again.
"""

import argparse
import re
import signal
import socket
import sys
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from random import Random
from threading import Event
from typing import NamedTuple

from msgspec import json
from tests.torture import lease_faults
from tests.torture.hosts.trial import RETIRED, ROAMER, HostWorkload
from tests.torture.judge import Event as JournalEvent
from tests.torture.judge import Judge, Violation
from tests.torture.seeds import Kind, boot_trial
from tests.torture.trial import POLL_S, Interrupted, Trial
from tests.torture.workload import MARKER, Variant

from standfast.errors import StandfastError
from standfast.fencing.keepalive_rule import RENEWAL_MS, Enforce
from standfast.lab.client_protocol import DaemonAction
from standfast.node.fencing import watcher

NODES = ("vapp1", "vapp2", "vapp3")
FAULTS = {
    "1-2": "the link between vapp1 and vapp2 is broken",
    "1-3": "the link between vapp1 and vapp3 is broken",
    "2-3": "the link between vapp2 and vapp3 is broken",
    "cable": "all links of one node flap together",
    "path": "the link between two nodes flaps",
}
ANSWER_S_MAX = 5.0


class Outcome(NamedTuple):
    """What one run did. `unrenewed_s` is the greatest age of a lease on a node whose links all worked."""

    faulty: tuple[str, ...]
    reset: tuple[str, ...]
    unrenewed_s: float
    lease_s: float

    def __str__(self) -> str:
        return (
            f"faulty: {' '.join(self.faulty)}; reset: {' '.join(self.reset) or 'none'};"
            f" oldest lease of a healthy node: {self.unrenewed_s:.1f} s of {self.lease_s:.1f} s"
        )


class LinkTrial(Trial):
    """A cluster in which each node has a service that returns to it."""

    def __init__(self, **arguments) -> None:
        super().__init__(**arguments)
        self.judge = Judge(lambda _server, _node: "")  # no operator forbids a launch
        self._handled_exits: set[str] = set()  # lines of the lab's log

    def observe(self) -> None:
        """Also restart the daemon of a node that has withdrawn, as systemd does."""
        super().observe()
        for node in self.causes.lost:
            self._restart_exited_daemon(node)

    def check_interruption(self, event: JournalEvent) -> None:
        """A server may be stopped on another node than its own, because it fails back."""
        if event.server.partition("-")[2] not in set(self.names) - {event.node} and event.kind == "exit":
            self.causes.check_interruption(event.server, event.node, ())

    def await_recovery(self) -> None:
        """Repair the links, and wait until every node is a member and runs its own servers."""
        self.nodes.restore_links()
        self.await_absence("no recovery", self._describe_unrecovered)

    def _describe_unrecovered(self) -> str:
        running = self.list_running()
        for node in self.names:
            status = self.nodes.read_status(node)
            if not (
                status and status.services and all(peer.manager and not peer.victim for peer in status.nodes)
            ):
                return f"{node} does not see all nodes as members"
            if not running.get(f"script-{node}") == running.get(f"process-{node}") == node:
                return f"the service of {node} does not run there"
        return ", ".join(
            f"{server} does not run"
            for server in {f"{MARKER}{self.expected.acknowledged}", ROAMER, RETIRED} - running.keys()
        )

    def _restart_exited_daemon(self, node: str) -> None:
        log = self.nodes.lab.place.log(node).read_text(errors="replace")
        for exit_line in re.findall(r"(?m)^.* lab: the daemon \(pid.*", log.rpartition(" is booting, ")[2]):
            if exit_line not in self._handled_exits:
                self._handled_exits.add(exit_line)
                self.log(f"restart the daemon of {node}")
                with suppress(StandfastError):  # the lab goes on trying while the node waits for a link
                    self.nodes.lab.operate_daemon(node, DaemonAction.START)


def open_cluster(
    seed: int, interrupt: Event, echo: Callable[[str], None]
) -> AbstractContextManager[LinkTrial]:
    """Boot three nodes, and enable watchdog fencing. After a Violation, the logs are kept below /tmp."""
    variant = Variant(nodes=NODES, systemd=False, storage_fencing=False, watchdogs=True)
    kind = Kind(HostWorkload, LinkTrial, LinkTrial.await_recovery, None, None)
    return boot_trial(variant, kind, seed, counts=Counter(), interrupt=interrupt, echo=echo)


def run_fault(trial: LinkTrial, fault: str, number: int) -> Outcome:
    """Apply one of FAULTS to a healthy cluster, and let it recover; raises Violation.

    `number` chooses the node or the link that flaps, and the rhythm.
    """
    if fault in ("cable", "path"):
        faulty = (NODES * 2)[number % len(NODES) :][: 1 if fault == "cable" else 2]
    else:
        faulty = tuple(f"vapp{digit}" for digit in fault.split("-"))
    trial.log(f"run {number}: {FAULTS[fault]}")
    trial.causes.begin_round(time.monotonic())
    boot_ids = trial.boot_ids
    with _sample_leases(trial, set(NODES) - set(faulty)) as ages_ms:
        if fault in ("cable", "path"):
            lease_faults.flap_links(trial, Random(f"{fault}/{number}"), *faulty)
        else:
            lease_faults.break_link(trial, *faulty)
        trial.await_recovery()
        # A lease that has expired by now would reset its node only later.
        trial.await_absence("no recovery", lambda: "a lease is not renewed" * (ages_ms[-1] > 2 * RENEWAL_MS))
    reset = tuple(node for node in NODES if trial.boot_ids.get(node) != boot_ids[node])
    return Outcome(faulty, reset, max(ages_ms) / 1000, trial.nodes.read_lease_plan(NODES[0]).lease_ms / 1000)


@contextmanager
def _sample_leases(trial: Trial, nodes: Collection[str]) -> Iterator[list[int]]:
    """Yield a list to which the age of the oldest lease of these nodes is added several times a second."""
    ages_ms: list[int] = []
    is_over = Event()

    def sample() -> None:
        while not is_over.wait(POLL_S):
            with suppress(OSError):  # a reset is the judge's business
                ages_ms.append(max(_read_lease_age_ms(trial, node) for node in nodes))

    with ThreadPoolExecutor(1) as executor:
        sampling = executor.submit(sample)
        try:
            yield ages_ms
        finally:
            is_over.set()
            trial.log(
                f"oldest lease of {' and '.join(sorted(nodes))}: {max(ages_ms, default=0) / 1000:.1f} s"
            )
    sampling.result()


def _read_lease_age_ms(trial: Trial, node: str) -> int:
    """Ask the node's watcher with an empty order, which changes nothing and is no keepalive. Raises OSError."""
    run_directory = trial.nodes.lab.place.control_socket(node).parent
    address = trial.workload.directory / "watcher-answers"  # the node sees this path too
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as connection:
        address.unlink(missing_ok=True)
        connection.bind(str(address))
        connection.settimeout(ANSWER_S_MAX)
        connection.sendto(json.encode(Enforce()), str(next(run_directory.glob("wd-*"), Path("/nonexistent"))))
        state = watcher.decode_state(connection.recv(watcher.MESSAGE_BYTES_MAX))
    return max(state.checked_ms - known.proven_ms for known in state.plans)


class Campaign:
    """Hands out the runs to the jobs. A job keeps its cluster until a run fails."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.interrupt = Event()
        self.outcomes: dict[str, list[Outcome]] = {fault: [] for fault in options.faults}
        self.violations: list[str] = []
        self._options = options
        numbers = range(options.first, options.first + options.runs)
        self._runs = iter([(fault, number) for number in numbers for fault in options.faults])

    def run_job(self) -> None:
        with suppress(Interrupted):
            while run := next(self._runs, None):
                try:
                    with open_cluster(run[1], self.interrupt, self._echo) as trial:
                        while run:
                            outcome = run_fault(trial, *run)
                            self.outcomes[run[0]].append(outcome)
                            print(f"{time.strftime('%T')} {run[0]}, run {run[1]}: {outcome}", flush=True)
                            run = next(self._runs, None)
                except Violation as violation:
                    self.violations.append(f"{run[0]}, run {run[1]}: FAILED: {violation}")
                    print(self.violations[-1], *violation.__notes__, sep="\n", flush=True)

    def _echo(self, line: str) -> None:
        if self._options.verbose:
            print(line, flush=True)


def main() -> int:
    """Return 0, or 1 after a violation, or 130 if the campaign was interrupted."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    faults = "; ".join(f"{name}: {text}" for name, text in FAULTS.items())
    parser.add_argument("faults", nargs="*", default=list(FAULTS), metavar="FAULT", help=f"{faults} (all)")
    parser.add_argument("--runs", type=int, default=10, help="runs of each fault (10)")
    parser.add_argument(
        "--first", type=int, default=1, help="the number of the first run, which is its seed (1)"
    )
    parser.add_argument("--jobs", type=int, default=1, help="clusters that run side by side (1)")
    parser.add_argument("--verbose", action="store_true", help="print the sequence as it happens")
    options = parser.parse_args()
    for fault in set(options.faults) - FAULTS.keys():
        parser.error(f'unknown fault "{fault}"; choose from {", ".join(FAULTS)}')
    campaign = Campaign(options)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: campaign.interrupt.set())
    with ThreadPoolExecutor(options.jobs) as executor:
        for job in [executor.submit(campaign.run_job) for _ in range(options.jobs)]:
            job.result()
    for fault, outcomes in campaign.outcomes.items():
        oldest_s = max((outcome.unrenewed_s for outcome in outcomes), default=0)
        print(f"{fault}: {len(outcomes)} runs passed; oldest lease of a healthy node: {oldest_s:.1f} s")
    print(*campaign.violations, f"{len(campaign.violations)} violations", sep="\n")
    if campaign.violations:
        return 1
    return 130 if campaign.interrupt.is_set() else 0


if __name__ == "__main__":
    sys.exit(main())
