"""Fetches the current node list from running nodes before a returning node starts corosync.

A corosync with an outdated node list ignores newly added nodes, while the others communicate with both. No ring can
then contain all nodes, and healthy nodes are lost. Each daemon therefore serves its corosync.conf, which contains no
secret, to any client that has the cluster key (see `NodeListServer`). The reply also lists its current ring, for
partial_split.py.
Source: docs/dev/decisions/node-list-at-startup.md.
"""

import hmac
import os
import re
import socket
import time
from collections.abc import Collection
from contextlib import suppress
from functools import partial
from pathlib import Path
from queue import Empty, SimpleQueue

from msgspec import Struct, json

from standfast.conf.corosync.corosync_nodes import NODE_BLOCK
from standfast.decoding import UnreadableError, from_json
from standfast.engine.corosync.blocking import call_in_background
from standfast.errors import RefusedError
from standfast.linux.files import read_file

VERSION = 1
LINE_BYTES_MAX = 1024 * 1024  # longest line in either direction
ASK_BYTES_MAX = 1024
ASK_S_MAX = 2.0  # longest wait for all nodes that are asked
OTHER_KEY = b'{"other_key":true}\n'  # the answer of a node whose corosync uses another key than the caller's
_NONCE_BYTES = 16
_HEADER = re.compile(r"# Written by Standfast from version (\d{1,12}) of cluster\.conf")
_SYSTEM = re.compile(r"^system \{\n.*?^\}\n", re.MULTILINE | re.DOTALL)


class PeerCorosyncConf(Struct, frozen=True, kw_only=True):
    """The corosync.conf received from the node `sender`, and the version of cluster.conf that it was generated from.

    `ring` lists the members of that node's corosync ring, and is empty if they are unknown.
    """

    sender: str
    version: int
    text: str
    ring: tuple[int, ...] = ()
    reaches_suspect: bool = False  # it has probed the node that the request named, and found no loss


class NodeListReplies(Struct, frozen=True, kw_only=True):
    """The result of querying nodes. `unreachable` names those that neither accepted nor refused the connection."""

    peer_confs: tuple[PeerCorosyncConf, ...] = ()
    unreachable: frozenset[str] = frozenset()
    other_key: frozenset[str] = frozenset()  # nodes whose corosync uses another key

    @property
    def newest(self) -> PeerCorosyncConf | None:
        """The reply with the highest configuration version, or None if no node replied."""
        return max(self.peer_confs, key=lambda peer_conf: (peer_conf.version, peer_conf.sender), default=None)


class NodeListRequest(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A node list request. `mac` proves that the client has the cluster key."""

    v: int
    cluster: str
    nonce: str
    mac: str
    key_proof: str = ""  # by `prove_key`; "" if keys are not to be compared
    suspect: int = 0  # a node that the server is to probe; earlier releases ignore it


class NodeListResponse(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A node list response. `mac` binds it to the request and proves that the server has the cluster key."""

    v: int
    text: str
    ring: tuple[int, ...]
    mac: str
    path_proof: str = ""  # by `compute_path_proof`, if the server reaches the suspect without loss


class _KeyMismatchError(Exception):
    """The node answered OTHER_KEY."""


def query_node_lists(
    peers: Collection[tuple[str, str]],
    port: int,
    cluster: str,
    key: Path,
    limit_s: float = ASK_S_MAX,
    *,
    fingerprint: str = "",
    extension_s: float = 0.0,
    suspect: int = 0,
) -> NodeListReplies:
    """Request corosync.conf from the peers, given as (name, address), and return the replies that arrive in time.

    Once a whole majority ring has replied, other nodes are not awaited. If `fingerprint` identifies this node's key,
    the result names the nodes that use another key. If a node is unreachable after `limit_s`, those that have accepted
    the connection get `extension_s` more to reply. Each peer first probes the node `suspect`, if one is given.
    Raises OSError if the key is unreadable.
    """
    secret = derive_shared_secret(key)
    replies: list[PeerCorosyncConf] = []
    unreached = {name for name, _ in peers}
    other_key: set[str] = set()
    deadline = time.monotonic() + limit_s
    ended: SimpleQueue[None] = SimpleQueue()

    def ask(name: str, address: str) -> None:
        try:
            fetch_reply(name, address)
        finally:
            ended.put(None)

    def fetch_reply(name: str, address: str) -> None:
        with suppress(OSError, UnreadableError):
            try:
                connection = socket.create_connection((address, port), max(0.01, deadline - time.monotonic()))
            except ConnectionRefusedError:
                unreached.discard(name)
                return
            unreached.discard(name)
            with connection:
                try:
                    response = _request_node_list(
                        connection, cluster, secret, deadline + extension_s, fingerprint, suspect=suspect
                    )
                except _KeyMismatchError:
                    other_key.add(name)
                    return
            version = None if response is None else parse_header_config_version(response.text)
            if response is not None and version is not None:
                replies.append(
                    PeerCorosyncConf(
                        sender=name,
                        version=version,
                        text=response.text,
                        ring=response.ring,
                        reaches_suspect=bool(response.path_proof),
                    )
                )

    pending = len(peers)

    def await_replies(until: float) -> None:
        nonlocal pending
        with suppress(Empty):
            while pending and not _has_majority_ring_replied(tuple(replies), len(peers)):
                ended.get(timeout=max(0.0, until - time.monotonic()))
                pending -= 1

    for peer in peers:
        call_in_background(partial(ask, *peer))
    await_replies(deadline)
    if unreached:
        await_replies(deadline + extension_s)
    return NodeListReplies(
        peer_confs=tuple(replies), unreachable=frozenset(unreached), other_key=frozenset(other_key)
    )


def _has_majority_ring_replied(replies: Collection[PeerCorosyncConf], asked: int) -> bool:
    """Return True if all members of one ring have reported that same ring, and they are a majority of the nodes."""
    rings = {peer_conf.ring for peer_conf in replies}
    return len(rings) == 1 and 2 * len(replies) > asked + 1 and len(rings.pop()) == len(replies)


def parse_header_config_version(text: str) -> int | None:
    """Return the cluster.conf version in the header of a corosync.conf, or None if Standfast did not generate the file."""
    found = _HEADER.match(text)
    return None if found is None else int(found[1])


def check_node_is_listed(peer_conf: PeerCorosyncConf, nodeid: int, name: str) -> None:
    """Raise RefusedError if this node is not in the peer's node list."""
    nodes = [
        (get_conf_section_value(block, "nodeid"), get_conf_section_value(block, "name"))
        for block in NODE_BLOCK.findall(peer_conf.text)
    ]
    if (str(nodeid), name) not in nodes:
        raise RefusedError(
            f"{name} with node id {nodeid} is not in version {peer_conf.version} of cluster.conf, which is "
            f"active on {peer_conf.sender}: it was removed or never added, or the local cluster.conf belongs "
            "to another cluster with the same name; add it there with standfast node add, "
            "fix the local file, or leave this node stopped",
            code="node-removed",
        )


def adopt_peer_conf(peer_conf: PeerCorosyncConf, own: str) -> str:
    """Return the peer's corosync.conf, with the machine-specific `system` section taken from `own`."""
    system = _SYSTEM.search(own)
    return _SYSTEM.sub("", peer_conf.text) + (system[0] if system else "")


def _request_node_list(
    connection: socket.socket,
    cluster: str,
    secret: bytes,
    deadline: float,
    fingerprint: str = "",
    *,
    suspect: int = 0,
) -> NodeListResponse | None:
    """Send a request and return the response; None if it is incomplete or not authentic.

    Raises OSError, UnreadableError.
    """
    nonce = os.urandom(_NONCE_BYTES).hex()
    ask = NodeListRequest(
        v=VERSION,
        cluster=cluster,
        nonce=nonce,
        mac=compute_mac(secret, "ask", nonce, cluster),
        key_proof=compute_key_proof(fingerprint, nonce),
        suspect=suspect,
    )
    connection.sendall(json.encode(ask) + b"\n")
    line = bytearray()
    while not line.endswith(b"\n"):
        connection.settimeout(max(0.01, deadline - time.monotonic()))
        chunk = connection.recv(65536)
        if not chunk or len(line) > LINE_BYTES_MAX:
            return None
        line += chunk
    if fingerprint and line == OTHER_KEY:
        raise _KeyMismatchError
    response = from_json(bytes(line), NodeListResponse, bytes_max=LINE_BYTES_MAX)
    mac = compute_mac(secret, "told", nonce, f"{response.ring}{response.text}")
    proof = compute_path_proof(secret, nonce, suspect)
    if response.path_proof and not hmac.compare_digest(response.path_proof.encode(), proof.encode()):
        return None
    return response if hmac.compare_digest(response.mac.encode(), mac.encode()) else None


def derive_shared_secret(key: Path) -> bytes:
    """Derive this protocol's shared secret from the cluster key, which only corosync uses directly."""
    return hmac.digest(read_file(key), b"standfast bulletin 1", "sha256")


def compute_mac(secret: bytes, word: str, nonce: str, text: str) -> str:
    """Return the HMAC that authenticates a message of type `word` with this nonce and text."""
    return hmac.digest(secret, f"{word}\0{nonce}\0{text}".encode(), "sha256").hex()


def compute_path_proof(secret: bytes, nonce: str, suspect: int) -> str:
    """Return the value by which a server confirms that it reaches the node `suspect` without loss."""
    return compute_mac(secret, "path", nonce, str(suspect))


def compute_key_proof(fingerprint: str, nonce: str) -> str:
    """Return a value by which two nodes compare their keys without revealing them; "" without a fingerprint."""
    return fingerprint and compute_mac(fingerprint.encode(), "key", nonce, "")


def get_conf_section_value(block: str, name: str) -> str:
    """Return the value of a setting in a block of corosync.conf, or "" if it is absent."""
    found = re.search(rf"^ +{name}: (.*)$", block, re.MULTILINE)
    return found[1] if found else ""
