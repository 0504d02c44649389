"""The features of cluster.conf that the previous release would ignore, each with the protocol version that added it.

The cluster refuses such a feature while a member lacks it (cluster/replication/feature_level.py), and the downgrade check
refuses a release that lacks one (cli/config/downgrade.py). Service attributes are not listed here, because their
declarations have the version.
"""

from collections.abc import Iterator, Mapping

from msgspec import Struct

from standfast.conf.directories import index_directories
from standfast.conf.instances import get_upstream
from standfast.conf.model import Cluster, walk_resources
from standfast.conf.service_attributes import list_later_attributes_in_use
from standfast.ids import ServiceName
from standfast.resources.endpoint import Endpoint
from standfast.wire.protocol_versions import (
    DIRECTORIES_SINCE,
    SAFE_DEFAULTS_SINCE,
    STORED_JOBS_SINCE,
    UPSTREAM_SINCE,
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
    if _has_job_without_path(config):
        yield ConfigFeature(STORED_JOBS_SINCE, "has a cron resource without a path", "give it a path first")
    addresses = (endpoint.address for of_service in endpoints.values() for endpoint in of_service)
    if any(address and address.is_implied for address in addresses):
        yield ConfigFeature(SAFE_DEFAULTS_SINCE, "has an endpoint without a host", "name its host first")
    if any(endpoint.agent for of_service in endpoints.values() for endpoint in of_service):
        yield ConfigFeature(
            SAFE_DEFAULTS_SINCE, "has a built-in replication check", "give it a command first"
        )
    if index_directories(config):
        yield ConfigFeature(DIRECTORIES_SINCE, "has a directory resource")
    if any(map(get_upstream, config.rm.services)):
        yield ConfigFeature(UPSTREAM_SINCE, "has a standby cluster", "promote or delete it first")


def _has_job_without_path(config: Cluster) -> bool:
    """Return True if a cron resource neither has a `path` nor can inherit one. References count as having one."""
    defaults = config.rm.resource_defaults
    return not any(element.type == "cron" and element.get("path") for element in defaults) and any(
        child.type == "cron"
        and not any((child.get("path"), child.get("ref"), parent.get("mountpoint"), parent.get("ref")))
        for parent in walk_resources(service.element for service in config.rm.services)
        for child in parent.children
    )
