"""Promotion scores: the node attributes `master-R` by which agents say which copies may become a primary."""

import re
from collections.abc import Collection, Mapping

from standfast.conf.model import ResourceManager
from standfast.ids import NodeId, ServiceName
from standfast.resources.ocf_agents import list_ocf_resources

INFINITY = 1_000_000

_SCORE = re.compile(r"\s*([+-]?)(?:([0-9]{1,30})|inf|infinity)\s*", re.IGNORECASE)


def index_score_attributes(rm: ResourceManager) -> dict[ServiceName, tuple[str, ...]]:
    """Return the score attributes of each clone with primaries. Without an OCF resource, R is the service's name."""
    return {
        service.name: (make_replica_score_name(service.name),)
        if service.clone.replication
        else tuple(
            f"master-{name}" for name in list_ocf_resources(service, rm) or (service.name.partition(":")[2],)
        )
        for service in rm.services
        if service.clone is not None and service.clone.primaries
    }


def make_replica_score_name(clone: ServiceName) -> str:
    """Return the name of the score that the cluster computes for a replicated clone. No attribute can have this name."""
    return f"replica {clone}"


def parse_score(text: str) -> int | None:
    """Return the value of a score attribute, or None if it is neither an integer nor INFINITY."""
    if (found := _SCORE.fullmatch(text)) is None:
        return None
    size = min(int(found[2] or INFINITY), INFINITY)
    return -size if found[1] == "-" else size


def compute_promotion_scores(
    names: Collection[str], attributes: Mapping[NodeId, Mapping[str, str]]
) -> dict[NodeId, int]:
    """Return the score of each node that has one: the sum of the named attributes, or the lowest if one is negative.

    An attribute that no node has is ignored, because most resources have no roles. All others are required.
    """
    used = [name for name in names if any(name in values for values in attributes.values())]
    scores = {}
    for nodeid, values in attributes.items():
        parts = [score for name in used if (score := parse_score(values.get(name, ""))) is not None]
        if parts and min(parts) < 0:
            scores[nodeid] = min(parts)
        elif parts and len(parts) == len(used):
            scores[nodeid] = sum(parts)
    return scores
