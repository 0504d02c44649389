"""Lists the network ports that a cluster needs open, and on which hosts.

Source: corosync-qdevice(8), fence_kdump(8).
"""

from enum import StrEnum

from msgspec import UNSET, Struct, UnsetType

from standfast.conf.fencing.fence_agent_quirks import agent_name
from standfast.conf.model import Cluster
from standfast.conf.storage import dlm_model
from standfast.conf.syntax.values import read_integer

KDUMP_PORT = 7410


class Protocol(StrEnum):
    """An IP transport protocol."""

    UDP = "udp"
    TCP = "tcp"
    SCTP = "sctp"


class Sources(StrEnum):
    """From where a firewall should admit a port between the nodes."""

    NODES_ONLY = "nodes-only"  # from the nodes' known addresses, and from no other
    NODES = "nodes"  # from the nodes, which may also use addresses that cluster.conf does not name
    ANY = "any"  # clients use the port too


class Port(Struct, frozen=True, kw_only=True):
    """A port that must be open on `host`, or between all nodes if `host` is None.

    `asked_by` names clients other than the nodes; such a port is optional.
    """

    port: int
    protocol: Protocol
    host: str | None = None
    asked_by: str = ""
    use: str
    last_port: int | UnsetType = UNSET  # of a range
    sources: Sources = Sources.NODES_ONLY  # unless it has a `host` or `asked_by`

    @property
    def numbers(self) -> str:
        """The port or range, as firewalls write it."""
        return str(self.port) if self.last_port is UNSET else f"{self.port}-{self.last_port}"


def list_link_ports(cluster: Cluster) -> tuple[int, ...]:
    """Return the UDP port of each link, link 0 first: cman/@port, then the altname's or one more for each link."""
    first = cluster.messaging.port
    links = max((len(node.altnames) for node in cluster.nodes), default=0)
    return (first, *(_find_altname_port(cluster, link) or first + link for link in range(1, links + 1)))


def list_required_ports(cluster: Cluster) -> tuple[Port, ...]:
    """Return the ports, those of the nodes first, each once."""
    by_port: dict[int, list[int]] = {}
    for link, port in enumerate(list_link_ports(cluster)):
        by_port.setdefault(port, []).append(link)
    own = (
        Port(port=port, protocol=Protocol.UDP, use=f"corosync, {_format_links(links)}")
        for port, links in by_port.items()
    )
    asked = Port(
        port=list_link_ports(cluster)[0], protocol=Protocol.TCP, use="standfastd, queried by rejoining nodes"
    )
    of_nodes = (*own, asked, *_list_dlm_ports(cluster), *_list_kdump_ports(cluster))
    device = cluster.messaging.device
    if device is None:
        return of_nodes
    qnetd = Port(port=device.port, protocol=Protocol.TCP, host=device.host, use="corosync-qnetd")
    return (*of_nodes, qnetd)


def _list_kdump_ports(cluster: Cluster) -> list[Port]:
    steps = (step for node in cluster.nodes for method in node.methods for step in method.steps)
    given = (
        dict(step.arguments).get("ipport", "") for step in steps if agent_name(step.agent) == "fence_kdump"
    )
    numbers = {read_integer(text) or KDUMP_PORT for text in given}
    use = "fence_kdump; list the other nodes as fence_kdump_nodes in kdump.conf"
    return [
        Port(port=number, protocol=Protocol.UDP, use=use) for number in sorted(numbers) if 0 < number < 65536
    ]


def _list_dlm_ports(cluster: Cluster) -> tuple[Port, ...]:
    if cluster.dlm is None:
        return ()
    protocol = Protocol.SCTP if cluster.dlm.uses_sctp else Protocol.TCP
    return (Port(port=dlm_model.PORT, protocol=protocol, use="lock manager (DLM)"),)


def _format_links(numbers: list[int]) -> str:
    return f"link{'s' if len(numbers) > 1 else ''} {', '.join(map(str, numbers))}"


def _find_altname_port(cluster: Cluster, link: int) -> int | None:
    given = (node.altnames[link - 1].port for node in cluster.nodes if len(node.altnames) >= link)
    return next((port for port in given if port is not None), None)
