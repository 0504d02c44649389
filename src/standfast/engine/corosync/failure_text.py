"""Error and warning messages of the corosync engine."""

from standfast.engine.corosync.corosync_library import ERR_ACCESS, CorosyncError
from standfast.errors import EngineError, RefusedError


def make_connect_error(name: str, failure: CorosyncError) -> EngineError:
    """Describe a failure that makes corosync unusable."""
    if failure.number == ERR_ACCESS:
        return EngineError(
            f"corosync denied access to this user ({failure})",
            where=name,
            remedy="run the daemon as root",
            code="corosync-denied",
        )
    return EngineError(
        f"cannot connect to corosync ({failure})",
        where=name,
        remedy="start it with: standfast node start",
        code="corosync-down",
    )


def make_connection_lost_error(name: str, failure: CorosyncError) -> EngineError:
    """Describe that corosync exited while the daemon was running."""
    return EngineError(
        f"lost the connection to corosync ({failure})",
        where=name,
        remedy="check its log, then start the node again with: standfast node start",
        code="corosync-gone",
    )


def make_hang_error(name: str, seconds: float) -> EngineError:
    """Describe an unresponsive corosync."""
    return EngineError(
        f"corosync has not answered for {seconds:.1f} s",
        where=name,
        remedy="check whether it is suspended or starved of CPU, then restart it",
        code="corosync-hangs",
    )


def make_stale_member_error(name: str, pid: int) -> EngineError:
    """Describe a corosync that keeps an exited daemon in its group. Unlike a refusal, systemd retries it."""
    return EngineError(
        f"{name}: corosync still lists process {pid} as this node's daemon, although it has exited, so corosync "
        "is being stopped; start both again with: standfast node start",
        code="corosync-hangs",
    )


def make_slow_join_error(name: str, seconds: float) -> EngineError:
    """Describe a join that corosync has accepted but not delivered. Unlike a refusal, systemd retries it."""
    return EngineError(
        f"{name}: corosync has not completed the join within {seconds:g} s, probably because the membership "
        "is changing; try again",
        code="corosync-hangs",
    )


def describe_missing_ring(seconds: float) -> str:
    """Describe a corosync that responds but cannot form a ring."""
    return (
        f"corosync has delivered nothing for {seconds:.0f} s although it responds, because the "
        "nodes disagree on membership; check for a broken link between two of them"
    )


def make_stalled_daemon_error(name: str) -> EngineError:
    """Describe that the daemon has stopped consuming events."""
    return EngineError(
        "the daemon is not reading engine events, which blocks the other nodes",
        where=name,
        remedy="restart it",
        code="engine-stuck",
    )


def make_cluster_mismatch_error(name: str, found: str, wanted: str) -> RefusedError:
    """Describe a corosync that belongs to another cluster."""
    return RefusedError(
        f'{name}: corosync is running for cluster "{found}", but cluster.conf names "{wanted}"; stop '
        "corosync, then start the node with: standfast node start",
        code="corosync-other-cluster",
    )


def make_nodeid_mismatch_error(name: str, found: int, wanted: int) -> RefusedError:
    """Describe a corosync whose node id differs from cluster.conf."""
    return RefusedError(
        f"{name}: corosync has node id {found}, but cluster.conf gives this node {wanted}; stop corosync, "
        "then start the node with: standfast node start",
        code="corosync-other-node",
    )
