"""One node's lock state machine, which the daemon and the simulator both run. It has no clock and performs no I/O.

Each node is the authority on its own holders and reports them in every view. Only one node, the lock master,
grants: partitions can end a view with different messages, so grants that each node computed could conflict.
"""

from collections import deque
from collections.abc import Iterable

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.entry import Observation
from standfast.cluster.locks import conditions
from standfast.cluster.locks.facts import BLOCK_TOKENS, TokensRequested
from standfast.cluster.locks.table import Claim, LockMessage, LockTable, MasterTransfer
from standfast.cluster.participant import Participant
from standfast.cluster.participant_effects import Send
from standfast.cluster.participant_events import LockUseChanged
from standfast.cluster.replication.replica import has_all_hellos, has_epoch_begun
from standfast.cluster.state import ClusterState, TokenBlock
from standfast.cluster.store.store_replication import is_store_durable
from standfast.ids import NodeId
from standfast.wire.control.protocol import Failure

CLAIMS_MAX = 256  # holders and waiters per node
LEASE_MS = 100  # after a round trip through the log, the master takes free locks without one for this long
TRANSFER_GRANTS = 4  # a node that receives this many consecutive grants becomes the master
IDLE_MS = 60_000  # a node counts as using locks for this long after its last claim


class Granted(Struct, frozen=True):
    """Record the holder for the next daemon, and then give it the lock."""

    claim: Claim


class Refused(Struct, frozen=True):
    """Tell a waiter that its claim has been withdrawn."""

    id: str
    failure: Failure


class Revoked(Struct, frozen=True):
    """Stop a holder. Its claim blocks other claims until it is released."""

    id: str
    reason: str


class Released(Struct, frozen=True):
    """A claim's removal is complete: no later request on any node waits for it."""

    id: str


LockEffect = Send | LockUseChanged | Granted | Refused | Revoked | Released


class LockManager:
    """Call `advance` after every change, after every participant step, and at `wake_ms`."""

    def __init__(self, inherited: Iterable[Claim] = ()) -> None:
        """`inherited` are the holders that an earlier daemon of this boot has left."""
        self.table = LockTable()
        self.in_use = False
        self._holders = {claim.id: claim for claim in inherited}
        self._waiters: dict[str, Claim] = {}
        self._unverified = list(self._holders)
        self._no_wait: set[str] = set()
        self._revoked: set[str] = set()
        self._releasing: dict[str, Claim] = {}
        self._added: dict[str, Claim] = {}
        self._unannounced: dict[str, Claim] = {}  # holders that only this node, the master, knows
        self._granted: list[Claim] = []
        self._effects: list[LockEffect] = []
        self._view_id = -1
        self._is_sending = False  # one message at a time, so that other log entries never queue behind many
        self._sent_ms = self._lease_until_ms = 0
        self._is_master = False
        self._grantees: deque[NodeId] = deque(maxlen=TRANSFER_GRANTS)
        self._last_token = 0
        self._exhausted: TokenBlock | None = None  # the block whose successor was requested in this view
        self._used_ms = 0
        self._node: Participant | None = None
        self._obstacle: str | None = None  # cached while the participant and the reports stay the same

    @property
    def wake_ms(self) -> int | None:
        """The local time at which the other nodes must be told of new holders, if any."""
        return self._lease_until_ms if self._unannounced else None

    def acquire(self, claim: Claim, *, wait: bool = True) -> Failure | None:
        """Queue a claim, or return why that is not possible."""
        groups = self._holders, self._waiters, self._releasing
        if any(claim.id in group for group in groups):
            return Failure(code="value-refused", text="this claim ID is in use; choose a random one")
        if sum(map(len, groups)) >= CLAIMS_MAX:
            text = f"this node already has {CLAIMS_MAX} lock holders and waiters; try again later"
            return Failure(code="lock-limit", text=text)
        self._waiters[claim.id] = self._added[claim.id] = claim
        if not wait:
            self._no_wait.add(claim.id)
        return None

    def release(self, claim_id: str) -> None:
        """Withdraw a waiter, or release the lock of a holder that has stopped. Released follows."""
        if claim := self._holders.pop(claim_id, None) or self._waiters.pop(claim_id, None):
            self._releasing[claim_id] = claim
            self._added.pop(claim_id, None)
            self._no_wait.discard(claim_id)
            self._revoked.discard(claim_id)
            if self._unannounced.pop(claim_id, None):
                self.table.remove(claim)
                self._finish_releases([claim])

    def deliver(self, sender: NodeId, message: LockMessage) -> None:
        """Apply a message from the ordered log."""
        if self._node is None or message.view_id != self._view_id:
            return
        if sender not in self.table.reported:
            self._obstacle = None
        self.table.apply(sender, message)
        if (transfer := message.transfer) and transfer.nodeid == self._node.session.me.nodeid:
            self._is_master = all(
                self.table.reported.get(n, 0) >= count for n, count in transfer.received.items()
            )
            self._last_token = max(self._last_token, transfer.last_token)
        if sender == self._node.session.me.nodeid:
            self._is_sending = False
            self._lease_until_ms = self._sent_ms + LEASE_MS
            self._finish_releases(message.removed)
            for claim in message.added:
                if claim.id in self._waiters:  # the ticket keeps its place in later views
                    self._waiters[claim.id] = replace(self.table.find(claim) or claim, token=0)

    def advance(self, node: Participant, local_ms: int) -> list[LockEffect]:
        """Return what the node must do now."""
        was_in_use = self.in_use
        if node is not self._node:
            self._observe(node)
        if self.in_use or self._holders or self._waiters:
            self._check_local_claims(node, local_ms)
        state = node.session.state
        if state and (self.table.locks or self._added) and not self.describe_obstacle(node):
            self._verify_inherited_holders(state)
            if self._is_master:
                self._grant(node, state)
                if was_in_use and local_ms < self._lease_until_ms:
                    self._take_free_locks(node, state)
            self._answer_waiters(node)
        self._send_changes(node, local_ms)
        if self.in_use != was_in_use:  # last, because the participant's step calls this method again
            self._effects.append(LockUseChanged(self.in_use))
        effects, self._effects = self._effects, []
        return effects

    def describe_obstacle(self, node: Participant) -> str:
        """Return why no lock can be granted now, or ""."""
        if self._obstacle is None:
            self._obstacle = conditions.describe_grant_obstacle(node, self.table.reported)
        return self._obstacle

    def describe_wait(self, node: Participant, name: str) -> str:
        """Return what a request for a lock waits for."""
        state, queue = node.session.state, self.table.list_queue(name)
        if (obstacle := self.describe_obstacle(node)) or state is None:
            return obstacle
        if queue and (queue[0].token or len(queue) > 1):
            verb = "is held" if queue[0].token else "was requested first"
            return f"it {verb} by process {queue[0].pid} on {state.name_of(queue[0].nodeid)}"
        return "the other nodes have not answered yet"

    def _observe(self, node: Participant) -> None:
        self._node, self._obstacle = node, None
        view, state = node.session.view, node.session.state
        if view is not None and view.view_id != self._view_id:
            self._view_id, self._is_sending, self._exhausted = view.view_id, False, None
            self._is_master = node.session.me.nodeid == min(view.members)
            self._grantees.clear()
            self._granted.clear()
            self.table.begin_view()
        if self.table.locks and view and state and has_epoch_begun(node.session):
            present = {
                *view.members,
                *(n.nodeid for nodes in (state.members, state.fence.victims) for n in nodes),
            }
            self.table.retain_nodes(present)

    def _check_local_claims(self, node: Participant, local_ms: int) -> None:
        """Refuse waiters and revoke holders as the node's condition requires, and report whether it uses locks."""
        if refusal := conditions.find_refusal(node):
            for claim_id in list(self._waiters):
                self._refuse(claim_id, refusal)
        if self._no_wait and (outage := conditions.describe_outage(node)):
            for claim_id in sorted(self._no_wait):
                self._refuse(claim_id, Failure(code="lock-timeout", text=outage))
        if self._holders and (reason := conditions.describe_node_revocation(node)):
            for claim_id in self._holders:
                self._revoke(claim_id, reason)
        has_claims = bool(self._holders or self._waiters)
        if has_claims:
            self._used_ms = local_ms
        self.in_use = has_claims or (self.in_use and not refusal and local_ms < self._used_ms + IDLE_MS)

    def _verify_inherited_holders(self, state: ClusterState) -> None:
        while self._unverified:
            claim = self._holders.get(self._unverified.pop())
            if claim and (reason := conditions.describe_stale_holder(claim, state, self.table)):
                self._revoke(claim.id, reason)

    def _grant(self, node: Participant, state: ClusterState) -> None:
        """Grant the queued claims that no longer conflict."""
        for name in list(self.table.changed):
            for claim in self.table.list_grantable(name):
                if not conditions.may_hold_locks(state, claim.nodeid):
                    break
                if not (token := self._take_token(node, state)):
                    return
                self._granted.append(replace(claim, token=token))
                self.table.record_grant(self._granted[-1])
                self._grantees.append(claim.nodeid)
            else:
                del self.table.changed[name]

    def _take_free_locks(self, node: Participant, state: ClusterState) -> None:
        """Grant this node's new claims on locks that nobody holds or awaits, without a message."""
        for claim in list(self._added.values()):
            is_free = claim.name not in self.table.locks and conditions.may_hold_locks(state, claim.nodeid)
            if is_free and (token := self._take_token(node, state)):
                del self._added[claim.id]
                self._unannounced[claim.id] = replace(claim, ticket=(self._view_id, 0), token=token)
                self.table.add(self._unannounced[claim.id])
                self._grantees.append(claim.nodeid)

    def _take_token(self, node: Participant, state: ClusterState) -> int:
        """Return the next fencing token, or 0 until a block of tokens is stored durably for this view."""
        block = state.tokens
        token = max(self._last_token, block.number * BLOCK_TOKENS) + 1
        if block.view_id != self._view_id or token // BLOCK_TOKENS != block.number:
            if self._exhausted != block and has_all_hellos(node.session):
                self._exhausted = block
                fact = TokensRequested(self._view_id, max((self._last_token, *(c.token for c in self.table))))
                self._effects.append(
                    Send(entry=Observation(incarnation=node.session.me.incarnation, fact=fact))
                )
            return 0
        if not is_store_durable(state, block.store_index):
            return 0
        self._last_token = token
        return token

    def _answer_waiters(self, node: Participant) -> None:
        for claim in filter(None, map(self.table.find, list(self._waiters.values()))):
            if claim.token:
                del self._waiters[claim.id]
                self._no_wait.discard(claim.id)
                self._holders[claim.id] = replace(claim, ticket=(self._view_id, 0))
                self._effects.append(Granted(self._holders[claim.id]))
            elif claim.id in self._no_wait and claim not in self.table.list_grantable(claim.name):
                self._refuse(
                    claim.id, Failure(code="lock-timeout", text=self.describe_wait(node, claim.name))
                )

    def _send_changes(self, node: Participant, local_ms: int) -> None:
        """Send the pending changes, or this view's report as soon as any node needs it."""
        has_reported = node.session.me.nodeid in self.table.reported
        must_report = not has_reported and bool(self._holders or self._waiters or self.table.locks)
        is_due = must_report or (self._unannounced and local_ms >= self._lease_until_ms)
        if self._is_sending or not (is_due or self._added or self._releasing or self._granted):
            return
        if not has_all_hellos(node.session):  # a node is joining
            if not has_reported:
                self._finish_releases(list(self._releasing.values()))
            return
        added = self._unannounced | self._added if has_reported else self._holders | self._waiters
        message = LockMessage(
            view_id=self._view_id,
            added=tuple(added.values()),
            removed=tuple(self._releasing.values()),
            granted=tuple(self._granted),
            transfer=self._transfer_to_busy_node(node.session.me.nodeid),
        )
        self._added, self._unannounced, self._granted = {}, {}, []
        self._is_sending, self._sent_ms = True, local_ms
        self._effects.append(Send(entry=message))

    def _transfer_to_busy_node(self, me: NodeId) -> MasterTransfer | None:
        """Give up the master role if all recent grants went to the same other node."""
        if len(self._grantees) < TRANSFER_GRANTS or len(set(self._grantees)) > 1 or me in self._grantees:
            return None
        successor, self._is_master = self._grantees[0], False
        self._grantees.clear()
        return MasterTransfer(successor, self._last_token, dict(self.table.reported))

    def _finish_releases(self, claims: Iterable[Claim]) -> None:
        self._effects += (Released(claim.id) for claim in claims if self._releasing.pop(claim.id, None))

    def _refuse(self, claim_id: str, failure: Failure) -> None:
        self.release(claim_id)
        self._effects.append(Refused(claim_id, failure))

    def _revoke(self, claim_id: str, reason: str) -> None:
        if claim_id not in self._revoked:
            self._revoked.add(claim_id)
            self._effects.append(Revoked(claim_id, reason))
