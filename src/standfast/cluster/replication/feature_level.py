"""The required feature level: the lowest protocol version that understands every feature in use.

A node sends it as `Hello.protocol_min`. It is checked when a node joins, when a cluster is founded and when a configuration
is activated, so an older node never causes state to be dropped that safety or an operator's decision depends on.
"""

from msgspec import Struct

from standfast.cluster.state import (
    ClusterState,
    ConfigRequest,
    HaltRequest,
)
from standfast.conf.model import Cluster
from standfast.resources.config_features import list_config_features
from standfast.services.instance_index import (
    index_endpoints,
)
from standfast.wire.protocol_versions import LEASE_SUSPENSION_SINCE, PROTOCOL_VERSION_MIN
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode


class Requirement(Struct, frozen=True, order=True):
    """A protocol version, and the feature in use that needs it, as a clause for operators."""

    level: int = PROTOCOL_VERSION_MIN
    reason: str = ""


def find_required_feature_level(state: ClusterState) -> Requirement:
    """Return the feature level that a running cluster requires of its members, also for its pending updates."""
    proposed = (r.cluster for r in state.requests if isinstance(r, ConfigRequest | HaltRequest))
    required = max(map(find_config_feature_level, (state.config, *proposed)))
    if state.maintenance is not None and state.maintenance.leases:
        return max(
            required, Requirement(LEASE_SUSPENSION_SINCE, "maintenance mode has disarmed the watchdogs")
        )
    return required


def find_config_feature_level(config: Cluster) -> Requirement:
    """Return the feature level that the settings in cluster.conf require."""
    features = list_config_features(config, index_endpoints(config))
    return max(
        (Requirement(feature.since, f"cluster.conf {feature.predicate}") for feature in features),
        default=Requirement(),
    )


def describe_unsupported_config(config: Cluster, state: ClusterState | None) -> str:
    """Return why some member cannot use a proposed configuration; "" if all can.

    The previous release overlooks the new settings, so the check cannot be left to the proposer or the coordinator.
    """
    return "" if state is None else str(describe_unmet_requirement(find_config_feature_level(config), state))


def describe_unmet_requirement(requirement: Requirement, state: ClusterState) -> Reason:
    """Return why the cluster cannot start to use a feature; NO_REASON if it can."""
    if requirement.level <= state.protocol:
        return NO_REASON
    old = ", ".join(state.name_of(m.nodeid) for m in state.members if m.protocol < requirement.level)
    return ReasonCode.FEATURE_NEEDS_PROTOCOL(
        version=requirement.level,
        text=requirement.reason,
        current=state.protocol,
        nodes=old or "the node that is joining",
    )
