"""The lock table: the holders and waiters of all nodes, and the log message that changes it."""

from collections.abc import Iterator

from msgspec import Struct
from msgspec.structs import replace

from standfast.ids import NodeId


class Claim(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One process's request for a lock. It is a holder once it has a fencing token."""

    nodeid: NodeId
    id: str
    name: str
    shared: bool = False
    pid: int = 0
    ticket: tuple[int, int] | None = None  # the view in which it was queued or granted, and its place there
    token: int = 0

    def conflicts_with(self, other: Claim) -> bool:
        """Return True if two claims on the same lock cannot hold it together."""
        return not (self.shared and other.shared)


class MasterTransfer(Struct, frozen=True):
    """Makes a node the lock master, if it has received as many messages from each node as its predecessor."""

    nodeid: NodeId
    last_token: int
    received: dict[NodeId, int]


class LockMessage(Struct, frozen=True, tag=True, kw_only=True, omit_defaults=True):
    """A batch of changes, valid only in its view. A node's first message in a view lists all its claims."""

    view_id: int
    added: tuple[Claim, ...] = ()
    removed: tuple[Claim, ...] = ()
    granted: tuple[Claim, ...] = ()  # sent only by the lock master
    transfer: MasterTransfer | None = None


class LockTable:
    """The claims of all nodes by lock name. `reported` counts each node's messages in this view."""

    def __init__(self) -> None:
        self.reported: dict[NodeId, int] = {}
        self.changed: dict[str, None] = {}  # the names that may have a new claim to grant
        self.locks: dict[str, dict[tuple[NodeId, str], Claim]] = {}
        self._nodes: set[NodeId] = set()  # those that may have claims
        self._tickets = 0

    def begin_view(self) -> None:
        """Require new reports. Until they arrive, the old claims are kept for display."""
        self.reported.clear()
        self._tickets = 0

    def apply(self, sender: NodeId, message: LockMessage) -> None:
        """Apply a message of the current view."""
        if sender not in self.reported:
            self.retain_nodes(self._nodes - {sender})
            self._nodes.add(sender)
        self.reported[sender] = self.reported.get(sender, 0) + 1
        for claim in message.added:
            self._tickets += 1
            queued = claim if claim.ticket else replace(claim, ticket=(message.view_id, self._tickets))
            self.add(queued)
        for claim in message.removed:
            self.remove(claim)
        for claim in message.granted:
            self.record_grant(claim)

    def record_grant(self, claim: Claim) -> None:
        """Record a claim's token, unless the claim was withdrawn in the meantime."""
        if (known := self.find(claim)) and known.ticket == claim.ticket:
            self.locks[claim.name][claim.nodeid, claim.id] = claim

    def retain_nodes(self, nodeids: set[NodeId]) -> None:
        """Remove the claims of all other nodes."""
        if not self._nodes <= nodeids:
            self._nodes &= nodeids
            for claim in [claim for claim in self if claim.nodeid not in nodeids]:
                self.remove(claim)

    def find(self, claim: Claim) -> Claim | None:
        """Return the table's version of a claim, if it has one."""
        return self.locks.get(claim.name, {}).get((claim.nodeid, claim.id))

    def list_queue(self, name: str) -> list[Claim]:
        """Return the holders of a lock, and then its waiters in order of arrival."""
        return sorted(self.locks.get(name, {}).values(), key=lambda claim: (not claim.token, claim.ticket))

    def list_grantable(self, name: str) -> list[Claim]:
        """Return the waiters that conflict with no holder and no earlier waiter."""
        queue, grantable = self.list_queue(name), []
        for claim in queue:
            if claim is not queue[0] and claim.conflicts_with(queue[0]):
                break
            if not claim.token:
                grantable.append(claim)
        return grantable

    def __iter__(self) -> Iterator[Claim]:
        return (claim for claims in self.locks.values() for claim in claims.values())

    def add(self, claim: Claim) -> None:
        """Add or replace a claim that has a ticket."""
        self.locks.setdefault(claim.name, {})[claim.nodeid, claim.id] = claim
        self.changed[claim.name] = None

    def remove(self, claim: Claim) -> None:
        """Remove a claim if it is in the table."""
        claims = self.locks.get(claim.name, {})
        claims.pop((claim.nodeid, claim.id), None)
        self.changed[claim.name] = None
        if not claims:
            self.locks.pop(claim.name, None)
            del self.changed[claim.name]
