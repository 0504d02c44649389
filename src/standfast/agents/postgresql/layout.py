"""The volumes of a copy: its data directory, its WAL directory and its tablespaces.

A *stage* is a named data directory other than the live one, such as a seed in progress. Each of its parts is on the
same volume as the live part, so that renames can exchange the two.

Source: the PostgreSQL documentation, "Database File Layout" and "Tablespaces".
"""

import fcntl
import os
import pwd
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from standfast.agents.contract import Exit, OperationError, parameter
from standfast.agents.postgresql.instance import (
    HOLDING,
    LOST_AND_FOUND,
    Instance,
    find_wal_volume,
    is_mount_point,
    list_contents,
    switch_user,
)
from standfast.linux.file_replacement import open_descriptor
from standfast.linux.mount_table import list_mounts


def locate_stage(instance: Instance, name: str) -> Path:
    """Return the data directory of a stage."""
    if is_mount_point(instance.data):
        return instance.data / HOLDING / "pgsql_tmp" / name  # pg_rewind only skips this prefix below the top
    return instance.work / name


def locate_part(volume: Path, name: str) -> Path:
    """Return where a stage keeps its files in a WAL directory or tablespace location. The live name is ""."""
    return volume / HOLDING / name if name else volume


def get_volume(part: Path) -> Path:
    """Return the WAL directory or tablespace location that holds a part."""
    return part.parent.parent if part.parent.name == HOLDING else part


def list_tablespaces(data: Path) -> dict[str, Path]:
    """Return the targets of a data directory's tablespace links, by OID."""
    links = sorted(path for path in data.glob("pg_tblspc/*") if path.is_symlink())
    return {link.name: link.parent / link.readlink() for link in links}


def choose_wal_volume(instance: Instance) -> Path | None:
    """Return the directory in which new data get their WAL, or None if that is inside the data directory."""
    configured = parameter(instance.env, "wal_directory")
    return find_wal_volume(instance.data) or (Path(configured).resolve() if configured else None)


def is_fixed(data: Path) -> bool:
    """Return whether a data directory must stay in place, so that only its contents can be moved."""
    return data.exists() and (
        is_mount_point(data)
        or not os.access(data.parent, os.W_OK, effective_ids=True)
        or {*data.iterdir()} != {*list_contents(data)}
    )


def check_data_directory(instance: Instance) -> None:
    """Raise OperationError unless the database's user owns the data directory, or can create it."""
    data, user = instance.data, instance.account.pw_name
    is_owner = data.is_dir() and data.stat().st_uid == os.geteuid()
    if not is_owner and (is_mount_point(data) or not os.access(data.parent, os.W_OK, effective_ids=True)):
        raise OperationError(
            Exit.NOT_INSTALLED,
            f'"{user}" neither owns {data} nor can replace it; run: install -d -o {user} -m 700 {data}',
        )


def create_work_directory(instance: Instance) -> None:
    """Create the agent's directory, as root if the database's user owns only the data directory itself."""
    try:
        instance.work.mkdir(mode=0o700, exist_ok=True)
    except PermissionError:
        account, name = instance.account, instance.work.name
        with open_descriptor(instance.data.parent, os.O_PATH | os.O_DIRECTORY) as parent:
            if os.lstat(instance.data.name, dir_fd=parent).st_uid != account.pw_uid:
                raise
            with switch_user(pwd.getpwuid(0)):
                os.mkdir(name, 0o700, dir_fd=parent)
                os.chown(name, account.pw_uid, account.pw_gid, dir_fd=parent, follow_symlinks=False)


def check_layout(instance: Instance, locations: Iterable[Path] = (), version: str = "*") -> None:
    """Raise OperationError unless new data, with tablespaces of this version at `locations`, can replace the old."""
    data, wal = instance.data, choose_wal_volume(instance)
    for mount in list_mounts():
        if (point := Path(mount.point)).is_relative_to(data) and point not in {data, data / "pg_wal"}:
            raise OperationError(
                Exit.GENERIC, f"{point} is a mount point inside the data directory; mount it elsewhere"
            )
    is_empty = instance.is_empty()
    if data.exists():
        _require_directory(instance, data)
    if wal:
        _require_volume(instance, wal)
        if list_contents(wal) and (is_empty or wal != find_wal_volume(data)):
            raise OperationError(Exit.GENERIC, f"{wal} holds the WAL of other data; move its files away")
    own = {path.resolve() for path in list_tablespaces(data).values()}
    for location in locations:
        _require_volume(instance, location)
        if location.resolve() not in own and (other := next(location.glob(f"PG_{version}_*"), None)):
            raise OperationError(Exit.GENERIC, f"{other} is a tablespace of other data; move it away")


def _require_volume(instance: Instance, volume: Path) -> None:
    if volume.resolve().is_relative_to(instance.data) and volume != instance.data / "pg_wal":
        raise OperationError(Exit.GENERIC, f"{volume} is inside the data directory; move it out")
    with suppress(OSError):
        volume.mkdir(mode=0o700, parents=True, exist_ok=True)
    _require_directory(instance, volume)


def _require_directory(instance: Instance, path: Path) -> None:
    if not path.is_dir() or not os.access(path, os.W_OK, effective_ids=True):
        user = instance.account.pw_name
        raise OperationError(
            Exit.GENERIC,
            f'{path} is not a directory that "{user}" can write to; run: install -d -o {user} -m 700 {path}',
        )


def remove_lost_and_found(data: Path) -> None:
    """Remove the empty lost+found of each volume. Only root can read it, which makes pg_rewind and backups fail."""
    for volume in (data, data / "pg_wal", *list_tablespaces(data).values()):
        with suppress(OSError):
            (volume / LOST_AND_FOUND).rmdir()


@contextmanager
def lock_files(instance: Instance) -> Iterator[None]:
    """Keep the agent's other processes from moving the copy's files. The lock is not reentrant."""
    with open_descriptor(instance.work / "lock", os.O_RDWR | os.O_CREAT) as descriptor:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
