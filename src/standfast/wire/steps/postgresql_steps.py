"""The node steps with which a running PostgreSQL server becomes a replicated clone."""

from enum import StrEnum

from msgspec import Struct

# The cluster's own values replace these.
REPLICATION_SETTINGS = (
    "synchronous_standby_names",
    "synchronized_standby_slots",
    "primary_conninfo",
    "primary_slot_name",
)
TRANSLATED_TAGS = ("nofailover", "noloadbalance", "nosync")  # of Patroni


class WalReceiver(Struct, frozen=True, kw_only=True):
    """A client of physical replication: its application name, and its slot or ""."""

    name: str
    slot: str
    address: str = ""  # only its sender knows this and the next field
    is_synchronous: bool = False


class ExistingSlot(Struct, frozen=True, kw_only=True):
    """A permanent replication slot."""

    name: str
    is_active: bool
    is_logical: bool
    is_patroni: bool = False  # Patroni keeps it for a member, or as a standby's copy of a permanent slot


class PatroniSetup(Struct, frozen=True, kw_only=True):
    """The Patroni that manages a data directory, or would if it were started."""

    units: tuple[str, ...]
    rest_port: int  # 0 if it is unknown
    is_strict: bool  # synchronous_mode_strict
    warnings: tuple[str, ...]
    tags: tuple[str, ...] = ()  # those of TRANSLATED_TAGS that are set


class NodeSetup(Struct, frozen=True, kw_only=True):
    """What differs between the nodes before the adoption."""

    upstream: WalReceiver | None = None  # on a standby, which keeps its data: its own connection
    is_detached: bool = False  # an interrupted adoption may have closed that connection
    receivers: tuple[WalReceiver, ...] = ()
    slots: tuple[ExistingSlot, ...] = ()
    settings: dict[str, str] = {}  # a digest of each value from a file or the command line
    command_line: dict[str, str] = {}  # the settings that only the command line has
    patroni: PatroniSetup | None = None


class SlotChanges(Struct, frozen=True, kw_only=True):
    """What the adoption does to the slots of one node."""

    created: tuple[str, ...] = ()
    awaited: tuple[str, ...] = ()  # the receivers that must have reached the created slots
    dropped: dict[str, str] = {}  # with the created slot that replaces each, or ""


class PostgresqlServer(Struct, frozen=True, kw_only=True):
    """A running primary."""

    user: str
    bindir: str
    unit: str  # "" unless systemd has started it
    directory: str
    config_file: str
    identity: str  # the system identifier
    version: int
    port: int
    size: int  # in bytes
    needed_files: tuple[str, ...]  # every node must have its own copy
    warnings: tuple[str, ...]
    timeline: int = 0
    sync_standbys: int = 0  # how many standbys a commit waits for
    slots_max: int = 0
    wal_directory: str = ""  # the target of pg_wal, if that is a link
    tablespaces: dict[str, int] = {}  # the size at each location
    shared_files: tuple[str, ...] = ()  # the agent copies these even if they are in `needed_files`
    libraries: tuple[str, ...] = ()  # the files that its settings, extensions and slots load
    unlogged_tables: str = ""  # the names for the plan
    # Of the node that has returned this record, or that receives it in ReleasePostgresql.
    setup: NodeSetup = NodeSetup()
    slot_changes: SlotChanges = SlotChanges()


class InspectPostgresql(
    Struct, frozen=True, tag="inspect-postgresql", forbid_unknown_fields=True, omit_defaults=True
):
    """Return `postgresql`: the only server, or the one with this data directory. Fails if it cannot be replicated."""

    directory: str = ""
    # For a database that is to be created, the step predicts the server. Empty paths are the distribution's.
    is_new: bool = False
    bindir: str = ""
    port: int = 5432


class CheckPostgresqlTarget(Struct, frozen=True, tag="check-postgresql", forbid_unknown_fields=True):
    """Check that this node can hold a copy of the server. `changed` means that it has an unused database to move aside.

    Returns `postgresql` with this node's `setup`.
    """

    server: PostgresqlServer


class ReleaseAction(StrEnum):
    """A stage of taking a server away from systemd and Patroni."""

    PREPARE_PRIMARY = "prepare-primary"  # take a checkpoint, stop and block Patroni, and create slots
    PREPARE_STANDBY = "prepare-standby"
    PRIMARY = "primary"  # edit its settings, drop slots, and stop and block its units
    STANDBY = "standby"  # the same, and disconnect a standby or move an unused database aside
    UNDO = "undo"
    COMMIT = "commit"  # the cluster runs the server, so forget how to undo


class ReleasePostgresql(Struct, frozen=True, tag="release-postgresql", forbid_unknown_fields=True):
    """Prepare this node for the cluster to run the server, or end that preparation."""

    server: PostgresqlServer
    action: ReleaseAction
