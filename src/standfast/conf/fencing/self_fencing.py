"""Settings and timeouts of self-fencing: fence_disk, and fence_watchdog with lease="1".

All timeouts follow from cluster.conf alone, so that a victim and the node that fences it agree on them. The formulas are
therefore part of the cluster protocol: if a victim computed a longer lease than the node that waits for it, a service could
run twice. A longer lease needs a setting that earlier releases do not accept, as lease_margin="auto" is.
See docs/dev/decisions/self-fencing.md.
"""

import re
from collections.abc import Iterator

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.checksums import compute_checksum
from standfast.conf.agent_traits import Trait, has_trait
from standfast.conf.checks.findings import Finding, error, warning
from standfast.conf.corosync.timers import compute_detection_delay, compute_withdrawal_ms, forbid_tuning
from standfast.conf.fencing.fence_agent_quirks import WATCHDOG
from standfast.conf.messaging import Algorithm
from standfast.conf.messaging_build import list_fence_device_elements
from standfast.conf.model import Arguments, Cluster, ClusterNode, FenceStep
from standfast.conf.syntax.document import Element
from standfast.conf.syntax.values import read_flag, read_integer

DISK_AGENT = "fence_disk"
DISKS_MAX = 3
NAME_BYTES_MAX = 63
WATCHDOG_S_MIN, WATCHDOG_S_MAX = 5, 120
DISK_LEASE_MS = 9_000
MARGIN_MS = 1_000  # for clock rates and for the reset itself
RENEWAL_MS = 2_000  # age at which a lease is renewed
WAIT_S_MAX = 540  # below the limit for one run of a fence agent
LEASE_MARGIN_S_MIN, LEASE_MARGIN_S_MAX = 2, 10  # releases without `lease_margin` assume the maximum
DERIVED_MARGIN = "auto"  # the `lease_margin` with which a lease outlasts the slowest recovery
ANY_DRIVER, HARDWARE_DRIVER = "any", "hardware"  # the values of `driver`
ACCEPT_RISK = "accept_risk"  # the setting that allows softdog and virtual machines despite disks or guests
_DAEMON_RESTART_MS = 10_000
_WITNESS_TIMEOUT_MS = 10_000  # corosync-qdevice's default
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


class FenceDisk(Struct, frozen=True):
    """A configured disk. Any other disk under the same path counts as failed."""

    path: str
    uuid: str


class SelfFencingPlan(Struct, frozen=True, kw_only=True):
    """The conditions under which a node resets itself. Watchers of earlier releases read this record.

    A read of an empty mailbox, or a lease from the other nodes, permits keepalives for `lease_ms`. If a quorum device can
    grant the lease, `witness_lag_ms` is how long a node may believe that it has a vote that it has lost.
    """

    disks: tuple[FenceDisk, ...] = ()
    watchdog_ms: int = WATCHDOG_S_MIN * 1000
    lease_ms: int = DISK_LEASE_MS
    witness_lag_ms: int = 0

    @property
    def reset_ms(self) -> int:
        """The longest time from a node's last proof to its reset.

        The watcher may stall for up to one watchdog timeout between its last check and its last keepalive. Both the victim
        and the node that fences it may be late to notice a lost vote.
        """
        return self.lease_ms + 2 * self.watchdog_ms + 2 * self.witness_lag_ms + MARGIN_MS

    @property
    def wait_s(self) -> int:
        """`reset_ms` in whole seconds."""
        return -(-self.reset_ms // 1000)

    @property
    def needs_majority(self) -> bool:
        """True if the only proof is a lease from a majority of the nodes."""
        return not self.disks and not self.witness_lag_ms

    @property
    def digest(self) -> str:
        """A short identifier of the plan, which is stored on the disks."""
        values = (self.disks, self.watchdog_ms, self.lease_ms, self.witness_lag_ms)
        return compute_checksum(json.encode(values), size=6)


def count_required_writes(disks: int) -> int:
    """Return how many disks must hold a message."""
    return disks // 2 + 1


def count_required_reads(disks: int) -> int:
    """Return how many disks a node must read to be sure to see any delivered message."""
    return disks - count_required_writes(disks) + 1


def is_self_fencing(step: FenceStep) -> bool:
    """Return True if the device relies on the victim's watcher."""
    if step.agent == WATCHDOG:
        return bool(read_flag(dict(step.arguments).get("lease", "")))
    return step.agent == DISK_AGENT and dict(step.arguments).keys() >= {"devices", "uuids"}


def uses_self_fencing(cluster: Cluster) -> bool:
    """Return True if any node has a self-fencing device."""
    return any(is_self_fencing(step) for node in cluster.nodes for step in _list_steps(node))


def is_fenced_by_watchdog(cluster: Cluster, nodeid: int) -> bool:
    """Return True if one of the node's fence devices assumes that it stops or resets itself, with or without a lease."""
    steps = (step for node in cluster.nodes if node.nodeid == nodeid for step in _list_steps(node))
    return any(step.agent == WATCHDOG or is_self_fencing(step) for step in steps)


def find_plan(cluster: Cluster, nodeid: int) -> SelfFencingPlan | None:
    """Return the plan of a node in a valid configuration, or None if it has no self-fencing device."""
    step = _find_step(cluster, nodeid)
    return None if step is None else _build_plan(cluster, step)


def compute_full_wait_s(cluster: Cluster, nodeid: int) -> int:
    """Return how long to wait for a self-fencing node of any release, whose lease may have just begun."""
    step = _find_step(cluster, nodeid)
    assert step is not None
    if not _has_derived_margin(step):
        step = _set_margin(step, str(LEASE_MARGIN_S_MAX))
    return _build_plan(cluster, step).wait_s


class ShortLease(Struct, frozen=True):
    """A fence device whose lease can expire on a healthy node while the cluster recovers from another node's fault."""

    device: str
    lease_ms: int
    needed_ms: int


def find_short_lease(cluster: Cluster) -> ShortLease | None:
    """Return the first watchdog device whose lease is shorter than the one that lease_margin="auto" would give."""
    for node in cluster.nodes:
        step = _find_step(cluster, node.nodeid)
        if step is None or step.agent != WATCHDOG:
            continue
        lease_ms = _build_plan(cluster, step).lease_ms
        needed_ms = _build_plan(cluster, _set_margin(step, DERIVED_MARGIN)).lease_ms
        if lease_ms < needed_ms:
            return ShortLease(step.device, lease_ms, needed_ms)
    return None


def estimate_wait_ms(cluster: Cluster, nodeid: int) -> int:
    """Return how long the fencing of a self-fencing node takes after corosync has detected its power loss."""
    plan = find_plan(cluster, nodeid)
    if plan is not None and plan.needs_majority:
        return plan.reset_ms - compute_detection_delay(cluster).ms
    return compute_full_wait_s(cluster, nodeid) * 1000


def find_driver_setting(cluster: Cluster, nodeid: int) -> str:
    """Return which watchdogs a node may choose by itself: ANY_DRIVER, HARDWARE_DRIVER, or "" for none."""
    step = _find_step(cluster, nodeid)
    return dict(step.arguments).get("driver", "") if step is not None and step.agent == WATCHDOG else ""


def needs_dependable_watchdog(cluster: Cluster, nodeid: int) -> bool:
    """Return True if a lease must protect disks or guests, which neither softdog nor a virtual machine's watchdog can.

    Both stop counting with their machine, which may then write again after it has counted as fenced.
    """
    step = _find_step(cluster, nodeid)
    if step is None or step.agent != WATCHDOG or read_flag(dict(step.arguments).get(ACCEPT_RISK, "")):
        return False
    if find_driver_setting(cluster, nodeid) == HARDWARE_DRIVER:
        return True
    elements = [*cluster.rm.resources, *(service.element for service in cluster.rm.services)]
    while elements:
        if has_trait((element := elements.pop()).type, Trait.STORAGE | Trait.GUEST):
            return True
        elements += element.children
    return False


def parse_disks(devices: str, uuids: str) -> tuple[FenceDisk, ...]:
    """Parse the two comma-separated attributes of fence_disk. Raises ValueError with a message for the operator."""
    paths, ids = ([part.strip() for part in text.split(",")] for text in (devices, uuids.lower()))
    if len(paths) > DISKS_MAX or not all(path.startswith("/") and len(path) < 256 for path in paths):
        raise ValueError("devices must list one to three absolute paths, separated by commas")
    if len(ids) != len(paths) or not all(map(UUID.fullmatch, ids)):
        raise ValueError(
            "uuids must list the UUID of each disk in order; see: standfast fence disk list DISK"
        )
    if min(len(set(paths)), len(set(ids))) < len(paths):
        raise ValueError("a disk is listed twice; use different disks")
    return tuple(map(FenceDisk, paths, ids, strict=False))


def explain_unsafe_lease(cluster: Cluster) -> str:
    """Return why a lease alone cannot fence in this cluster, or ""."""
    messaging, device = cluster.messaging, cluster.messaging.device
    if messaging.auto_tie_breaker or messaging.last_man_standing:
        return "with auto_tie_breaker or last_man_standing, a lost node may keep quorum"
    if messaging.disk is not None:
        return ""
    if device is None:
        return "two nodes need a quorum device" if len(cluster.nodes) <= 2 else ""
    if device.algorithm is Algorithm.LMS and messaging.wait_for_all:
        return (
            "with the lms algorithm and wait_for_all, a node keeps the vote of an unreachable quorum device"
        )
    return ""


def check_self_fencing(root: Element, cluster: Cluster) -> Iterator[Finding]:
    """Yield what is wrong with the self-fencing devices of an otherwise valid configuration."""
    spots = {device.get("name"): device.spot for device in list_fence_device_elements(root)}
    for node in cluster.nodes:
        steps = [step for step in _list_steps(node) if step.agent in (DISK_AGENT, WATCHDOG)]
        for step in steps:
            spot, where = spots[step.device], f"fence device {step.device}"
            if not is_self_fencing(step):
                if step.agent == DISK_AGENT:
                    text = "fence_disk fails without devices and uuids, unless your own agent of that name is installed"
                    yield warning(spot, "I330", f"{where}: {text}")
            elif text := _find_setting_error(cluster, node, step):
                yield error(spot, "I330", f"{where} has invalid settings: {text}")
            elif step.agent == WATCHDOG and (text := explain_unsafe_lease(cluster)):
                yield error(
                    spot,
                    "I331",
                    f"{where} cannot rely on a watchdog alone: {text}; use fence_disk or a power device instead, "
                    "after: standfast fence watchdog disable",
                )
            elif len(set(steps)) > 1:
                yield error(
                    spot, "I332", f"{where}: a node can have only one fence_disk or fence_watchdog device"
                )


def _find_setting_error(cluster: Cluster, node: ClusterNode, step: FenceStep) -> str:
    try:
        plan = _build_plan(cluster, step)
    except ValueError as failure:
        return str(failure)
    if find_driver_setting(cluster, node.nodeid) not in ("", ANY_DRIVER, HARDWARE_DRIVER):
        return f"driver must be {ANY_DRIVER} or {HARDWARE_DRIVER}"
    if plan.disks and len(node.name.encode()) > NAME_BYTES_MAX:
        return f"the name of node {node.name} does not fit into a slot; use at most {NAME_BYTES_MAX} bytes"
    if plan.wait_s > WAIT_S_MAX:
        return f"fencing would take {plan.wait_s} s, but the limit is {WAIT_S_MAX} s; lower the timeouts"
    return ""


def _build_plan(cluster: Cluster, step: FenceStep) -> SelfFencingPlan:
    given, watchdog_ms = dict(step.arguments), _read_watchdog_ms(step.arguments)
    if step.agent == DISK_AGENT:
        disks = parse_disks(given["devices"], given["uuids"])
        return SelfFencingPlan(disks=disks, watchdog_ms=watchdog_ms)
    # The survivors' lease must outlast a membership change, which includes the quorum device's decision. corosync-qdevice
    # gives up its vote after two heartbeats of 0.8 timeouts, at least 1 s each. Source: qdevice-net-echo-request-timer.c.
    untuned = forbid_tuning(cluster)
    device, detection = cluster.messaging.device, compute_detection_delay(untuned)
    witness_ms = 0 if device is None else max(1250, device.timeout_ms or _WITNESS_TIMEOUT_MS)
    decision_ms, lag_ms = 3 * witness_ms, witness_ms * 16 // 10
    if (disk := cluster.messaging.disk) is not None:
        decision_ms, lag_ms = disk.sync_timeout_ms, disk.vote_timeout_ms
    detection_ms = detection.ms + detection.unsure_ms
    recovery_ms = max(detection_ms + max(_read_margin_ms(step), decision_ms), _DAEMON_RESTART_MS)
    plan = SelfFencingPlan(watchdog_ms=watchdog_ms, lease_ms=RENEWAL_MS + recovery_ms, witness_lag_ms=lag_ms)
    if not _has_derived_margin(step) or len(cluster.nodes) <= 2:
        return plan
    # If two nodes lose only the link between them, no lease is granted until one of them has withdrawn and the others
    # have formed a membership without it.
    needed_ms = RENEWAL_MS + compute_withdrawal_ms(untuned) + detection_ms + decision_ms
    # Only stall tolerances near their maximum reach the limit, and their long watchdog timeout covers the difference.
    longest_ms = plan.lease_ms + WAIT_S_MAX * 1000 - plan.reset_ms
    return replace(plan, lease_ms=max(plan.lease_ms, min(needed_ms, longest_ms)))


def _read_margin_ms(step: FenceStep) -> int:
    """Return the least time by which a lease outlasts the detection of a failed node."""
    text = dict(step.arguments).get("lease_margin", str(LEASE_MARGIN_S_MAX))
    margin_s = LEASE_MARGIN_S_MAX if text == DERIVED_MARGIN else read_integer(text)
    if margin_s is None or not LEASE_MARGIN_S_MIN <= margin_s <= LEASE_MARGIN_S_MAX:
        raise ValueError(
            f"lease_margin must be {DERIVED_MARGIN}, or {LEASE_MARGIN_S_MIN} to {LEASE_MARGIN_S_MAX} seconds"
        )
    return margin_s * 1000


def _has_derived_margin(step: FenceStep) -> bool:
    is_lease = step.agent == WATCHDOG and is_self_fencing(step)
    return is_lease and dict(step.arguments).get("lease_margin") == DERIVED_MARGIN


def _set_margin(step: FenceStep, margin: str) -> FenceStep:
    return replace(step, arguments=tuple((dict(step.arguments) | {"lease_margin": margin}).items()))


def _read_watchdog_ms(arguments: Arguments) -> int:
    seconds = read_integer(dict(arguments).get("watchdog_timeout", str(WATCHDOG_S_MIN)))
    if seconds is None or not WATCHDOG_S_MIN <= seconds <= WATCHDOG_S_MAX:
        raise ValueError(f"watchdog_timeout must be {WATCHDOG_S_MIN} to {WATCHDOG_S_MAX} seconds")
    return seconds * 1000


def _find_step(cluster: Cluster, nodeid: int) -> FenceStep | None:
    steps = (step for node in cluster.nodes if node.nodeid == nodeid for step in _list_steps(node))
    return next(filter(is_self_fencing, steps), None)


def _list_steps(node: ClusterNode) -> Iterator[FenceStep]:
    return (step for method in node.methods for step in method.steps)
