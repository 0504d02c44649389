"""Explains why a start waits for its virtual IP, and whether the machine that answers for it is a lost node.

A lost node that still answers either hangs, or is cut off from the cluster's traffic only, usually by a firewall.
On a hung node the address usually expires. The other must keep it, so `arp_probe=0` would be the wrong advice.
"""

from collections.abc import Mapping
from pathlib import Path

from standfast.cluster.state import ClusterState
from standfast.conf.corosync.ports import list_link_ports
from standfast.ids import NodeId
from standfast.wire.health import WarningFields

ARP_TABLE = Path("/proc/net/arp")  # unlike a netlink request, reading it never waits for a network driver
_UNRESOLVED = "00:00:00:00:00:00"
_PROXY_ARP = "(for proxy ARP, set arp_probe=0 with: standfast resource set)"


def explain_address_conflict(
    problem: str,
    state: ClusterState | None = None,
    node_addresses: Mapping[NodeId, tuple[str, ...]] | None = None,
    arp_table: Path = ARP_TABLE,
) -> WarningFields:
    """Return the warning for an agent's `problem`, which contains the MAC address that has answered.

    A node is recognized if that is also the MAC address of one of its IPv4 cluster addresses. With a separate cluster
    network it is not, so the remedy names the port whenever a node is lost.
    """
    lost = [] if state is None else [v.nodeid for v in state.fence.victims if state.member(v.nodeid) is None]
    if state is None or not lost:
        return WarningFields(problem, f"reconnect that machine, or reset it if it hangs {_PROXY_ARP}")
    ports = ", ".join(f"{port}/udp" for port in dict.fromkeys(list_link_ports(state.config)))
    reconnect = f"open port {ports} between the nodes (standfast cluster ports)"
    macs = _read_arp_table(arp_table)
    for nodeid in lost:
        addresses = (node_addresses or {}).get(nodeid, ())
        if any(macs[address] in problem for address in addresses if address in macs):
            name = state.name_of(nodeid)
            return WarningFields(
                f"{problem}, which is {name}: its kernel answers, but it is not in the cluster",
                f"{reconnect}, or reset {name} if it hangs",
            )
    names = " or ".join(map(state.name_of, lost))
    return WarningFields(
        problem,
        f"if that is {names}, check the cluster link and {reconnect}, or reset it if it hangs {_PROXY_ARP}",
    )


def _read_arp_table(file: Path) -> dict[str, str]:
    """Return the MAC address of each resolved IPv4 neighbour, or nothing if the table is unreadable."""
    try:
        rows = [line.split() for line in file.read_text(errors="replace").splitlines()[1:]]
    except OSError:
        return {}
    return {row[0]: row[3] for row in rows if len(row) > 5 and row[3] != _UNRESOLVED}
