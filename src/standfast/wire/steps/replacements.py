"""The journal and the node step of a replacement: a restore, upgrade or declaration of a replicated database's data.

Source: docs/dev/decisions/declared-data.md.
"""

import re
from enum import StrEnum
from typing import Annotated

from msgspec import Meta, Struct, json

from standfast.decoding import UnreadableError, from_json
from standfast.wire.attributes import CLUSTER, AttributeKind, NodeAttribute
from standfast.wire.bans import BAN_PREFIX, list_bans, make_ban_name
from standfast.wire.control.protocol import Status
from standfast.wire.control.replicas import ReplicaStatus
from standfast.wire.replica_agent import Upstream
from standfast.wire.steps.database_settings import SettingChange, SettingFacts, Settings
from standfast.wire.upstream_sites import HostFacts

JOURNAL_PREFIX = "#replacement:"
JOURNAL_BYTES_MAX = 4096  # the limit of any attribute
REPLACED_MAX = 8  # identities in a journal; older data must be deleted by hand
JOBS_MAX = 256
TABLESPACE_STAGE = "pgsql_tmp.standfast/replacement"  # where a backup belongs, below a tablespace's location
CANCELED = "another command has canceled this operation; see: standfast replica status"

Token = Annotated[str, Meta(pattern=r"^[0-9a-f]{0,32}\Z")]
"""Random. It marks the new data, and is their `data_id`."""

Timeline = Annotated[int, Meta(ge=0, lt=2**20)]


class ReplacementKind(StrEnum):
    """The command that replaces the data."""

    RESTORE = "restore"
    UPGRADE = "upgrade"
    DECLARE = "declaration"
    REVERT = "revert"


class Replacement(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The journal of one replacement. It takes effect when the replication record has `identity`."""

    kind: ReplacementKind
    request: str = ""  # a digest of the command's options
    node: str
    token: Token
    term: int  # a later promotion outdates the prepared data
    timeline: Timeline  # the highest that the database has used
    old_identity: str
    replaced: tuple[
        str, ...
    ] = ()  # the identities whose data a confirmation deletes, including `old_identity`
    source_identity: str = ""  # of existing data, which get `identity` when they are installed
    identity: str = ""  # once the new data are prepared
    paths: dict[str, str] = {}  # the resource's parameters that change
    old_paths: dict[str, str] = {}
    was_enabled: bool = False
    had_primary: bool = False  # on `node`, whose old data therefore have every acknowledged write
    has_stopped: bool = False
    is_installed: bool = False
    is_finished: bool = False
    is_confirmed: bool = False  # the old data are partly deleted, or remain on some nodes
    earlier: Replacement | None = None  # the journal that applies again if this one is canceled

    def is_committed(self, clone: ReplicaStatus) -> bool:
        """Return True if the cluster has recorded the new data."""
        return self.is_installed or (bool(self.identity) and self.identity == clone.identity)


class DataAction(StrEnum):
    """What a ReplaceData step does."""

    INSPECT = "inspect"
    INSPECT_UPGRADE = "inspect-upgrade"
    CHECK_UPGRADE = "check-upgrade"
    MIGRATE_SETTINGS = "migrate-settings"  # to the directories of the new version
    CANCEL = "cancel"  # end the background work, and delete what it has prepared
    UNDO_CREATE = "undo-create"  # likewise, even if the data with this token have been installed
    CONFIRM = "confirm"  # delete the data that were moved aside
    INSPECT_SITES = "inspect-sites"  # query `upstream` and `copies`; only this step has the password
    READ_SETTINGS = "read-settings"
    CHECK_SETTINGS = "check-settings"
    WRITE_SETTINGS = "write-settings"  # on the primary
    AWAIT_SETTINGS = "await-settings"  # on a secondary
    # These run in the background. Repeat the step until the result `is_done`.
    CREATE = "create"  # the first data of a new database: from `recovery`, or else empty
    RECOVER = "recover"
    UPGRADE = "upgrade"
    INSTALL = "install"


class Recovery(Struct, frozen=True, kw_only=True):
    """How to restore a backup. Without `command`, the data directory holds it already."""

    command: str = ""
    restore_command: str = ""
    target: tuple[str, str] | None = None  # the suffix of a recovery_target_* setting, and its value
    timeline: Timeline = 0  # 0: as configured

    def spares_tablespaces(self) -> bool:
        """Return False if the command may restore tablespaces to their live locations."""
        return "%t" in re.findall("%.", self.command) or TABLESPACE_STAGE in self.command


class DiscardedPeriod(Struct, frozen=True):
    """The Unix times whose writes a replacement has discarded, and the timeline that has them."""

    timeline: Timeline  # 0: another major version made these writes
    start_s: float
    end_s: float = 0  # 0 until the restored data are installed


class ReplaceData(
    Struct, frozen=True, tag="replace-data", kw_only=True, forbid_unknown_fields=True, omit_defaults=True
):
    """Act on this node's copy of a postgresql-replica resource, and return `data`. It can run any command."""

    action: DataAction
    parameters: dict[str, str]  # of the resource, without its password
    other_paths: dict[str, str] = {}  # the parameters of another major version
    token: Token = ""
    identity: str = ""  # that the data must have; "": any
    replaced: tuple[str, ...] = ()  # as in the journal
    source_identity: str = ""  # also acceptable for an installation, which then changes it
    timeline: Timeline = 0  # the new data must not use a lower one
    old_token: Token = ""  # return to the data that this replacement has moved aside
    recovery: Recovery = Recovery()
    initdb_options: tuple[str, ...] = ()
    needed_files: tuple[str, ...] = ()  # of extensions and libraries
    term: int | None = None  # a later promotion outdates the prepared data
    jobs: Annotated[int, Meta(ge=1, le=JOBS_MAX)] = 1  # of pg_upgrade
    clones_files: bool = False
    settings: Settings = {}
    history: tuple[SettingChange, ...] = ()  # to add to the copy's own
    discarded: tuple[DiscardedPeriod, ...] = ()  # from another copy, for data that were restored in place
    upstream: Upstream | None = None
    copies: tuple[str, ...] = ()  # nodes


class KeptData(Struct, frozen=True):
    """A data directory that was moved aside."""

    path: str
    identity: str


class DataFacts(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The data on a node, or the state of the background work on them."""

    identity: str = ""
    version: int = 0
    programs_version: int = 0
    other_version: int = 0  # of the programs in `other_paths`
    timeline: Timeline = 0
    is_running: bool = False
    needs_recovery: bool = False
    kept: tuple[KeptData, ...] = ()
    needed_files: tuple[str, ...] = ()
    discarded: tuple[DiscardedPeriod, ...] = ()  # oldest restore first
    unlogged_tables: str = ""  # of a running primary: the names for the plan
    subscriptions: str = ""
    has_tablespaces: bool = False
    has_own_volumes: bool = False  # which a directory with the new version in its name would not use
    obstacle: str = ""  # why new data cannot be put beside these, unless they have the step's `identity`
    settings: SettingFacts = SettingFacts()
    hosts: tuple[HostFacts, ...] = ()  # those of the step's `upstream`, then its `copies`
    has_config: bool = False  # this node has a postgresql.conf outside the data directory
    is_done: bool = False
    progress: str = ""
    error: str = ""


def build_journal_write(service: str, journal: Replacement | None) -> NodeAttribute:
    """Return the write that stores a clone's journal, or with None deletes it."""
    value = json.encode(journal).decode() if journal else None
    return NodeAttribute(CLUSTER, make_journal_name(service), value, AttributeKind.DURABLE)


def find_journal(status: Status, clone: ReplicaStatus) -> Replacement | None:
    """Return the clone's unconfirmed replacement. One of an earlier database with the same name does not count."""
    key = (CLUSTER, make_journal_name(clone.service))
    journal = parse_journal(next((a.value or "" for a in status.attributes if (a.node, a.name) == key), ""))
    return journal if journal and clone.identity in ("", journal.old_identity, journal.identity) else None


def parse_journal(text: str) -> Replacement | None:
    """Return the journal in an attribute's value, or None if it is not one."""
    try:
        return from_json(text, Replacement, bytes_max=JOURNAL_BYTES_MAX)
    except UnreadableError:
        return None


def make_journal_name(service: str) -> str:
    """Return the name of the attribute with a clone's journal."""
    return JOURNAL_PREFIX + make_ban_name(service).removeprefix(BAN_PREFIX)


def find_journal_service(name: str) -> str:
    """Return the clone whose journal is in the attribute with this name, or "" if it is another attribute."""
    if not name.startswith(JOURNAL_PREFIX):
        return ""
    return list_bans([NodeAttribute(CLUSTER, BAN_PREFIX + name.removeprefix(JOURNAL_PREFIX), "")])[0].service


def describe_journal(journal: Replacement, clone: ReplicaStatus) -> tuple[str, str]:
    """Return what remains to be done about a replacement, and how to do it."""
    name, kind = clone.service.removeprefix("service:"), journal.kind
    confirm, revert = (f"run: standfast replica {verb} {name}" for verb in ("confirm", "revert"))
    if journal.is_confirmed:
        return (
            f"some nodes still have the data from before the {kind}",
            f"once all copies are seeded, {confirm}",
        )
    if journal.is_finished:
        undo = f"; to undo it, {revert}" if kind in (ReplacementKind.RESTORE, ReplacementKind.UPGRADE) else ""
        return f"the {kind} is not confirmed", f"check the data, then {confirm}{undo}"
    remedy = f"unless its command is running, repeat it, or {revert}"
    if kind is ReplacementKind.REVERT:
        remedy = f"unless its command is running, {revert}"
    elif kind is ReplacementKind.DECLARE:
        remedy = f"unless its command is running, run: standfast replica declare {name} {journal.node}"
    return f"the {kind} is unfinished", remedy
