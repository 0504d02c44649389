"""The event log subsystem: records events and exchanges locally observed ones with the other nodes."""

from standfast.cluster.explanation.local_ledger_lines import create_heartbeat_record
from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import EntryDelivered, Event, ViewChanged
from standfast.cluster.replication.ledger_sharing_entries import LedgerSharingEntry
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.files.ledger import EventLogFiles
from standfast.node.files.liveness_file import LivenessWriter, read_last_liveness_record
from standfast.node.ledger.clock_steps import ClockStepCorrector
from standfast.node.ledger.event_log_sync import EventLogSync
from standfast.node.ledger.event_log_writer import LINKS_LOST, EventLogWriter, describe_lost_members
from standfast.services.defects import DefectBoundary


class EventLogSubsystem:
    """Connects the event log's writer and its synchronization to the daemon's events."""

    def __init__(self, runtime: DaemonRuntime) -> None:
        setup, me = runtime.setup, runtime.setup.me
        ledger = EventLogFiles(setup.paths.ledger)
        self._clock_steps = ClockStepCorrector(ledger)
        self.sync = EventLogSync(
            ledger,
            me.nodeid,
            me.incarnation,
            get_participant=runtime.get_participant,
            send=runtime.send,
            record_event=runtime.history.add,
            tasks=runtime.tasks,
        )
        last = read_last_liveness_record(setup.paths.ledger)
        self.writer = EventLogWriter(
            ledger,
            me,
            has_corosync=setup.engine == "corosync",
            last_liveness=last,
            share=self.sync.queue_broadcast,
        )
        self._liveness_writer = LivenessWriter(setup.paths.ledger, create_heartbeat_record(me, last))
        runtime.tasks.create_task(self._liveness_writer.run(self._clock_steps.correct_lines))
        runtime.history.on_entry = self._handle_history_entry
        self._runtime = runtime
        runtime.dispatcher.step_listeners.append(self._handle_step)

    def _handle_history_entry(self, event: str, subject: str, text: str, unsure_ms: int, detail: str) -> None:
        if event == "daemon.ended":
            self._liveness_writer.record_shutdown()
            self._clock_steps.correct_lines()
        with DefectBoundary("recording an event"):
            self.writer.record_history_entry(event, subject, text, unsure_ms, detail)

    def _handle_step(self, before: Participant, event: Event, after: Participant) -> None:
        if isinstance(event, EntryDelivered) and isinstance(event.entry, LedgerSharingEntry):
            self.sync.handle_message(event.sender, event.entry)
        if isinstance(event, ViewChanged) and (text := describe_lost_members(before.session, after.session)):
            self._runtime.record_event(LINKS_LOST, text)
        with DefectBoundary("recording an event"):
            self.writer.record_step(before, event, after)
        self.sync.handle_state_change()
