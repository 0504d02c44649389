"""Recognizes the node attributes in which agents describe a node's copy of the data."""

from standfast.conf.model import Cluster
from standfast.resources.ocf_agents import list_ocf_resources


def is_data_attribute(name: str, config: Cluster) -> bool:
    """Whether an attribute is a promotion score, or is named after an OCF resource, such as pgsql-data-status."""
    prefixes = (
        f"{resource}{separator}"
        for service in config.rm.services
        for resource in list_ocf_resources(service, config.rm)
        for separator in "-_"
    )
    return name.startswith(("master-", *prefixes))
