"""The daemon's side of `standfast cluster rollout`: starts the worker process for this node and enforces timeouts.

The rollout's command may restart the daemon, so the worker outlives it. The next daemon's worker waits for the previous
worker to exit.
"""

import asyncio
import os
import sys
from time import monotonic

from standfast.cluster.entry import Observation
from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import EntryDelivered, Event
from standfast.cluster.rollout.rollout_state import RolloutReported
from standfast.linux.file_replacement import open_descriptor
from standfast.node.agents.process import ChildProcess
from standfast.node.control.rollout_handler import RolloutHandler
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.startup_inputs import build_helper_environment
from standfast.wire.control.rollout import PROGRAM, Rollout, RolloutChange, RolloutPhase, RolloutVerb
from standfast.wire.paths import ASKED_BY_VARIABLE

POLL_S = 0.25  # polling interval during a rollout

_TIMEOUT_MESSAGES = {
    RolloutPhase.WAITING: "it has not started",
    RolloutPhase.EMPTYING: "its services have not moved off",
    RolloutPhase.RUNNING: "its command has not finished, and is left running",
    RolloutPhase.REBOOTING: "it has not returned from its reboot",
    RolloutPhase.RETURNING: "it is not healthy",
    RolloutPhase.REFILLING: "its services have not moved back",
}


class RolloutSubsystem:
    """Supervises rollouts and this node's rollout worker."""

    def __init__(self, runtime: DaemonRuntime) -> None:
        self.handler = RolloutHandler(runtime.get_participant, runtime.send)
        self._setup = runtime.setup
        self._runtime = runtime
        self._changed = asyncio.Event()
        self._program: ChildProcess | None = None
        runtime.dispatcher.step_listeners.append(self._handle_step)
        runtime.tasks.create_task(self._supervise_rollouts())

    def _handle_step(self, before: Participant, event: Event, after: Participant) -> None:
        old, new = _get_rollout(before), _get_rollout(after)
        if new is not old:
            self._changed.set()
        match event:
            case EntryDelivered(
                sender=self._setup.me.nodeid, entry=Observation(fact=RolloutReported() as fact)
            ):
                if new is not None and new is not old:
                    self._record_progress(new, fact)
                self.handler.answer_waiting_client(fact, new is not old)
            case _:
                pass

    def _record_progress(self, rollout: Rollout, fact: RolloutReported) -> None:
        """Record rollout progress. The command and its output are omitted, because every user can read the history."""
        if fact.change is None:
            self._runtime.history.add("rollout.began", ", ".join(rollout.order.nodes), rollout.order.operator)
        elif fact.change.text and fact.change.verb is not RolloutVerb.AWAIT:
            event = "rollout.stopped" if fact.change.verb is RolloutVerb.STOP else "rollout.went-on"
            self._runtime.history.add(event, rollout.lines[-1].node, fact.change.text)

    async def _supervise_rollouts(self) -> None:
        """Run the worker and time each phase on the local clock. The first daemon to see a timeout stops the rollout."""
        last_step, since_s = ("", 0), 0.0
        while True:
            rollout = _get_rollout(self._runtime.get_participant())
            if rollout is None or not rollout.is_running:
                await self._changed.wait()
                self._changed.clear()
                continue
            if (rollout.order.id, rollout.step) != last_step:
                last_step, since_s = (rollout.order.id, rollout.step), monotonic()
            if self.handler.check_availability() is None:
                if monotonic() - since_s > rollout.order.limit_s:
                    why = f": {rollout.awaits}" if rollout.awaits else ""
                    self._stop_rollout(
                        rollout, f"after {rollout.order.limit_s} s, {_TIMEOUT_MESSAGES[rollout.phase]}{why}"
                    )
                elif rollout.node == self._setup.me.name:
                    self._ensure_worker_running(rollout)
            await asyncio.sleep(POLL_S)

    def _ensure_worker_running(self, rollout: Rollout) -> None:
        program, self._program = self._program, None
        if program is not None and not program.ended.done():
            self._program = program
        elif program is not None and program.ended.result().status:
            self._stop_rollout(
                rollout, "its rollout worker failed; see /var/log/cluster/rollout.log on that node"
            )
        else:
            try:
                self._program = self._start_worker(rollout)
            except OSError as failure:
                self._stop_rollout(rollout, f"its rollout worker cannot be started: {failure.strerror}")

    def _start_worker(self, rollout: Rollout) -> ChildProcess:
        me = self._setup.me
        asker = (ASKED_BY_VARIABLE, f"the rollout of {rollout.order.operator}")
        with open_descriptor(os.devnull, os.O_RDWR) as null_fd:
            return ChildProcess(
                (sys.executable, "-m", PROGRAM, me.name, me.boot_id),
                environment=(*build_helper_environment(self._setup), asker),
                given=null_fd,
                output=null_fd,
            )

    def _stop_rollout(self, rollout: Rollout, text: str) -> None:
        change = RolloutChange(id=rollout.order.id, step=rollout.step, verb=RolloutVerb.STOP, text=text)
        self.handler.send_report(RolloutReported(change=change))


def _get_rollout(node: Participant) -> Rollout | None:
    return None if node.session.state is None else node.session.state.rollout
