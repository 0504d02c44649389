"""Warnings about what watchdog fencing cannot promise with the present settings."""

from collections.abc import Iterator

from standfast.alerting.problem_builder import build_warning
from standfast.cluster.state import ClusterState
from standfast.conf.fencing.self_fencing import DERIVED_MARGIN, find_short_lease
from standfast.wire.health import Problem, WarningFields


def list_watchdog_warnings(state: ClusterState) -> Iterator[Problem]:
    """Yield a warning for a lease that is too short to outlast a recovery."""
    if short := find_short_lease(state.config):
        warning = WarningFields(
            f"a broken link can reset a healthy node, because the watchdog lease lasts {short.lease_ms // 1000} s "
            f"and a recovery can take {short.needed_ms // 1000} s",
            f"run: standfast fence device set {short.device} lease_margin={DERIVED_MARGIN}",
        )
        yield build_warning("", warning, topic="watchdog lease", page="fencing")
