"""The features of cluster.conf that an earlier release would ignore, each with the protocol version that added it.

The cluster refuses such a feature while a member lacks it (cluster/replication/feature_level.py), and the downgrade check
refuses a release that lacks one (cli/config/downgrade.py). Service attributes are not listed here, because their
declarations have the version.
"""

from collections.abc import Iterator, Mapping

from msgspec import Struct

from standfast.conf.fencing.self_fencing import uses_derived_lease, uses_self_fencing
from standfast.conf.model import Cluster
from standfast.conf.policy_build import describe_policy_use, uses_copy_purposes
from standfast.conf.service_attributes import list_later_attributes_in_use
from standfast.ids import ServiceName
from standfast.resources.builtin_balancer import find_protocol_5_setting
from standfast.resources.endpoint import Endpoint
from standfast.wire.protocol_versions import (
    BALANCER_SINCE,
    CLONES_SINCE,
    COPY_PURPOSES_SINCE,
    DERIVED_LEASE_SINCE,
    ENDPOINTS_SINCE,
    POWER_PROBE_SINCE,
    REPLICATION_CHECK_SINCE,
    RISE_FALL_SINCE,
    SAFE_DEFAULTS_SINCE,
    STALL_TOLERANCE_SINCE,
    STORAGE_SINCE,
)


class ConfigFeature(Struct, frozen=True):
    """A feature in use. `predicate` follows the name of the file, as in "cluster.conf sets power_probe"."""

    since: int
    predicate: str
    remedy: str = "remove that first"  # before a downgrade


def list_config_features(
    config: Cluster, endpoints: Mapping[ServiceName, tuple[Endpoint, ...]]
) -> Iterator[ConfigFeature]:
    """Yield the features that a configuration uses. `endpoints` are its endpoints, which the daemon has cached."""
    for attribute in list_later_attributes_in_use(config.rm.services):
        yield ConfigFeature(attribute.since, f"sets {attribute.usage or attribute.name}")
    if uses_self_fencing(config):
        yield ConfigFeature(STORAGE_SINCE, "uses fence_disk or a watchdog lease")
    if uses_derived_lease(config):
        yield ConfigFeature(
            DERIVED_LEASE_SINCE,
            "sets lease_margin=auto",
            "run: standfast fence device set DEVICE lease_margin=10",
        )
    if config.fence_daemon.power_probe:
        yield ConfigFeature(POWER_PROBE_SINCE, "sets power_probe", "run: standfast config set power_probe=0")
    if endpoints:
        yield ConfigFeature(ENDPOINTS_SINCE, "has an endpoint")
    if any(endpoint.checks_replication for of_service in endpoints.values() for endpoint in of_service):
        yield ConfigFeature(REPLICATION_CHECK_SINCE, "has a replication check")
    addresses = (endpoint.address for of_service in endpoints.values() for endpoint in of_service)
    if any(address and address.is_implied for address in addresses):
        yield ConfigFeature(SAFE_DEFAULTS_SINCE, "has an endpoint without a host", "name its host first")
    if any(endpoint.agent for of_service in endpoints.values() for endpoint in of_service):
        yield ConfigFeature(
            SAFE_DEFAULTS_SINCE, "has a built-in replication check", "give it a command first"
        )
    if setting := find_protocol_5_setting(config.rm):
        yield ConfigFeature(BALANCER_SINCE, f"sets {setting} for a load balancer")
    if uses_copy_purposes(config):
        yield ConfigFeature(COPY_PURPOSES_SINCE, "sets nosync or noread")
    if config.messaging.totem.stall_tolerance_ms:
        yield ConfigFeature(
            STALL_TOLERANCE_SINCE, "sets stall_tolerance", "run: standfast config set stall_tolerance="
        )
    if any(check.rise or check.fall for check in config.rm.checks):
        yield ConfigFeature(RISE_FALL_SINCE, "sets rise or fall for a health check")
    if config.iscsi_imports:
        yield ConfigFeature(STORAGE_SINCE, "imports iSCSI disks")
    if config.storage:
        yield ConfigFeature(STORAGE_SINCE, f"enables {', '.join(config.storage)}")
    if used := describe_policy_use(config):
        yield ConfigFeature(CLONES_SINCE, f"uses {used}")
