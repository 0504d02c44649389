"""The replicated results of the readiness checks. Each member reports only the results that have changed."""

from collections.abc import Mapping
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.state import ClusterState, Member
from standfast.conf.instances import make_copy_name
from standfast.conf.model import Cluster, Service
from standfast.ids import NodeId, ServiceName
from standfast.services.identity_cache import cache_by_identity
from standfast.services.instance_index import index_instances
from standfast.wire.readiness import ServiceResult

Obstacles = Mapping[ServiceName, Mapping[NodeId, str]]
"""For each instance, the nodes on which it is not ready, with the first cause."""


class ReadinessReported(Struct, frozen=True, tag=True, kw_only=True, omit_defaults=True):
    """Reports changes to a node's results, and ends the wait of failbacks for its first check."""

    changed: tuple[ServiceResult, ...] = ()
    removed: tuple[str, ...] = ()


@cache_by_identity
def build_readiness_report(
    reported: tuple[ServiceResult, ...], current: tuple[ServiceResult, ...]
) -> ReadinessReported:
    """Return the report that turns the replicated results into the current ones."""
    old = {result.name: result for result in reported}
    changed = tuple([result for result in current if old.pop(result.name, None) != result])
    return ReadinessReported(changed=changed, removed=tuple(old))


def apply_readiness_report(state: ClusterState, fact: ReadinessReported, sender: Member) -> ClusterState:
    """Update the sender's results. No service is evaluated again, so a result by itself moves nothing."""
    results = {result.name: result for result in (*sender.readiness, *fact.changed)}
    kept = tuple(results[name] for name in sorted(results.keys() - fact.removed))
    updated = replace(sender, readiness=kept, awaits_readiness=False)
    return replace(state, members=tuple(updated if m is sender else m for m in state.members))


def get_instance_on(service: Service, node: str) -> ServiceName:
    """Return the instance that would run the resources of a configured service on a node."""
    return service.name if service.clone is None else make_copy_name(service.name, node)


def index_obstacles(state: ClusterState) -> Obstacles:
    """Return what would make the start of each instance fail. An unknown result is not an obstacle."""
    reports = [part for m in state.members if m.readiness for part in (m.nodeid, m.readiness)]
    return _index_obstacles(state.config, len(reports), *reports) if reports else {}


def describe_obstacle(state: ClusterState, name: ServiceName, node: str | None) -> str:
    """Return why an instance would not start on the named node, or ""."""
    causes = index_obstacles(state).get(name, {})
    return next((cause for nodeid, cause in causes.items() if state.name_of(nodeid) == node), "")


@cache_by_identity
def _index_obstacles(config: Cluster, _count: int, /, *reports: Any) -> Obstacles:
    """`reports` alternates node IDs and their results, which keep their identity when a member's record changes."""
    names, instances = {node.nodeid: node.name for node in config.nodes}, index_instances(config)
    found: dict[ServiceName, dict[NodeId, str]] = {}
    for nodeid, results in zip(reports[::2], reports[1::2], strict=True):
        for result in results:
            if result.findings and (obstacle := result.obstacle) and nodeid in names:
                name = result.name if result.name in instances else make_copy_name(result.name, names[nodeid])
                found.setdefault(name, {})[nodeid] = obstacle.cause
    return found
