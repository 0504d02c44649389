"""The coordinator's proposals about members, votes, fencing and configuration. A Decision carries them in the log."""

from msgspec import Struct

from standfast.fencing.domain import BeginFencing
from standfast.ids import Incarnation, NodeId
from standfast.services.state.proposal import ServiceProposal
from standfast.wire.reasons import NO_REASON, Reason


class BeginEpoch(Struct, frozen=True, tag=True, kw_only=True, omit_defaults=True):
    """Begin an epoch in a quorate view. `synced` lists the nodes that have the state, and `hosts` the reachable machines."""

    synced: tuple[NodeId, ...]
    hosts: tuple[NodeId, ...]
    hung: tuple[NodeId, ...] = ()  # as in View
    because: Reason


class DeclareVictim(Struct, frozen=True, tag=True, kw_only=True):
    """Make a member a victim because its daemon did not return in time."""

    nodeid: NodeId
    incarnation: Incarnation
    because: Reason


class ReleaseServices(Struct, frozen=True, tag=True, kw_only=True):
    """Let the services with requires="quorum" fail over from a victim, which remains one for everything else.

    From a member, only the instances that it has reported as stuck are released.
    """

    nodeid: NodeId
    generation: int  # of the victim; 0 for a member
    because: Reason


class Refuse(Struct, frozen=True, tag=True, kw_only=True):
    """Refuse a joining node. Its daemon exits with the message `because`."""

    nodeid: NodeId
    incarnation: Incarnation
    because: Reason


class Evict(Struct, frozen=True, tag=True, kw_only=True):
    """Order a victim that has returned without restarting to stop all services and restart its daemon."""

    nodeid: NodeId
    incarnation: Incarnation
    because: Reason


class BeginStaging(Struct, frozen=True, tag=True, kw_only=True):
    """Have every member stage the request's configuration on disk, next to the active one."""

    request: str
    because: Reason


class ActivateConfig(Struct, frozen=True, tag=True, kw_only=True):
    """Activate the request's configuration at this log position."""

    request: str
    because: Reason


class RejectConfig(Struct, frozen=True, tag=True, kw_only=True):
    """Reject the request's configuration."""

    request: str
    reason: str
    because: Reason


class FinishDistribution(Struct, frozen=True, tag="FinishRollout", kw_only=True):
    """Finish distributing a configuration. `failed` lists the members that could not write it, with their reasons."""

    version: int
    failed: tuple[tuple[NodeId, str], ...] = ()
    because: Reason = NO_REASON


class BeginHalt(Struct, frozen=True, tag=True, kw_only=True):
    """Begin a full cluster stop: every member writes the request's configuration to disk, and then all leave."""

    request: str
    because: Reason


class AdvanceHalt(Struct, frozen=True, tag=True, kw_only=True):
    """Carry out the step of a full stop that is due: fail, continue, cancel, or make the members leave."""

    because: Reason


class BeginLeave(Struct, frozen=True, tag=True, kw_only=True):
    """Have a node move its services to other nodes and then leave the cluster."""

    request: str
    nodeid: NodeId
    because: Reason
    remove: bool = False


class CancelLeave(Struct, frozen=True, tag=True, kw_only=True):
    """Keep a leaving node as a member because one of its services could not be stopped."""

    nodeid: NodeId
    because: Reason


class Override(Struct, frozen=True, tag=True, kw_only=True):
    """Treat a victim as fenced because an operator has confirmed that it is off."""

    request: str
    victim: NodeId
    because: Reason


class AcceptFencing(Struct, frozen=True, tag=True, kw_only=True):
    """Record the start or the result of an operator's fencing of a node, so that it counts as that node's fencing."""

    request: str
    because: Reason


class BeginCheck(Struct, frozen=True, tag=True, kw_only=True):
    """Have every node check its fence devices now."""

    request: str
    because: Reason


class RemoveVotes(Struct, frozen=True, tag=True, kw_only=True):
    """Stop counting the votes of a node that is ready to leave permanently. The others then expect one vote each."""

    nodeid: NodeId
    because: Reason


class SetExpected(Struct, frozen=True, tag=True, kw_only=True):
    """Set the expected votes of node `by`, and cap those of the other members. `members` lists the view's members."""

    request: str
    by: NodeId
    votes: int
    members: tuple[NodeId, ...]
    because: Reason


class SetVotes(Struct, frozen=True, tag=True, kw_only=True):
    """Set a node's votes until the next configuration update. `members` lists the view's members."""

    request: str
    nodeid: NodeId
    votes: int
    members: tuple[NodeId, ...]
    because: Reason


class Kill(Struct, frozen=True, tag=True, kw_only=True):
    """Terminate a node's daemon immediately. The other members treat the node as failed."""

    request: str
    nodeid: NodeId
    incarnation: Incarnation
    because: Reason


class SetLock(Struct, frozen=True, tag=True, kw_only=True):
    """Set or clear the cluster-wide lock that prevents services from starting."""

    request: str
    locked: bool
    because: Reason


class AdvanceMaintenance(Struct, frozen=True, tag=True, kw_only=True):
    """Carry out the next step of a maintenance request."""

    request: str
    because: Reason


class SetDrained(Struct, frozen=True, tag=True, kw_only=True):
    """Drain a node so that it is assigned no services, or undrain it."""

    request: str
    nodeid: NodeId
    drained: bool
    because: Reason
    reason: str = ""  # the operator's own words


class Tick(Struct, frozen=True, tag=True, kw_only=True):
    """Advance cluster time, which starts the fencing delays that are waiting for a timestamp.

    A nonzero `protocol` also switches the cluster to that protocol version.
    """

    because: Reason
    protocol: int = 0


RequestProposal = (  # carries out an operator's request
    SetExpected
    | SetVotes
    | Kill
    | Override
    | AcceptFencing
    | BeginCheck
    | SetLock
    | AdvanceMaintenance
    | SetDrained
)
Proposal = (
    BeginEpoch
    | DeclareVictim
    | ReleaseServices
    | Refuse
    | Evict
    | BeginStaging
    | ActivateConfig
    | RejectConfig
    | FinishDistribution
    | BeginHalt
    | AdvanceHalt
    | BeginLeave
    | CancelLeave
    | RemoveVotes
    | RequestProposal
    | Tick
    | BeginFencing
    | ServiceProposal
)
