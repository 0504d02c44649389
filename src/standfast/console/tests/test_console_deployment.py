"""Certificate files, backup and restore, and recovery from the command line."""

import io
import zipfile
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization

from standfast.console.accounts import recovery
from standfast.console.accounts.account import Account
from standfast.console.accounts.sessions import Sessions
from standfast.console.accounts.two_factor import TotpEnrolment
from standfast.console.certificate import check_key_pair, export_certificates, make_certificate
from standfast.console.data_directory import DataDirectory
from standfast.console.store.database import SCHEMA_VERSION, Database
from standfast.console.store.records import Records
from standfast.console.work.backup import create_backup, restore_backup
from standfast.errors import StandfastError


def create_pair(path: Path) -> tuple[bytes, bytes]:
    """Return a new key and its certificate."""
    make_certificate(path, path.name)
    key, begin, rest = path.read_bytes().partition(b"-----BEGIN CERT")
    return key, begin + rest


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        ("no key", "key.pem: contains no private key"),
        ("no certificate", "certificate.pem: contains no valid certificate"),
        ("other key", "key.pem: the private key does not match"),
        ("reversed chain", "key.pem: the private key does not match"),
        ("encrypted", "key.pem: the private key is encrypted"),
        ("missing", "key.pem: cannot read the file"),
    ],
)
def test_unusable_certificate_files_are_explained_in_one_line(
    tmp_path: Path, fault: str, message: str
) -> None:
    (key, certificate), (other_key, other_certificate) = (
        create_pair(tmp_path / "a"),
        create_pair(tmp_path / "b"),
    )
    encrypted = serialization.load_pem_private_key(key, None).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.BestAvailableEncryption(b"x"),
    )
    certificates = {"no certificate": key, "reversed chain": other_certificate + certificate}
    (tmp_path / "certificate.pem").write_bytes(certificates.get(fault, certificate))
    if fault != "missing":
        keys = {"no key": certificate, "other key": other_key, "encrypted": encrypted}
        (tmp_path / "key.pem").write_bytes(keys.get(fault, key))
    with pytest.raises(StandfastError, match=rf"{message}[^\n]*\Z"):
        check_key_pair(tmp_path / "certificate.pem", tmp_path / "key.pem")


def test_file_saved_on_windows_works_and_is_exported_without_the_key(tmp_path: Path) -> None:
    key, certificate = create_pair(tmp_path / "a")
    (tmp_path / "both").write_bytes(
        b"\xef\xbb\xbf" + (certificate + b"Bag Attributes\n" + key).replace(b"\n", b"\r\n")
    )
    check_key_pair(tmp_path / "both", tmp_path / "both")
    export_certificates(tmp_path / "both", tmp_path / "public")
    assert (tmp_path / "public").read_bytes() == certificate


@pytest.fixture
def directory(tmp_path: Path) -> DataDirectory:
    found = DataDirectory(tmp_path / "data")
    found.path.mkdir()
    found.address.write_text("https://console")
    make_certificate(found.client_certificate, "client")
    make_certificate(found.server_certificate, "server")
    return found


def test_backup_of_an_open_database_restores_accounts_and_keys_but_no_session(
    directory: DataDirectory, tmp_path: Path
) -> None:
    database = Database(directory.database)  # stays open, so its changes are only in the write-ahead log
    sessions = Sessions(database, lambda: 0)
    login, (session, _) = sessions.issue_login_code(), sessions.create_session("admin", "")
    create_backup(directory, tmp_path / "backup.zip", 0)
    assert (tmp_path / "backup.zip").stat().st_mode & 0o777 == 0o600
    other = DataDirectory(tmp_path / "other")
    assert restore_backup(other, tmp_path / "backup.zip", 0) is None
    assert other.client_certificate.read_bytes() == directory.client_certificate.read_bytes()
    assert other.server_certificate.read_bytes() == directory.server_certificate.read_bytes()
    restored = Database(other.database)
    assert list(Records(restored, Account).all()) == ["admin"]
    sessions = Sessions(restored, lambda: 0)
    assert (sessions.find(session), sessions.find_login_code(login)) == (None, None)


def test_restore_keeps_the_previous_data(directory: DataDirectory, tmp_path: Path) -> None:
    create_backup(directory, tmp_path / "backup.zip", 0)
    recovery.issue_login_url(directory, "admin", lambda: 0)
    previous = DataDirectory(restore_backup(directory, tmp_path / "backup.zip", 0))
    assert [list(Records(Database(one.database), Account).all()) for one in (previous, directory)] == [
        ["admin"],
        [],
    ]


def test_backup_overwrites_nothing(directory: DataDirectory) -> None:
    with pytest.raises(StandfastError, match="already exists"):
        create_backup(directory, directory.client_certificate, 0)


def test_damaged_backup_changes_nothing(directory: DataDirectory, tmp_path: Path) -> None:
    backup = tmp_path / "backup.zip"
    create_backup(directory, backup, 0)
    good, foreign = backup.read_bytes(), io.BytesIO()
    with zipfile.ZipFile(foreign, "w") as archive:
        archive.writestr("notes.txt", "text")
    before = directory.database.stat().st_ino
    flipped = (good[:at] + bytes([good[at] ^ 0x55]) + good[at + 1 :] for at in (0, 30, 60, 200))
    for content in (b"", good[: len(good) // 2], foreign.getvalue(), *flipped):
        backup.write_bytes(content)
        with pytest.raises(StandfastError, match="nothing was changed"):
            restore_backup(directory, backup, 0)
    assert directory.database.stat().st_ino == before


def test_backup_of_a_later_release_is_refused(directory: DataDirectory, tmp_path: Path) -> None:
    later = Database(tmp_path / "console.db")
    later.execute(f"PRAGMA user_version={SCHEMA_VERSION + 1}")
    later.close()
    with zipfile.ZipFile(tmp_path / "backup.zip", "w") as archive:
        for path in (tmp_path / "console.db", directory.client_certificate, directory.address):
            archive.write(path, path.name)
    with pytest.raises(StandfastError, match="written by a later release"):
        restore_backup(directory, tmp_path / "backup.zip", 0)


def test_two_factor_authentication_is_reset_from_the_command_line(directory: DataDirectory) -> None:
    recovery.issue_login_url(directory, "admin", lambda: 0)
    Records(Database(directory.database), TotpEnrolment).put(
        "admin", TotpEnrolment(secret="A" * 32, used_step=0)
    )
    assert [recovery.reset_two_factor(directory, "admin", lambda: 0) for _ in range(2)] == [True, False]
    with pytest.raises(StandfastError, match='user "admni" does not exist'):
        recovery.reset_two_factor(directory, "admni", lambda: 0)
