"""Decides whether a self-fencing node may send keepalives to its watchdog.

A node needs recent proof that nobody is fencing it: enough empty mailboxes, or a lease. A plan is *armed* from its first
proof on, and only then does the node come online. Times are on the node's boot clock; 0 means never.
"""

from collections.abc import Mapping

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.fencing.self_fencing import (
    RENEWAL_MS,
    WATCHDOG_S_MIN,
    FenceDisk,
    SelfFencingPlan,
    count_required_reads,
)
from standfast.wire.fence_mailbox import MailboxState


class Lease(Struct, frozen=True, kw_only=True):
    """When this node sent the last lease request that was granted.

    For `peers_ms`, no quorate partition can exist without one of the nodes that granted it. For `quorum_ms`, they were a
    quorate partition.
    """

    peers_ms: int = 0
    quorum_ms: int = 0

    @property
    def latest_ms(self) -> int:
        """The later of the two."""
        return max(self.peers_ms, self.quorum_ms)


class Enforce(Struct, frozen=True, tag=True, kw_only=True):
    """The daemon's order to the watcher. Unless it `is_complete`, earlier plans remain in effect too.

    `is_in_drill` means that another node is testing the watchdog device, and will verify that this node has gone down.
    """

    plans: tuple[SelfFencingPlan, ...] = ()
    is_complete: bool = False
    lease: Lease = Lease()
    is_in_drill: bool = False


class PlanState(Struct, frozen=True, kw_only=True):
    """The enforcement of one plan. `mailboxes` are in the order of its disks."""

    plan: SelfFencingPlan
    armed_ms: int = 0
    proven_ms: int = 0
    mailboxes: tuple[MailboxState, ...] = ()
    has_untrusted_mailbox: bool = False

    def is_expired(self, now_ms: int) -> bool:
        """Return True if the plan forbids keepalives."""
        return bool(self.armed_ms) and now_ms >= self.proven_ms + self.plan.lease_ms


class WatcherState(Struct, frozen=True, kw_only=True):
    """The state of the watcher, which it also reports to the daemon."""

    plans: tuple[PlanState, ...] = ()
    lease: Lease = Lease()
    watchdog_ms: int = 0  # the device's effective timeout
    checked_ms: int = 0
    message: MailboxState | None = None  # the mailbox that ordered a reset

    @property
    def armed_plans(self) -> tuple[str, ...]:
        """The digests of the armed plans."""
        return tuple(known.plan.digest for known in self.plans if known.armed_ms)

    @property
    def proven_ms(self) -> int | None:
        """The time of the oldest proof among the plans, or None without a plan."""
        return min((known.proven_ms for known in self.plans), default=None)

    def get_plan_state(self, plan: SelfFencingPlan) -> PlanState | None:
        """Return the state of a plan, or None if the watcher does not know it."""
        return next((state for state in self.plans if state.plan == plan), None)


def apply_order(state: WatcherState, order: Enforce) -> WatcherState:
    """Adopt the daemon's plans and lease. A restarted daemon knows neither at first."""
    kept = (known for known in state.plans if not order.is_complete or known.plan in order.plans)
    added = (PlanState(plan=plan) for plan in order.plans if state.get_plan_state(plan) is None)
    lease = Lease(
        peers_ms=max(state.lease.peers_ms, order.lease.peers_ms),
        quorum_ms=max(state.lease.quorum_ms, order.lease.quorum_ms),
    )
    return replace(state, plans=(*kept, *added), lease=lease)


def apply_mailboxes(
    state: WatcherState, mailboxes: Mapping[FenceDisk, MailboxState], now_ms: int
) -> WatcherState:
    """Update each plan's proof from the mailboxes and the lease."""
    plans = tuple(
        _update_proof(state, known, tuple(mailboxes[disk] for disk in known.plan.disks), now_ms)
        for known in state.plans
    )
    messages = (mailbox for known in plans for mailbox in known.mailboxes if mailbox.command)
    return replace(state, plans=plans, checked_ms=now_ms, message=state.message or next(messages, None))


def may_send_keepalive(state: WatcherState, now_ms: int) -> bool:
    """Return True if no message has arrived and every armed plan has a recent proof."""
    return state.message is None and not any(known.is_expired(now_ms) for known in state.plans)


def is_reset_imminent(state: WatcherState) -> bool:
    """Return True if an idle node must stop waiting for a late proof, so that it can still disarm its watchdog.

    It keeps half of the watchdog's timeout for that, and at least the shortest timeout.
    """
    spare_ms = max(0, min(state.watchdog_ms // 2, state.watchdog_ms - WATCHDOG_S_MIN * 1000))
    return not may_send_keepalive(state, state.checked_ms - spare_ms)


def needs_lease(state: WatcherState, now_ms: int) -> bool:
    """Return True if the daemon should request a lease. Healthy disks need none."""
    return any(known.has_untrusted_mailbox or now_ms - known.proven_ms >= RENEWAL_MS for known in state.plans)


def list_announcements(state: WatcherState, disk: FenceDisk) -> tuple[str, ...]:
    """Return the digests of the plans to announce on a disk."""
    return tuple(known.plan.digest for known in state.plans if disk in known.plan.disks)


def _update_proof(
    state: WatcherState, known: PlanState, mailboxes: tuple[MailboxState, ...], now_ms: int
) -> PlanState:
    plan, lease = known.plan, state.lease
    # Erasing a mailbox while armed may have destroyed a current message. A later lease shows that it has not.
    trusted_ms = max(known.armed_ms or now_ms, lease.peers_ms)
    trusted = [mailbox for mailbox in mailboxes if mailbox.cleared_ms <= trusted_ms]
    reads = sorted(mailbox.read_ms for mailbox in trusted if plan.digest in mailbox.announced)
    required = count_required_reads(len(mailboxes))
    disks_ms = reads[-required] if reads and len(reads) >= required else 0
    proven_ms = max(known.proven_ms, disks_ms, lease.peers_ms, lease.quorum_ms if plan.witness_lag_ms else 0)
    can_arm = proven_ms and now_ms < proven_ms + plan.lease_ms and state.watchdog_ms <= plan.watchdog_ms
    return PlanState(
        plan=plan,
        armed_ms=known.armed_ms or (now_ms if can_arm else 0),
        proven_ms=proven_ms,
        mailboxes=mailboxes,
        has_untrusted_mailbox=len(trusted) < len(mailboxes),
    )
