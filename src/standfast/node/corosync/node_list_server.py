"""Serves this node's corosync.conf to starting nodes. See node_list_sharing for the protocol."""

import asyncio
import hmac
import socket
import threading
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Mapping
from contextlib import ExitStack, asynccontextmanager, suppress
from pathlib import Path

from msgspec import json

from standfast.conf.corosync.corosync_conf import render_corosync_conf
from standfast.conf.corosync.corosync_nodes import NODE_BLOCK, replace_node_addresses
from standfast.conf.corosync.ports import list_link_ports
from standfast.conf.messaging import LINKS_MAX
from standfast.conf.model import Cluster
from standfast.decoding import UnreadableError, from_json
from standfast.engine.corosync.blocking import call_in_background, call_in_thread_with_timeout
from standfast.engine.corosync.corosync_library import CorosyncError
from standfast.engine.corosync.corosync_settings import list_voting_nodes, read_node_addresses
from standfast.errors import StandfastError
from standfast.ids import NodeId
from standfast.linux.files import read_file
from standfast.node.corosync.active_key import compute_fingerprint, read_active_fingerprint
from standfast.node.corosync.corosync_process import (
    get_key_path,
    read_corosync_conf_addresses,
    resolve_addresses,
)
from standfast.node.corosync.lossy_link import is_path_clean
from standfast.node.corosync.node_list_sharing import (
    ASK_BYTES_MAX,
    OTHER_KEY,
    VERSION,
    NodeListRequest,
    NodeListResponse,
    compute_key_proof,
    compute_mac,
    compute_path_proof,
    derive_shared_secret,
    get_conf_section_value,
)
from standfast.node.files.event_history import NodeHistory
from standfast.node.listener import BackoffListener

CALL_S_MAX = 5.0  # timeout per client
RESOLVE_S_MAX = 3.0
ADDRESSES_S_MAX = 1.0  # how long a reply waits for corosync's addresses
CALLERS_MAX = 32  # concurrent clients


class NodeListServer:
    """A TCP server that sends this node's corosync.conf and ring membership to authenticated clients."""

    def __init__(
        self,
        conf: Path | str,
        key: Path,
        cluster: str,
        joined: Callable[[Iterable[int]], Collection[int]] = list_voting_nodes,
        known: Callable[[int, int], Mapping[int, Mapping[int, str]]] = read_node_addresses,
        *,
        read_fingerprint: Callable[[], str] = read_active_fingerprint,
    ) -> None:
        """`conf` is the path of corosync.conf, or its text on a node without corosync.

        `joined` selects the nodes that are in the ring, `known` returns the addresses in use, and `read_fingerprint`
        identifies the key in use. All three may raise CorosyncError.
        """
        self._conf = conf
        self._key = key
        self._cluster = cluster
        self._joined = joined
        self._known = known
        self._read_fingerprint = read_fingerprint
        self._server: asyncio.Server | None = None
        self._port = 0
        self._client_count = 0
        self._query_slots = threading.BoundedSemaphore(CALLERS_MAX)
        self._addresses: Mapping[int, Mapping[int, str]] = {}  # as last read
        self._reading_addresses = threading.Lock()

    async def listen(self, address: str, port: int) -> None:
        """Start accepting connections. Raises OSError."""
        listener, self._port = _bind_listener(address, port), port
        self._server = await asyncio.start_server(self._serve, sock=listener, limit=ASK_BYTES_MAX)

    def close(self) -> None:
        """Stop accepting connections."""
        if self._server is not None:
            self._server.close()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._client_count >= CALLERS_MAX:
            writer.transport.abort()
            return
        self._client_count += 1
        try:
            async with asyncio.timeout(CALL_S_MAX):
                line = await reader.readline()
                answer = await call_in_thread_with_timeout(lambda: self._build_response(line), CALL_S_MAX)
                if answer:
                    writer.write(answer)
                    await writer.drain()
        except TimeoutError, ValueError, OSError:
            writer.transport.abort()  # an invalid or unresponsive client
        finally:
            self._client_count -= 1
            writer.close()

    def _build_response(self, line: bytes) -> bytes:
        """Return the encoded response, or b"" for an invalid or unauthenticated request. Raises OSError."""
        try:
            ask = from_json(line, NodeListRequest, bytes_max=ASK_BYTES_MAX)
        except UnreadableError:
            return b""
        known = ask.v == VERSION and ask.cluster == self._cluster
        if known and self._uses_other_key(ask):
            return OTHER_KEY
        secret = derive_shared_secret(self._key)
        if not known or not hmac.compare_digest(
            ask.mac.encode(), compute_mac(secret, "ask", ask.nonce, ask.cluster).encode()
        ):
            return b""
        text = self._conf if isinstance(self._conf, str) else read_file(self._conf).decode()
        is_clean = bool(ask.suspect) and self._reaches_without_loss(NodeId(ask.suspect), text)
        proof = compute_path_proof(secret, ask.nonce, ask.suspect) if is_clean else ""
        # A caller with a suspect acts on the ring, which must therefore be current.
        ring, text = self._read_ring_and_addresses(text, is_urgent=bool(ask.suspect))
        mac = compute_mac(secret, "told", ask.nonce, f"{ring}{text}")
        return (
            json.encode(NodeListResponse(v=VERSION, text=text, ring=ring, mac=mac, path_proof=proof)) + b"\n"
        )

    def _reaches_without_loss(self, nodeid: NodeId, text: str) -> bool:
        """Probe a node at its first address in the corosync.conf `text`. Raises OSError."""
        return any(
            is_path_clean(nodeid, (get_conf_section_value(block, "ring0_addr"), self._port))
            for block in NODE_BLOCK.findall(text)
            if get_conf_section_value(block, "nodeid") == str(nodeid)
        )

    def _uses_other_key(self, ask: NodeListRequest) -> bool:
        """Return whether corosync is known to use another key than the caller."""
        if not ask.key_proof or not self._query_slots.acquire(blocking=False):
            return False
        try:
            proof = compute_key_proof(self._read_fingerprint(), ask.nonce)
        except CorosyncError, StandfastError:
            return False
        finally:
            self._query_slots.release()
        return bool(proof) and not hmac.compare_digest(proof.encode(), ask.key_proof.encode())

    def _read_ring_and_addresses(self, text: str, *, is_urgent: bool) -> tuple[tuple[int, ...], str]:
        """Return corosync's ring, and `text` with the addresses in use, which cannot change while corosync runs."""
        nodeids = [int(get_conf_section_value(block, "nodeid")) for block in NODE_BLOCK.findall(text)]
        if not self._query_slots.acquire(blocking=False):
            return (), text  # corosync hangs, and earlier queries are still blocked
        try:
            ring = tuple(sorted(self._joined(nodeids)))
        except CorosyncError:
            return (), text
        finally:
            self._query_slots.release()
        addresses = self._addresses if is_urgent else self._read_addresses(len(nodeids))
        return ring, replace_node_addresses(text, addresses)

    def _read_addresses(self, node_count: int) -> Mapping[int, Mapping[int, str]]:
        """Return the addresses in use, or the last known ones while corosync is too busy forming rings to tell.

        The reply must not wait for that, because the node that disrupts those rings withdraws only once it has a reply.
        """
        is_read = threading.Event()

        def read() -> None:
            try:
                with suppress(CorosyncError):
                    self._addresses = self._known(node_count, LINKS_MAX)
            finally:
                self._reading_addresses.release()
                is_read.set()

        if self._reading_addresses.acquire(timeout=ADDRESSES_S_MAX):
            call_in_background(read)
            is_read.wait(ADDRESSES_S_MAX)
        return self._addresses


@asynccontextmanager
async def serve_node_list(
    conf: Path, cluster_conf: Path, cluster: Cluster, nodeid: NodeId, history: NodeHistory
) -> AsyncIterator[NodeListServer]:
    """Serve corosync.conf on this node's address for the duration of the context. A failure to listen is only logged."""
    server = NodeListServer(conf, get_key_path(cluster), cluster.name)
    try:
        # A restarted daemon is fenced if it is late, so it must not wait for DNS.
        (name,) = (node.name for node in cluster.nodes if node.nodeid == nodeid)
        address = read_corosync_conf_addresses(cluster, conf).get(name)
        if address is None:
            addresses = await call_in_thread_with_timeout(
                lambda: resolve_addresses(cluster, str(cluster_conf)), RESOLVE_S_MAX
            )
            address = addresses[nodeid][0]
        await server.listen(address, list_link_ports(cluster)[0])
    except (StandfastError, OSError) as failure:
        _record_listen_failure(history, nodeid, failure)
    try:
        yield server
    finally:
        server.close()


@asynccontextmanager
async def serve_solo_node_list(
    cluster_conf: Path, cluster: Cluster, history: NodeHistory
) -> AsyncIterator[None]:
    """Serve the node list of a single node without corosync, so that a removed peer does not start and fence it.

    Without a key, nothing is served. A failure to listen is only logged.
    """
    key, nodeid = get_key_path(cluster), cluster.nodes[0].nodeid
    with ExitStack() as serving:
        try:
            if key.exists():
                addresses = await call_in_thread_with_timeout(
                    lambda: resolve_addresses(cluster, str(cluster_conf)), RESOLVE_S_MAX
                )
                server = NodeListServer(
                    render_corosync_conf(cluster, addresses, keyfile=str(key)),
                    key,
                    cluster.name,
                    joined=tuple,
                    known=lambda _nodes, _links: {},
                    read_fingerprint=lambda: compute_fingerprint(key),
                )
                serving.callback(server.close)
                await server.listen(addresses[nodeid][0], list_link_ports(cluster)[0])
        except (StandfastError, OSError) as failure:
            _record_listen_failure(history, nodeid, failure)
        yield


def _record_listen_failure(history: NodeHistory, nodeid: NodeId, failure: Exception) -> None:
    text = f"cannot serve the node list to returning nodes: {str(failure) or 'DNS does not answer'}"
    history.add("bulletin.not-told", str(nodeid), text)


def _bind_listener(address: str, port: int) -> BackoffListener:
    """Return a server socket bound to the address and port. Raises OSError."""
    found = socket.getaddrinfo(address, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
    family, kind, protocol, _, where = found[0]
    listener = BackoffListener(family, kind, protocol)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(where)
    except OSError as failure:
        listener.close()
        raise OSError(failure.errno, f"{address} port {port}: {failure.strerror}") from failure
    return listener
