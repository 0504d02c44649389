"""Exports, installs and removes everything that makes this machine a cluster node. Functions raise OSError too."""

import os
import shutil
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from standfast.cluster.store.durable_store import Store
from standfast.conf.load import load, load_cluster
from standfast.conf.model import Cluster
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse_or_report
from standfast.errors import RefusedError
from standfast.linux.diskless_node import classify_file
from standfast.linux.file_replacement import remove_file, replace_file_durably, sync_directory
from standfast.linux.files import read_file
from standfast.linux.systemd import DAEMON_UNIT, Systemd, find_systemd
from standfast.linux.unit_guard import remove_guards
from standfast.node.corosync.corosync_process import KEY_BYTES_MOST
from standfast.node.files.cluster_conf import write_config
from standfast.node.files.lock import LINE_BYTES, take_lock
from standfast.node.files.node_paths import NodePaths
from standfast.node.files.store_files import export_permanent_decisions, merge_into_disk_store
from standfast.steps.key_file import check_key_length, find_key_path, looks_like_key
from standfast.wire.kept_files import Keeping
from standfast.wire.steps import node_steps
from standfast.wire.steps.node_steps import (
    FILES_BYTES_MAX,
    NodeFiles,
    SiteFile,
    compute_key_digest,
    is_site_path,
)

ALERTS_UNIT = "standfast-alerts.service"
_ARCHIVE = "former-cluster"  # in the state directory
_CREATED = "created"  # in the state directory; the package's purged.sh reads it
_QUORUM_CERTIFICATES = "etc/corosync/qdevice/net/nssdb"


def read_conf_and_key(paths: NodePaths) -> tuple[str, Cluster | None, bytes]:
    """Return the text of cluster.conf, its content if it is valid, and the key. Missing files are empty."""
    data = read_file(paths.cluster_conf) if paths.cluster_conf.exists() else b""
    document, cluster = parse_or_report(data), load(paths.cluster_conf.name, data).cluster
    text = document.text if isinstance(document, Document) else data.decode(errors="replace")
    key_path = find_key_path(paths, cluster)
    return text, cluster, read_file(key_path) if key_path.exists() else b""


def find_unit_manager(paths: NodePaths) -> Systemd | None:
    """Return systemd if it can start this node's daemon."""
    manager = None if paths.prefix else find_systemd()
    return manager if manager is not None and manager.is_installed(DAEMON_UNIT) else None


def has_former_alerts(paths: NodePaths) -> bool:
    """Return True if alerts.toml is left from a cluster whose cluster.conf was deleted.

    That cluster's key tells such a file from one that an administrator has prepared for the next cluster.
    """
    alerts = Path(paths.prefix or "/", node_steps.ALERTS_FILE)
    return not paths.cluster_conf.exists() and alerts.exists() and find_key_path(paths, None).exists()


def record_origin(paths: NodePaths, file: Path, *, is_created: bool) -> None:
    """Record that Standfast has created cluster.conf or alerts.toml, or has removed it again.

    A purge of the package deletes only such a file. It keeps any other, which an administrator may have written.
    """
    marker = paths.state_dir / _CREATED / file.name
    if is_created:
        marker.parent.mkdir(parents=True, exist_ok=True)
        marker.touch()
    else:
        remove_file(marker)


def export_files(paths: NodePaths) -> NodeFiles:
    """Return this node's files. Raises RefusedError if they are too large."""
    conf, cluster, key = read_conf_and_key(paths)
    root, site_files, size = Path(paths.prefix or "/"), [], len(conf.encode())
    for path in sorted(path for name in node_steps.SITE_DIRECTORIES for path in (root / name).rglob("*")):
        relative = str(path.relative_to(root))
        if classify_file(relative) is Keeping.GENERATED:  # a receipt would mark another node as diskless
            continue
        if is_site_path(relative) and path.is_file() and path != find_key_path(paths, cluster):
            if (size := size + path.stat().st_size) > FILES_BYTES_MAX:
                text = f"{path}: the cluster's files exceed {FILES_BYTES_MAX >> 20} MiB; move large files elsewhere"
                raise RefusedError(text, code="step-failed")
            site_files.append(_read_site_file(path, relative))
    return NodeFiles(
        conf=conf, key=key, site_files=tuple(site_files), decisions=export_permanent_decisions(paths)
    )


def install_files(paths: NodePaths, step: node_steps.InstallFiles) -> bool:
    """Install the files, and return whether anything changed. cluster.conf is written last. Raises StandfastError."""
    files, cluster = step.files, load_cluster("cluster.conf", step.files.conf.encode())
    check_key_length(files.key)
    _check_site_paths(file.path for file in files.site_files)
    conf, current, key = read_conf_and_key(paths)
    if (conf, key) == (files.conf, files.key):
        return _write_site_files(paths, files.site_files) | _set_start_at_boot(paths, enabled=True)
    with _exclude_daemon(paths):
        has_conf = os.path.lexists(paths.cluster_conf)
        if has_conf and not step.overwrite:
            text = f"{paths.cluster_conf} already exists; remove this node from its current cluster first"
            raise RefusedError(text, code="ricci-has-cluster")
        if not has_conf and not step.overwrite:
            _archive_state(paths)
            if has_former_alerts(paths) and key != files.key:
                _archive_alerts(paths)
        _write_site_files(paths, files.site_files)
        if not paths.store.exists() or (
            key not in (b"", files.key) and not _is_same_cluster(current, cluster)
        ):
            _replace_decisions(paths, files.decisions)
        if has_conf:
            _overwrite_conf_and_key(paths, files, cluster)
        else:
            _create_conf_and_key(paths, files, cluster)
    _set_start_at_boot(paths, enabled=True)
    return True


def merge_store(paths: NodePaths, records: Store) -> bool:
    """Merge records into this stopped node's store, and return whether it has changed. Raises StandfastError."""
    with _exclude_daemon(paths):
        return merge_into_disk_store(paths, records)


def revert_files(paths: NodePaths, step: node_steps.RevertFiles) -> bool:
    """Restore the files from before an installation, unless another command has since installed its own."""
    previous = step.previous
    _check_site_paths((*step.paths, *(file.path for file in previous.site_files)))
    conf, current, key = read_conf_and_key(paths)
    if conf != previous.conf and compute_key_digest(key) != step.key_digest:
        return False
    if not previous.conf:
        if previous.decisions:  # the state is older than the installation
            with _exclude_daemon(paths):
                _remove_conf_and_key(paths)
            _set_start_at_boot(paths, enabled=False)
        else:
            remove_files(paths)
        if previous.key and read_conf_and_key(paths)[2] != previous.key:
            replace_file_durably(find_key_path(paths, None), previous.key, mode=0o400)
    elif (conf, key) != (previous.conf, previous.key):
        with _exclude_daemon(paths):
            cluster = load("cluster.conf", previous.conf.encode()).cluster
            if previous.key not in (b"", key) and not _is_same_cluster(current, cluster):
                _replace_decisions(paths, previous.decisions)
            _overwrite_conf_and_key(paths, previous, cluster)
    for path in set(step.paths) - {file.path for file in previous.site_files}:
        remove_file(Path(f"{paths.prefix}/{path}"))
    _write_site_files(paths, previous.site_files)
    return True


def remove_files(paths: NodePaths) -> bool:
    """Make this stopped node a machine without a cluster, and return whether it had one. Raises StandfastError."""
    if not paths.cluster_conf.exists():
        return False
    with _exclude_daemon(paths):
        _set_start_at_boot(paths, enabled=False)
        if (manager := find_unit_manager(paths)) is not None:
            remove_guards(manager)
        _archive_state(paths)
        _archive_cluster_only_files(paths)
        if paths.departure_id.parent.is_dir():  # otherwise no console was ever paired
            replace_file_durably(paths.departure_id, os.urandom(16).hex().encode())
        _remove_conf_and_key(paths)
    return True


@contextmanager
def _exclude_daemon(paths: NodePaths) -> Iterator[None]:
    paths.run_dir.mkdir(parents=True, exist_ok=True)
    lock = take_lock(paths.lock)
    try:
        yield
    finally:
        # The file names this process, which a command would take for a starting daemon for as long as it lives.
        with suppress(OSError):
            os.pwrite(lock, b" " * LINE_BYTES, 0)
        os.close(lock)


def _create_conf_and_key(paths: NodePaths, files: NodeFiles, cluster: Cluster) -> None:
    """Write the key and the first cluster.conf. After an error, the key is as before."""
    conf, key, path = paths.cluster_conf, files.key, find_key_path(paths, cluster)
    before = read_file(path) if path.exists() else None
    if before not in (None, key) and cluster.messaging.keyfile:
        text = (
            f"the keyfile {path} in cluster.conf already exists with different contents; choose another path"
        )
        raise RefusedError(text, code="key-exists")
    conf.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    if before != key:
        path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
        if before is not None:  # left over from another cluster, or made here and never used
            replace_file_durably(path.with_name(f"{path.name}.old"), before, mode=0o400)
        replace_file_durably(path, key, mode=0o400)
    if fault := write_config(conf, files.conf, cluster.config_version, os.uname().nodename):
        if before is None:
            remove_file(path)
        elif before != key:
            replace_file_durably(path, before, mode=0o400)
        raise RefusedError(fault, code="conf-not-written")
    record_origin(paths, conf, is_created=True)


def _remove_conf_and_key(paths: NodePaths) -> None:
    conf = paths.cluster_conf
    if not conf.exists():
        return
    key = find_key_path(paths, load(conf.name, read_file(conf)).cluster)
    if key.exists() and looks_like_key(read_file(key, KEY_BYTES_MOST)):
        key.unlink()
    record_origin(paths, conf, is_created=False)
    conf.rename(conf.with_name(f"{conf.name}.old"))
    sync_directory(conf.parent)


def _overwrite_conf_and_key(paths: NodePaths, files: NodeFiles, cluster: Cluster | None) -> None:
    if files.key:
        key_path = find_key_path(paths, cluster)
        key_path.parent.mkdir(parents=True, exist_ok=True)
        if key_path.exists() and (old_key := read_file(key_path)) != files.key:
            replace_file_durably(key_path.with_name(f"{key_path.name}.old"), old_key, mode=0o400)
        replace_file_durably(key_path, files.key, mode=0o400)
    version = cluster.config_version if cluster else 0
    if error := write_config(paths.cluster_conf, files.conf, version, os.uname().nodename):
        raise RefusedError(error, code="conf-not-written")


def _is_same_cluster(cluster: Cluster | None, other: Cluster | None) -> bool:
    """Whether two configurations are of one cluster, whose key may have been rotated between them."""
    return cluster is not None and other is not None and cluster.name == other.name


def _replace_decisions(paths: NodePaths, decisions: bytes) -> None:
    remove_file(paths.decisions)
    remove_file(paths.store_mirror)
    if decisions:
        paths.state_dir.mkdir(parents=True, exist_ok=True)
        replace_file_durably(paths.store, decisions)
    else:
        remove_file(paths.store)


def _archive_state(paths: NodePaths) -> None:
    """Move the state of a former cluster aside, so that the next cluster does not inherit its decisions."""
    state = (
        paths.store,
        paths.epoch,
        paths.race_history,
        paths.versions,
        paths.ledger,
        paths.fencings,
        paths.switched_outlets,
    )
    remove_file(paths.decisions)
    remove_file(paths.store_mirror)
    if existing := [path for path in state if path.exists()]:
        archive = paths.state_dir / _ARCHIVE
        shutil.rmtree(archive, ignore_errors=True)
        archive.mkdir(mode=0o700)
        for path in existing:
            shutil.move(path, archive)


def _archive_cluster_only_files(paths: NodePaths) -> None:
    """Move aside the site files that another cluster must not use."""
    _archive_alerts(paths)
    remove_file(paths.state_dir / node_steps.LIVE_CHANGE_MARKER)
    _archive_site_file(paths, _QUORUM_CERTIFICATES)


def _archive_alerts(paths: NodePaths) -> None:
    """Stop sending the alerts of a former cluster, and move their settings aside."""
    manager = find_unit_manager(paths)
    if manager is not None and manager.is_enabled(ALERTS_UNIT):
        manager.disable(ALERTS_UNIT)
        manager.stop(ALERTS_UNIT)
    record_origin(paths, Path(node_steps.ALERTS_FILE), is_created=False)
    _archive_site_file(paths, node_steps.ALERTS_FILE)


def _archive_site_file(paths: NodePaths, name: str) -> None:
    if (path := Path(paths.prefix or "/", name)).exists():
        archived = paths.state_dir / _ARCHIVE / path.name
        archived.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        shutil.rmtree(archived, ignore_errors=True)
        shutil.move(path, archived)


def _set_start_at_boot(paths: NodePaths, *, enabled: bool) -> bool:
    manager = find_unit_manager(paths)
    if manager is None or manager.is_enabled(DAEMON_UNIT) == enabled:
        return False
    (manager.enable if enabled else manager.disable)(DAEMON_UNIT)
    return True


def _check_site_paths(names: Iterable[str]) -> None:
    for name in names:
        if not is_site_path(name):
            raise RefusedError(
                f"{name!r} is not a cluster file; use a path below etc/cluster", code="step-failed"
            )


def _read_site_file(path: Path, relative: str) -> SiteFile:
    owner = group = "root"
    with suppress(KeyError):
        owner, group = path.owner(), path.group()
    mode = path.stat().st_mode & 0o777
    if any(not parent.stat().st_mode & 0o001 for parent in path.parents[: relative.count("/")]):
        mode &= 0o770  # the copy's directory will not protect it
    return SiteFile(relative, read_file(path, FILES_BYTES_MAX), mode, owner, group)


def _write_site_files(paths: NodePaths, files: Iterable[SiteFile]) -> bool:
    changed = False
    for file in files:
        path = Path(f"{paths.prefix}/{file.path}")
        if not path.is_file() or _read_site_file(path, file.path) != file:
            path.parent.mkdir(parents=True, exist_ok=True)
            if file.path == node_steps.ALERTS_FILE and not path.exists():
                record_origin(paths, path, is_created=True)
            replace_file_durably(path, file.data, mode=file.mode & 0o777)
            with suppress(LookupError):
                shutil.chown(path, file.owner, file.group)
            changed = True
    return changed
