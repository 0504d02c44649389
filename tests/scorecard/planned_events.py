"""The scorecard's planned operations. Each prepares one workload, and returns a command with its expected result."""

import shlex
from collections.abc import Callable
from typing import NamedTuple

from tests.corosync.booted import BootedMachine
from tests.scorecard.lab import Fault, Lab
from tests.scorecard.planned_lab import count_starts, find_owner, locate_subject
from tests.scorecard.planned_workloads import GALERA, GUEST, REPLICATED_MARIADB, Defect, Subject

Repairs = set[tuple[BootedMachine, str]]  # scripts, each with its node


class Command(NamedTuple):
    """The arguments of `standfast`. If it exits with 0, `has_effect` must be true.

    A move whose target fails may instead end on a third node, which `list_detours` returns and the output must name.
    """

    arguments: str
    has_effect: Callable[[], bool]
    must_succeed: bool = True
    may_interrupt: bool = True  # if it succeeds
    may_fail_late: bool = False  # nothing can show the defect before the service has stopped
    list_detours: Callable[[], list[str]] = list


class Operator:
    """Works on one workload during one event. `repairs` undoes the preparations after the verdict."""

    def __init__(self, lab: Lab, subject: Subject, repairs: Repairs) -> None:
        self._lab, self._subject, self._repairs = lab, subject, repairs
        self._service = subject.workload.service
        self._owner = find_owner(lab, subject)
        self._target = next(node for node in lab.nodes if node is not self._owner)

    def restart(self) -> Command:
        before = count_starts(self._lab, self._subject)
        return Command(
            f"service restart {self._service}",
            lambda: all(
                new > old for new, old in zip(count_starts(self._lab, self._subject), before, strict=True)
            ),
        )

    def change_parameter(self) -> Command:
        change, noun = self._subject.parameter, "service" if self._subject is GUEST else "resource"
        return Command(
            f"{noun} set {self._service} {change.text} --yes --wait",
            self._prepare_probe(change.probe),
            may_interrupt=self._subject is not GUEST,
        )

    def reload(self) -> Command:
        """A server that cannot reload its files must refuse."""
        if (line := self._subject.line) is None:
            return self._request_impossible_reload()
        has_effect = self._prepare_probe(line.probe)
        for node in self._list_edited_nodes():
            self._lab.run_script(node, f"echo {shlex.quote(line.text)} >>{self._subject.file}")
        return Command(f"service reload {self._service}", has_effect, may_interrupt=False)

    def move(self) -> Command:
        """The manual switches MariaDB over with a standby. Of Galera, only the virtual IP can move."""
        if self._subject is REPLICATED_MARIADB:
            return self._request_standby(self._owner)
        return self._request_move(self._target)

    def put_node_in_standby(self) -> Command:
        """All workloads share one command, so they are first moved to the same node."""
        node = self._lab.nodes[0]
        self._lab.run_script(node, f"standfast {self._request_move(node).arguments} --wait")
        return self._request_standby(node)

    def reload_invalid_file(self) -> Command:
        self._break(self._subject.invalid_file, *self._list_edited_nodes())
        return self._request_impossible_reload()

    def restart_with_invalid_file(self) -> Command:
        self._break(self._subject.invalid_file, *self._list_edited_nodes())
        return self.restart()._replace(must_succeed=False)

    def move_to_broken_target(self) -> Command:
        self._break(self._subject.defect or self._subject.invalid_file, self._target)
        command = self.move()._replace(must_succeed=False)
        # A secondary that was cut off a moment ago still counts as streaming, and the election passes over it.
        is_elected = self._subject.workload.name == "postgresql"
        return command._replace(list_detours=self._list_detours) if is_elected else command

    def move_to_crashing_target(self) -> Command:
        path = self._lab.directory / self._target.name / self._subject.workload.program
        write = f"| dd of={path} conv=notrunc"
        defect = Defect(rf"printf '\{Fault.CRASH:o}' {write}", rf"printf '\{Fault.NONE:o}' {write}")
        self._break(defect, self._target)
        command = self.move()
        if len(self._lab.nodes) == 2:  # --wait has its own check for a service that returns
            command = command._replace(arguments=f"{command.arguments} --wait")
        return command._replace(must_succeed=False, may_fail_late=True, list_detours=self._list_detours)

    def _list_detours(self) -> list[str]:
        nodes = locate_subject(self._lab, self._subject)
        return [node.name for node in nodes if node not in (self._owner, self._target)]

    def _request_impossible_reload(self) -> Command:
        return Command(f"service reload {self._service}", lambda: False, must_succeed=False)

    def _request_move(self, node: BootedMachine) -> Command:
        return Command(
            f"service move {self._service}{'-ip' if self._subject is GALERA else ''} {node.name}",
            lambda: locate_subject(self._lab, self._subject) == [node],
            may_interrupt=self._subject is not GUEST,
        )

    def _request_standby(self, node: BootedMachine) -> Command:
        self._repairs.add((node, f"standfast node unstandby {node.name} --yes"))
        return Command(
            f"node standby {node.name} --yes",
            lambda: node not in locate_subject(self._lab, self._subject),
            may_interrupt=self._subject is not GUEST,
        )

    def _break(self, defect: Defect, *nodes: BootedMachine) -> None:
        for node in nodes:
            self._lab.run_script(node, defect.cause)
            self._repairs.add((node, defect.repair))

    def _list_edited_nodes(self) -> list[BootedMachine]:
        """PostgreSQL's agent distributes the primary's files itself."""
        return [self._owner] if self._subject.workload.is_replicated else self._lab.nodes

    def _prepare_probe(self, script: str) -> Callable[[], bool]:
        def has_effect() -> bool:
            nodes = self._lab.nodes if self._subject.is_clone else locate_subject(self._lab, self._subject)
            return all(node.run("sh", "-c", script).returncode == 0 for node in nodes)

        assert not has_effect(), f"{script} succeeds before the change"
        return has_effect


class PlannedEvent(NamedTuple):
    """An operation, and the workloads that it applies to. Without a defect, it must send no alert."""

    name: str
    prepare: Callable[[Operator], Command]
    applies_to: Callable[[Subject], bool] = lambda _: True
    has_defect: bool = False


# Events with a defect are last, so that their alerts cannot arrive during the others.
PLANNED_EVENTS = (
    PlannedEvent("restart", Operator.restart),
    PlannedEvent("parameter", Operator.change_parameter),
    PlannedEvent("reload", Operator.reload),
    PlannedEvent("move", Operator.move),
    PlannedEvent("standby", Operator.put_node_in_standby, lambda subject: subject is not REPLICATED_MARIADB),
    PlannedEvent(
        "invalid-reload", Operator.reload_invalid_file, lambda subject: bool(subject.line), has_defect=True
    ),
    PlannedEvent("broken-target", Operator.move_to_broken_target, has_defect=True),
    PlannedEvent(
        "crashing-target",
        Operator.move_to_crashing_target,
        lambda subject: not subject.is_clone and subject is not GUEST,
        has_defect=True,
    ),
    PlannedEvent(
        "invalid-restart",
        Operator.restart_with_invalid_file,
        lambda subject: bool(subject.file),
        has_defect=True,
    ),
)
