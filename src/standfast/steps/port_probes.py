"""The node steps that test whether firewalls let the nodes reach each other."""

import errno
import select
import socket
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, nullcontext, suppress

from standfast.conf.corosync.ports import list_link_ports, list_required_ports
from standfast.conf.load import load_cluster
from standfast.conf.model import Cluster
from standfast.conf.own_node import require_own_node
from standfast.errors import RefusedError
from standfast.ids import NodeId
from standfast.linux.firewall import suggest_opening
from standfast.linux.tcp_ports import find_connection_errors
from standfast.linux.waiting import pause
from standfast.node.corosync import corosync_process
from standfast.wire.steps.node_steps import (
    PortFacts,
    ProbeLinks,
    ProbePort,
    StepResult,
)

PROBE_INTERVAL_S = 0.1
_PROBE, _REPLY = b"standfast probe", b"standfast reply"
_FILE = "cluster.conf"


def run_step(step: ProbeLinks | ProbePort) -> StepResult:
    """Run one step. Raises StandfastError and OSError."""
    if isinstance(step, ProbePort):
        return StepResult(port=_probe_port(step))
    return StepResult(port=_probe_links(step))


def _probe_links(step: ProbeLinks) -> PortFacts | None:
    """Raise RefusedError unless a datagram arrives from every peer on every link.

    Return the peers to which this node's own firewall forbids sending, if any. They notice only that nothing arrives.
    A node that is not among the peers has a running corosync. It only sends, from another port.
    """
    cluster = load_cluster("cluster.conf", step.conf.encode())
    addresses = corosync_process.resolve_addresses(cluster, _FILE)
    me, *peers = (require_own_node(cluster, name, "", _FILE) for name in (step.node, *step.peers))
    forbidden: set[str] = set()
    with ExitStack() as stack:
        silent: dict[tuple[socket.socket, str], str] = {}
        ports: dict[socket.socket, int] = {}
        for link, (address, port) in enumerate(
            zip(addresses[me.nodeid], list_link_ports(cluster), strict=False)
        ):
            family = socket.AF_INET6 if ":" in address else socket.AF_INET
            endpoint = stack.enter_context(socket.socket(family, socket.SOCK_DGRAM))
            endpoint.bind((address, port if me in peers else 0))
            ports[endpoint] = port
            silent |= {(endpoint, addresses[peer.nodeid][link]): peer.name for peer in peers if peer != me}
        deadline = time.monotonic() + step.timeout_s
        while silent and time.monotonic() < deadline:
            for (endpoint, address), name in silent.items():
                with suppress(OSError):  # such as a missing route
                    try:
                        endpoint.sendto(_PROBE, (address, ports[endpoint]))
                    except PermissionError:
                        forbidden.add(name)
            pause(PROBE_INTERVAL_S)
            while (ready := select.select(list(ports), (), (), 0)[0]) and time.monotonic() < deadline:
                with suppress(OSError):
                    data, source = ready[0].recvfrom(64)
                    if data in (_PROBE, _REPLY):  # it has arrived, even if the reply cannot be sent
                        silent.pop((ready[0], source[0]), None)
                    if data == _PROBE:
                        ready[0].sendto(_REPLY, source)
    needed, own = _list_node_ports(cluster), addresses[me.nodeid][0]
    nodes = _list_addresses(addresses)
    if silent and me in peers:
        sources = ", ".join(f"{name} on port {ports[endpoint]}/udp" for (endpoint, _), name in silent.items())
        remedy = suggest_opening(needed, own, nodes, ("input", "output") if forbidden else ("input",))
        raise RefusedError(f"no packets arrive from {sources}; {remedy}", code="nodes-unfit")
    return (
        PortFacts(tuple(sorted(forbidden)), suggest_opening(needed, own, nodes, ("output",)))
        if forbidden
        else None
    )


def _probe_port(step: ProbePort) -> PortFacts:
    """Connect to the port on every peer, and accept their connections unless a server already does.

    Only an accepted connection proves that the port is open, because a firewall's rejection can look like a closed port.
    """
    cluster = load_cluster("cluster.conf", step.conf.encode())
    links = corosync_process.resolve_addresses(cluster, _FILE)
    own, *others = (
        links[require_own_node(cluster, name, "", _FILE).nodeid][0] for name in (step.node, *step.peers)
    )
    unreached = {address for address in others if address != own}
    deadline = time.monotonic() + step.timeout_s
    with _listen_if_free(own, step.port) as listener:
        awaited = set(unreached) if listener else set()
        while True:
            unreached = set(find_connection_errors(unreached, step.port))
            while listener and select.select([listener], (), (), 0)[0] and time.monotonic() < deadline:
                with suppress(OSError):
                    connection, source = listener.accept()
                    connection.close()
                    awaited.discard(source[0])
            if not (unreached or awaited) or time.monotonic() >= deadline:
                break
            pause(PROBE_INTERVAL_S)
    names = (name for name, address in zip(step.peers, others, strict=True) if address in unreached)
    # A stateful firewall passes the UDP test, because it takes each peer's probe for a reply. So open those ports too.
    tested, needed = f"{step.port}/tcp", _list_node_ports(cluster)
    if tested in needed:
        return PortFacts(tuple(names), suggest_opening(needed, own, _list_addresses(links)))
    return PortFacts(
        tuple(names), suggest_opening([tested], own, ())
    )  # a workload's, which its clients use too


def _list_addresses(links: Mapping[NodeId, Sequence[str]]) -> list[str]:
    return list(dict.fromkeys(address for addresses in links.values() for address in addresses))


def _list_node_ports(cluster: Cluster) -> list[str]:
    """Return the ports that must be open between the nodes, such as "5405/udp"."""
    return [f"{port.numbers}/{port.protocol}" for port in list_required_ports(cluster) if not port.host]


@contextmanager
def _listen_if_free(address: str, port: int) -> Iterator[socket.socket | None]:
    """Yield a non-blocking listening socket, or None if the port is in use."""
    listener = None
    try:
        listener = socket.create_server(
            (address, port), family=socket.AF_INET6 if ":" in address else socket.AF_INET
        )
        listener.setblocking(False)
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
    with listener or nullcontext():
        yield listener
