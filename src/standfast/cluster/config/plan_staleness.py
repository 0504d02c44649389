"""Detects outdated plans with a fingerprint of the parts of the state that a plan depends on."""

from msgspec import json

from standfast.checksums import compute_checksum
from standfast.cluster.state import ClusterState


def compute_plan_fingerprint(state: ClusterState) -> str:
    """Return a short fingerprint of the configuration, the members, the victims, and where each service is."""
    services = [
        (r.name, r.state, r.owner, r.flags, r.parked, r.may_run_on, r.definition, r.running_definition)
        for r in state.services
    ]
    members = [(m.nodeid, m.status, m.leaving) for m in state.members]
    victims = [v.nodeid for v in state.fence.victims]
    inputs = (state.config.config_version, state.document, members, victims, services)
    return compute_checksum(json.encode(inputs, order="deterministic"), size=6)
