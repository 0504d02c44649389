"""Triggers faults on events, such as a message being sent or a task starting or finishing."""

from collections.abc import Callable

from msgspec import Struct

from standfast.cluster.entry import Decision, Observation
from standfast.cluster.participant_effects import Effect, Send
from standfast.cluster.replication.releases import get_record_name
from standfast.cluster.state import ClusterState
from standfast.devtools.simulation.faults.fault import Aimed, Moment, Whom
from standfast.fencing.domain import BeginFencing, StartAttempt
from standfast.ids import NodeId
from standfast.services.state.proposal import Stop

_MOMENTS = {moment.value: moment for moment in Moment} | {
    # An update is staged before it is written, so the same trigger matches both.
    "BeginStaging": Moment.ACTIVATE_CONFIG,
    "StageConfig": Moment.WRITE_CONFIG,
    "ConfigStaged": Moment.CONFIG_WRITTEN,
    "ChangeService": Moment.START_SERVICE,
    "FinishRollout": Moment.FINISH_DISTRIBUTION,
}


class FaultTriggers:
    """The event-triggered faults that have not fired yet."""

    def __init__(self, nodes: tuple[NodeId, ...]) -> None:
        self._nodes = nodes
        self._hit: Callable[[Aimed, NodeId], None] | None = None
        self.armed: list[tuple[Aimed, int]] = []  # with the number of events left to skip

    def arm(self, aimed: Aimed, hit: Callable[[Aimed, NodeId], None]) -> None:
        """Arm a trigger. `hit` is called with the affected node."""
        self._hit = hit
        self.armed.append((aimed, aimed.skip))

    def disarm(self) -> None:
        """Disarm all triggers."""
        self.armed.clear()

    def fire_on_event(self, moment: Moment, actor: NodeId, subject: NodeId) -> None:
        """Fire the triggers that match an event."""
        if not self.armed:
            return
        waiting: list[tuple[Aimed, int]] = []
        due: list[Aimed] = []
        for aimed, left in self.armed:
            if aimed.moment is not moment:
                waiting.append((aimed, left))
            elif left:
                waiting.append((aimed, left - 1))
            else:
                due.append(aimed)
        self.armed = waiting
        for aimed in due:
            assert self._hit is not None
            self._hit(aimed, self._choose_target(aimed.whom, actor, subject))

    def fire_on_effect(self, effect: Effect, actor: NodeId, state: ClusterState | None) -> None:
        """Fire the triggers that match a daemon's effect."""
        for thing, subject in _list_trigger_events(effect, actor, state):
            moment = _MOMENTS.get(get_record_name(type(thing)))
            if moment is not None:
                self.fire_on_event(moment, actor, subject)

    def _choose_target(self, whom: Whom, actor: NodeId, subject: NodeId) -> NodeId:
        match whom:
            case Whom.ACTOR:
                return actor
            case Whom.SUBJECT:
                return subject
            case Whom.OTHER:
                return next((n for n in self._nodes if n not in (actor, subject)), subject)


def _list_trigger_events(
    effect: Effect, actor: NodeId, state: ClusterState | None
) -> list[tuple[Struct, NodeId]]:
    """Return an effect's trigger events and their subjects."""
    if isinstance(effect, StartAttempt):
        return [(effect, effect.nodeid)]
    if not isinstance(effect, Send):
        return [(effect, actor)]
    entry = effect.entry
    if isinstance(entry, Observation):
        return [(entry.fact, actor)]
    if not isinstance(entry, Decision):
        return [(entry, actor)]
    return [(proposal, _find_affected_node(proposal, actor, state)) for proposal in entry.proposals]


def _find_affected_node(proposal: Struct, actor: NodeId, state: ClusterState | None) -> NodeId:
    if isinstance(proposal, BeginFencing):
        return proposal.by
    if isinstance(proposal, Stop) and state is not None:
        record = state.service(proposal.service)
        return actor if record is None or record.owner is None else record.owner
    owner: NodeId | None = getattr(proposal, "owner", None)
    nodeid: NodeId | None = getattr(proposal, "nodeid", None)
    return owner or nodeid or actor
