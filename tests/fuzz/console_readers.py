"""The reader of the console's backups; part of `readers.py`."""

import io
import shutil
import tempfile
import zipfile
from functools import cache
from pathlib import Path

from hypothesis import strategies as st
from tests.fuzz.reader import Reader

from standfast.console.certificate import make_certificate
from standfast.console.data_directory import DataDirectory
from standfast.console.store.database import Database
from standfast.console.work import backup
from standfast.errors import StandfastError


@cache
def create_archive() -> bytes:
    with tempfile.TemporaryDirectory() as name:
        directory = DataDirectory(Path(name))
        make_certificate(directory.client_certificate, "console")
        directory.address.write_text("https://console:8084")
        Database(directory.database).close()
        backup.create_backup(directory, directory.path / "backup.zip", 0)
        return (directory.path / "backup.zip").read_bytes()


def read_member(name: str) -> bytes:
    return zipfile.ZipFile(io.BytesIO(create_archive())).read(name)


def restore_archive(data: bytes, folder: Path) -> None:
    (folder / "backup.zip").write_bytes(data)
    try:
        backup.restore_backup(DataDirectory(folder / "data"), folder / "backup.zip", 0)
    finally:
        shutil.rmtree(folder / "data")


def restore_with_member(name: str, data: bytes, folder: Path) -> None:
    """Restore an intact archive in which one member has this content."""
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        for other in ("console.db", "client.pem", "address"):
            archive.writestr(other, data if other == name else read_member(other))
    restore_archive(buffer.getvalue(), folder)


def restore_archive_or_database(data: bytes, folder: Path) -> None:
    """The archive's checksums would hide a damaged database from the fuzzer, so it is also given on its own."""
    if data.startswith(b"SQLite"):
        restore_with_member("console.db", data, folder)
    else:
        restore_archive(data, folder)


CONSOLE_READERS = (
    Reader(
        name="a console backup and its database",
        writer="`standfast console --backup`",
        bytes_max=backup.DATABASE_BYTES_MAX,
        depth="–",
        sound=st.builds(create_archive) | st.builds(read_member, st.just("console.db")),
        read=restore_archive_or_database,
        refuses=(StandfastError,),
        is_cut_before=True,  # too large to test here; the next reader exercises the same check
    ),
    Reader(
        name="the key in a console backup",
        writer="`standfast console --backup`",
        bytes_max=backup.FILE_BYTES_MAX,
        depth="–",
        sound=st.builds(read_member, st.just("client.pem")),
        read=lambda data, folder: restore_with_member("client.pem", data, folder),
        refuses=(StandfastError,),
    ),
)
