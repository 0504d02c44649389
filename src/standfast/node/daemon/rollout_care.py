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
from standfast.cluster.rollout_state import Toured
from standfast.node.agents.process import OwnProcess
from standfast.node.control.rollout_desk import RolloutDesk
from standfast.node.control.who_asks import ASKED_BY_VARIABLE
from standfast.node.daemon.participant_loop import Owner
from standfast.node.daemon.sender import Sender
from standfast.node.daemon.startup_inputs import Setup, server_environment
from standfast.node.files.event_history import NodeHistory
from standfast.wire.rollout import PROGRAM, Tour, TourChange, TourPhase, TourVerb

LOOK_S = 0.25  # between two looks, while a tour goes on

_LATE = {
    TourPhase.WAITING: "it has not begun",
    TourPhase.EMPTYING: "its services have not gone",
    TourPhase.RUNNING: "its work has not ended, and is left running",
    TourPhase.REBOOTING: "it is not back from its reboot",
    TourPhase.RETURNING: "it is not well",
    TourPhase.REFILLING: "its services have not come back",
}


class RolloutCare:
    """Looks after the tours in one life of the daemon."""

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
        old, new = _tour_of(before), _tour_of(after)
        if new is not old:
            self._news.set()
        match event:
            case Delivered(sender=self._setup.me.nodeid, entry=Observation(fact=Toured() as fact)):
                if new is not None and new is not old:
                    self._note(new, fact)
                self.desk.returned(fact, new is not old)
            case _:
                pass

    def _note(self, tour: Tour, fact: Toured) -> None:
        """Every user reads the history: the command and what it says are not in it."""
        if fact.change is None:
            self._history.add("rollout.began", ", ".join(tour.order.nodes), tour.order.operator)
        elif fact.change.text and fact.change.verb is not TourVerb.AWAIT:
            event = "rollout.stopped" if fact.change.verb is TourVerb.STOP else "rollout.went-on"
            self._history.add(event, tour.lines[-1].node, fact.change.text)

    async def _watch(self) -> None:
        """Each daemon counts the time of a phase by its own clock; the first whose limit is over stops the tour."""
        seen, since_s = ("", 0), 0.0
        while True:
            tour = _tour_of(self._owner.participant)
            if tour is None or not tour.goes_on:
                await self._news.wait()
                self._news.clear()
                continue
            if (tour.order.id, tour.step) != seen:
                seen, since_s = (tour.order.id, tour.step), monotonic()
            if self.desk.refusal() is None:
                if monotonic() - since_s > tour.order.limit_s:
                    why = f": {tour.awaits}" if tour.awaits else ""
                    self._stop(tour, f"after {tour.order.limit_s} s, {_LATE[tour.phase]}{why}")
                elif tour.node == self._setup.me.name:
                    self._keep_running(tour)
            await asyncio.sleep(LOOK_S)

    def _keep_running(self, tour: Tour) -> None:
        program, self._program = self._program, None
        if program is not None and not program.ended.done():
            self._program = program
        elif program is not None and program.ended.result().status:
            self._stop(
                tour, "the program that takes its turn has failed; see /var/log/cluster/rollout.log there"
            )
        else:
            try:
                self._program = self._start(tour)
            except OSError as failure:
                self._stop(tour, f"the program that takes its turn cannot be started: {failure.strerror}")

    def _start(self, tour: Tour) -> OwnProcess:
        me = self._setup.me
        asker = (ASKED_BY_VARIABLE, f"the rollout of {tour.order.operator}")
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

    def _stop(self, tour: Tour, text: str) -> None:
        change = TourChange(id=tour.order.id, step=tour.step, verb=TourVerb.STOP, text=text)
        self.desk.report(Toured(change=change))


def _tour_of(node: Participant) -> Tour | None:
    return None if node.session.state is None else node.session.state.tour
