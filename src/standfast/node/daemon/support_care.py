"""The daemon's part in `standfast support`: it asks the other nodes what only they have, and answers them."""

import asyncio

from standfast.cluster.entry import Entry, encode
from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import Delivered, Event
from standfast.cluster.support_entries import SupportAsked, SupportPage
from standfast.node.control.support_desk import SupportDesk
from standfast.node.control.support_teller import SupportTeller
from standfast.node.daemon.participant_loop import Owner
from standfast.node.daemon.sender import Sender
from standfast.node.daemon.startup_inputs import Setup, server_environment


class SupportCare:
    """Who asks, and who answers, in one life of the daemon."""

    def __init__(self, setup: Setup, owner: Owner, sender: Sender, tasks: asyncio.TaskGroup) -> None:
        def send(entry: Entry) -> None:
            sender.put(encode(entry))

        me = setup.me
        self._nodeid = me.nodeid
        self.desk = SupportDesk(me.incarnation, participant=lambda: owner.participant, send=send, tasks=tasks)
        self._teller = SupportTeller(server_environment(setup), send=send, tasks=tasks)
        owner.folded.append(self._folded)

    def _folded(self, _before: Participant, event: Event, _after: Participant) -> None:
        match event:
            case Delivered(sender=sender, entry=SupportAsked() as asked) if sender != self._nodeid:
                self._teller.take(asked)
            case Delivered(sender=self._nodeid, entry=SupportPage()):
                self._teller.returned()
            case Delivered(sender=sender, entry=SupportPage() as page):
                self.desk.hear(sender, page)
            case _:
                self.desk.look()
