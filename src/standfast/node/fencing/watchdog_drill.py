"""Judges a fencing that an operator has requested, and that only waits for the node's watchdog.

An automatic fencing waits for a node that has been lost. A requested one usually begins while the node is a healthy
member, so the wait counts only if the node was refused its lease throughout, and if it has gone down afterwards.
"""

import asyncio
import time

from msgspec.structs import replace

from standfast.cluster.fencing.fence_lease import RETRY_MS_MAX, explain_unsafe_wait
from standfast.cluster.fencing.watchdog_proof import (
    build_watchdog_defect,
    build_watchdog_proof,
    find_lease_step,
)
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.state import ClusterState, Member, MemberStatus
from standfast.conf.corosync.timers import compute_effective_token_ms
from standfast.conf.fencing.fence_agent_quirks import WATCHDOG
from standfast.conf.fencing.self_fencing import MARGIN_MS, find_plan
from standfast.conf.model import Cluster, ClusterNode
from standfast.node.fencing.device_checks import IsMemberRunning
from standfast.node.fencing.devices import FenceOperationResult
from standfast.node.fencing.watcher import FALLBACK_DELAY_MS


class WatchdogWait:
    """Notes what happens during a requested fencing that would invalidate the wait, or a drill's result."""

    def __init__(self, victim: ClusterNode, config: Cluster, *, is_drill: bool) -> None:
        self.victim = victim
        self.plan = find_plan(config, victim.nodeid)
        self.is_drill = is_drill
        self.objection = ""
        self.has_left_early = False  # before its watchdog can have expired
        self._begun_s = time.monotonic()

    def check(self, participant: Participant) -> None:
        """Examine the present state. A finding stays, even if its cause ends."""
        name, session = self.victim.name, participant.session
        if compute_permission(participant).must_stop:
            self.objection = f"this node lost quorum while it waited, so {name} may still have a lease"
        elif find_plan(session.config, self.victim.nodeid) != self.plan:
            self.objection = (
                f"the watchdog settings of {name} were changed during the wait, so it may not have been reset; "
                "see: standfast status"
            )
        member = None if session.state is None else session.state.member(self.victim.nodeid)
        if self.plan is not None and (member is None or member.status is not MemberStatus.ONLINE):
            earliest_reset_ms = self.plan.lease_ms - RETRY_MS_MAX + self.plan.watchdog_ms
            self.has_left_early |= (time.monotonic() - self._begun_s) * 1000 < earliest_reset_ms


def explain_unusable_watchdog(state: ClusterState, victim: ClusterNode) -> str:
    """Return why a requested fencing cannot rely on the victim's watchdog, with the remedy; or ""."""
    if find_plan(state.config, victim.nodeid) is None and state.member(victim.nodeid) is not None:
        # It keeps feeding the device for as long as it has quorum, which it may lose just before the wait ends.
        return (
            f"a watchdog without a lease does not reset {victim.name} while it is a member; "
            "add leases with: standfast fence watchdog enable"
        )
    return explain_unsafe_wait(state, victim.nodeid)


async def verify_watchdog_fencing(
    before: ClusterState,
    member: Member,
    wait: WatchdogWait,
    done: FenceOperationResult,
    is_running: IsMemberRunning,
) -> FenceOperationResult:
    """Return a successful fencing with its evidence, or a failure if the member has outlasted the wait.

    `before` is the state before the fencing. The result of any other method than a watchdog is returned unchanged.
    """
    node, step = wait.victim, find_lease_step(wait.victim)
    has_waited = any(used.agent == WATCHDOG for used in node.methods[done.runs[-1].method].steps)
    if not has_waited or step is None or wait.plan is None:
        return done
    if await is_running(member, 0):
        defect = build_watchdog_defect(member, node.name, step)
        return replace(done, ok=False, text=defect.text, evidence=(defect,))
    if not wait.is_drill:
        return done  # outside a drill the watcher may have caused the reset, which proves nothing about the device
    # The member may merely have been cut off during the drill. Its watcher resets it once it has noticed that.
    postponed_ms = compute_effective_token_ms(before.config) + wait.plan.watchdog_ms + FALLBACK_DELAY_MS
    await asyncio.sleep((postponed_ms + MARGIN_MS) / 1000)
    if wait.has_left_early:
        return done
    return replace(done, evidence=(build_watchdog_proof(member, step),))
