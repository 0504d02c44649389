"""A cluster whose operator runs one command at a time, and waits for the cluster to settle after each."""

import subprocess
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.torture.clones.judge import Instance, list_differences
from tests.torture.clones.policy import LICENSED, PRIMARY, Rules
from tests.torture.commands.judge import PlanJudge, Step, list_stranded_followers
from tests.torture.commands.model import (
    BANNED,
    DISABLED,
    DRAINED,
    FROZEN,
    UNLICENSED,
    UNSTARTABLE,
    Configuration,
    Decision,
)
from tests.torture.commands.plans import get_service, read_plan
from tests.torture.judge import Event, Violation
from tests.torture.trial import RECOVERY_TIMEOUT_S, Trial

from standfast.wire.bans import list_bans
from standfast.wire.control.protocol import Status

COMMAND_TIMEOUT_S = 600  # some commands restart the whole cluster
QUIET_OBSERVATIONS = 3
OBSERVATION_S = 0.5
REPORT_S = 20
PARTS = PLANS, INCIDENTS = "plans", "incidents"


class Backup(NamedTuple):
    file: Path
    configuration: Configuration
    decisions: set[Decision]  # those that nobody has revoked since


class CommandTrial(Trial):
    def __init__(self, **arguments) -> None:
        super().__init__(**arguments)
        self.judge = PlanJudge(self.expected.services)
        self.configuration = Configuration(self.expected.services, self.names)
        self.decisions: set[Decision] = set()
        self.backups: list[Backup] = []
        self.broken: set[Instance] = set()  # their starts fail
        self.away: set[str] = set()  # members whose cluster stack is stopped
        self.unequipped: set[str] = set()  # new nodes, which have no capacity and no promotion score
        self.restored: set[Decision] | None = None  # those of a backup that was restored since the last start
        self.omitted: set[str] = set()  # nodes that a restore has dropped without reaching them
        self.in_maintenance = False
        self.status: Status | None = None  # of the settled cluster
        self.answer = ""  # the output of the last command

    @property
    def members(self) -> tuple[str, ...]:
        return self.configuration.members

    @property
    def services(self) -> list[str]:
        """The configured services and clones."""
        return [name for name in self.configuration.policy.services if name != PRIMARY]

    @property
    def is_managed(self) -> bool:
        """Whether the cluster is running and outside maintenance mode."""
        return not self.in_maintenance and len(self.away) < len(self.members)

    def check_fencing(self, victim: str, fencer: str) -> None:
        """The judge decides by the step, which knows nothing of impaired nodes."""
        if self.workload.variant.hosts:
            super().check_fencing(victim, fencer)
            self.judge.step.may_fence.add(victim)

    def check_interruption(self, event: Event) -> None:
        """The judge decides at the end of the step."""

    def start_command(
        self, subject: str, node: str, text: str, on_success: Callable[[], None] = lambda: None
    ) -> None:
        """Run a command without its plan. It explains what happens to the node or the service that it names."""
        self.judge.forget_repeats()
        match text.split()[1:]:
            case ["node", "standby" | "unstandby", named, *_]:
                self.judge.note_lost_node(named)
            case ["node", "stop", *_]:
                self.judge.note_lost_node(node)
            case ["service", "move", "db", *_]:
                self.judge.step.disturbed.add(PRIMARY)
        super().start_command(subject, node, text, on_success)

    def switch_power(self, node: str, action: str) -> None:
        has_quorum = len(self.members) == 2 or len(set(self.list_members()) - {node}) > 1
        for lost in (node,) if has_quorum or action == "on" else self.members:
            self.judge.note_lost_node(lost)
        super().switch_power(node, action)

    def allow_lasting_warnings(self) -> None:
        if self.list_mistyped() or "edition=" in self.judge.step.text:
            self.causes.allow_warnings(("programs",), self.names)

    def list_decided(self, kind: str) -> list[Decision]:
        return sorted(one for one in self.decisions if one.kind == kind)

    def list_configured_nodes(self) -> list[str]:
        """Return the members that have a cluster.conf."""
        return [node for node in self.members if self.nodes.lab.place.cluster_conf(node).exists()]

    def list_failed(self) -> list[str]:
        return sorted({get_service(one.name) for one in self.status.services if one.state == "failed"})

    def list_mistyped(self) -> list[str]:
        services = self.configuration.policy.services
        return [name for name, one in services.items() if one.edition < 0 or one.edition == UNSTARTABLE]

    def revoke_decisions(self, is_revoked: Callable[[Decision], object]) -> None:
        for decisions in (self.decisions, *(backup.decisions for backup in self.backups)):
            decisions -= set(filter(is_revoked, decisions))

    def adopt_decisions(self, is_uncertain: Callable[[Decision], object]) -> None:
        """Take decisions from the cluster's status, where the manual allows more than one outcome."""
        self.await_condition(
            "the cluster has no status", lambda: getattr(self._read_status(), "services", None)
        )
        status = self._read_status()
        found = {Decision(DRAINED, node=one.name) for one in status.nodes if one.drained}
        found |= {
            Decision(BANNED, get_service(one.service), one.node) for one in list_bans(status.attributes)
        }
        found |= {
            Decision(UNLICENSED, "app", one.node)
            for one in status.attributes
            if (one.name, one.value) == (LICENSED, "0")
        }
        for one in status.services:
            found |= {Decision(FROZEN, get_service(one.service or one.name))} if one.frozen else set()
            found |= {Decision(DISABLED, get_service(one.name))} if one.state == "disabled" else set()
        self.decisions = {one for one in self.decisions if not is_uncertain(one)}
        self.decisions |= set(filter(is_uncertain, found))

    def adopt_members(self, members: Collection[str]) -> None:
        """Record that nodes were added or removed."""
        old, changed = self.configuration, set(members) ^ set(self.members)
        required = {name: [one for one in its if one not in changed] for name, its in old.required.items()}
        self.configuration = old._replace(members=tuple(sorted(members)), required=required)
        self.revoke_decisions(lambda one: one.node in changed)
        self.unequipped = (self.unequipped | changed) & set(members)

    def await_start(self) -> None:
        self.end_step()

    def check_recovered(self) -> None:
        """Raise Violation if the operator's repairs have left the cluster suspended or with a failed service."""
        if not self._must_converge():
            raise Violation(
                f"no recovery: still failed or frozen: {self.list_failed() + self.list_decided(FROZEN)}"
            )

    @contextmanager
    def run_step(self, text: str) -> Iterator[Step]:
        """Attribute all that happens to this step, until the cluster has settled after the block."""
        yield self.judge.begin_step(text)
        self.end_step()

    def run_command(self, text: str, node: str = "") -> bool:
        """Run a command line, add the plan that it prints to the step, and return whether it succeeded."""
        node = node or next(
            (one for one in self.members if one not in {*self.away, self.impaired}), self.members[0]
        )
        self.log(f"{node}# {text}")
        self.causes.note_command(node, text)
        words = ("sh", "-c", f"PATH={self.workload.directory}:$PATH; {text}")
        future = self._executor.submit(self.nodes.lab.node(node).run, words, timeout_s=COMMAND_TIMEOUT_S)
        while not future.done():
            self.watch(0.1)
        try:
            result = future.result()
        except subprocess.TimeoutExpired:
            raise Violation(f"no answer: {text} did not end within {COMMAND_TIMEOUT_S} s") from None
        self.observe()
        self.answer = result.stdout + result.stderr
        plan = read_plan(result.stdout)
        self.judge.step.planned |= plan
        summary = ", ".join(" ".join(one) for one in sorted(plan))
        errors = " ".join(result.stderr.split())[-600:]
        self.log(f"   -> exit {result.returncode}; plan: {summary or 'nothing'}; {errors}")
        if "Traceback" in self.answer:
            raise Violation(f"traceback: {text}")
        assert result.returncode != 127, self.answer  # a mistake of the test must not pass for a refusal
        assert "usage: " not in result.stderr, self.answer
        self.counts["acknowledged"] += not result.returncode
        return not result.returncode

    def require_command(self, text: str, node: str = "") -> None:
        """Run a command that the cluster has no reason to refuse."""
        if not self.run_command(text, node):
            raise Violation(f"refused: {text}: {self.answer[-300:]}")

    def run_planned(self, text: str, *, prints_plan: bool = True) -> bool:
        """Run a `standfast` command with its plan, which is that of a dry run unless the command `prints_plan`."""
        if not prints_plan and not self.run_command(f"{text} --json --dry-run"):
            self.judge.step.planned.clear()
            return False
        # A decision that an impaired disk has not stored fails its command, but is in force.
        is_done = self.run_command(f"{text} --json --yes") or bool(
            self.impaired and "may not hold" in self.answer
        )
        if not (is_done or self.judge.step.seen or self.judge.step.failed):
            self.judge.step.planned.clear()  # it was refused
        return is_done

    def change_configuration(self, text: str, new: Configuration) -> bool:
        """Run a command that edits cluster.conf as one step, and return whether it was accepted."""
        with self.run_step(text):
            self.judge.policies.append(new.policy)
            self.judge.has_fenced.clear()  # a new definition may fail in a new way
            old = self.configuration
            self.judge.unproven |= {
                name
                for name, rules in old.policy.services.items()
                if rules.edition != new.policy.services.get(name, rules).edition
                or name in old.renamed ^ new.renamed
            }
            is_done = self.run_planned(text)
            if is_done:
                self.configuration = new
                self.counts["update"] += 1
        return is_done

    def call_agent(self, action: str, service: str, node: str) -> None:
        """Start, stop, promote or demote an instance by hand."""
        rules = self.configuration.policy.services.get(service, Rules())
        edition = self.judge.editions[service, node] if (service, node) in self.judge.up else rules.edition
        shared = self.workload.directory
        settings = f"OCF_RESKEY_shared={shared} OCF_RESOURCE_INSTANCE={service} OCF_RESKEY_edition={edition}"
        self.judge.is_manual = True
        self.judge.exempt |= {service, PRIMARY} if service == "db" else {service}
        self.run_command(f"{settings} {shared}/ocf/torture/Recorder {action}", node)
        self.judge.is_manual = False

    def await_condition(self, description: str, condition: Callable[[], object]) -> None:
        self.watch(RECOVERY_TIMEOUT_S, until=condition)
        if not condition():
            raise Violation(f"no recovery within {RECOVERY_TIMEOUT_S} s: {description}")

    def end_step(self) -> None:
        """Wait until the cluster has settled, and judge the step."""
        judge = self.judge
        judge.persistent = {name for name, _ in self.broken} | set(self.list_mistyped())
        judge.preferring = self.configuration.preferring
        deadline, report_at = time.monotonic() + RECOVERY_TIMEOUT_S, time.monotonic() + REPORT_S
        quiet = 0
        while quiet < QUIET_OBSERVATIONS:
            self.watch(OBSERVATION_S)
            missing, problems = judge.list_missing(), self.list_unsettled()
            quiet = 0 if missing or problems else quiet + 1
            if not quiet and time.monotonic() > report_at:
                report_at += REPORT_S
                self.log(f"waiting: {'; '.join(missing + problems)}")
            if not quiet and time.monotonic() > deadline:
                judge.end_step()
                if missing:
                    raise Violation(f"plan not carried out: {', '.join(missing)} after {judge.step.text}")
                raise Violation(f"no recovery within {RECOVERY_TIMEOUT_S} s: {'; '.join(problems)}")
        judge.end_step()
        if self._must_converge():
            judge.policies = [self.configuration.policy]
            judge.exempt.clear()
        self.log(f"settled: {' '.join(map('@'.join, sorted(judge.up)))}")

    def _read_status(self) -> Status | None:
        return self.nodes.read_status(next(node for node in self.members if node not in self.away))

    def list_absences(self) -> list[str]:
        """Return why the nodes that should run do not form one cluster. If they do, update `status`."""
        for node, boot in self.boot_ids.items():
            self.workload.record_event("alive", node, "-", f"{boot.strip()}/0")
        present = set(self.members) - self.away
        if not present:
            return []
        for node in sorted(present):
            status = self.nodes.read_status(node)
            if not status or status.services is None:
                return [f"{node} has not joined"]
            if not self.in_maintenance and any(one.victim for one in status.nodes):
                return [f"{node} waits for fencing"]
            if present != {one.name for one in status.nodes if one.manager}:
                return [f"{node} does not see exactly {sorted(present)} as members"]
        self.status = status
        return []

    def list_unsettled(self) -> list[str]:
        """Return what is still in progress. The status tells when to wait, but never makes a step pass."""
        if (absences := self.list_absences()) or self.away >= set(self.members):
            return absences
        status = self.status
        if self.in_maintenance != (status.maintenance is not None):
            raise Violation(f"decision lost: maintenance mode has changed after {self.judge.step.text}")
        if self.in_maintenance:
            return []
        idle = {get_service(one.name) for one in status.services if one.frozen or one.state == "failed"}
        unchecked = self.judge.up - self.judge.broken - self.judge.monitored
        return [
            *(
                f"{name} has not been checked on {node}"
                for name, node in unchecked
                if name not in {PRIMARY, *idle}
            ),
            *(
                f"{one.name} is {one.state} ({one.because})"
                for one in status.services
                if not one.frozen and one.state not in ("started", "stopped", "disabled", "failed")
            ),
            *(self._list_differences() if self._must_converge() else ()),
        ]

    def _must_converge(self) -> bool:
        """Return False while the cluster is suspended or waits for the operator."""
        return self.is_managed and not (
            self.unequipped or self.list_decided(FROZEN) or self.list_failed() or self.list_mistyped()
        )

    def _list_differences(self) -> list[str]:
        configuration, nodes = self.configuration, set(self.members) - self.away
        barred = {
            (name, node)
            for name in configuration.policy.services
            for node in self.names
            if node not in nodes
            or node not in configuration.required.get(name, nodes)
            or {
                Decision(DISABLED, name),
                Decision(DRAINED, "", node),
                Decision(BANNED, name, node),
                Decision(UNLICENSED, name, node),
            }
            & self.decisions
        }
        # An instance that was running when its start broke keeps running.
        barred |= self.broken - self.judge.up
        return [
            *list_differences(self.judge, configuration.policy, nodes, barred),
            *list_stranded_followers(self.judge, configuration.policy, nodes, barred),
        ]
