"""Every file that a node keeps across a reboot, and what becomes of it on a diskless node.

The rule: a setting is stored on the boot server, or its command refuses and names the place where it belongs. Only logs,
caches, and records that would be dangerous when outdated are discarded. A test fails for a file that is not listed.
"""

from enum import StrEnum
from zlib import crc32

from msgspec import Struct


class Keeping(StrEnum):
    """What becomes of a file on a diskless node."""

    STORED = "stored"  # the boot server stores it for this node
    SHARED = "shared"  # the same, and a new node starts with another node's copy
    FENCING = "fencing"  # the same as STORED, but the daemon writes it, so no warning asks for a boot server
    GENERATED = "generated"  # the boot server generates it at each boot
    OVERLAY = "overlay"  # an administrator writes it, into the overlay or the image; `boot check` names a copy on a node
    REFUSED = "refused"  # the command that writes it refuses a diskless node
    DISCARDED = "discarded"  # the node starts without it


_STATE = "var/lib/standfast"
RACE_HISTORY = f"{_STATE}/race.json"
NODE_SETTINGS = "etc/default/standfast"

KEPT_FILES: tuple[tuple[str, Keeping], ...] = (
    # cluster.conf and the operators' decisions have their own exchange with the boot server (boot_receipt.py).
    ("etc/cluster/cluster.conf*", Keeping.GENERATED),
    ("etc/cluster/.cluster.conf*", Keeping.GENERATED),
    ("etc/cluster/authkey*", Keeping.GENERATED),
    ("etc/cluster/boot-server.*", Keeping.GENERATED),
    ("etc/cluster/overlay-removed", Keeping.GENERATED),
    ("etc/hosts", Keeping.GENERATED),
    (f"{_STATE}/store.json", Keeping.GENERATED),
    (f"{_STATE}/.store.json.mirror", Keeping.GENERATED),
    ("etc/cluster/**", Keeping.SHARED),  # alerts.toml, agents.env, passwords, event scripts
    ("etc/corosync/qdevice/**", Keeping.SHARED),
    ("etc/systemd/system/*.d/standfast-guard.conf", Keeping.SHARED),
    ("etc/systemd/system/*.wants/standfast-alerts.service", Keeping.SHARED),
    ("etc/systemd/system/*.wants/standfast-metrics.service", Keeping.SHARED),
    ("etc/systemd/system/*.wants/standfast-ricci.service", Keeping.STORED),
    (NODE_SETTINGS, Keeping.STORED),
    (f"{_STATE}/ricci/identity.pem", Keeping.STORED),
    (f"{_STATE}/ricci/departure", Keeping.STORED),
    (f"{_STATE}/ricci/consoles/*", Keeping.STORED),
    (f"{_STATE}/peers/*", Keeping.STORED),
    (f"{_STATE}/live-change", Keeping.STORED),
    (f"{_STATE}/cluster-test.*", Keeping.STORED),
    (RACE_HISTORY, Keeping.FENCING),
    (f"{_STATE}/outlets.json", Keeping.FENCING),
    (f"{_STATE}/fencings.log", Keeping.FENCING),
    ("etc/drbd.d/*.res", Keeping.OVERLAY),
    ("etc/group", Keeping.OVERLAY),
    ("etc/modprobe.d/*", Keeping.OVERLAY),
    ("etc/nftables.conf", Keeping.OVERLAY),
    ("etc/redis/*", Keeping.OVERLAY),
    ("etc/snmp/snmpd.conf", Keeping.OVERLAY),
    ("etc/systemd/system/*.d/override.conf", Keeping.OVERLAY),
    ("usr/local/bin/*", Keeping.OVERLAY),
    ("usr/share/cluster/*", Keeping.OVERLAY),
    (f"{_STATE}/console/**", Keeping.REFUSED),
    ("etc/pam.d/standfast-console", Keeping.REFUSED),
    (f"{_STATE}/former-cluster/**", Keeping.REFUSED),
    (f"{_STATE}/postgresql-adoption-*", Keeping.REFUSED),
    ("etc/systemd/system/*.d/standfast-replica.conf", Keeping.REFUSED),
    (f"{_STATE}/takeover/**", Keeping.REFUSED),
    # Outdated copies of these could vouch for an old state, or for old data.
    (f"{_STATE}/epoch", Keeping.DISCARDED),
    (f"{_STATE}/drbd-replica/*", Keeping.DISCARDED),
    (f"{_STATE}/directories/**", Keeping.DISCARDED),
    # Logs. A node gets the event log back from its peers, and the boot server has the journal.
    (f"{_STATE}/ledger/**", Keeping.DISCARDED),
    (f"{_STATE}/versions/*", Keeping.DISCARDED),
    (f"{_STATE}/history.log", Keeping.DISCARDED),
    (f"{_STATE}/defect.log", Keeping.DISCARDED),
    (f"{_STATE}/record/**", Keeping.DISCARDED),
    # Caches, and records of work that a reboot ends.
    ("etc/corosync/corosync.conf", Keeping.DISCARDED),
    (f"{_STATE}/addresses.json", Keeping.DISCARDED),
    (f"{_STATE}/alerts/**", Keeping.DISCARDED),
    (f"{_STATE}/applications/**", Keeping.DISCARDED),
    (f"{_STATE}/created/*", Keeping.DISCARDED),
    (f"{_STATE}/mountpoints/*", Keeping.DISCARDED),
    (f"{_STATE}/pacemaker-command", Keeping.DISCARDED),
    (f"{_STATE}/ricci/batches/**", Keeping.DISCARDED),
    (f"{_STATE}/rollout.json", Keeping.DISCARDED),
    (f"{_STATE}/running/**", Keeping.DISCARDED),
    (f"{_STATE}/watchdog-timers.checked", Keeping.DISCARDED),
)
"""Glob patterns below the root directory. The first that matches applies."""

SETTINGS = frozenset({Keeping.STORED, Keeping.SHARED})


def compute_server_mtime(path: str) -> int:
    """Return the modification time that marks a file as the boot server's. A copy under another name lacks the mark."""
    return 2 + crc32(path.encode(errors="surrogateescape")) % 1_000_000


class KeptFile(Struct, frozen=True, omit_defaults=True):
    """A file that a boot server stores for a node. `link` is the target of a symbolic link."""

    path: str
    data: bytes = b""
    mode: int = 0o600
    uid: int = 0
    gid: int = 0
    link: str = ""


class NodeFileReport(Struct, frozen=True, kw_only=True):
    """What a diskless node tells its boot server about its files."""

    files: tuple[KeptFile, ...] = ()
    unstored: tuple[str, ...] = ()  # changed on the node, but they belong in the overlay or cannot be stored
    has_met_peer: bool = False  # as one of two nodes, it has met or fenced the other since it booted
    has_secret: bool = False  # its identity is encrypted with a secret instead of serial numbers
