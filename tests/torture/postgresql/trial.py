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

from tests.torture.judge import Event, Violation
from tests.torture.postgresql.judge import DatabaseJudge
from tests.torture.postgresql.workload import ADDRESS, HOME, SERVER_LOG, Settings
from tests.torture.recovery import NODE_RETRY_S
from tests.torture.trial import RECOVERY_TIMEOUT_S, Trial

from standfast.errors import StandfastError
from standfast.lab.client_protocol import DiskState
from standfast.lab.layout import CORE
from standfast.wire.control.protocol import Status
from standfast.wire.control.replicas import FailoverRisk, ReplicaStatus

CLIENT = Path(__file__).with_name("client.py")
MISTAKE = "# mistake"  # ends each wrong line in a configuration file


class DatabaseTrial(Trial):
    def __init__(self, **arguments) -> None:
        super().__init__(**arguments)
        self.judge = DatabaseJudge(self._count_new_primary)
        self.lab = self.nodes.lab
        self.is_planned = False  # an operator's command may move the primary, and no fault has followed it
        self.may_diverge = False  # a replication record was deleted in this round
        self.mistaken: set[str] = set()  # nodes whose files were edited wrongly in this round
        self.connections = 40  # the highest max_connections so far
        self.hung: set[str] = set()  # nodes that may not answer a call
        self._blocked: set[str] = set()  # nodes with a firewall rule against replication
        self._stalled: set[str] = set()  # nodes with a hung disk or suspended processes

    def _count_new_primary(self, old: str, new: str) -> None:
        kind = "switchover" if self.is_planned else "failover"
        self.log(f"      client: {kind} from {old} to {new}")
        self.counts[kind] += 1
        self.counts[f"{kind} on {len(self.names)} nodes"] += 1
        self.counts["kept slot"] += len(self.judge.protected)

    def check_interruption(self, event: Event) -> None:
        """The first new primary of a round needs a cause. An edit of the server's files can make further ones fail."""
        if (
            event.kind == "writable"
            and self.judge.spans
            and (event.node, event.server) not in self.judge.spans
        ):
            self.causes.check_interruption("db", self.judge.writable, self.causes.services)
            self.causes.services.add("db")

    def allow_lasting_warnings(self) -> None:
        if self.mistaken:
            self.causes.allow_warnings(("programs",), self.names)

    def record_protected_slots(self) -> ReplicaStatus | None:
        """Bind the cluster to what its primary says about the slots, and return that status.

        While there is no primary to ask, the last statement still holds.
        """
        self.observe()
        node = self.judge.writable
        replicas = None if node in self.hung else self.read_replicas(node)
        if replicas and replicas.primary == node:
            self.workload.record_event("called-protected", node, ",".join(replicas.protected_slots))
        return replicas

    def run_shell(self, node: str, script: str) -> None:
        """Run a command that injects or ends a fault. It has no effect on a node that is off or hangs."""
        with suppress(OSError, StandfastError, TimeoutExpired):
            result = self.nodes.run_command(node, "sh", "-c", script)
            self.log(f"{node}# {script} -> exit {result.returncode} {result.stderr.strip()}")
            assert result.returncode != 127, result

    def reload_server(self, node: str) -> None:
        self.run_shell(node, f"kill -HUP $(head -1 {HOME}/data/postmaster.pid)")

    def correct_mistakes(self) -> None:
        """Correct the files where they were edited, and on the primary, which may have received them."""
        for node in {*self.mistaken, self.judge.writable} if self.mistaken else ():
            with suppress(OSError):  # a rewind has moved the directory
                files = self.locate_file(node, HOME / "data").glob("*.conf")
                if names := " ".join(one.name for one in files if MISTAKE in one.read_text()):
                    self.run_shell(node, f"cd {HOME}/data && sed -i '/{MISTAKE}/d' {names} && sync . {names}")
                    self.reload_server(node)

    def switch_wal(self) -> str:
        """Complete the primary's WAL segment, and return its name, or "" if the primary does not answer."""
        psql = (f"{self.workload.bindir}/psql", "-XAt", "-Upostgres", f"-h{self.judge.writable}")
        return self.nodes.run_command(CORE, *psql, "-cselect pg_walfile_name(pg_switch_wal())").stdout.strip()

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

    def hang_disk(self, node: str) -> None:
        self._stalled.add(node)
        self.causes.blocking.add(node)
        self.counts["hung disk"] += 1
        self.nodes.set_disk_state(node, DiskState.HUNG, self.workload.variant.own_disks["database", node])
        self.causes.allow_warnings(("disk-failure", "disk-slow"), (node,))

    def suspend_processes(self, node: str, pattern: str) -> None:
        """Stop the processes of the database's user whose command lines match. A node sees only its own."""
        self._stalled.add(node)
        self.causes.blocking.add(node)
        self.counts["hung process"] += 1
        self.run_shell(node, f"kill -STOP $(pgrep -u postgres -f '{pattern}' | tee -a /run/suspended)")

    def end_hangs(self) -> None:
        """Let the hung writes reach the disks, and the suspended processes continue."""
        while self._stalled:
            node = self._stalled.pop()
            self.nodes.set_disk_state(
                node, DiskState.HEALTHY, self.workload.variant.own_disks["database", node]
            )
            self.run_shell(node, "xargs -r kill -CONT 2>/dev/null </run/suspended; rm -f /run/suspended")

    def locate_file(self, node: str, path: Path) -> Path:
        """Return the host's path to a private file of a node. One on a lab disk exists only while the daemon runs."""
        if self.workload.variant.hangs and path.is_relative_to(HOME):
            return Path(f"/proc/{self.nodes.find_daemon(node)}/root{path}")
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
        self.end_hangs()
        archived = sorted(path.name for path in self.workload.directory.glob("archive/*"))
        (directory / "archive.list").write_text("\n".join(archived) + "\n")
        with suppress(OSError):
            shutil.copy(self.workload.directory / "restore.log", directory)
        for node in self.names:
            for file in (SERVER_LOG, HOME / "data.standfast/state.json"):
                with suppress(OSError):
                    shutil.copy(self.locate_file(node, file), directory / f"{node}.{file.name}")
            with suppress(OSError):
                shutil.copytree(
                    self.locate_file(node, Path("/run/standfast/output")), directory / f"{node}.output"
                )


def create_database(trial: DatabaseTrial) -> None:
    """Create the database on the first node, start the client, and wait until every node has a copy."""
    shared, first = trial.workload.directory, trial.names[0]
    if trial.workload.variant.hangs:  # a node mounts the disk of its database before it starts its daemon
        trial.await_condition(lambda: all(map(trial.nodes.find_daemon, trial.names)), "no daemon")
    for node in trial.names:
        arguments = (str(trial.workload.bindir), str(HOME), *(() if node == first else ("empty",)))
        result = trial.nodes.run_command(node, f"{shared}/create-database", *arguments)
        assert result.returncode == 0, result
        if trial.workload.variant.hangs:  # a lab disk loses its unflushed writes with the power
            trial.run_shell(node, f"sync -f {HOME}")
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
    trial.hung.clear()
    trial.end_hangs()
    trial.restore_replication()
    trial.observe()
    due = len(trial.judge.acknowledged)
    slot_position = max(trial.judge.slot_positions.values(), default=0)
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
        trial.correct_mistakes()
        trial.watch(1)
        if problems := _attend_cluster(trial):
            due = len(trial.judge.acknowledged)
        elif not (problems := _list_differences(trial, due, slot_position)):
            break
        if time.monotonic() > deadline:
            raise Violation(f"no recovery within {RECOVERY_TIMEOUT_S} s: {'; '.join(problems)}")
    trial.record_protected_slots()
    trial.is_planned = trial.may_diverge = False
    trial.mistaken.clear()
    trial.log(f"recovered: primary on {trial.judge.primary}, {len(trial.judge.acknowledged)} rows")


def verify_archive(trial: DatabaseTrial) -> None:
    """Wait until the first backup and the archive restore every row that is acknowledged now; raises Violation."""
    shared, due = trial.workload.directory, len(trial.judge.acknowledged)
    deadline = time.monotonic() + RECOVERY_TIMEOUT_S
    segment = trial.switch_wal()
    trial.await_condition(
        (shared / "archive" / segment).is_file, f'archive stalled: "{segment}" was not archived'
    )
    restore = (f"{shared}/restore-database", str(trial.workload.bindir), str(int(segment[:8], 16)))
    while gap := trial.judge.describe_archive_gap(due, trial.nodes.run_command(CORE, *restore).stdout):
        if time.monotonic() > deadline:
            raise Violation(f"hole in the archive: {gap}")
        trial.log(f"waiting: {gap}")  # a former primary may still be archiving
        trial.watch(NODE_RETRY_S)
    trial.counts["restore"] += 1
    trial.log(f"restored {due} rows up to {segment}")


def _list_differences(trial: DatabaseTrial, due: int, slot_position: int) -> list[str]:
    """Return what the client has not seen since it had `due` acknowledgements and its slot was at this position."""
    judge = trial.judge
    return [
        *(
            f"no write succeeds on {host or 'any node'}"
            for host in (ADDRESS, judge.primary)
            if judge.last_acknowledged.get(host, -1) < due
        ),
        *(f"{node} lacks new rows" for node in trial.names if judge.verified.get(node, 0) <= due),
        *(
            f"the slot on {node} is missing or does not advance"
            for node in trial.names
            if judge.slot_positions.get(node, 0) <= slot_position
        ),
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
            trial.start_command("drain", node, f"standfast node unstandby {one.name} --yes")
    if not status.replicas:
        if trial.expected.services is None:
            trial.update_services(node, Settings(trial.workload.variant.replication), "add the database")
        return ["the database is not configured"]
    replicas = status.replicas[0]
    if trial.may_diverge and "have diverged" in replicas.text and "db" not in trial.pending:
        trial.counts["forced promotion"] += 1
        trial.start_command("db", node, f"standfast replica promote db {trial.judge.primary} --force --yes")
    if trial.workload.variant.hangs and is_fencing_withheld(status) and "db" not in trial.pending:
        trial.start_command("db", node, "standfast service cleanup db")
    return _list_activities(trial, status, replicas)


def is_fencing_withheld(status: Status | None) -> bool:
    """Return whether a copy's failed stop waits for the operator, because a service causes at most one fencing."""
    return any(
        one.name.startswith("copy:") and one.state == "failed" and "it causes no fencing" in one.because
        for one in (status and status.services) or ()
    )


def _list_activities(trial: DatabaseTrial, status: Status, replicas: ReplicaStatus) -> list[str]:
    return [
        *(f"no answer to {command.text}" for command in trial.pending.values()),
        *(
            [f"version {status.config_version} is active"]
            * (status.config_version < trial.expected.acknowledged)
        ),
        *([replicas.text] * (replicas.failover is not FailoverRisk.SAFE)),
        *(f"the slot {name} is not protected" for name in replicas.unprotected_slots),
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
