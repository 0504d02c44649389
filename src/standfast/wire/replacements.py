"""The journal and the node step of a replacement: a restore, upgrade or declaration of a replicated database's data.

Source: docs/dev/decisions/declared-data.md.
"""

from enum import StrEnum
from typing import Annotated

from msgspec import Meta, Struct, json

from standfast.decoding import UnreadableError, from_json
from standfast.wire.attributes import CLUSTER, AttributeKind, NodeAttribute
from standfast.wire.bans import BAN_PREFIX, make_ban_name
from standfast.wire.control import Status
from standfast.wire.replicas import ReplicaStatus

JOURNAL_PREFIX = "#replacement:"
JOURNAL_BYTES_MAX = 4096  # the limit of any attribute

Token = Annotated[str, Meta(pattern=r"^[0-9a-f]{0,32}\Z")]
"""Random. It marks the new data, and is their `data_id`."""

Timeline = Annotated[int, Meta(ge=0, lt=2**20)]


class ReplacementKind(StrEnum):
    """The command that replaces the data."""

    RESTORE = "restore"
    UPGRADE = "upgrade"
    DECLARE = "declare"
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
    source_identity: str = ""  # of existing data, which get `identity` when they are installed
    identity: str = ""  # once the new data are prepared
    paths: dict[str, str] = {}  # the resource's parameters that change
    old_paths: dict[str, str] = {}
    was_enabled: bool = False
    had_primary: bool = False  # on `node`, whose old data therefore have every acknowledged write
    has_stopped: bool = False
    is_installed: bool = False
    is_finished: bool = False
    is_confirmed: bool = False  # the old data may be partly deleted
    earlier: "Replacement | None" = None  # the journal that applies again if this one is canceled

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
    CONFIRM = "confirm"  # delete the data that were moved aside
    # These run in the background. Repeat the step until the result `is_done`.
    RECOVER = "recover"
    UPGRADE = "upgrade"
    INSTALL = "install"


class Recovery(Struct, frozen=True, kw_only=True):
    """How to restore a backup. Without `command`, the data directory holds it already."""

    command: str = ""
    restore_command: str = ""
    target: tuple[str, str] | None = None  # the suffix of a recovery_target_* setting, and its value
    timeline: Timeline = 0  # 0: as configured


class ReplaceData(Struct, frozen=True, tag="replace-data", kw_only=True, forbid_unknown_fields=True):
    """Act on this node's copy of a postgresql-replica resource, and return `data`. It can run any command."""

    action: DataAction
    parameters: dict[str, str]  # of the resource, without its password
    other_paths: dict[str, str] = {}  # the parameters of another major version
    token: Token = ""
    identity: str = ""  # that the data must have; "": any
    source_identity: str = ""  # also acceptable for an installation, which then changes it
    timeline: Timeline = 0  # the new data must not use a lower one
    old_token: Token = ""  # install the data that this replacement has moved aside
    recovery: Recovery = Recovery()
    needed_files: tuple[str, ...] = ()  # of extensions and libraries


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
    space_problem: str = ""  # why a second copy of the data does not fit
    is_done: bool = False
    progress: str = ""
    error: str = ""


def build_journal_write(service: str, journal: Replacement | None) -> NodeAttribute:
    """Return the write that stores a clone's journal, or with None deletes it."""
    value = json.encode(journal).decode() if journal else None
    return NodeAttribute(CLUSTER, _make_journal_name(service), value, AttributeKind.DURABLE)


def find_journal(status: Status, clone: ReplicaStatus) -> Replacement | None:
    """Return the clone's unconfirmed replacement. One of an earlier database with the same name does not count."""
    key = (CLUSTER, _make_journal_name(clone.service))
    journal = parse_journal(next((a.value or "" for a in status.attributes if (a.node, a.name) == key), ""))
    return journal if journal and clone.identity in ("", journal.old_identity, journal.identity) else None


def parse_journal(text: str) -> Replacement | None:
    """Return the journal in an attribute's value, or None if it is not one."""
    try:
        return from_json(text, Replacement, bytes_max=JOURNAL_BYTES_MAX)
    except UnreadableError:
        return None


def _make_journal_name(service: str) -> str:
    return JOURNAL_PREFIX + make_ban_name(service).removeprefix(BAN_PREFIX)
