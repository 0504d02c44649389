"""A diskless node finds the files that it has written, and knows whether a boot server has them."""

import os
from pathlib import Path

import pytest

from standfast.linux import diskless_node
from standfast.wire.boot_receipt import FILES_RECEIPT_PATH, RACE_RECEIPT_PATH
from standfast.wire.kept_files import RACE_HISTORY, SETTINGS, KeptFile


def write(root: Path, name: str, data: bytes = b"x") -> Path:
    file = root / name
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(data)
    return file


def read_settings(root: Path) -> list[KeptFile]:
    return list(
        diskless_node.read_written_files(str(root), diskless_node.list_written_files(str(root), SETTINGS))
    )


def test_only_settings_that_the_node_has_written_are_found(tmp_path) -> None:
    for name in (
        "cluster.conf",
        "cluster.conf.old",
        "authkey",
        "boot-server.receipt",
        ".alerts.toml.tmp",
        "a/b.py",
    ):
        write(tmp_path, f"etc/cluster/{name}")
    os.utime(write(tmp_path, "etc/cluster/from-the-overlay"), (0, 0))
    link = tmp_path / "etc/systemd/system/multi-user.target.wants/standfast-alerts.service"
    link.parent.mkdir(parents=True)
    link.symlink_to("../standfast-alerts.service")
    assert [(file.path, file.link) for file in read_settings(tmp_path)] == [
        ("etc/cluster/a/b.py", ""),
        (str(link.relative_to(tmp_path)), "../standfast-alerts.service"),
    ]


def test_files_of_the_image_are_left_out(tmp_path) -> None:
    for name in ("etc/cluster/image", "etc/cluster/own", "run/standfast-root/changes/upper/etc/cluster/own"):
        write(tmp_path, name)
    assert [file.path for file in read_settings(tmp_path)] == ["etc/cluster/own"]


def test_file_in_a_private_directory_stays_private(tmp_path) -> None:
    file = write(tmp_path, "etc/cluster/private/password")
    file.chmod(0o644)
    file.parent.chmod(0o700)
    assert [file.mode for file in read_settings(tmp_path)] == [0o640]


@pytest.mark.parametrize(("size", "is_stored"), [(1, True), (diskless_node.BYTES_MAX + 1, False)])
def test_settings_count_as_stored_only_with_their_receipt(tmp_path, size, is_stored) -> None:
    write(tmp_path, "etc/cluster/agents.env", bytes(size))
    assert diskless_node.are_settings_stored(str(tmp_path))  # a node with a disk has no receipt
    write(tmp_path, FILES_RECEIPT_PATH, b"")
    assert not diskless_node.are_settings_stored(str(tmp_path))
    write(tmp_path, FILES_RECEIPT_PATH, diskless_node.make_files_receipt(read_settings(tmp_path)))
    write(tmp_path, RACE_HISTORY)
    assert diskless_node.are_settings_stored(str(tmp_path)) == is_stored


def test_receipt_confirms_only_the_present_race_history(tmp_path) -> None:
    write(tmp_path, RACE_RECEIPT_PATH, diskless_node.make_race_receipt([KeptFile(RACE_HISTORY, b"closed")]))
    write(tmp_path, RACE_HISTORY, b"closed")
    assert diskless_node.is_race_history_confirmed(str(tmp_path))
    write(tmp_path, RACE_HISTORY, b"open")
    assert not diskless_node.is_race_history_confirmed(str(tmp_path))
