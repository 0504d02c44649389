"""Prepares corosync's key, addresses and configuration on this node, and starts corosync.

Source: corosync(8), corosync.conf(5).
"""

import ipaddress
import os
import shutil
import socket
import stat
import subprocess
import tempfile
from collections.abc import Iterable, Mapping
from pathlib import Path

from standfast.conf.corosync.corosync_conf import render_corosync_conf
from standfast.conf.corosync.corosync_nodes import find_rendered_addresses
from standfast.conf.host_names import is_host_name, list_link_names
from standfast.conf.load import load
from standfast.conf.messaging import KEYFILE_DEFAULT
from standfast.conf.model import Cluster
from standfast.errors import ConfError, EngineError
from standfast.ids import NodeId
from standfast.linux.distribution import suggest_install
from standfast.linux.file_replacement import replace_file, replace_file_durably
from standfast.linux.files import read_file
from standfast.linux.programs import FULL_PATH
from standfast.linux.shortage import SHORTAGE_REMEDY, probe_shortage
from standfast.node.files.name_resolver import Resolution, get_resolver

CONF = Path("/etc/corosync/corosync.conf")
KEY_BYTES = 256
KEY_BYTES_LEAST, KEY_BYTES_MOST = 128, 4096  # the key sizes that corosync accepts
READY = b"READY=1"


def read_cluster(path: Path) -> Cluster:
    """Read and validate cluster.conf. Raises ConfError with all errors found."""
    try:
        data = read_file(path)
    except OSError as failure:
        raise ConfError(f"{path}: cannot read: {failure.strerror}", code="conf-unreadable") from failure
    loaded = load(str(path), data)
    if loaded.cluster is None:
        raise ConfError("\n".join(loaded.lines), code="conf-invalid")
    return loaded.cluster


def get_key_path(cluster: Cluster) -> Path:
    """Return the path of the cluster key: the one set in cluster.conf, or the default."""
    return Path(cluster.messaging.keyfile or KEYFILE_DEFAULT)


def make_key(path: Path) -> None:
    """Create a random key with mode 0400. Raises EngineError if a key exists, and OSError if writing fails."""
    if path.exists():
        raise EngineError(
            f"{path}: a key already exists, and nodes with different keys cannot communicate; to replace it "
            "on all nodes, remove it first",
            code="key-exists",
            brief=f"{path} already exists; to replace the key on all nodes, run: standfast cluster rotate-key",
        )
    path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    replace_file_durably(path, os.urandom(KEY_BYTES), mode=0o400)


def check_key(path: Path) -> None:
    """Raise EngineError if the key is missing, has a size that corosync rejects, or is accessible to other users."""
    try:
        status = path.stat()
    except OSError as failure:
        raise EngineError(
            f"{path}: {failure.strerror}; create the cluster key on one node with: standfast cluster keygen, and "
            "copy it to the same path on all other nodes",
            code="key-missing",
        ) from failure
    if not KEY_BYTES_LEAST <= status.st_size <= KEY_BYTES_MOST:
        raise EngineError(
            f"{path}: the key has {status.st_size} bytes, but corosync requires {KEY_BYTES_LEAST} to "
            f"{KEY_BYTES_MOST}; copy it again from another node, or create a new key for all nodes with: "
            "standfast cluster keygen",
            code="key-unusable",
        )
    if stat.S_IMODE(status.st_mode) & 0o077 or status.st_uid != os.geteuid():
        raise EngineError(
            f"{path}: other users can read the cluster key (mode {stat.S_IMODE(status.st_mode):04o}, owner "
            f"{status.st_uid}); run: chmod 400 {path}; chown root {path}",
            code="key-unusable",
        )


def read_corosync_conf_addresses(cluster: Cluster, conf: Path = CONF) -> dict[str, str]:
    """Return the addresses of the nodes' names according to corosync.conf, without a lookup."""
    try:
        return find_rendered_addresses(read_file(conf).decode(errors="replace"), cluster)
    except OSError:
        return {}


def resolve_names(cluster: Cluster, more: Iterable[str] = ()) -> dict[str, Resolution]:
    """Resolve the names of all nodes, and `more`; a name that fails keeps its last known address."""
    names = (name for node in cluster.nodes for name in list_link_names(node))
    return get_resolver("").resolve((*names, *more), read_corosync_conf_addresses(cluster))


def resolve_addresses(cluster: Cluster, where: str) -> Mapping[NodeId, tuple[str, ...]]:
    """Return each node's current or last known address on each link. Raises ConfError with all names that have none."""
    resolved = resolve_names(cluster)
    problems = [
        f'{where}: the name "{name}" of node id {node.nodeid} has no address '
        f"({resolved[name].error}); add it to /etc/hosts on every node"
        if is_host_name(name)
        else f'{where}: the name "{name}" of node id {node.nodeid} is not a valid host name; use 1 to 63 '
        "characters between dots"
        for node in cluster.nodes
        for name in list_link_names(node)
        if not resolved[name].addresses
    ]
    if problems and (shortage := probe_shortage()):
        problems = [f"{where}: the node names cannot be resolved ({shortage}); {SHORTAGE_REMEDY}"]
    if problems:
        raise ConfError("\n".join(problems), code="name-unresolved")
    return {
        node.nodeid: tuple(resolved[name].addresses[0] for name in list_link_names(node))
        for node in cluster.nodes
    }


def check_addresses_are_local(addresses: tuple[str, ...], name: str) -> None:
    """Raise ConfError when an address of this node is not on any of its interfaces, or is a loopback address."""
    for address in addresses:
        parsed = ipaddress.ip_address(address)
        if parsed.is_loopback:
            raise ConfError(
                f"{name}: its address {address} is a loopback address, which other nodes cannot reach; map "
                "the name to its real address in /etc/hosts",
                code="address-loopback",
            )
        family = socket.AF_INET6 if parsed.version == 6 else socket.AF_INET
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            try:
                probe.bind((address, 0))
            except OSError as failure:
                raise ConfError(
                    f"{name}: its address {address} is not on this machine ({failure.strerror}); bring the "
                    "interface up, or fix /etc/hosts",
                    code="address-not-here",
                ) from failure


def write_conf(cluster: Cluster, where: str, name: str, *, conf: Path = CONF, fallback: bool = False) -> None:
    """Check this node's key and addresses and write its corosync.conf; `where` names cluster.conf in messages.

    `fallback` lets corosync run with smaller socket buffers than it requests, as in a namespace. Raises StandfastError,
    OSError.
    """
    key = get_key_path(cluster)
    check_key(key)
    addresses = resolve_addresses(cluster, where)
    (me,) = [node for node in cluster.nodes if node.name == name]
    check_addresses_are_local(addresses[me.nodeid], name)
    text = render_corosync_conf(cluster, addresses, keyfile=str(key), allow_knet_handle_fallback=fallback)
    conf.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    replace_file(conf, text.encode(), mode=0o644)


def find_corosync_executable() -> str:
    """Return the path of corosync(8). Raises EngineError."""
    path = shutil.which("corosync", path=FULL_PATH)
    if path is None:
        raise EngineError(
            f"corosync is not installed on this node; {suggest_install('corosync', 'install it with: ')}",
            code="corosync-missing",
        )
    return path


class StartingCorosync:
    """A corosync process that is starting. The socket `notify_socket` receives its readiness notification."""

    def __init__(self, process: subprocess.Popen[bytes], notified: socket.socket, directory: str) -> None:
        self.process = process
        self.notify_socket = notified
        self._directory = directory

    def is_ready(self) -> bool:
        """Read one pending notification without blocking, and return True if it reports readiness."""
        try:
            return any(line == READY for line in self.notify_socket.recv(4096).splitlines())
        except BlockingIOError:
            return False

    def close(self) -> None:
        """Close the notification socket. The corosync process keeps running."""
        self.notify_socket.close()
        shutil.rmtree(self._directory, ignore_errors=True)


def start_corosync(*, output: int | None, conf: Path = CONF) -> StartingCorosync:
    """Start corosync in the foreground, in a session of its own. Raises EngineError, OSError."""
    program = find_corosync_executable()
    directory = tempfile.mkdtemp(prefix="standfast-", dir="/run")  # /tmp may be on a full disk
    path = f"{directory}/notify"
    notified = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK)
    try:
        notified.bind(path)
        process = subprocess.Popen(
            [program, "-f", "-c", str(conf)],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            cwd="/",
            env={"PATH": FULL_PATH, "LANG": "C.UTF-8", "NOTIFY_SOCKET": path},
            start_new_session=True,
        )
    except BaseException:
        notified.close()
        shutil.rmtree(directory, ignore_errors=True)
        raise
    return StartingCorosync(process, notified, directory)
