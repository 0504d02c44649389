"""The host names that a cluster depends on: nodes, fence devices and the quorum device."""

import re
from collections.abc import Iterable

from standfast.conf.fencing.fence_agent_quirks import MANUAL, agent_name
from standfast.conf.fencing.fence_option_names import normalize_option_name
from standfast.conf.model import Cluster, ClusterNode, FenceStep
from standfast.conf.syntax.values import read_flag

_ADDRESS_KEYS = frozenset({"ip", "ipaddr", "server", "host", "hostname"})
_NAME_CHARS_MAX = 254


def is_host_name(text: str) -> bool:
    """Return whether `text` is a host name, as opposed to an IP address, a path or a URL."""
    return (
        len(text) <= _NAME_CHARS_MAX
        and re.fullmatch(r"[\w-]{1,63}(\.[\w-]{1,63})*\.?", text, re.ASCII) is not None
        and not text.replace(".", "").isdigit()
    )


def list_link_names(node: ClusterNode) -> tuple[str, ...]:
    """Return the node's name or address on each corosync link, link 0 first."""
    return (node.address or node.name, *(altname.name for altname in node.altnames))


def list_fence_hosts(step: FenceStep) -> tuple[str, ...]:
    """Return the host names that the agent of one fence device connects to."""
    return _filter_unique_host_names(_list_fence_device_addresses(step))


def _list_fence_device_addresses(step: FenceStep) -> tuple[str, ...]:
    if agent_name(step.agent) in MANUAL:
        return ()
    options = {normalize_option_name(key): value.strip() for key, value in step.arguments}
    uses_port = "port_as_ip" in options and read_flag(options["port_as_ip"]) is not False
    keys = {"port", "plug"} if uses_port else _ADDRESS_KEYS
    return tuple(value for key, value in options.items() if key in keys)


def list_device_hosts(cluster: Cluster) -> tuple[str, ...]:
    """Return the names or addresses of all fence devices in use and of the quorum device."""
    steps = [step for node in cluster.nodes for method in node.methods for step in method.steps]
    steps += [step for node in cluster.nodes for step in node.unfence]
    names = [name for step in steps for name in _list_fence_device_addresses(step)]
    device = cluster.messaging.device
    return tuple(dict.fromkeys(names if device is None else [*names, device.host]))


def list_host_names(cluster: Cluster) -> tuple[str, ...]:
    """Return the host names of nodes, fence devices and the quorum device, each once."""
    nodes = (name for node in cluster.nodes for name in list_link_names(node))
    return _filter_unique_host_names((*nodes, *list_device_hosts(cluster)))


def _filter_unique_host_names(texts: Iterable[str]) -> tuple[str, ...]:
    return tuple(filter(is_host_name, dict.fromkeys(texts)))
