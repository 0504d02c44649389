"""Checks the volumes of a PostgreSQL copy: its data directory, its WAL directory and its tablespaces.

Source: the PostgreSQL documentation, "Database File Layout" and "Tablespaces".
"""

import shutil
from collections.abc import Iterable, Iterator
from pathlib import Path

from standfast.linux.mount_table import list_mounts
from standfast.steps.postgresql.account import ServerAccount
from standfast.wire.steps.postgresql_steps import PostgresqlServer


def has_entries(directory: Path, account: ServerAccount) -> bool:
    """Return whether a directory has more than its disk layout needs. Raises RefusedError if the user cannot read it."""
    if not directory.exists():
        return False
    ignored = ["lost+found", "pgsql_tmp.standfast"]  # the latter holds the agent's stages
    if (wal := _find_wal_volume(directory)) and not _has_files(wal, account, ignored):
        ignored.append("pg_wal")
    return _has_files(directory, account, ignored)


def is_movable(data: Path, account: ServerAccount) -> bool:
    """Return whether renaming a data directory moves all of it, and no volume."""
    is_fixed = _list_mount_points(data) or _find_wal_volume(data)
    return not is_fixed and account.can_access(data.parent, "-w")


def check_layout(data: Path, volumes: Iterable[str]) -> Iterator[str]:
    """Yield the reasons why a seed could not replace this data directory and its other volumes."""
    for point in sorted(_list_mount_points(data) - {data, data / "pg_wal"}):
        yield f"{point} is a mount point inside the data directory; mount it elsewhere"
    for volume in volumes:
        if Path(volume).resolve().is_relative_to(data):
            yield f"{volume} is inside the data directory; move it out"


def check_volumes(server: PostgresqlServer, account: ServerAccount) -> Iterator[str]:
    """Yield the reasons why the server's user could not create a copy in this node's volumes."""
    data, user = Path(server.directory), account.name
    volumes = [*server.tablespaces, *map(str, filter(None, [_choose_wal_volume(server)]))]
    yield from check_layout(data, (volume for volume in volumes if Path(volume) != data / "pg_wal"))
    is_owner = data.is_dir() and data.stat().st_uid == account.uid
    is_replaceable = data not in _list_mount_points(data) and can_create(data.parent, account)
    for directory in (*([] if is_owner or is_replaceable else [data]), *map(Path, volumes)):
        if directory == data or not can_create(directory, account):
            yield f'"{user}" cannot use {directory}; run: install -d -o {user} -m 700 {directory}'


def check_seed(server: PostgresqlServer, account: ServerAccount) -> Iterator[str]:
    """Yield the reasons why this node's volumes have no room for a new copy."""
    wal = _choose_wal_volume(server)
    if wal and account.can_access(wal, "-r") and has_entries(wal, account):
        yield f"{wal} holds the WAL of other data; move its files away"
    for location in server.tablespaces:
        if other := next(Path(location).glob(f"PG_{server.version}_*"), None):
            yield f"{other} is a tablespace of other data; move it away"
    data = Path(server.directory)
    place = data if data in _list_mount_points(data) else data.parent
    sizes = {place: max(0, server.size - sum(server.tablespaces.values()))}
    sizes |= {Path(location): size for location, size in server.tablespaces.items()}
    by_device: dict[int, list[Path]] = {}
    for path in sizes:
        by_device.setdefault(_find_existing_directory(path).stat().st_dev, []).append(path)
    for paths in by_device.values():
        free = shutil.disk_usage(_find_existing_directory(paths[0])).free
        if free < (needed := sum(sizes[path] for path in paths) * 5 // 4):
            yield f"{paths[0]} has {free >> 20} MiB free, but the copy needs {needed >> 20} MiB; free some space"


def can_create(directory: Path, account: ServerAccount) -> bool:
    """Return whether the user can write to a directory, or create it."""
    return account.can_access(_find_existing_directory(directory), "-w")


def _choose_wal_volume(server: PostgresqlServer) -> Path | None:
    """A link or mount on this node takes precedence over the primary's."""
    return _find_wal_volume(Path(server.directory)) or (
        Path(server.wal_directory) if server.wal_directory else None
    )


def _find_wal_volume(data: Path) -> Path | None:
    wal = data / "pg_wal"
    return wal.resolve() if wal.is_symlink() or wal in _list_mount_points(data) else None


def _list_mount_points(directory: Path) -> set[Path]:
    return {point for mount in list_mounts() if (point := Path(mount.point)).is_relative_to(directory)}


def _has_files(directory: Path, account: ServerAccount, ignored: Iterable[str]) -> bool:
    tests = (word for name in ignored for word in ("!", "-name", name))
    words = ("find", "-H", str(directory), "-mindepth", "1", "-maxdepth", "1", *tests, "-print", "-quit")
    return directory.exists() and bool(account.run(*words))


def _find_existing_directory(path: Path) -> Path:
    return next(filter(Path.exists, (path, *path.parents)))
