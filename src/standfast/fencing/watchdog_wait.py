"""Watchdog fencing: how long to wait until a lost node without a fence device has certainly reset itself.

See docs/operate/fencing.md, and node/daemon/liveness.py for when a node feeds its watchdog.
"""

from msgspec.structs import replace

from standfast.conf.corosync.timers import compute_effective_token_ms
from standfast.conf.fencing.self_fencing import compute_full_wait_s, find_plan, is_self_fencing
from standfast.conf.model import Cluster, ClusterNode, FenceMethod, FenceStep
from standfast.fencing.domain import FenceDomain
from standfast.ids import NodeId
from standfast.membership.votes import allows_minority_quorum

AGENT = "fence_watchdog"
# A node may be unhealthy for four watchdog timeouts and is reset after a fifth; the sixth is a margin.
TIMEOUTS = 6
TOKENS = 2  # corosync token timeouts until the node notices that it is isolated
_OBJECTION = "standfast-objection"  # an argument that never reaches an agent


def compute_watchdog_wait_s(cluster: Cluster, watchdog_ms: int) -> int | None:
    """Return how long a lost node without a lease can run; None if it has no armed watchdog or could be quorate alone."""
    if not watchdog_ms or allows_minority_quorum(cluster):
        return None
    return -(-(TIMEOUTS * watchdog_ms + TOKENS * compute_effective_token_ms(cluster)) // 1000)


def is_being_fenced(domain: FenceDomain, nodeid: NodeId) -> bool:
    """Return True if the log has decided to run the node's fence devices now. Such a node gets no lease."""
    victim = domain.victim(nodeid)
    return (victim is not None and victim.attempt is not None) or any(
        cut.nodeid == nodeid and cut.until_ms is None for cut in domain.cuts
    )


def add_watchdog_arguments(
    cluster: Cluster,
    node: ClusterNode,
    watchdog_ms: int,
    *,
    sender: str,
    boot_id: str = "",
    credit_s: int = 0,
    objection: str = "",
) -> ClusterNode:
    """Return the node with the daemon's arguments for fence_watchdog and fence_disk, which override cluster.conf.

    `sender` names the fencing node, or is "" if the victim's lease has not been revoked. An agent without `wait` fails.
    `credit_s` is the part of a self-fencing node's full wait that is known to be unnecessary.
    An `objection` says why no wait would fence the node; see `find_objection`.
    """
    plan = find_plan(cluster, node.nodeid)
    if plan is None:
        added = {"wait": str(compute_watchdog_wait_s(cluster, watchdog_ms) or "")}
    else:
        wait_s = compute_full_wait_s(cluster, node.nodeid) - (0 if plan.disks else credit_s)
        added = {"wait": str(max(1, wait_s)) if sender else ""}
        if plan.disks:
            added |= {
                "devices": ",".join(disk.path for disk in plan.disks),
                "uuids": ",".join(disk.uuid for disk in plan.disks),
                "nodename": node.name,
                "plan": plan.digest,
                "sender": sender,
                "boot_id": boot_id,
            }
    if objection:
        added |= {"wait": "", _OBJECTION: objection}

    def update_step(step: FenceStep) -> FenceStep:
        if step.agent != AGENT and not is_self_fencing(step):
            return step
        kept = (pair for pair in step.arguments if pair[0].lower() not in added)
        return replace(step, arguments=(*kept, *(pair for pair in added.items() if pair[1])))

    methods = (replace(method, steps=tuple(map(update_step, method.steps))) for method in node.methods)
    return replace(node, methods=tuple(methods))


def shorten_watchdog_wait(method: FenceMethod, waited_s: int) -> FenceMethod:
    """Return the method with `waited_s` less to wait for fence_watchdog. The wait of fence_disk begins with its message."""

    def shorten(step: FenceStep) -> FenceStep:
        if step.agent != AGENT or "uuids" in dict(step.arguments):
            return step
        arguments = (
            (name, str(max(1, int(value) - waited_s)) if name == "wait" and value.isdecimal() else value)
            for name, value in step.arguments
        )
        return replace(step, arguments=tuple(arguments))

    return replace(method, steps=tuple(map(shorten, method.steps)))


def find_objection(method: FenceMethod) -> str:
    """Return the objection that `add_watchdog_arguments` has attached to a method, or "".

    Such a method fails without running an agent, so that its devices do not count as defective.
    """
    return next((text for step in method.steps for name, text in step.arguments if name == _OBJECTION), "")
