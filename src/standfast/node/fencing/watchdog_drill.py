"""Verifies that a member has gone down after a requested fencing has waited for its watchdog."""

import asyncio

from msgspec.structs import replace

from standfast.cluster.fencing.watchdog_proof import (
    build_watchdog_defect,
    build_watchdog_proof,
    find_lease_step,
)
from standfast.cluster.state import ClusterState, Member
from standfast.conf.corosync.timers import compute_effective_token_ms
from standfast.conf.fencing.fence_agent_quirks import WATCHDOG
from standfast.conf.fencing.self_fencing import MARGIN_MS, find_plan
from standfast.conf.model import ClusterNode
from standfast.fencing.device_trust import DeviceEvidence
from standfast.node.fencing.device_checks import IsMemberRunning
from standfast.node.fencing.devices import FenceOperationResult
from standfast.node.fencing.watcher import FALLBACK_DELAY_MS
from standfast.wire.protocol_versions import WATCHDOG_DRILL_SINCE


async def verify_watchdog_fencing(
    before: ClusterState,
    member: Member,
    node: ClusterNode,
    done: FenceOperationResult,
    is_running: IsMemberRunning,
    *,
    is_drill: bool,
) -> FenceOperationResult:
    """Return a successful fencing with its evidence, or a failure if the member has outlasted the wait.

    `before` is the state before the fencing. The result of any other method than a watchdog is returned unchanged.
    """
    steps = [step for step in node.methods[done.runs[-1].method].steps if step.agent == WATCHDOG]
    step, plan = find_lease_step(node), find_plan(before.config, node.nodeid)
    if not steps:
        return done
    if await is_running(member, 0):
        if step is None:
            text = (
                f"{node.name} is still running, because a watchdog without a lease resets no healthy member; "
                "add leases with: standfast fence watchdog enable"
            )
            return replace(done, ok=False, text=text)
        defect = build_watchdog_defect(member, node.name, step)
        return replace(done, ok=False, text=defect.text, evidence=_select_storable(before, defect))
    if step is None or plan is None or not is_drill:
        return done  # outside a drill the watcher may have caused the reset, which proves nothing about the device
    # The member may merely have been cut off during the drill. Its watcher resets it once it has noticed that.
    postponed_ms = compute_effective_token_ms(before.config) + plan.watchdog_ms + FALLBACK_DELAY_MS
    await asyncio.sleep((postponed_ms + MARGIN_MS) / 1000)
    return replace(done, evidence=_select_storable(before, build_watchdog_proof(member, step)))


def _select_storable(before: ClusterState, evidence: DeviceEvidence) -> tuple[DeviceEvidence, ...]:
    """Drop the evidence under an earlier protocol, in which a watcher does not postpone its reset."""
    return (evidence,) if before.protocol >= WATCHDOG_DRILL_SINCE else ()
