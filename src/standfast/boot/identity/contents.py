"""The node-specific and cluster-wide files that are overlaid on the image.

Pure. The files are given by their paths below the root, without a slash before them.
"""

from collections.abc import Iterable, Mapping
from hashlib import sha256

from msgspec import Struct

from standfast.boot.site.settings import JOURNAL_PORT, BootNode, Site, list_dns_names
from standfast.cluster.store.boot_decisions import make_decisions_receipt
from standfast.cluster.store.durable_store import Store, encode_store
from standfast.wire.boot_receipt import DECISIONS_PATH, DECISIONS_RECEIPT_PATH, RECEIPT_PATH, make_receipt
from standfast.wire.kept_files import NODE_SETTINGS

PUBLIC, SECRET = 0o644, 0o600
HOSTS = "etc/hosts"
AUTHORIZED_KEYS = "root/.ssh/authorized_keys"
HOST_KEY = "ssh_host_ed25519_key"
_PEER_KEYS, _PEER_HOSTS = "root/.ssh/authorized_keys2", "etc/ssh/standfast_known_hosts"
_PEER_SETTINGS = "etc/ssh/ssh_config.d/standfast.conf"
PEER_LOGIN_FILES = (_PEER_KEYS, _PEER_HOSTS, _PEER_SETTINGS)


class OverlayFile(Struct, frozen=True):
    """One file with its permissions, or a symbolic link to `link`. `is_kept` marks a file that the node has written."""

    data: bytes
    mode: int = PUBLIC
    uid: int = 0
    gid: int = 0
    link: str = ""
    is_kept: bool = False


class SharedContents(Struct, frozen=True, kw_only=True):
    """The contents that all nodes share: cluster.conf, its key (b"" if missing), decisions, SSH logins and host names."""

    cluster_conf: bytes = b""
    authkey: bytes = b""
    authkey_file: str = "etc/cluster/authkey"
    decisions: Store = ()
    authorized_keys: bytes = b""
    peer_keys: bytes = b""  # in a file of their own, which is replaced on running nodes
    known_hosts: bytes = b""
    device_files: dict[str, OverlayFile] = {}  # the server's files that fence devices name, such as passwords
    members: tuple[tuple[str, str], ...] = ()  # (name, address) of hosts in cluster.conf


def generate_node_files(
    site: Site, node: BootNode, shared: SharedContents, host_keys: Mapping[str, bytes]
) -> dict[str, OverlayFile]:
    """Return the node's files by their paths; `host_keys` are its SSH keys, by the names of their files."""
    files = {
        "etc/hostname": OverlayFile(f"{node.name}\n".encode()),
        "etc/machine-id": OverlayFile(f"{derive_machine_id(site, node)}\n".encode(), 0o444),
        HOSTS: OverlayFile(render_hosts_file(site, shared.members).encode()),
        "etc/resolv.conf": OverlayFile(f"search {site.domain}\nnameserver {site.address}\n".encode()),
        "etc/chrony/sources.d/boot-server.sources": OverlayFile(f"server {site.address} iburst\n".encode()),
        "etc/systemd/journal-upload.conf": OverlayFile(
            f"[Upload]\nURL=http://{site.address}:{JOURNAL_PORT}\n".encode()
        ),
        # Keeps the node name even if the host name is changed at run time.
        NODE_SETTINGS: OverlayFile(f"CMAN_NODENAME={node.name}\n".encode()),
        **{
            f"etc/ssh/{name}": OverlayFile(key, PUBLIC if name.endswith(".pub") else SECRET)
            for name, key in host_keys.items()
        },
    }
    if shared.authorized_keys:
        files[AUTHORIZED_KEYS] = OverlayFile(shared.authorized_keys, SECRET)
    if shared.peer_keys:
        files[_PEER_KEYS] = OverlayFile(shared.peer_keys, SECRET)
        files[_PEER_HOSTS] = OverlayFile(shared.known_hosts)
        files[_PEER_SETTINGS] = OverlayFile(_render_peer_ssh_settings(site).encode())
    if shared.cluster_conf:
        files["etc/cluster/cluster.conf"] = OverlayFile(shared.cluster_conf, 0o640)
        files[RECEIPT_PATH] = OverlayFile(make_receipt(shared.cluster_conf), SECRET)
        files[DECISIONS_PATH] = OverlayFile(encode_store(shared.decisions), SECRET)
        files[DECISIONS_RECEIPT_PATH] = OverlayFile(make_decisions_receipt(shared.decisions), SECRET)
    if shared.authkey:
        files[shared.authkey_file] = OverlayFile(shared.authkey, 0o400)
    return files


def _render_peer_ssh_settings(site: Site) -> str:
    """Return the ssh_config(5) with which the commands for the whole cluster log in to the other nodes."""
    names = (name for node in site.nodes for name in (*list_dns_names(node.name, site.domain), node.address))
    return (
        f"Match originalhost {','.join(names)} localuser root\n"
        f"  IdentityFile /etc/ssh/{HOST_KEY}\n  GlobalKnownHostsFile /{_PEER_HOSTS}\n"
    )


def render_hosts_file(site: Site, members: Iterable[tuple[str, str]] = ()) -> str:
    """Return an /etc/hosts that lists every node, so that the cluster does not depend on DNS.

    No node is listed at Debian's usual 127.0.1.1, because corosync would bind to that address.
    """
    lines = ["127.0.0.1 localhost", "::1 localhost ip6-localhost ip6-loopback"]
    lines += [f"{node.address} {' '.join(list_dns_names(node.name, site.domain))}" for node in site.nodes]
    own = {name.lower() for node in site.nodes for name in list_dns_names(node.name, site.domain)}
    lines += [f"{address} {name}" for name, address in members if name.lower() not in own]
    return "\n".join(lines) + "\n"


def parse_hosts_file(text: str) -> dict[str, str]:
    """Return the first address of each name of an /etc/hosts, by the name in lower case. Source: hosts(5)."""
    found: dict[str, str] = {}
    for words in (line.partition("#")[0].split() for line in text.splitlines()):
        for name in words[1:]:
            found.setdefault(name.lower(), words[0])
    return found


def merge_hosts(wanted: str, current: str) -> str:
    """Return the hosts file `wanted`, followed by the entries that only `current` has: an operator may have added them."""
    known = parse_hosts_file(wanted)
    kept = (f"{address} {name}" for name, address in parse_hosts_file(current).items() if name not in known)
    return "\n".join((*wanted.splitlines(), *kept)) + "\n"


def is_loopback(address: str) -> bool:
    """Whether this is a loopback address."""
    return address.startswith("127.") or address == "::1"


def derive_machine_id(site: Site, node: BootNode) -> str:
    """Return a machine ID that is stable across boots, as journals and DHCP servers expect."""
    return sha256(f"{site.domain}\0{site.network}\0{node.name}".encode()).hexdigest()[:32]
