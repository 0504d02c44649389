"""Computes the default timers that the manual quotes, with the constants and formulas that the code uses."""

from collections.abc import Iterator

from standfast.agents.network import ip
from standfast.agents.postgresql import progress
from standfast.cluster.fencing.fence_race import HEAD_START_MS
from standfast.cluster.services import stop_retries
from standfast.cluster.state import GRACE_MS
from standfast.cluster.store.fencing_limit import RECOVERED_AFTER_S
from standfast.conf.corosync import timers
from standfast.conf.fencing import self_fencing
from standfast.conf.load import load_cluster
from standfast.conf.model import Cluster
from standfast.devtools.manual.markdown import format_table
from standfast.linux import watchdog
from standfast.node.daemon import address_lifetime_subsystem as lifetimes
from standfast.node.daemon.liveness import GRACE_TIMEOUTS
from standfast.node.services import agent_delays, replica_driver
from standfast.operations.cluster.watchdog_fencing import _WITNESS_TIMEOUT_MS_MIN
from standfast.resources import agent_call, declaration, endpoint
from standfast.services.state.recovery import RETRY_START_MS

_LEASE = f'agent="fence_watchdog" lease="1" lease_margin="{self_fencing.DERIVED_MARGIN}"'
_DISK = 'agent="fence_disk" devices="/dev/sdc" uuids="00000000-0000-0000-0000-000000000001"'
_SIZES = {"two nodes": 2, "three nodes": 3, "five nodes": 5}
_QUORUM_SERVER = '<quorumd model="net" host="witness"/>'


def build_default_cluster(
    size: int, *, device: str = "", quorum: str = "", has_second_link: bool = False
) -> Cluster:
    """Return a cluster without timer settings.

    `device` has the attributes of a fence device for all nodes, and `quorum` the elements that configure quorum.
    """
    fence = '<fence><method name="m"><device name="d"/></method></fence>' if device else ""
    nodes = "".join(
        f'<clusternode name="node{number}" nodeid="{number}">{fence}'
        + (f'<altname name="second{number}"/>' if has_second_link else "")
        + "</clusternode>"
        for number in range(1, size + 1)
    )
    elements = f"<clusternodes>{nodes}</clusternodes>"
    if device:
        elements += f'<fencedevices><fencedevice name="d" {device}/></fencedevices>'
    if size == 2 and not quorum:
        quorum = '<cman two_node="1" expected_votes="1"/>'
    text = f'<cluster name="c" config_version="1">{quorum}{elements}</cluster>'
    return load_cluster("cluster.conf", text.encode())


def compute_detection_s(cluster: Cluster) -> float:
    """Return the longest time until corosync removes a silent node."""
    delay = timers.compute_detection_delay(cluster)
    return (delay.ms + delay.unsure_ms) / 1000


def render_detection_times() -> Iterator[str]:
    """Yield the table of corosync's timers, and of the stalls that they tolerate."""
    rows = []
    for name, size in _SIZES.items():
        for links, has_second_link in (("one link", False), ("two links", True)):
            cluster = build_default_cluster(size, has_second_link=has_second_link)
            token_s = timers.compute_effective_token_ms(timers.tune_timers(cluster)) / 1000
            detection_s = compute_detection_s(cluster)
            times = (token_s, detection_s - token_s, round(detection_s, 1), _compute_stall_s(cluster))
            rows.append((f"{name}, {links}", *(f"{one:g} s" for one in times)))
    header = ("Cluster", "`token`", "`consensus`", "A lost node is detected within", "Tolerated stall")
    yield format_table(header, rows)


def render_watchdog_times() -> Iterator[str]:
    """Yield the table of the failover times with watchdog leases."""
    rows = [
        (name, *(f"{one:.0f} s" for one in _compute_watchdog_times_s(cluster)))
        for name, cluster in _list_watchdog_clusters()
    ]
    yield format_table(("Cluster", "Lease", "From a power loss to the failover", "At worst"), rows)


def list_quotable_timers() -> Iterator[tuple[str, str, float]]:
    """Yield the name of each timer that other pages can quote, the anchor of its table, and its seconds."""
    for name, size in _SIZES.items():
        cluster = build_default_cluster(size)
        yield f"detection with {name}", "detecting-a-lost-node", round(compute_detection_s(cluster), 1)
        yield f"tolerated stall with {name}", "detecting-a-lost-node", _compute_stall_s(cluster)
    for name, cluster in _list_watchdog_clusters():
        failover_s = _compute_watchdog_times_s(cluster)[1]
        yield f"watchdog failover with {name}", "failover-with-watchdogs", round(failover_s)
    pair_s, trio_s = (build_default_cluster(size).fence_daemon.post_join_delay_s for size in (2, 3))
    assert pair_s is not None
    assert trio_s is not None
    actions: dict[str, float] = {
        "hung server": declaration.HANG_S,
        "server monitor interval": declaration.RESPONSE_INTERVAL_S,
        "monitor timeout": agent_call.STATUS_S_MAX,
        "stop timeout": agent_call.RUN_S_MAX,
        "recover_after": endpoint.STALL_S_MAX,
        "startup_wait": endpoint.STARTUP_WAIT_S,
        "stall_timeout": progress.DEFAULT_TIMEOUT_S,
        "disconnected secondary": replica_driver.STANDBY_TIMEOUT_S,
        "start retry": RETRY_START_MS / 1000,
        "first stop retry": stop_retries.STOP_RETRY_MS / 1000,
        "last stop retry": stop_retries.STOP_RETRY_MS_MAX / 1000,
        "stop that cannot run": agent_delays.STOP_DELAY_S_MAX,
        "limit of one fencing": RECOVERED_AFTER_S,
        "lost link": ip.LINK_LOSS_S,
        "address lifetime": lifetimes.LIFETIME_S_MIN,
        "exited daemon": GRACE_MS / 1000,
        "head start": HEAD_START_MS / 1000,
        "post_join_delay": trio_s,
        "post_join_delay with two nodes": pair_s,
        "hung daemon with a watchdog": watchdog.TIMEOUT_S,
        "services without quorum": watchdog.TIMEOUT_S * (GRACE_TIMEOUTS + 1),
        "watchdog_timeout": self_fencing.WATCHDOG_S_MIN,
        "fencing by disk": compute_disk_fencing_s(),
    }
    yield from ((name, "actions", seconds) for name, seconds in actions.items())


def compute_disk_fencing_s() -> int:
    """Return how long the other nodes wait after they have written a message to a fence disk."""
    cluster = build_default_cluster(3, device=_DISK)
    return self_fencing.compute_full_wait_s(cluster, cluster.nodes[0].nodeid)


def _compute_stall_s(cluster: Cluster) -> float:
    """Return the tolerated stall, rounded down because it is a limit."""
    return timers.compute_stall_tolerance_ms(cluster) // 100 / 10


def _list_watchdog_clusters() -> Iterator[tuple[str, Cluster]]:
    poll_ms = max(_WITNESS_TIMEOUT_MS_MIN, build_default_cluster(2).token_ms)
    for name, size, quorum in (
        ("three nodes", 3, ""),
        ("five nodes", 5, ""),
        ("two nodes and a witness", 2, f'<cman quorum_dev_poll="{poll_ms}"/>{_QUORUM_SERVER}'),
        ("two nodes and a default quorum server", 2, _QUORUM_SERVER),
    ):
        yield name, build_default_cluster(size, device=_LEASE, quorum=quorum)


def _compute_watchdog_times_s(cluster: Cluster) -> tuple[float, float, float]:
    """Return the length of a lease, and the usual and the longest time from a power loss to the failover."""
    nodeid, detection_s = cluster.nodes[0].nodeid, compute_detection_s(cluster)
    plan = self_fencing.find_plan(cluster, nodeid)
    assert plan is not None
    usual_ms = timers.compute_view_delay(cluster).ms + self_fencing.estimate_wait_ms(cluster, nodeid)
    worst_s = detection_s + self_fencing.compute_full_wait_s(cluster, nodeid)
    return plan.lease_ms / 1000, usual_ms / 1000, worst_s
