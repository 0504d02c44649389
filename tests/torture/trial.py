"""One cluster under torture: runs an operator's commands in the background while the judge follows the journal."""

import subprocess
import time
from collections import Counter
from collections.abc import Callable, Collection
from concurrent.futures import Executor, Future
from contextlib import suppress
from pathlib import Path
from threading import Event
from typing import NamedTuple

from tests.torture.expectations import DISABLED, DRAINED, FROZEN, Decision, Expectations
from tests.torture.judge import Event as JournalEvent
from tests.torture.judge import Judge, Violation
from tests.torture.nodes import Nodes
from tests.torture.site.judge import PowerJudge
from tests.torture.workload import MARKER, Workload

from standfast.devtools.simulation.config.structural_edits import Services
from standfast.errors import StandfastError
from standfast.lab.client_protocol import DaemonAction
from standfast.wire.control.protocol import Status
from standfast.wire.health import Check

POLL_S = 0.25
STATUS_INTERVAL_S = 2
FENCING_KINDS = ("fence", "revoke")  # these lines name the victim, and then the node that fences it
RECOVERY_TIMEOUT_S = 180  # ample for a heavily loaded machine; longer than any command's timeout
COMMANDS = {  # by flag and permanence: the commands that clear it and set it
    (DISABLED, False): ("clusvcadm -e", "clusvcadm -d"),
    (DISABLED, True): ("standfast service enable", "standfast service disable"),
    (FROZEN, False): ("clusvcadm -U", "clusvcadm -Z"),
    (FROZEN, True): ("standfast service unfreeze", "standfast service freeze"),
    (DRAINED, True): ("standfast node unstandby", "standfast node standby"),
}


class Interrupted(Exception):
    """The user has ended the run."""


class Transcript:
    """The operations, their results, and the servers' reactions."""

    def __init__(self, echo: Callable[[str], None]) -> None:
        self.lines: list[str] = []
        self._echo = echo

    def add_line(self, text: str, time_s: float | None = None) -> None:
        time_s = time_s or time.time()
        line = f"{time.strftime('%T', time.localtime(time_s))}.{int(time_s % 1 * 1000):03} {text}"
        self.lines.append(line)
        self._echo(line)


class Command(NamedTuple):
    text: str
    result: Future[subprocess.CompletedProcess[str]]
    on_success: Callable[[], None]


class Injection(NamedTuple):
    """A fault or a command, and the node or server that it was applied to."""

    time_s: float
    action: str
    subject: str


class Trial:
    def __init__(
        self,
        *,
        nodes: Nodes,
        workload: Workload,
        services: Services,
        transcript: Transcript,
        counts: Counter[str],
        executor: Executor,
        interrupt: Event,
    ) -> None:
        self.nodes = nodes
        self.names = workload.variant.nodes
        self.workload = workload
        self.expected = Expectations(services, workload.variant.first_version)
        self.judge = Judge(self.expected.find_prohibition)
        self.power = PowerJudge()
        self.clean_exits: set[tuple[str, str]] = set()  # server and node
        self.log = transcript.add_line
        self.pending: dict[str, Command] = {}  # by subject: one command each, so that their order is known
        self.stopped: set[str] = set()  # nodes that were told to leave
        self.is_idle = False  # nothing has happened since the last recovery
        self.crashed: set[str] = set()  # servers, since the last recovery
        self.boot_ids: dict[str, str] = {}  # of the nodes that are on, and neither stopped nor fenced
        self.injections: list[Injection] = []
        self.causes = nodes.causes
        self.parts: Collection[str] = ()  # of the rounds, or the faults of impaired nodes; all if it is empty
        self.impaired = ""  # the node that the operator avoids
        self.timers: list[tuple[float, Callable[[], None]]] = []  # each is called once, at its monotonic time
        self.counts = counts
        self._statuses: dict[str, Future[Status | None]] = {}
        self._statuses_due_s = 0.0
        self._executor = executor
        self._interrupt = interrupt

    def observe(self) -> None:
        """Judge new journal lines and collect finished commands; raises Violation or Interrupted.

        The order matters: a line is judged by decisions that were acknowledged before it and still held after it.
        """
        if self._interrupt.is_set():
            raise Interrupted
        finished = [subject for subject, command in self.pending.items() if command.result.done()]
        for node in self.nodes.collect_resets():
            self.workload.record_event("reset", node)
        events = self.workload.read_events()
        absent = self.stopped | self.judge.revoked | {one.node for one in events if one.kind == "revoke"}
        self.boot_ids = {
            node: boot
            for node in self.names
            if node not in absent and (boot := self.nodes.read_boot_id(node))
        }
        self.expected.expire_decisions(self.boot_ids)
        self.causes.note_partition()
        for event in events:
            if event.kind not in self.judge.QUIET_KINDS:
                by = "by " * (event.kind in FENCING_KINDS)
                self.log(f"      {event.node}: {event.kind} {by}{event.server}", float(event.time))
                self.counts[event.kind] += 1
            if event.kind == "crash":
                self.crashed.add(event.server)
            elif event.kind == "exit":
                self.clean_exits.add((event.server, event.node))
            self.power.check_event(event)
            if event.kind in FENCING_KINDS:
                self.check_fencing(event.node, event.server)
            elif event.kind == "reset":
                self._check_reset(event.node)
            else:
                self.check_interruption(event)
            self.judge.check_event(event)
        for subject in finished:
            self._finish_command(self.pending.pop(subject))
        if time.monotonic() > self._statuses_due_s:
            self._check_warnings()
        while self.timers and time.monotonic() > self.timers[0][0]:
            self.timers.pop(0)[1]()

    def check_fencing(self, victim: str, fencer: str) -> None:
        self.causes.check_fencing(victim, fencer)

    def _check_reset(self, node: str) -> None:
        """Raise Violation for a reset without a cause. Any other may be the cause that `standfast report` names."""
        self.note_injection("reset", node)
        if self.workload.variant.watchdogs:
            self.causes.check_reset(node)
        else:
            self.check_fencing(node, "its watchdog")

    def check_interruption(self, event: JournalEvent) -> None:
        """Raise Violation if this line, which the judge has not seen yet, shows an interruption without a cause."""
        if event.kind == "exit" and not (event.server.startswith(MARKER) or self.causes.has_ended_standby):
            failed = self.crashed | {server for server, _ in self.judge.unfinished_starts}
            affected = self.expected.list_affected_servers(self.causes.services, failed)
            self.causes.check_interruption(event.server, event.node, affected)

    def allow_lasting_warnings(self) -> None:
        """Excuse the warnings whose causes this workload keeps from one round to the next."""

    def _check_warnings(self) -> None:
        """Judge the statuses that have arrived, and ask for new ones in the background, because a node may hang."""
        self._statuses_due_s = time.monotonic() + STATUS_INTERVAL_S
        self.allow_lasting_warnings()
        if not self.workload.variant.hosts:  # the nodes use the disk of this machine
            self.causes.allow_warnings((Check.DISK_SLOW, Check.DISK_SPACE), self.names)
        if self.workload.variant.quorum_disk:
            self.causes.allow_warnings((Check.QUORUM_DEVICE,), self.causes.lost)
        if self.workload.variant.watchdogs:  # an expired lease is reported as a storage problem
            self.causes.allow_warnings((Check.STORAGE,), list(filter(self.causes.may_lose_lease, self.names)))
        for node in self.names:
            request = self._statuses.get(node)
            if request is None or request.done():
                status = request and request.result()
                for warning in status.health if status else ():
                    self.causes.check_warning(warning, time.monotonic())
                self._statuses[node] = self._executor.submit(self.nodes.read_status, node)

    def await_absence(
        self, violation: str, find: Callable[[], str], within_s: float = RECOVERY_TIMEOUT_S
    ) -> None:
        """Keep judging until `find` describes no more problem; raises Violation."""
        deadline = time.monotonic() + within_s
        self.observe()
        while problem := find():
            if time.monotonic() > deadline:
                raise Violation(f"{violation}: after {within_s} s, {problem}")
            self.watch(1)

    def await_answers(self) -> None:
        self.await_absence("no answer", lambda: ", ".join(one.text for one in self.pending.values()))

    def watch(self, seconds: float, until: Callable[[], object] = lambda: False) -> None:
        """Keep judging for this long, or until the condition holds."""
        end = time.monotonic() + seconds
        self.observe()
        while not until() and (remaining := end - time.monotonic()) > 0:
            self._interrupt.wait(min(POLL_S, remaining))
            self.observe()

    def list_running(self) -> dict[str, str]:
        """Return the node of each server that has written during the last second."""
        since_s = time.time() - 1
        return {one.server: one.node for one in self.judge.last_writes.values() if float(one.time) > since_s}

    def list_members(self) -> list[str]:
        """Return the nodes that are on and run a daemon."""
        return [node for node in self.boot_ids if self.nodes.find_daemon(node)]

    def note_injection(self, action: str, subject: str) -> None:
        self.injections.append(Injection(time.time(), action, subject))

    def start_command(
        self, subject: str, node: str, text: str, on_success: Callable[[], None] = lambda: None
    ) -> None:
        """Run a command in the background, unless one about the same subject is still running."""
        if subject not in self.pending:
            self.log(f"{node}# {text}")
            self.note_injection(text, node)
            self.causes.note_command(node, text)
            result = self._executor.submit(self.nodes.run_command, node, *text.split())
            self.pending[subject] = Command(f"{node}# {text}", result, on_success)

    def _finish_command(self, command: Command) -> None:
        try:
            result = command.result.result()
        except (OSError, StandfastError, subprocess.TimeoutExpired) as error:
            self.log(f"   {command.text} -> no answer: {error}")
            return
        output = " ".join((result.stdout + result.stderr).split())
        self.log(
            f"   {command.text} -> exit {result.returncode}: {output[-300 if result.returncode else -80 :]}"
        )
        assert result.returncode != 127, output  # a missing program must not pass for a refusal
        if result.returncode == 0 and "may not hold" not in output:
            self.counts["acknowledged"] += 1
            self.causes.note_success(command.text.partition("# ")[2])
            command.on_success()

    def set_flag(self, node: str, flag: str, subject: str, *, value: bool, permanent: bool) -> None:
        """Disable, freeze or drain, or undo that; the decision binds once it is acknowledged."""
        if subject in self.pending:
            return
        decision = Decision(permanent=permanent, forbids_launch=self.is_idle or flag == DISABLED)
        self.expected.decisions[flag, subject] = decision
        boot_id = self.boot_ids.get(node, "")

        def acknowledge() -> None:
            decision.value, decision.witnesses = value, {node: boot_id}

        command = f"{COMMANDS[flag, permanent][value]} {subject}{' --yes' if flag == DRAINED else ''}"
        self.start_command(subject, node, command, acknowledge)

    def update_services(self, node: str, services: Services, description: str) -> None:
        if "configuration" in self.pending:
            return
        version = max(self.expected.versions) + 1
        self.expected.versions[version] = services
        path = self.workload.write_configuration(version, services, self.nodes.power)

        def acknowledge() -> None:
            self.expected.acknowledged = version
            self.counts["update"] += 1

        self.log(f"version {version}: {description}; {self.workload.describe_services(services)}")
        self.start_command("configuration", node, f"ccs_tool update {path}", acknowledge)

    def keep_evidence(self, directory: Path) -> None:
        """Save the files that are specific to this kind of trial."""

    def switch_power(self, node: str, action: str) -> None:
        self.log(f"power {action} {node}")
        self.note_injection(f"power {action}", node)
        self.nodes.switch_power(node, action)

    def start_node(self, node: str) -> None:
        """Switch the node on, or start its daemon, if that is needed."""
        if not self.nodes.switch_power(node, "status"):
            self.switch_power(node, "on")
        elif self.workload.variant.hosts:  # only the lab starts the daemon that can be impaired
            if node in self.causes.lost and not self.nodes.find_daemon(node):
                with suppress(StandfastError):  # it is already starting
                    self.nodes.lab.operate_daemon(node, DaemonAction.START)
        elif f"daemon {node}" not in self.pending and not self.nodes.find_daemon(node):
            self.workload.record_event("new-daemon", node)
            self.start_command(f"daemon {node}", node, "standfast node start --no-wait")
