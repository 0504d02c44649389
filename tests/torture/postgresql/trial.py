"""A cluster with replicated PostgreSQL under torture, and the end of its rounds.

The daemons' status tells the operator what to do and when to wait. Only the client's journal makes a round pass.
"""

import shutil
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from subprocess import TimeoutExpired

from tests.torture.judge import Violation
from tests.torture.postgresql.judge import DatabaseJudge
from tests.torture.postgresql.workload import ADDRESS, HOME, Settings
from tests.torture.recovery import NODE_RETRY_S, RECOVERY_TIMEOUT_S
from tests.torture.trial import Trial

from standfast.errors import StandfastError
from standfast.lab.layout import CORE
from standfast.wire.control import Status
from standfast.wire.replicas import FailoverRisk, ReplicaStatus

CLIENT = Path(__file__).with_name("client.py")


class DatabaseTrial(Trial):
    def __init__(self, **arguments) -> None:
        super().__init__(**arguments)
        self.judge = DatabaseJudge(self._count_new_primary)
        self.lab = self.nodes.lab
        self.is_planned = False  # an operator's command of this round may move the primary
        self.may_diverge = False  # a replication record was deleted in this round
        self._blocked: set[str] = set()  # nodes with a firewall rule against replication

    def _count_new_primary(self, old: str, new: str) -> None:
        kind = "switchover" if self.is_planned else "failover"
        self.log(f"      client: {kind} from {old} to {new}")
        self.counts[kind] += 1
        self.counts[f"{kind} on {len(self.names)} nodes"] += 1

    def run_shell(self, node: str, script: str) -> None:
        """Run a command that injects or ends a fault. It has no effect on a node that is off or hangs."""
        with suppress(OSError, StandfastError, TimeoutExpired):
            result = self.nodes.run_command(node, "sh", "-c", script)
            self.log(f"{node}# {script} -> exit {result.returncode} {result.stderr.strip()}")
            assert result.returncode != 127, result

    def start_node(self, node: str) -> None:
        """Leave a node alone while it boots, because it starts its daemon by itself."""
        booted_at = self.locate_file(node, Path("/boot_id")).stat().st_mtime
        if time.time() > booted_at + NODE_RETRY_S or not self.nodes.switch_power(node, "status"):
            super().start_node(node)

    def block_replication(self, node: str) -> None:
        """Drop the traffic from other servers to a standby, while cluster messages still pass."""
        self._blocked.add(node)
        chain = "add chain inet torture in { type filter hook input priority 0; }"
        self.run_shell(
            node, f"nft 'add table inet torture; {chain}; add rule inet torture in tcp sport 5432 drop'"
        )

    def restore_replication(self) -> None:
        while self._blocked:
            self.run_shell(self._blocked.pop(), "nft 'add table inet torture; delete table inet torture'")

    def locate_file(self, node: str, path: Path) -> Path:
        """Return the host's path to a private file of a node."""
        return self.lab.place.get_machine_root(node) / path.relative_to("/")

    def read_replicas(self, node: str) -> ReplicaStatus | None:
        status = self.nodes.read_status(node)
        return status.replicas[0] if status and status.replicas else None

    def await_condition(self, condition: Callable[[], object], violation: str) -> None:
        """Keep judging until the condition holds; raises Violation after the recovery timeout."""
        self.watch(RECOVERY_TIMEOUT_S, until=condition)
        if not condition():
            raise Violation(f"{violation} within {RECOVERY_TIMEOUT_S} s")

    def keep_evidence(self, directory: Path) -> None:
        for node in self.names:
            for file in (HOME / "server.log", HOME / "data.standfast/state.json"):
                with suppress(OSError):
                    shutil.copy(self.locate_file(node, file), directory / f"{node}.{file.name}")
            with suppress(OSError):
                shutil.copytree(
                    self.locate_file(node, Path("/run/standfast/output")), directory / f"{node}.output"
                )


def create_database(trial: DatabaseTrial) -> None:
    """Create the database on the first node, start the client, and wait until every node has a copy."""
    shared, first = trial.workload.directory, trial.names[0]
    for node in trial.names:
        options = () if node == first else ("empty",)
        result = trial.nodes.run_command(node, f"{shared}/create-database", str(HOME), *options)
        assert result.returncode == 0, result
    client = f"{sys.executable} -IS {CLIENT} {shared}/journal {ADDRESS} {' '.join(trial.names)}"
    trial.run_shell(CORE, f"setsid {client} >{shared}/client.log 2>&1 </dev/null &")
    await_recovery(trial)


def await_recovery(trial: DatabaseTrial) -> None:
    """End the faults, and wait until writes succeed and every node has all earlier rows; raises Violation."""
    trial.log("end all faults")
    trial.workload.clear_faults()
    trial.nodes.restore_links()
    for node in trial.names:
        with suppress(StandfastError):  # it is off
            trial.lab.thaw(node)
    trial.restore_replication()
    trial.observe()
    due = len(trial.judge.acknowledged)
    deadline = time.monotonic() + RECOVERY_TIMEOUT_S
    retry_at = time.monotonic()
    problems = []
    while True:
        if time.monotonic() >= retry_at:
            for node in trial.names:
                trial.start_node(node)
            if problems:
                trial.log(f"waiting: {'; '.join(problems)}")
            retry_at = time.monotonic() + NODE_RETRY_S
        trial.watch(1)
        if problems := _attend_cluster(trial):
            due = len(trial.judge.acknowledged)
        elif not (problems := _list_differences(trial, due)):
            break
        if time.monotonic() > deadline:
            raise Violation(f"no recovery within {RECOVERY_TIMEOUT_S} s: {'; '.join(problems)}")
    trial.is_planned = trial.may_diverge = False
    trial.log(f"recovered: primary on {trial.judge.primary}, {len(trial.judge.acknowledged)} rows")


def _list_differences(trial: DatabaseTrial, due: int) -> list[str]:
    """Return what the client has not seen since it had `due` acknowledgements."""
    judge = trial.judge
    return [
        *(
            f"no write succeeds on {host or 'any node'}"
            for host in (ADDRESS, judge.primary)
            if judge.last_acknowledged.get(host, -1) < due
        ),
        *(f"{node} lacks new rows" for node in trial.names if judge.verified.get(node, 0) <= due),
    ]


def _attend_cluster(trial: DatabaseTrial) -> list[str]:
    """Do what the manual leaves to the operator, and return what is still in progress."""
    for node in trial.names:
        status = trial.nodes.read_status(node)
        if not (status and status.services and all(one.online and not one.victim for one in status.nodes)):
            return [f"{node} does not see all nodes as members"]
    if not trial.pending:
        trial.stopped.clear()
    for one in status.nodes:
        if one.drained:
            trial.start_command("drain", node, f"standfast undrain {one.name}")
    if not status.replicas:
        if trial.expected.services is None:
            trial.update_services(node, Settings(trial.workload.variant.replication), "add the database")
        return ["the database is not configured"]
    replicas = status.replicas[0]
    if trial.may_diverge and "have diverged" in replicas.text and "db" not in trial.pending:
        trial.counts["forced promotion"] += 1
        trial.start_command("db", node, f"standfast replica promote db {trial.judge.primary} --force --yes")
    return _list_activities(trial, status, replicas)


def _list_activities(trial: DatabaseTrial, status: Status, replicas: ReplicaStatus) -> list[str]:
    return [
        *(f"no answer to {command.text}" for command in trial.pending.values()),
        *(
            [f"version {status.config_version} is active"]
            * (status.config_version < trial.expected.acknowledged)
        ),
        *([replicas.text] * (replicas.failover is not FailoverRisk.SAFE)),
        *(
            f"the copy on {one.node} is {f'{one.report.state} {one.report.problem}' if one.report else 'not running'}"
            for one in replicas.copies
            if not (one.is_primary or (one.is_synchronous and one.is_eligible))
        ),
        *(
            f"{one.name} is {one.state} ({one.because})"
            for one in status.services
            if one.under_way or one.state != "started"
        ),
    ]
