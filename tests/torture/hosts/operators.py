"""What the operator of each workload can see and do while a node is impaired."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from random import Random

from tests.torture import operations
from tests.torture.clones import operations as clone_operations
from tests.torture.clones import trial as clone_trial
from tests.torture.clones.judge import list_nodes
from tests.torture.clones.policy import PRIMARY
from tests.torture.commands import cluster, incidents, services
from tests.torture.commands.model import BANNED
from tests.torture.commands.rounds import run_operation
from tests.torture.commands.strikes import run_incident
from tests.torture.hosts.impairment import FAULT_S_MIN, PROGRESS_S, Impairment
from tests.torture.hosts.trial import ROAMER
from tests.torture.operations import inject_fault
from tests.torture.postgresql import hangs
from tests.torture.postgresql import operations as database_operations
from tests.torture.postgresql import trial as database_trial
from tests.torture.postgresql.workload import HOME
from tests.torture.trial import Trial

ANSWER_S = 8  # then the operator goes on


class Operator:
    """Looks after one workload. SERVICE is the service that its clients use."""

    SERVICE = "db"

    def __init__(self, trial: Trial, impairment: Impairment) -> None:
        self.trial, self.impairment = trial, impairment

    def locate_service(self) -> str:
        """Return the node that serves the clients now, or ""."""
        return ""

    def crash_service(self, node: str) -> None:
        """Make the service fail on this node, and return when it has."""
        raise NotImplementedError

    def start_command(self, node: str, text: str) -> None:
        self.trial.start_command(text, node, text)

    def needs_secondary(self) -> bool:
        """Return whether the service needs a second working node."""
        return False

    def has_hard_recovery(self) -> bool:
        """Return whether a node that cannot stop the service is fenced."""
        return True

    def has_dependents(self, node: str) -> bool:
        """Return whether something on this node may have to stop before the service can move."""
        return False

    @contextmanager
    def attend_round(self, *, is_random: bool) -> Iterator[None]:
        """Enclose the impairment, and then wait for the workload to recover; raises Violation."""
        raise NotImplementedError

    def apply_random_operations(self, rng: Random) -> None:
        """Apply operations of the workload's own rounds, under its own rules."""
        raise NotImplementedError


class ServiceOperator(Operator):
    """Works on a service that is unrelated to the nodes' own."""

    @contextmanager
    def attend_round(self, *, is_random: bool) -> Iterator[None]:
        yield
        self.trial.await_recovery()

    def apply_random_operations(self, rng: Random) -> None:
        for operation in rng.sample(("update", "update", "restart", "move", "crash"), 4):
            self._apply_operation(rng, operation)

    def _apply_operation(self, rng: Random, operation: str) -> None:
        """Work on a healthy node. A restart, move or recovery that involves only healthy nodes must complete."""
        trial, healthy = self.trial, self.impairment.healthy
        node, last = rng.choice(healthy), trial.judge.last_writes[ROAMER]
        target = rng.choice([one for one in trial.names if one != last.node])
        if operation == "update":
            trial.update_services(node, trial.expected.services, "a new version server")
        elif ROAMER in trial.pending or not self._is_roamer_started(node):
            return
        elif operation == "crash":
            inject_fault(trial, ROAMER, "crash")
        else:
            words = f"move {ROAMER} {target}" if operation == "move" else f"restart {ROAMER}"
            trial.start_command(ROAMER, node, f"standfast service {words} --yes")
        trial.counts["operation"] += 1

        def find_delay() -> str:
            is_new = trial.judge.last_writes[ROAMER].instance != last.instance
            return "" if is_new else f"{ROAMER} has not started again after its {operation} on {last.node}"

        if operation != "update" and last.node in healthy and (operation != "move" or target in healthy):
            trial.await_absence("held up", find_delay, PROGRESS_S)
        trial.watch(ANSWER_S, until=lambda: not trial.pending)

    def _is_roamer_started(self, node: str) -> bool:
        status, owner = self.trial.nodes.read_status(node), self.trial.list_running().get(ROAMER)
        rows = (status and status.services) or ()
        return (f"service:{ROAMER}", "started", owner) in ((one.name, one.state, one.owner) for one in rows)


class CloneOperator(Operator):
    """The service is a primary with its virtual IP."""

    def locate_service(self) -> str:
        healthy = self.trial.judge.up - self.trial.judge.broken
        nodes = (list_nodes(name, healthy) for name in ("db", PRIMARY, "vip"))
        return min(set(self.trial.boot_ids).intersection(*nodes), default="")

    def crash_service(self, node: str) -> None:
        trial = self.trial
        trial.crashed.clear()
        inject_fault(trial, "db", f"crash-{node}")
        trial.await_absence(
            "held up", lambda: "" if trial.crashed else "db is not checked", self.impairment.progress_s
        )

    def has_dependents(self, node: str) -> bool:
        return any((name, node) in self.trial.judge.active for name in ("report", PRIMARY))

    @contextmanager
    def attend_round(self, *, is_random: bool) -> Iterator[None]:
        self.trial.judge.is_calm = self.impairment.is_mild
        yield
        clone_trial.await_recovery(self.trial)

    def apply_random_operations(self, rng: Random) -> None:
        self.impairment.allow_fencing(needs_stop=True)
        for _ in range(rng.randint(4, 9)):
            operations.apply_operation(self.trial, Random(rng.random()), clone_operations.WEIGHTS)


class CommandOperator(CloneOperator):
    """Also compares each random command with its plan."""

    def has_dependents(self, node: str) -> bool:
        return False

    @contextmanager
    def attend_round(self, *, is_random: bool) -> Iterator[None]:
        trial = self.trial
        with run_incident(trial, f"{self.impairment.fault} on {self.impairment.node}"):
            yield
            trial.await_condition("a command has not returned", lambda: not trial.pending)
            if is_random:
                incidents.expect_remedies(trial)
        for ban in trial.list_decided(BANNED):
            name = trial.configuration.get_name(ban.service)
            services.decide(trial, f"standfast service clear {name} {ban.node}", ban)

    def apply_random_operations(self, rng: Random) -> None:
        """A step ends when all agents have run, so a fault that blocks them ends during the first step."""
        trial, impairment = self.trial, self.impairment
        weights = {
            services.toggle_disable: 2,
            services.move_service: 4,
            services.restart_service: 2,
            services.toggle_ban: 2,
            services.change_parameter: 2,
            services.toggle_relation: 1,
            services.change_setting: 1,
            cluster.toggle_drain: 3,
        }
        impairment.await_report()
        if impairment.blocks_agents:
            trial.timers.append((time.monotonic() + FAULT_S_MIN, impairment.end))
        else:
            trial.end_step()
        trial.judge.end_step()
        for _ in range(3):
            run_operation(trial, Random(rng.random()), weights)
        trial.judge.begin_step(f"the end of {impairment.fault}")


class DatabaseOperator(Operator):
    """The service is available while writes through the virtual IP succeed."""

    def locate_service(self) -> str:
        return self.trial.judge.writable if time.time() < self.trial.judge.served_s + 2 else ""

    def crash_service(self, node: str) -> None:
        self.trial.causes.services.add("db")
        self.trial.run_shell(node, f"kill -KILL $(head -1 {HOME}/data/postmaster.pid)")
        self.trial.watch(ANSWER_S, until=lambda: not self.locate_service())

    def start_command(self, node: str, text: str) -> None:
        self.trial.is_planned = True
        super().start_command(node, text)

    def needs_secondary(self) -> bool:
        return self.trial.expected.services.policy == "strict"

    @contextmanager
    def attend_round(self, *, is_random: bool) -> Iterator[None]:
        rows = len(self.trial.judge.acknowledged)
        yield
        database_trial.await_recovery(self.trial)
        database_trial.verify_archive(self.trial)
        self.trial.counts["row"] += len(self.trial.judge.acknowledged) - rows

    def apply_random_operations(self, rng: Random) -> None:
        """Add a second fault. The database may then have to wait for the impaired node."""
        trial, old = self.trial, self.trial.judge.writable
        faults = [database_operations.isolate_node, database_operations.kill_postgres]
        if trial.workload.variant.hangs:
            faults = [hangs.hang_disk, hangs.suspend_server]
        elif "packet" not in self.impairment.fault:  # a new corosync would escape its CPU limit
            faults.append(database_operations.reboot_node)
        self.impairment.await_report()
        self.impairment.allow_fencing(needs_stop=True)
        database_operations.apply_operation(
            dict.fromkeys(faults, 1), trial, rng, rng.choice((old, *trial.names))
        )
        database_operations.watch_takeover(trial, old)
        trial.nodes.restore_links()
        trial.end_hangs()


class EndpointOperator(Operator):
    """The service is available while the client gets its page."""

    SERVICE = "web"

    def has_hard_recovery(self) -> bool:
        return "on_fail" in self.trial.expected.services

    def locate_service(self) -> str:
        return self.trial.judge.owner if self.trial.judge.is_served else ""

    def crash_service(self, node: str) -> None:
        trial = self.trial
        trial.causes.services.add("web")
        if "on_fail" not in trial.expected.services:  # which would take a healthy node away
            trial.run_shell(node, "kill -KILL $(pgrep -f '[/]web-server')")
            trial.watch(ANSWER_S, until=lambda: not self.locate_service())

    @contextmanager
    def attend_round(self, *, is_random: bool) -> Iterator[None]:
        yield
        self.trial.await_health()

    def apply_random_operations(self, rng: Random) -> None:
        """Refuse the client. A healthy node must notice that, whichever node is impaired."""
        trial = self.trial
        trial.causes.services |= {"web"} if trial.workload.variant.recover else set()
        inject_fault(trial, "web", f"{rng.choice(('error', 'no-reply'))}-{trial.judge.owner}")
        trial.watch(FAULT_S_MIN + ANSWER_S)
        trial.check_summary(rng.choice(self.impairment.healthy))
        trial.workload.clear_faults()
