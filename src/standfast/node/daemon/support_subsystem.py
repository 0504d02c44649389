"""The daemon's side of `standfast report --bundle`: requests diagnostics from other nodes and answers their requests."""

from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import EntryDelivered, Event
from standfast.cluster.replication.query_entries import SupportPage, SupportRequested
from standfast.node.control.support_handler import SupportHandler
from standfast.node.control.support_responder import SupportResponder
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.startup_inputs import build_helper_environment


class SupportSubsystem:
    """Routes support bundle messages to the local call handler or responder."""

    def __init__(self, runtime: DaemonRuntime) -> None:
        me, send, tasks = runtime.setup.me, runtime.send, runtime.tasks
        self._nodeid = me.nodeid
        self.handler = SupportHandler(
            me.incarnation, get_participant=runtime.get_participant, send=send, tasks=tasks
        )
        self._responder = SupportResponder(build_helper_environment(runtime.setup), send=send, tasks=tasks)
        runtime.dispatcher.step_listeners.append(self._handle_step)

    def _handle_step(self, _before: Participant, event: Event, _after: Participant) -> None:
        match event:
            case EntryDelivered(sender=sender, entry=SupportRequested() as asked) if sender != self._nodeid:
                self._responder.queue_request(asked)
            case EntryDelivered(sender=self._nodeid, entry=SupportPage()):
                self._responder.confirm_delivery()
            case EntryDelivered(sender=sender, entry=SupportPage() as page):
                self.handler.receive_chunk(sender, page)
            case _:
                self.handler.drop_lost_nodes()
