"""The files that hold a node's copy of the durable store.

The disk copy is fsynced, and its temporary values are marked as expired. The boot copy, in the run directory, keeps them in
effect until the node reboots or leaves cleanly.
The disk copy has a mirror, because a node that starts alone cannot repair a damaged file from its peers.
"""

import logging
import os
from pathlib import Path

from msgspec import Struct, field, json

from standfast.cluster.participant_effects import WriteStore
from standfast.cluster.state import Drained
from standfast.cluster.store.durable_store import (
    ABSENT,
    BACKUP_KINDS,
    BACKUP_VERSION,
    BASELINE,
    DISABLED,
    DRAIN,
    ENABLED,
    FREEZE,
    LOCK,
    ROLLOUT,
    SERVICE,
    YES,
    RecordVersion,
    Store,
    StoredRecord,
    StoreFile,
    encode_store,
    expire_records,
    merge_stores,
    put_record,
)
from standfast.cluster.store.stored_decisions import encode_drain
from standfast.decoding import UnreadableError
from standfast.ids import BootId, NodeId, ServiceName
from standfast.linux import file_replacement, files
from standfast.node.files.boot_and_epoch import is_epoch_from_earlier_release
from standfast.node.files.damaged_files import save_damaged_file
from standfast.node.files.node_paths import NodePaths
from standfast.wire.boot_receipt import DECISIONS_PATH
from standfast.wire.checksum import encode_with_checksum
from standfast.wire.control.rollout import Rollout

logger = logging.getLogger(__name__)


class _LegacyDrained(Struct, frozen=True):
    nodeid: NodeId
    services: tuple[ServiceName, ...] = ()


class _LegacyOperatorDecisions(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Operators' decisions in the format of the releases before the store. They are converted when they are read."""

    disabled: tuple[str, ...] = ()
    enabled: tuple[str, ...] = ()
    frozen: tuple[str, ...] = ()
    locked: bool = False
    drained: tuple[_LegacyDrained, ...] = ()
    rollout: Rollout | None = field(default=None, name="tour")


class _VolatileStoreFile(Struct, frozen=True):
    boot_id: BootId
    records: Store | None = None  # None: a release before the store wrote the file
    # Only those releases fill it. It is written as {}, because 0.4.0 rejects a file without it.
    decisions: _LegacyOperatorDecisions = _LegacyOperatorDecisions()


def read_store(paths: NodePaths, boot_id: BootId) -> Store:
    """Return this node's copy of the store. A damaged file is logged, set aside and ignored.

    Until a diskless node has written a copy, it has the decisions that it received from its boot server.
    """
    disk, boot = (
        _read_disk_store(paths) or _read_store_file(Path(paths.prefix or "/", DECISIONS_PATH), StoreFile),
        _read_store_file(paths.decisions, _VolatileStoreFile),
    )
    stored = () if disk is None else merge_stores([disk.records])
    if boot is None or boot.boot_id != boot_id:
        return stored
    if boot.records is None:
        return _convert_from_legacy_format(boot.decisions, stored)
    return merge_stores([stored, boot.records])


def write_volatile_store(paths: NodePaths, boot_id: BootId, records: Store) -> str:
    """Write the boot copy without waiting for a disk, and return "" or the error."""
    try:
        files.replace_or_overwrite_file(
            paths.decisions, encode_with_checksum(_VolatileStoreFile(boot_id, records))
        )
    except OSError as failure:
        remove_volatile_store(paths)  # an outdated copy could vouch for the absence of a node that is back
        return f"{paths.decisions}: {failure.strerror or failure}"
    return ""


def write_persistent_store(paths: NodePaths, task: WriteStore) -> str:
    """Write and fsync the disk copy, and return "" or the error."""
    records = expire_records(task.records, ABSENT if task.keep_temporary else None)
    # A rollout's command line may contain secrets, and is of no use after a reboot.
    records = tuple(record for record in records if record.kind != ROLLOUT or task.keep_temporary)
    try:
        _write_disk_store(paths, records)
    except OSError as failure:
        return f"{paths.store}: {failure.strerror or failure}"
    return ""


def export_permanent_decisions(paths: NodePaths) -> bytes:
    """Return a store file for a backup, or b"" if there is nothing to keep.

    It omits what may be false by the time of a restore, such as which nodes are off. Any surviving record supersedes it.
    """
    disk = _read_disk_store(paths)
    records = tuple(
        StoredRecord(record.kind, record.name, BACKUP_VERSION, record.permanent)
        for record in (disk.records if disk else ())
        if record.permanent and record.kind in BACKUP_KINDS
    )
    return encode_store(records) if records else b""


def export_disk_store(paths: NodePaths) -> bytes:
    """Return the disk copy without its temporary values, or b"" if there is none."""
    if (disk := _read_disk_store(paths)) is None:
        return b""
    return encode_store(tuple(StoredRecord(r.kind, r.name, r.version, r.permanent) for r in disk.records))


def merge_into_disk_store(paths: NodePaths, records: Store) -> bool:
    """Merge records into the disk copy of a stopped node, and return whether it has changed. Raises OSError."""
    disk = _read_disk_store(paths)
    own = disk.records if disk else ()
    if (merged := merge_stores([own, records])) == own:
        return False
    paths.state_dir.mkdir(parents=True, exist_ok=True)
    _write_disk_store(paths, merged)
    return True


def remove_volatile_store(paths: NodePaths) -> None:
    """Let the temporary values expire on this node, as a reboot does."""
    file_replacement.remove_file(paths.decisions)


def _write_disk_store(paths: NodePaths, records: Store) -> None:
    """Write the mirror and then the disk copy, so that the mirror is never the older one. Raises OSError."""
    data = encode_store(records)
    try:
        file_replacement.replace_file(paths.store_mirror, data, sync=True)
    except OSError:
        file_replacement.remove_file(paths.store_mirror)
    file_replacement.replace_file_durably(paths.store, data)


def _read_disk_store(paths: NodePaths) -> StoreFile | None:
    """Return the disk copy, or its mirror if it is damaged. A removed file stays removed."""
    disk = _read_store_file(paths.store, StoreFile)
    if disk is not None or not os.path.lexists(paths.store):
        return disk
    if is_epoch_from_earlier_release(paths.epoch):  # that release has not updated the mirror
        file_replacement.remove_file(paths.store_mirror)
        return None
    return _read_store_file(paths.store_mirror, StoreFile)


def _read_store_file[T](path: Path, kind: type[T]) -> T | None:
    try:
        return files.read_typed_json(path, kind)
    except FileNotFoundError:
        return None
    except (OSError, UnreadableError) as failure:
        save_damaged_file(path)
        text = "the remaining copies are used; check the disabled and stopped services with: standfast status"
        logger.warning(
            "decisions.unreadable", extra={"file": str(path), "reason": str(failure), "text": text}
        )
        return None


def _convert_from_legacy_format(decisions: _LegacyOperatorDecisions, stored: Store) -> Store:
    """Convert an earlier release's file. It supersedes `stored`, which is from before a downgrade."""
    last = max((record.version for record in stored), default=RecordVersion())
    store: Store = (StoredRecord(BASELINE, version=RecordVersion(last.epoch, last.stamp + 1)),)
    rollout = "" if decisions.rollout is None else json.encode(decisions.rollout).decode()
    for record in (
        *(StoredRecord(SERVICE, name, temporary=DISABLED) for name in decisions.disabled),
        *(StoredRecord(SERVICE, name, temporary=ENABLED) for name in decisions.enabled),
        *(StoredRecord(FREEZE, name, temporary=YES) for name in decisions.frozen),
        *(
            StoredRecord(DRAIN, str(d.nodeid), permanent=encode_drain(Drained(d.nodeid, d.services)))
            for d in decisions.drained
        ),
        StoredRecord(LOCK, temporary=YES if decisions.locked else ""),
        StoredRecord(ROLLOUT, temporary=rollout),
    ):
        store = put_record(store, record, last)
    return store
