"""Runs one column of the failure table, and acts as its administrator.

A cell has two phases, and each ends as soon as its result is known:

1. The failure lasts until another node serves the client, or the same node has served it for the setup's `reaction_s`.
   If the client is still not served after the failure's `patience_s`, the administrator follows the status.
2. The failure is repaired, and the cluster must become healthy. The administrator follows any advice that persists.
"""

import shlex
import subprocess
import threading
import time
import traceback
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from msgspec.structs import replace
from tests.corosync.booted import BootedMachine
from tests.scorecard.failure_events import PATIENCE_S, Failure
from tests.scorecard.failure_lab import Advice, FailureLab, FailureManager, open_failure_lab
from tests.scorecard.failure_results import Cell, Outcome, Recovery
from tests.scorecard.failure_setups import Setup, Storage
from tests.scorecard.trial import POLL_S, RESET_S_MAX, poll

REMEDY_S_MAX = 30  # for its command, and again for its effect
ADVICE_S = 20  # after a repair, advice that lasts less is about work that the cluster does by itself
CALM_S = 3  # the client must be served for this long before a phase ends
FAILBACK_S = 5
SAMPLE_S = 0.1
LAB_ERRORS = (AssertionError, OSError, subprocess.SubprocessError)


class FailureTrial(ExitStack):
    """Runs failures on one cluster, which is replaced unless it is healthy after the repair."""

    def __init__(self, manager: FailureManager, setup: Setup) -> None:
        super().__init__()
        self._manager, self._setup = manager, setup
        self._lab: FailureLab | None = None

    def prepare(self) -> FailureLab:
        """Return a healthy cluster that remembers no failure, and build one if necessary."""
        lab, self._lab = self._lab, None
        if lab is not None:
            with suppress(*LAB_ERRORS):
                self._manager.forget_failures(lab)
                lab.wait_until_healthy(PATIENCE_S)
                self._lab = lab
                return lab
        self.close()
        _print_progress("building a lab")
        lab = self.enter_context(open_failure_lab(self._manager, self._setup))
        self.callback(setattr, self, "_lab", None)
        try:
            _print_progress("creating the service")
            self._manager.create_services(lab)
            _print_progress("waiting for a healthy cluster")
            lab.wait_until_healthy(2 * RESET_S_MAX)
        except AssertionError as error:
            error.add_note(lab.read_logs())
            raise
        _wait_until_settled(lab)
        _print_progress("the lab is ready")
        self._lab = lab
        return lab

    def run_failure(self, failure: Failure, log: Path) -> Cell:
        """Return a cell, even if the lab breaks, and save the cluster's logs."""
        began_s, notes = time.monotonic(), list[str]()
        lab, outcome, reason = None, None, ""
        try:
            lab = self.prepare()
            if self._setup.arrange:
                lab.run_script(lab.list_holders()[0], self._setup.arrange)
                lab.wait_until_healthy(RESET_S_MAX)
            outcome = _Measurement(lab, self._manager, failure, notes).run()
        except LAB_ERRORS as error:
            reason = f"{type(error).__name__}: {error}".splitlines()[0]
            notes.append(traceback.format_exc())
        if lab is not None:
            with suppress(*LAB_ERRORS):
                notes.append(lab.read_logs())
        log.write_text("\n".join(notes))
        if outcome is None or not outcome.is_restored or outcome.ran_twice:
            self._lab = None
        return Cell(
            setup=self._setup.name,
            manager=self._manager.name,
            failure=failure.name,
            outcome=outcome,
            error=reason,
            took_s=round(time.monotonic() - began_s),
        )


class _Measurement:
    """One failure on a healthy cluster. `notes` receives what the administrator has read and done."""

    def __init__(self, lab: FailureLab, manager: FailureManager, failure: Failure, notes: list[str]) -> None:
        self._lab, self._manager, self._failure, self._notes = lab, manager, failure, notes
        holders = lab.list_holders()
        assert len(holders) == 1, f"{len(holders)} nodes have the virtual IP before the failure"
        lab.owner = holders[0]
        self._victim = lab.spare if failure.hits_standby else lab.owner

    def run(self) -> Outcome:
        lab = self._lab
        lab.begin_event(self._failure.name)
        lab.fenced.clear()
        began_s = time.monotonic()
        with _watch_for_two_instances(lab) as ran_twice:
            with self._failure.inject(lab, self._victim, self._manager.daemon):
                self._note("the failure has begun")
                outcome = self._observe_failure(began_s)
                self._note("the repair begins")
                repaired_s = time.monotonic()
            is_restored, remedies = self._observe_repair()
        is_served = lab.client.is_served(repaired_s)
        return replace(
            outcome,
            recovery=outcome.recovery if is_served else Recovery.NEVER,
            later_outage_s=round(lab.client.measure_outage_s(repaired_s), 1),
            has_moved=outcome.has_moved or (self._failure.hits_standby and lab.list_holders() != [lab.owner]),
            fenced=tuple("active node" if name == lab.owner.name else "standby" for name in lab.fenced),
            later_remedies=remedies,
            lost_writes=lab.client.lost_writes,
            ran_twice=ran_twice.is_set(),
            is_restored=is_restored,
        )

    def _observe_failure(self, began_s: float) -> Outcome:
        lab, failure, injected_s = self._lab, self._failure, time.monotonic()
        lasts_s = lab.setup.reaction_s if failure.lasts_s is None else failure.lasts_s
        is_survivable = failure.is_survivable(lab.setup)

        def is_decided() -> bool:
            has_lasted = time.monotonic() > injected_s + lasts_s
            if not is_survivable:
                return has_lasted
            return self._is_calm(injected_s) and (has_lasted or self._has_failed_over())

        poll(is_decided, lab.setup.reaction_s + failure.patience_s)
        recovery = Recovery.UNAIDED if lab.client.is_served(injected_s) else Recovery.REPAIR
        advice, remedies = self._read_advice(), list[str]()
        if recovery is Recovery.REPAIR and is_survivable and any(item.command for item in advice):
            remedies.append(self._follow(next(item for item in advice if item.command)))
            poll(lambda: self._is_calm(injected_s), REMEDY_S_MAX)
            if lab.client.is_served(injected_s):
                recovery = Recovery.REMEDY
        return Outcome(
            recovery=recovery,
            outage_s=round(lab.client.measure_outage_s(began_s), 1),
            has_moved=self._has_failed_over(),
            problems=tuple(item.text for item in advice),
            remedies=tuple(remedies),
            had_two_holders=len(lab.list_holders()) > 1,
        )

    def _observe_repair(self) -> tuple[bool, tuple[str, ...]]:
        """Return whether the cluster has become healthy, and the commands that this needed."""
        lab, repaired_s = self._lab, time.monotonic()
        deadline_s = repaired_s + RESET_S_MAX
        first_seen_s: dict[str, float] = {}
        remedies: list[str] = []
        while (now_s := time.monotonic()) < deadline_s:
            for node in lab.nodes:
                if node not in lab.powered or not node.is_on:
                    lab.power_off(node)  # waits for a fencing in progress
                    lab.power_on(node)
            if self._is_restored(repaired_s):
                _wait_until_settled(lab)
                if self._is_restored(repaired_s):
                    return True, tuple(remedies)
            advice = [item for item in self._read_advice() if item.command and item.command not in remedies]
            first_seen_s = {item.command: first_seen_s.get(item.command, now_s) for item in advice}
            if advice and now_s > max(first_seen_s[advice[0].command], lab.booted_s) + ADVICE_S:
                remedies.append(self._follow(advice[0]))
                deadline_s = max(deadline_s, time.monotonic() + REMEDY_S_MAX)
            time.sleep(POLL_S)
        return False, tuple(remedies)

    def _is_restored(self, repaired_s: float) -> bool:
        lab = self._lab
        return self._is_calm(repaired_s) and len(lab.list_holders()) == 1 and self._manager.is_healthy(lab)

    def _is_calm(self, since_s: float) -> bool:
        client, now_s = self._lab.client, time.monotonic()
        return (
            client.is_served(max(since_s, now_s - CALM_S)) and now_s > max(since_s, client.failed_s) + CALM_S
        )

    def _has_failed_over(self) -> bool:
        """A standby may take the address while it is cut off, which moves no client."""
        holders = self._lab.list_holders()
        if self._failure.hits_standby:
            return self._lab.owner not in holders
        return any(node is not self._lab.owner for node in holders)

    def _find_console(self) -> BootedMachine:
        """Return the node on which the administrator works."""
        others = (node for node in self._lab.nodes if node is not self._victim and node in self._lab.powered)
        return next(others, self._victim)

    def _read_advice(self) -> list[Advice]:
        return self._manager.read_advice(self._find_console())

    def _follow(self, advice: Advice) -> str:
        """Run the command, and return it. A node is powered off before its fencing is confirmed."""
        words = shlex.split(advice.command)
        if words[1:3] == ["fence", "confirm"]:
            self._lab.power_off(self._lab.get_node(words[3]))
        if words[1:3] in (["fence", "confirm"], ["fence", "node"]) or "--force" in words:
            words.append("--yes")
        if words[1:] == ["directory", "set-aside"]:  # it only lists them
            drop = "grep -o '^vapp[^ ]*' | xargs -I ID standfast directory set-aside ID --drop"
            words = ["sh", "-c", f"{advice.command} | {drop}"]
        node = self._lab.get_node(advice.node) if advice.node else self._find_console()
        with suppress(subprocess.TimeoutExpired):
            result = node.run("timeout", str(REMEDY_S_MAX), *words, timeout_s=REMEDY_S_MAX + 5)
            self._note(
                f"{advice.text}\n$ {advice.command}  # exit {result.returncode}\n{result.stdout}{result.stderr}"
            )
        return advice.command

    def _note(self, text: str) -> None:
        self._notes.append(f"{time.strftime('%T')} {text}")


def _wait_until_settled(lab: FailureLab) -> None:
    """Leave time for a failback, which no status announces, and for the first probes of a node that has booted."""
    time.sleep(max(FAILBACK_S, lab.booted_s + lab.setup.settle_s - time.monotonic()))


def _print_progress(text: str) -> None:
    print(time.strftime("%T"), text, flush=True)


@contextmanager
def _watch_for_two_instances(lab: FailureLab) -> Iterator[threading.Event]:
    """Yield an event that is set if two powered machines have parts of a service that requires fencing."""
    ran_twice, stop = threading.Event(), threading.Event()

    def has_two_instances() -> bool:
        return len({*lab.list_mounters(), *lab.list_holders()}) > 1

    def watch() -> None:
        while lab.setup.storage is Storage.SHARED and not stop.wait(SAMPLE_S):
            if has_two_instances() and has_two_instances():  # the machines are not read at the same instant
                ran_twice.set()

    with ThreadPoolExecutor(1) as thread:
        watching = thread.submit(watch)
        try:
            yield ran_twice
        finally:
            stop.set()
            watching.result()
