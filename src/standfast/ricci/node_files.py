"""Exports, installs and removes everything that makes this machine a cluster node. Functions raise OSError too."""

import os
import shutil
from base64 import b64encode
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from standfast.cluster.store.durable_store import Store
from standfast.conf.document import Document
from standfast.conf.load import load, load_cluster
from standfast.conf.model import Cluster
from standfast.conf.parse import parse_or_report
from standfast.errors import RefusedError
from standfast.node.files.cluster_conf import write_config
from standfast.node.files.files import read_file, remove_file, replace_file_durably
from standfast.node.files.lock import take_lock
from standfast.node.files.node_paths import NodePaths
from standfast.node.files.store_files import export_permanent_decisions, merge_into_disk_store
from standfast.node.startstop.systemctl import DAEMON_UNIT, Systemd, find_systemd
from standfast.ricci.cluster_files import (
    decode_key,
    find_key_path,
    install_cluster_files,
    remove_cluster_files,
)
from standfast.wire import node_steps
from standfast.wire.node_steps import FILES_BYTES_MAX, NodeFiles, SiteFile, compute_key_digest, is_site_path
from standfast.wire.ricci import FoundCluster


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


def export_files(paths: NodePaths) -> NodeFiles:
    """Return this node's files. Raises RefusedError if they are too large."""
    conf, cluster, key = read_conf_and_key(paths)
    root, site_files, size = Path(paths.prefix or "/"), [], len(conf.encode())
    for path in sorted(path for name in node_steps.SITE_DIRECTORIES for path in (root / name).rglob("*")):
        relative = str(path.relative_to(root))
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
    call = FoundCluster(cluster_conf=files.conf, key=b64encode(files.key).decode(), user="")
    decode_key(call.key)
    _check_site_paths(file.path for file in files.site_files)
    conf, current, key = read_conf_and_key(paths)
    if (conf, key) == (files.conf, files.key):
        return _write_site_files(paths, files.site_files) | _set_start_at_boot(paths, enabled=True)
    with _exclude_daemon(paths):
        has_conf = paths.cluster_conf.exists()
        if has_conf and not step.overwrite:
            text = f"{paths.cluster_conf} already exists; remove this node from its current cluster first"
            raise RefusedError(text, code="ricci-has-cluster")
        _write_site_files(paths, files.site_files)
        if not has_conf and not step.overwrite:
            _archive_state(paths)
        if not paths.store.exists() or (
            key not in (b"", files.key) and not _is_same_cluster(current, cluster)
        ):
            _replace_decisions(paths, files.decisions)
        if has_conf:
            _overwrite_conf_and_key(paths, files, cluster)
        else:
            install_cluster_files(paths, call, os.uname().nodename)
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
            remove_cluster_files(paths)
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
        _archive_state(paths)
    remove_cluster_files(paths)
    return True


@contextmanager
def _exclude_daemon(paths: NodePaths) -> Iterator[None]:
    paths.run_dir.mkdir(parents=True, exist_ok=True)
    lock = take_lock(paths.lock)
    try:
        yield
    finally:
        os.close(lock)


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


def _is_same_cluster(one: Cluster | None, other: Cluster | None) -> bool:
    """Whether two configurations are of one cluster, whose key may have been rotated between them."""
    return one is not None and other is not None and one.name == other.name


def _replace_decisions(paths: NodePaths, decisions: bytes) -> None:
    remove_file(paths.decisions)
    if decisions:
        paths.state_dir.mkdir(parents=True, exist_ok=True)
        replace_file_durably(paths.store, decisions)
    else:
        remove_file(paths.store)


def _archive_state(paths: NodePaths) -> None:
    """Move the state of a former cluster aside, so that the next cluster does not inherit its decisions."""
    state = (paths.store, paths.epoch, paths.race_history, paths.versions, paths.ledger, paths.fencings)
    remove_file(paths.decisions)
    if existing := [path for path in state if path.exists()]:
        archive = paths.state_dir / "former-cluster"
        shutil.rmtree(archive, ignore_errors=True)
        archive.mkdir(mode=0o700)
        for path in existing:
            shutil.move(path, archive)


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
            replace_file_durably(path, file.data, mode=file.mode & 0o777)
            with suppress(LookupError):
                shutil.chown(path, file.owner, file.group)
            changed = True
    return changed
