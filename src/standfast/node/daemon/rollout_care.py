"""The daemon's part in `standfast rollout`: it starts the program that takes this node's turn, and watches the time.

That program outlives the daemon, which the command may well restart; the next daemon's program waits for its end.
"""

import asyncio
import os
import sys
from time import monotonic

from standfast.cluster.entry import Observation, encode
from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import Delivered, Event
from standfast.cluster.rollout_state import RolloutReported
from standfast.node.agents.process import OwnProcess
from standfast.node.control.rollout_desk import RolloutDesk
from standfast.node.control.who_asks import ASKED_BY_VARIABLE
from standfast.node.daemon.participant_loop import Owner
from standfast.node.daemon.sender import Sender
from standfast.node.daemon.startup_inputs import Setup, server_environment
from standfast.node.files.event_history import NodeHistory
from standfast.wire.rollout import PROGRAM, Rollout, RolloutChange, RolloutPhase, RolloutVerb

LOOK_S = 0.25  # between two looks, while a rollout goes on

_LATE = {
    RolloutPhase.WAITING: "it has not begun",
    RolloutPhase.EMPTYING: "its services have not gone",
    RolloutPhase.RUNNING: "its work has not ended, and is left running",
    RolloutPhase.REBOOTING: "it is not back from its reboot",
    RolloutPhase.RETURNING: "it is not well",
    RolloutPhase.REFILLING: "its services have not come back",
}


class RolloutCare:
    """Looks after the rollouts in one life of the daemon."""

    def __init__(
        self, setup: Setup, owner: Owner, sender: Sender, history: NodeHistory, tasks: asyncio.TaskGroup
    ) -> None:
        self.desk = RolloutDesk(lambda: owner.participant, lambda entry: sender.put(encode(entry)))
        self._setup = setup
        self._owner = owner
        self._history = history
        self._news = asyncio.Event()
        self._program: OwnProcess | None = None
        owner.folded.append(self._folded)
        tasks.create_task(self._watch())

    def _folded(self, before: Participant, event: Event, after: Participant) -> None:
        old, new = _rollout_of(before), _rollout_of(after)
        if new is not old:
            self._news.set()
        match event:
            case Delivered(sender=self._setup.me.nodeid, entry=Observation(fact=RolloutReported() as fact)):
                if new is not None and new is not old:
                    self._note(new, fact)
                self.desk.returned(fact, new is not old)
            case _:
                pass

    def _note(self, rollout: Rollout, fact: RolloutReported) -> None:
        """Every user reads the history: the command and what it says are not in it."""
        if fact.change is None:
            self._history.add("rollout.began", ", ".join(rollout.order.nodes), rollout.order.operator)
        elif fact.change.text and fact.change.verb is not RolloutVerb.AWAIT:
            event = "rollout.stopped" if fact.change.verb is RolloutVerb.STOP else "rollout.went-on"
            self._history.add(event, rollout.lines[-1].node, fact.change.text)

    async def _watch(self) -> None:
        """Each daemon counts the time of a phase by its own clock; the first whose limit is over stops the rollout."""
        seen, since_s = ("", 0), 0.0
        while True:
            rollout = _rollout_of(self._owner.participant)
            if rollout is None or not rollout.goes_on:
                await self._news.wait()
                self._news.clear()
                continue
            if (rollout.order.id, rollout.step) != seen:
                seen, since_s = (rollout.order.id, rollout.step), monotonic()
            if self.desk.refusal() is None:
                if monotonic() - since_s > rollout.order.limit_s:
                    why = f": {rollout.awaits}" if rollout.awaits else ""
                    self._stop(rollout, f"after {rollout.order.limit_s} s, {_LATE[rollout.phase]}{why}")
                elif rollout.node == self._setup.me.name:
                    self._keep_running(rollout)
            await asyncio.sleep(LOOK_S)

    def _keep_running(self, rollout: Rollout) -> None:
        program, self._program = self._program, None
        if program is not None and not program.ended.done():
            self._program = program
        elif program is not None and program.ended.result().status:
            self._stop(
                rollout, "the program that takes its turn has failed; see /var/log/cluster/rollout.log there"
            )
        else:
            try:
                self._program = self._start(rollout)
            except OSError as failure:
                self._stop(rollout, f"the program that takes its turn cannot be started: {failure.strerror}")

    def _start(self, rollout: Rollout) -> OwnProcess:
        me = self._setup.me
        asker = (ASKED_BY_VARIABLE, f"the rollout of {rollout.order.operator}")
        nothing = os.open(os.devnull, os.O_RDWR | os.O_CLOEXEC)
        try:
            return OwnProcess(
                (sys.executable, "-m", PROGRAM, me.name, me.boot_id),
                environment=(*server_environment(self._setup), asker),
                given=nothing,
                output=nothing,
            )
        finally:
            os.close(nothing)

    def _stop(self, rollout: Rollout, text: str) -> None:
        change = RolloutChange(id=rollout.order.id, step=rollout.step, verb=RolloutVerb.STOP, text=text)
        self.desk.report(RolloutReported(change=change))


def _rollout_of(node: Participant) -> Rollout | None:
    return None if node.session.state is None else node.session.state.rollout
