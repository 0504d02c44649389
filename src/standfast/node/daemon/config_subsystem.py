"""Follows the active configuration in the places that hold a copy of it."""

from collections.abc import Callable
from typing import override

from standfast.cluster.explanation.lone_node_status import describe_lone_change
from standfast.cluster.store.durable_store import RecordVersion
from standfast.cluster.store.lone_updates import can_absent_nodes_start, get_lone_decision_record
from standfast.node.daemon.health.drift_watch import ConfigDriftMonitor
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.files.boot_server_copy import BootServerConfigSync
from standfast.node.files.cluster_conf import remove_staged_config
from standfast.wire.attributes import SetAttribute
from standfast.wire.control.maintenance import ChangeMaintenance, ChangeNodeMaintenance
from standfast.wire.control.protocol import Answer, Call, DrainNode, LockServices, OperateService, Progress
from standfast.wire.control.replicas import ChangeReplica

_DECIDING_CALLS = (
    OperateService,
    DrainNode,
    SetAttribute,
    ChangeMaintenance,
    ChangeNodeMaintenance,
    ChangeReplica,
    LockServices,
)


class ConfigSubsystem(Subsystem):
    """Watches the local cluster.conf for edits, and offers versions and decisions to the boot server of a diskless node."""

    def __init__(self, runtime: DaemonRuntime) -> None:
        self._runtime = runtime
        paths = runtime.setup.paths
        self.boot_copy = BootServerConfigSync(paths.prefix, runtime.tasks)
        self.drift = ConfigDriftMonitor(
            paths.cluster_conf, paths.versions, lambda text: runtime.record_event("config.drifted", text)
        )

    @override
    def start(self) -> None:
        """Remove a version that an earlier daemon staged."""
        remove_staged_config(self._runtime.setup.paths.cluster_conf, self._runtime.setup.me.name)

    @override
    async def run(self) -> None:
        """Watch cluster.conf until cancelled."""
        await self.drift.run()

    @override
    def handle_state_change(self) -> None:
        """Take note of a new active version."""
        state = self._runtime.get_participant().session.state
        self.boot_copy.offer_config(state)
        self._offer_decisions()
        self.drift.set_active_config(state)

    def delay_reply_until_stored(
        self, call: Call, reply: Callable[[Answer], None]
    ) -> Callable[[Answer], None]:
        """Return a reply function that first waits for a boot server, if the call has changed a permanent decision.

        It also warns about a decision that only one of two nodes has stored.
        """
        if not isinstance(call, _DECIDING_CALLS):
            return reply
        offer = self.boot_copy.decisions
        before, last_lone_decision = offer.receipt, self._find_last_lone_decision()

        def finish(answer: Answer, warning: str) -> None:
            if warning:
                reply(Progress(f"warning: {warning}"))
            reply(answer)

        def reply_when_stored(answer: Answer) -> None:
            self._offer_decisions()
            if not isinstance(answer, Progress) and (
                warning := self._describe_lone_decision(last_lone_decision)
            ):
                reply(Progress(f"warning: {warning}"))
            if isinstance(answer, Progress) or offer.receipt == before:
                reply(answer)
            else:
                offer.call_when_stored(lambda warning: finish(answer, warning))

        return reply_when_stored

    def _find_last_lone_decision(self) -> RecordVersion | None:
        """Return the version of the last decision that only this node has stored, or None if there is none."""
        session = self._runtime.get_participant().session
        if session.state is None or not can_absent_nodes_start(session.state):
            return None
        record = get_lone_decision_record(session.state, session.me.nodeid)
        return record.version if record.value else None

    def _describe_lone_decision(self, earlier: RecordVersion | None) -> str:
        """Return a warning if this node has stored a decision alone since `earlier`, or else ""."""
        state = self._runtime.get_participant().session.state
        if state is None or self._find_last_lone_decision() in (None, earlier):
            return ""
        return describe_lone_change(state).text

    def _offer_decisions(self) -> None:
        session = self._runtime.get_participant().session
        if session.state is not None and session.quorate:
            self.boot_copy.offer_decisions(session.state)
