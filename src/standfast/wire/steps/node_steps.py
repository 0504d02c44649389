"""The steps that multi-node commands run on each node.

`standfast node step` reads one step as JSON from standard input and prints one `StepResult`. Bytes are base64.
Every step can be repeated.
"""

from hashlib import sha256
from typing import Annotated

from msgspec import Meta, Struct, json

from standfast.decoding import from_json
from standfast.wire.attributes import SetAttribute
from standfast.wire.control.config import (
    Changes,
    GetChanges,
    Reconfigure,
    ReconfigureInMaintenance,
    UpdateRejected,
)
from standfast.wire.control.full_stop import CancelFullStop
from standfast.wire.control.maintenance import ChangeMaintenance, MaintenancePlan
from standfast.wire.control.protocol import Acknowledged, BeginRemoval, Failure, GetStatus, Status
from standfast.wire.steps.drbd_steps import CreateMirror, InspectMirrorDisk, MirrorFacts, RemoveMirror
from standfast.wire.steps.postgresql_steps import (
    CheckPostgresqlTarget,
    InspectPostgresql,
    PostgresqlServer,
    ReleasePostgresql,
)
from standfast.wire.steps.replacements import DataFacts, ReplaceData
from standfast.wire.steps.restore_steps import RestoreStep, StoreComparison
from standfast.wire.steps.takeover_steps import PacemakerFacts, TakeoverFacts, TakeoverStep
from standfast.wire.watchdog_facts import WatchdogFacts

STEP_COMMAND = ("standfast", "node", "step")
KEY_BYTES = 256  # of a new cluster
NODES_MAX = 32
FILES_BYTES_MAX = 8 * 1024 * 1024
MESSAGE_BYTES_MAX = 2 * FILES_BYTES_MAX
CONNECTION_FAILED = 255  # the exit status of ssh, and of the relay to a management agent
PEERS_DIRECTORY = "peers"  # in the state directory: one NODE.json for each paired management agent
LIVE_CHANGE_MARKER = "live-change"  # in the state directory: records a live change that has not finished

ALERTS_FILE = "etc/cluster/alerts.toml"
REPLACED_FILES = (
    "var/backups/standfast"  # has the last version of each file that InstallServerFiles has replaced
)
CERTIFICATE_FILES = ("cert9.db", "key4.db")
SITE_DIRECTORIES = ("etc/cluster", "etc/corosync/qdevice")
_NAME_BYTES_MAX, _PATH_BYTES_MAX = 255, 4094  # the limits of Linux, without the leading slash
_EXCLUDED = ("cluster.conf", "authkey", "boot.toml", "overlay/", "dnsmasq.d/")  # prefixes, below etc/cluster


class SiteFile(Struct, frozen=True):
    """A file that accompanies cluster.conf, such as a password script. `path` is relative to the root directory."""

    path: str
    data: bytes
    mode: int = 0o600
    owner: str = "root"
    group: str = "root"


class NodeFiles(Struct, frozen=True, kw_only=True):
    """The files that make a machine a cluster node. `decisions` holds the permanent records of the durable store."""

    conf: str = ""
    key: bytes = b""
    site_files: tuple[SiteFile, ...] = ()
    decisions: bytes = b""


class Inspect(Struct, frozen=True, tag="inspect", forbid_unknown_fields=True):
    """Return `facts`. With `conf`, also check that this machine can run as `node` of that configuration."""

    node: str = ""
    conf: str = ""


class ProbeLinks(Struct, frozen=True, tag="probe-links", forbid_unknown_fields=True):
    """Exchange datagrams on corosync's ports with `peers`, which run this step at the same time."""

    node: str
    conf: str
    peers: tuple[str, ...]
    timeout_s: float = 20.0


class ProbePort(Struct, frozen=True, tag="probe-port", forbid_unknown_fields=True):
    """Connect to a TCP port of `peers`, which run this step at the same time, and return `port`."""

    node: str
    conf: str
    peers: tuple[str, ...]
    port: Annotated[int, Meta(ge=1, le=65535)]
    timeout_s: float = 20.0


class ExportFiles(Struct, frozen=True, tag="export", forbid_unknown_fields=True):
    """Return `files`."""


class InstallFiles(Struct, frozen=True, tag="install", forbid_unknown_fields=True):
    """Write the files and enable the daemon at boot. Replacing cluster.conf requires `overwrite` and a stopped daemon."""

    files: NodeFiles
    overwrite: bool = False


class RevertFiles(Struct, frozen=True, tag="revert", forbid_unknown_fields=True):
    """Undo a complete or partial installation of the key with `key_digest` and the site files at `paths`."""

    previous: NodeFiles
    key_digest: str
    paths: tuple[str, ...]


class RemoveFiles(Struct, frozen=True, tag="remove", forbid_unknown_fields=True):
    """Remove a stopped node's cluster.conf and key, archive its state and alerts, and disable it at boot."""


class StopAllMembers(Struct, frozen=True, tag="stop-all", forbid_unknown_fields=True):
    """Stop all services in dependency order, and then all members."""


RelayedCall = (
    GetStatus
    | GetChanges
    | Reconfigure
    | ReconfigureInMaintenance
    | ChangeMaintenance
    | SetAttribute
    | CancelFullStop
    | BeginRemoval
)
RelayedAnswer = Status | Changes | UpdateRejected | MaintenancePlan | Acknowledged | Failure


class AskDaemon(Struct, frozen=True, tag="ask", forbid_unknown_fields=True):
    """Send a request to this node's daemon for an operation that runs on another machine, and return `answer`."""

    call: RelayedCall
    timeout_s: float | None = None


class CheckKey(Struct, frozen=True, tag="check-key", forbid_unknown_fields=True):
    """Check that this node's key can be replaced."""


class WriteKey(Struct, frozen=True, tag="write-key", forbid_unknown_fields=True):
    """Replace the key file. A running corosync keeps its key."""

    key: bytes


class ActivateKey(Struct, frozen=True, tag="activate-key", forbid_unknown_fields=True):
    """Make a running corosync use the key file, which must have this digest."""

    key_digest: str


class CheckQuorumServer(Struct, frozen=True, tag="check-quorum-server", forbid_unknown_fields=True):
    """Check that this node can use a quorum server."""

    host: str
    port: int
    needs_certificates: bool = False


class InstallQuorumCertificates(Struct, frozen=True, tag="quorum-certificates", forbid_unknown_fields=True):
    """Install the CERTIFICATE_FILES of corosync-qdevice, or remove them if `files` is empty."""

    files: dict[str, bytes]


class InstallAlerts(Struct, frozen=True, tag="install-alerts", forbid_unknown_fields=True):
    """Write alerts.toml and restart its service, or remove both if `text` is empty.

    Unless `replaces` is None, an existing file must have that text or the new one.
    """

    text: str
    replaces: str | None = None
    dry_run: bool = False


class ExportServerFiles(Struct, frozen=True, tag="export-server-files", forbid_unknown_fields=True):
    """Return the regular files at these absolute paths or patterns, as the `site_files` of `files`."""

    paths: tuple[str, ...]


class InstallServerFiles(Struct, frozen=True, tag="install-server-files", forbid_unknown_fields=True):
    """Write files anywhere, and save those that they replace. Return the `paths` of those that differed."""

    files: tuple[SiteFile, ...]
    dry_run: bool = False


NodeStep = (
    Inspect
    | ProbeLinks
    | ProbePort
    | ExportFiles
    | InstallFiles
    | RevertFiles
    | RestoreStep
    | RemoveFiles
    | StopAllMembers
    | AskDaemon
    | CheckKey
    | WriteKey
    | ActivateKey
    | CheckQuorumServer
    | InstallQuorumCertificates
    | InstallAlerts
    | ExportServerFiles
    | InstallServerFiles
    | InspectPostgresql
    | CheckPostgresqlTarget
    | ReleasePostgresql
    | ReplaceData
    | InspectMirrorDisk
    | CreateMirror
    | RemoveMirror
    | TakeoverStep
)


class NodeFacts(Struct, frozen=True, kw_only=True):
    """The state of a machine. `cluster` is "" unless it has a valid cluster.conf."""

    release: str
    time_s: float
    has_conf: bool = False
    cluster: str = ""
    config_version: int = 0
    last_version: int = 0  # the highest that this node has had, even if cluster.conf is lost
    nodes: tuple[str, ...] = ()
    key_digest: str = ""
    is_enabled: bool | None = None  # at boot; None without systemd
    is_running: bool = False  # the daemon
    is_diskless: bool = False
    in_maintenance: bool = False  # according to its own disk
    has_former_alerts: bool = False  # alerts.toml and a key are left, but no cluster.conf
    has_corosync: bool = False  # corosync is running with a configuration that Standfast wrote
    status: Status | None = None
    addresses: dict[str, tuple[str, ...]] = {}  # of each node's links, as this machine resolves them
    problems: tuple[str, ...] = ()
    watchdog: WatchdogFacts = WatchdogFacts()


class PortFacts(Struct, frozen=True):
    """The peers to which this node cannot send or connect, and how to open this node's firewall.

    After ProbeLinks, the remedy is for outgoing packets. After ProbePort, it is for incoming connections.
    """

    unreachable: tuple[str, ...]
    remedy: str


class StepResult(Struct, frozen=True, kw_only=True):
    """The result of a step. If it failed, `code` and `error` are set."""

    changed: bool = False
    code: str = ""
    error: str = ""
    facts: NodeFacts | None = None
    port: PortFacts | None = None
    files: NodeFiles | None = None
    answer: RelayedAnswer | None = None
    paths: tuple[str, ...] = ()
    store: bytes = b""
    comparison: StoreComparison | None = None
    postgresql: PostgresqlServer | None = None
    data: DataFacts | None = None
    mirror: MirrorFacts | None = None
    takeover: TakeoverFacts | None = None
    pacemaker: PacemakerFacts | None = None


def decode_step(data: bytes | str) -> NodeStep:
    """Decode a step. Raises UnreadableError."""
    decoder: json.Decoder[NodeStep] = json.Decoder(NodeStep)
    return from_json(data, decoder, bytes_max=MESSAGE_BYTES_MAX)


def decode_result(data: bytes | str) -> StepResult:
    """Decode the result of a step. Raises UnreadableError."""
    return from_json(data, StepResult, bytes_max=MESSAGE_BYTES_MAX)


def compute_key_digest(key: bytes) -> str:
    """Return a digest by which keys can be compared without revealing them, or "" for no key."""
    return sha256(key).hexdigest() if key else ""


def is_site_path(path: str) -> bool:
    """Return True if a relative path names a file that is copied to new nodes and into backups."""
    return (
        path.isprintable()
        and path.startswith(tuple(f"{directory}/" for directory in SITE_DIRECTORIES))
        and not path.removeprefix("etc/cluster/").startswith(_EXCLUDED)
        and len(path.encode()) <= _PATH_BYTES_MAX
        and all(
            0 < len(part.encode()) <= _NAME_BYTES_MAX and not part.startswith(".") for part in path.split("/")
        )
    )
