"""One node's turn in a rollout: drain, run the command, wait until healthy, and take services back.

Each iteration starts from the rollout state in the cluster, so the process can be killed and restarted at any
point.
"""

import io
import subprocess
import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from typing import assert_never

from msgspec.structs import replace

from standfast.cli.membership import reboot
from standfast.cli.rollout import machine, obstacles, turn_checkpoint
from standfast.cli.rollout.cluster_client import ClusterClient
from standfast.cli.rollout.operator_command import (
    LOG,
    OperatorProcess,
    describe_exit_status,
    is_command_running,
    open_log,
)
from standfast.command_line.dispatch import dispatch_command
from standfast.command_line.operation_plan import describe_move
from standfast.conf.instances import is_primary
from standfast.errors import RefusedError, StandfastError, UnreachableError
from standfast.linux.diskless_node import is_diskless
from standfast.linux.waiting import pause
from standfast.this_machine.dlm_state import DlmFiles
from standfast.wire.control.objections import Objection
from standfast.wire.control.protocol import Move, Status
from standfast.wire.control.rollout import (
    LINE_CHARS_MAX,
    ChangeRollout,
    Rollout,
    RolloutChange,
    RolloutPhase,
    RolloutVerb,
)
from standfast.wire.paths import PREFIX_VARIABLE
from standfast.wire.replica_stalls import list_lagging_secondaries, measure_progress

PAUSE_S = 0.3  # polling interval
OBJECTION_PAUSE_S = 2.0  # before resources that need this node are asked again
READINESS_PAUSE_S = 5.0  # before nodes that are not ready check again
SHOW_S = 3.0  # interval between reports of the command's output
ALONE_S_MAX = 120.0  # exit after this long without a daemon; the next daemon restarts the worker
ENDPOINT_GRACE_S_MIN = 5.0  # an endpoint may fail briefly because a service behind it has moved
MOVES_NAMED = 5
RENEWAL_RATIO = 0.25  # after this share of its timeout, a step begins again if a secondary has made progress


class NodeRolloutRunner:
    """Executes this node's turn in a rollout."""

    def __init__(self, cluster: ClusterClient, environ: Mapping[str, str], name: str, boot: str) -> None:
        """`name` is this node's name and `boot` is its boot ID."""
        self._cluster = cluster
        self._environ = environ
        self._name = name
        self._boot = boot
        self._prefix = environ.get(PREFIX_VARIABLE, "")
        self._path = turn_checkpoint.get_checkpoint_path(self._prefix)
        self._has_systemd = machine.has_systemd(environ)
        self._step: tuple[str, int] | None = None  # the last step seen; a new one resets the fields below
        self._moves: tuple[Move, ...] | None = None
        self._healthy_since_s: float | None = None
        self._failing_since_s: float | None = None  # of the endpoints that this step waits for
        self._is_rebooting = False
        self._has_asked_again = False
        self._began_s = 0.0
        self._progress: dict[
            tuple[str, str], object
        ] = {}  # of each awaited secondary, when it was first seen
        self._has_checkpoint = False  # a diskless node loses it when it reboots
        self._output: tuple[str, ...] = ()

    def run(self) -> None:
        """Execute steps until this node's turn is over."""
        heard_s = time.monotonic()
        while time.monotonic() - heard_s < ALONE_S_MAX:
            try:
                rollout = self._cluster.send_rollout_request().rollout
                if rollout is None or not rollout.is_running or rollout.node != self._name:
                    return
                try:
                    self._run_phase(rollout)
                except OSError as failure:
                    self._stop(rollout, f"{failure.filename or self._path}: {failure.strerror}")
                finally:
                    heard_s = time.monotonic()
            except UnreachableError:
                self._healthy_since_s = None
            pause(PAUSE_S)

    def _run_phase(self, rollout: Rollout) -> None:
        if self._step != (rollout.order.id, rollout.step):
            self._step = (rollout.order.id, rollout.step)
            self._moves = self._healthy_since_s = self._failing_since_s = None
            self._is_rebooting = self._has_asked_again = False
            self._began_s, self._progress = time.monotonic(), {}
        note = turn_checkpoint.read_checkpoint(self._path)
        self._has_checkpoint = note.id == rollout.order.id
        if not self._has_checkpoint:
            note = turn_checkpoint.TurnCheckpoint(id=rollout.order.id, unit=rollout.order.unit)
        match rollout.phase:
            case RolloutPhase.WAITING:
                self._check_preconditions(rollout, note)
            case RolloutPhase.EMPTYING:
                self._drain_node(rollout, note)
            case RolloutPhase.RUNNING:
                self._run_command_at_most_once(rollout, note)
            case RolloutPhase.REBOOTING:
                self._reboot(rollout)
            case RolloutPhase.RETURNING:
                self._require_sustained_health(rollout, note)
            case RolloutPhase.REFILLING:
                self._restore_services(rollout, note)
            case RolloutPhase.DONE:
                pass
            case _:
                assert_never(rollout.phase)

    def _check_preconditions(self, rollout: Rollout, note: turn_checkpoint.TurnCheckpoint) -> None:
        if rollout.order.reboot and rollout.order.command:  # it was started on a member that has a disk
            try:
                machine.refuse_update_of_diskless_node(self._prefix)
            except RefusedError as refusal:
                self._stop(rollout, str(refusal))
                return
        status = self._cluster.fetch_status()
        if found := obstacles.describe_service_in_transition(status):
            self._report_waiting(rollout, found)
            return
        unanswered = obstacles.find_unanswered_endpoints(status)
        if pending := [
            f"{name}: {endpoint.headline}"
            for (name, _), endpoint in unanswered.items()
            if endpoint.is_pending
        ]:
            self._report_waiting(rollout, pending[0])
            return
        if not (self._check_no_drain_obstacle(rollout) and self._check_no_shutdown_blockers(rollout)):
            return
        if found := self._cluster.find_failing_start(self._name, rollout.order):
            self._report_waiting(rollout, found)
            pause(READINESS_PAUSE_S)
            return
        failed = machine.list_failed_units() if self._has_systemd else ()
        unfinished = machine.list_half_installed_packages() if self._has_systemd else ()
        note = replace(
            note, failed_endpoints=tuple(unanswered), failed_units=failed, unfinished_packages=unfinished
        )
        turn_checkpoint.write_checkpoint(
            self._path, replace(note, running=obstacles.list_running_services(status))
        )
        moves = self._cluster.drain(self._name, drained=True, plan=True).moves
        self._advance(
            rollout, RolloutPhase.EMPTYING, f"draining; {_summarize_moves(moves, 'no services to move')}"
        )

    def _drain_node(self, rollout: Rollout, note: turn_checkpoint.TurnCheckpoint) -> None:
        if self._moves is None:
            if not self._is_drained() and not self._check_no_drain_obstacle(rollout):
                return  # the rollout was continued after its drain had been lifted
            self._moves = self._cluster.drain(self._name, drained=True).moves
        if not self._is_drained():
            self._stop(
                rollout, "its standby was ended; the node accepts services again", RolloutPhase.WAITING
            )
            return
        status = self._cluster.fetch_status()
        for row in status.services or ():
            if row.owner == self._name and row.waits_for == "migration":
                self._cluster.drain(self._name, drained=False)
                text = (
                    f"{row.name} could not migrate, so the standby has ended; see: standfast why {row.name}"
                )
                self._stop(rollout, text, RolloutPhase.WAITING)
                return
        here = (f"{name} is still here" for name in obstacles.list_running_services(status, on=self._name))
        if found := obstacles.describe_service_in_transition(status) or next(here, ""):
            self._report_waiting(rollout, found)
            return
        expected = {name for name in note.running if not obstacles.may_stop(name, rollout.order)}
        failure = (
            next(obstacles.describe_missing_services(status, expected, is_drained=True), "")
            or self._cluster.explain_why_node_is_needed(self._name, rollout.order)
            or self._check_endpoints(rollout, status, expected, note)
        )
        if failure:
            self._cluster.drain(self._name, drained=False)
            self._stop(rollout, f"{failure}; the node accepts services again", RolloutPhase.WAITING)
        elif failure is None or not self._check_no_shutdown_blockers(rollout):
            return
        elif rollout.order.unit:
            self._advance(rollout, RolloutPhase.RUNNING, f"{rollout.order.unit} may run")
        elif rollout.order.command and note.status != 0:
            self._advance(rollout, RolloutPhase.RUNNING, "running the command")
        else:
            self._advance_after_command(rollout, "")

    def _run_command_at_most_once(self, rollout: Rollout, note: turn_checkpoint.TurnCheckpoint) -> None:
        """Run the command at most once per step, regardless of its outcome."""
        is_begun = note.step == rollout.step or bool(rollout.order.unit)
        if is_begun and note.status == 0:
            self._advance_after_command(rollout, f"{rollout.order.unit or 'the command'} has finished; ")
        elif is_begun and note.status is not None:
            self._stop(rollout, f"{describe_exit_status(note.status)}; see {LOG} on that node")
        elif rollout.boot != self._boot:
            self._stop(rollout, "the node rebooted before the result was recorded")
        elif rollout.order.unit:
            pass  # `standfast cluster rollout --after` records its exit
        elif note.status is None and note.boot == self._boot and is_command_running(note.pid):
            self._report_waiting(rollout, f"the command is still running (PID {note.pid})")
        elif is_begun:
            self._stop(rollout, f"the result of the command is unknown; see {LOG} on that node")
        else:
            self._run_command(rollout, replace(note, step=rollout.step, boot=self._boot, pid=0, status=None))

    def _run_command(self, rollout: Rollout, note: turn_checkpoint.TurnCheckpoint) -> None:
        turn_checkpoint.write_checkpoint(self._path, note)
        with open(open_log(self._prefix), "rb") as log:  # noqa: PTH123 - a descriptor
            command = OperatorProcess(rollout.order.command, self._environ, self._name, log.fileno())
            with suppress(OSError):
                turn_checkpoint.write_checkpoint(self._path, replace(note, pid=command.process.pid))
            while command.process.poll() is None:
                try:
                    command.process.wait(SHOW_S)
                except subprocess.TimeoutExpired:
                    self._report_output(rollout, command.read_new_output())
            self._output = command.read_new_output()
        turn_checkpoint.write_checkpoint(self._path, replace(note, status=command.process.returncode))

    def _report_output(self, rollout: Rollout, output: tuple[str, ...]) -> None:
        if output:
            with suppress(StandfastError):
                change = RolloutChange(
                    id=rollout.order.id, step=rollout.step, verb=RolloutVerb.SHOW, output=output
                )
                self._cluster.send_rollout_request(ChangeRollout(change))

    def _advance_after_command(self, rollout: Rollout, before: str) -> None:
        if rollout.order.reboot:
            self._advance(rollout, RolloutPhase.REBOOTING, f"{before}rebooting")
        else:
            self._advance(
                rollout, RolloutPhase.RETURNING, f"{before}checking health for {rollout.order.settle_s} s"
            )

    def _reboot(self, rollout: Rollout) -> None:
        if rollout.boot != self._boot:
            self._advance(
                rollout,
                RolloutPhase.RETURNING,
                f"rebooted; checking health for {rollout.order.settle_s} s",
            )
        elif self._is_rebooting:
            pass
        elif found := self._cluster.explain_why_node_is_needed(self._name, rollout.order):
            self._report_waiting(rollout, found)
        elif self._check_no_shutdown_blockers(rollout):
            said = io.StringIO()
            self._is_rebooting = dispatch_command(reboot.PROGRAM, (), said, said, self._environ) == 0
            if not self._is_rebooting:
                self._stop(rollout, f"cannot reboot: {said.getvalue().strip() or 'systemctl reboot failed'}")

    def _require_sustained_health(self, rollout: Rollout, note: turn_checkpoint.TurnCheckpoint) -> None:
        """Require the node to stay healthy, because a command such as `reboot` exits before the machine goes down."""
        own = next(node for node in self._cluster.fetch_status().nodes if node.local)
        if (
            found := obstacles.describe_node_absence(own)
            or DlmFiles(self._prefix).describe_incomplete_start()
            or (machine.describe_boot_or_shutdown() if self._has_systemd else "")
        ):
            self._healthy_since_s = None
            self._report_waiting(rollout, found)
            return
        if self._healthy_since_s is None:
            self._healthy_since_s = time.monotonic()
        if time.monotonic() - self._healthy_since_s < rollout.order.settle_s:
            return
        if self._has_systemd and self._has_checkpoint and (harm := _describe_new_failures(note)):
            self._stop(rollout, f"the node is unhealthy: {harm}")
            return
        # Its new image or overlay may lack an agent or a password, and so would every other node's after its turn.
        if is_diskless(self._prefix) and (found := self._cluster.find_unfenceable_peer(self._name)):
            self._stop(rollout, f"{found}; see: standfast fence check")
            return
        moves = self._cluster.drain(self._name, drained=False, plan=True).moves
        self._advance(
            rollout, RolloutPhase.REFILLING, f"healthy; {_summarize_moves(moves, 'no services to move back')}"
        )

    def _restore_services(self, rollout: Rollout, note: turn_checkpoint.TurnCheckpoint) -> None:
        if self._moves is None:
            self._moves = self._cluster.drain(self._name, drained=False).moves
        due = {
            move.service for move in self._moves if move.target == self._name and not is_primary(move.service)
        }
        status = self._cluster.fetch_status()
        if found := obstacles.describe_service_in_transition(status):
            self._report_waiting(rollout, found)
            return
        astray = sorted(
            due.intersection(obstacles.list_running_services(status))
            - {*obstacles.list_running_services(status, on=self._name)}
        )
        expected = note.running if self._has_checkpoint else due
        found = next(obstacles.describe_missing_services(status, expected), "")
        if (found or astray) and not self._has_asked_again:
            # The moves may not have started. The coordinator has scheduled them by the time it answers again.
            self._cluster.drain(self._name, drained=False)
            self._has_asked_again = True
        elif found:
            self._stop(rollout, found)
        elif astray:
            self._stop(rollout, f"{astray[0]} did not return to this node; see: standfast why {astray[0]}")
        elif failure := self._check_endpoints(rollout, status, expected, note):
            self._stop(rollout, f"{failure}; see: standfast status")
        elif failure is not None:
            self._advance(rollout, RolloutPhase.DONE, "done")

    def _check_endpoints(
        self,
        rollout: Rollout,
        status: Status,
        services: Collection[str],
        note: turn_checkpoint.TurnCheckpoint,
    ) -> str | None:
        """Describe a lasting failure of these services' endpoints that began during the turn, or return "".

        While that is undecided, report what the rollout waits for and return None.
        """
        awaited = {
            f"{service}: {endpoint.description}": endpoint
            for (service, name), endpoint in obstacles.find_unanswered_endpoints(status).items()
            if service in services and (service, name) not in note.failed_endpoints
        }
        if not (failure := next((text for text, endpoint in awaited.items() if endpoint.has_problem), "")):
            self._failing_since_s = None
        elif self._failing_since_s is None:
            self._failing_since_s = time.monotonic()
        elif time.monotonic() - self._failing_since_s >= max(rollout.order.settle_s, ENDPOINT_GRACE_S_MIN):
            return failure
        if not awaited:
            return ""
        self._report_waiting(rollout, failure or next(iter(awaited)))
        return None

    def _is_drained(self) -> bool:
        return any(node.local and node.drained for node in self._cluster.fetch_status().nodes)

    def _check_no_drain_obstacle(self, rollout: Rollout) -> bool:
        """Return whether this node can be drained. If not, report what the rollout waits for."""
        if not (found := self._cluster.find_drain_obstacle(self._name, rollout.order)):
            return True
        if any(map(list_lagging_secondaries, self._cluster.fetch_status().replicas)):
            self._wait_for_secondaries(
                rollout, found, self._cluster.fetch_shutdown_blockers(self._name, rollout.order)
            )
        else:
            self._report_waiting(rollout, found)
        return False

    def _check_no_shutdown_blockers(self, rollout: Rollout) -> bool:
        """Return whether the resources can spare this node. If not, report what the rollout waits for."""
        objections = self._cluster.fetch_shutdown_blockers(self._name, rollout.order)
        if objections:
            self._wait_for_secondaries(rollout, objections[0].describe(self._name), objections)
        return not objections

    def _wait_for_secondaries(self, rollout: Rollout, text: str, objections: Sequence[Objection]) -> None:
        """Report the obstacle `text`. Stop if the awaited secondaries have stalled, and extend the timeout if not."""
        status = self._cluster.fetch_status()
        awaited = obstacles.find_awaited_secondaries(
            status.replicas, self._name, {objection.service for objection in objections}
        )
        if stall := obstacles.describe_stalled_clone(awaited):
            self._stop(rollout, stall)
            return
        advancing = [
            f"the copy of {service} on {copy.node} is catching up"
            for service, copies in awaited.items()
            for copy in copies
            if (progress := measure_progress(copy)) is not None
            and progress != self._progress.setdefault((service, copy.node), progress)
        ]
        if advancing and time.monotonic() - self._began_s > RENEWAL_RATIO * rollout.order.limit_s:
            self._advance(rollout, rollout.phase, advancing[0])  # every daemon times the new step from now
        else:
            self._report_waiting(rollout, text)
        pause(OBJECTION_PAUSE_S)

    def _report_waiting(self, rollout: Rollout, text: str) -> None:
        if rollout.awaits != text[:LINE_CHARS_MAX]:
            self._send_rollout_change(rollout, RolloutVerb.AWAIT, None, text)

    def _advance(self, rollout: Rollout, phase: RolloutPhase, text: str) -> None:
        self._send_rollout_change(rollout, RolloutVerb.ADVANCE, phase, text)

    def _stop(self, rollout: Rollout, text: str, phase: RolloutPhase | None = None) -> None:
        self._send_rollout_change(rollout, RolloutVerb.STOP, phase, text)

    def _send_rollout_change(
        self, rollout: Rollout, verb: RolloutVerb, phase: RolloutPhase | None, text: str
    ) -> None:
        change = RolloutChange(
            id=rollout.order.id,
            step=rollout.step,
            verb=verb,
            phase=phase,
            text=text[:LINE_CHARS_MAX],
            boot=self._boot,
            output=self._output,
        )
        self._cluster.send_rollout_request(ChangeRollout(change))
        self._output = ()


def _describe_new_failures(before: turn_checkpoint.TurnCheckpoint) -> str:
    """Return what has failed on this machine during the turn, and what to do."""
    if units := sorted(set(machine.list_failed_units()) - set(before.failed_units)):
        return f"{', '.join(units)} failed; fix that, or run: systemctl reset-failed"
    if packages := sorted(set(machine.list_half_installed_packages()) - set(before.unfinished_packages)):
        return f"dpkg left {len(packages)} package(s) unfinished, such as {packages[0]}; see: dpkg --audit"
    return ""


def _summarize_moves(moves: tuple[Move, ...], otherwise: str) -> str:
    named = "; ".join(f"{move.service} {describe_move(move)}" for move in moves[:MOVES_NAMED])
    more = f"; and {len(moves) - MOVES_NAMED} more" if len(moves) > MOVES_NAMED else ""
    return f"{named}{more}" or otherwise
