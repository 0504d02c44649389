"""What the coordinator proposes about members, votes, fencing and the configuration; a Decision carries it through the log.

Pure.
"""

from msgspec import Struct

from standfast.fencing.domain import BeginFencing
from standfast.ids import Incarnation, NodeId
from standfast.services.proposal import ServiceProposal


class BeginEpoch(Struct, frozen=True, tag=True, kw_only=True):
    """The quorate part begins to decide in a view: `synced` take part, `hosts` are the machines that are there."""

    synced: tuple[NodeId, ...]
    hosts: tuple[NodeId, ...]
    because: str


class DeclareVictim(Struct, frozen=True, tag=True, kw_only=True):
    """A member whose daemon did not come back in time is a victim."""

    nodeid: NodeId
    incarnation: Incarnation
    because: str


class Refuse(Struct, frozen=True, tag=True, kw_only=True):
    """The node is not let in; its daemon ends with the sentence `because`."""

    nodeid: NodeId
    incarnation: Incarnation
    because: str


class Evict(Struct, frozen=True, tag=True, kw_only=True):
    """The node came back without having restarted: it has to stop everything and restart."""

    nodeid: NodeId
    incarnation: Incarnation
    because: str


class BeginStaging(Struct, frozen=True, tag=True, kw_only=True):
    """Every member is to put the configuration of this request on its disk beside the active one."""

    request: str
    because: str


class ActivateConfig(Struct, frozen=True, tag=True, kw_only=True):
    """The proposed configuration of this request is in force from here on."""

    request: str
    because: str


class RejectConfig(Struct, frozen=True, tag=True, kw_only=True):
    """The proposed configuration of this request is not taken."""

    request: str
    reason: str
    because: str


class FinishDistribution(Struct, frozen=True, tag="FinishRollout", kw_only=True):
    """The active configuration is on every disk that matters, or some could not take it (`failed`)."""

    version: int
    failed: tuple[tuple[NodeId, str], ...] = ()
    because: str = ""


class BeginHalt(Struct, frozen=True, tag=True, kw_only=True):
    """The cluster is to stop for the configuration of this request: every member writes it to its disk, then all leave."""

    request: str
    because: str


class BeginLeave(Struct, frozen=True, tag=True, kw_only=True):
    """A node is to leave: its services go elsewhere, then it goes."""

    request: str
    nodeid: NodeId
    because: str
    remove: bool = False


class CancelLeave(Struct, frozen=True, tag=True, kw_only=True):
    """A node cannot leave: something on it could not be stopped. It takes part as before."""

    nodeid: NodeId
    because: str


class Override(Struct, frozen=True, tag=True, kw_only=True):
    """An operator's word takes the place of a victim's fencing."""

    request: str
    victim: NodeId
    because: str


class AcceptFencing(Struct, frozen=True, tag=True, kw_only=True):
    """What an operator does to the node of this request, or has done, counts as its fencing."""

    request: str
    because: str


class BeginCheck(Struct, frozen=True, tag=True, kw_only=True):
    """Every node is to check its fence devices now."""

    request: str
    because: str


class RemoveVotes(Struct, frozen=True, tag=True, kw_only=True):
    """A node that leaves for good is ready to go: from here on the others expect one vote each, and it does not count."""

    nodeid: NodeId
    because: str


class SetExpected(Struct, frozen=True, tag=True, kw_only=True):
    """No member expects more votes than this, and node `by` expects just this; `members` are those of the view."""

    request: str
    by: NodeId
    votes: int
    members: tuple[NodeId, ...]
    because: str


class SetVotes(Struct, frozen=True, tag=True, kw_only=True):
    """The node has so many votes until the next configuration; `members` are those of the view."""

    request: str
    nodeid: NodeId
    votes: int
    members: tuple[NodeId, ...]
    because: str


class Kill(Struct, frozen=True, tag=True, kw_only=True):
    """The node's daemon has to end at once; for the others the node has failed."""

    request: str
    nodeid: NodeId
    incarnation: Incarnation
    because: str


class SetLock(Struct, frozen=True, tag=True, kw_only=True):
    """No service starts from here on, or they start again."""

    request: str
    locked: bool
    because: str


class SetDrained(Struct, frozen=True, tag=True, kw_only=True):
    """The node gets no services from here on, or gets them again."""

    request: str
    nodeid: NodeId
    drained: bool
    because: str


class Tick(Struct, frozen=True, tag=True, kw_only=True):
    """Nothing but cluster time: begins the holds that wait for it.

    `protocol`: the version that the cluster speaks from here on; 0: no change.
    """

    because: str
    protocol: int = 0


Proposal = (
    BeginEpoch
    | DeclareVictim
    | Refuse
    | Evict
    | BeginStaging
    | ActivateConfig
    | RejectConfig
    | FinishDistribution
    | BeginHalt
    | BeginLeave
    | CancelLeave
    | RemoveVotes
    | SetExpected
    | SetVotes
    | Kill
    | Override
    | AcceptFencing
    | BeginCheck
    | SetLock
    | SetDrained
    | Tick
    | BeginFencing
    | ServiceProposal
)
