"""A diskless node finds the files that it has written, and knows whether a boot server has them."""

import os
from pathlib import Path

import pytest

from standfast.linux import diskless_node
from standfast.wire.boot_receipt import FILES_RECEIPT_PATH, RACE_RECEIPT_PATH
from standfast.wire.kept_files import RACE_HISTORY, SETTINGS, KeptFile, compute_server_mtime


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
        ".authkey.4711",
        "a/.b.py.swp",
        ".token.2027",
        ".cluster.conf.proposed.vapp1",
        ".ssh/id",
        "a/b.py",
    ):
        write(tmp_path, f"etc/cluster/{name}")
    for name in ("from-the-overlay", "its-copy"):
        os.utime(
            write(tmp_path, f"etc/cluster/{name}"), (0, compute_server_mtime("etc/cluster/from-the-overlay"))
        )
    (tmp_path / "etc/cluster/link").symlink_to("a")
    link = tmp_path / "etc/systemd/system/multi-user.target.wants/standfast-alerts.service"
    link.parent.mkdir(parents=True)
    link.symlink_to("../standfast-alerts.service")
    assert sorted((file.path, file.link) for file in read_settings(tmp_path)) == [
        ("etc/cluster/.ssh/id", ""),
        ("etc/cluster/.token.2027", ""),
        ("etc/cluster/a/b.py", ""),
        ("etc/cluster/its-copy", ""),
        ("etc/cluster/link", "a"),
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
    if os.geteuid() == 0:
        os.chown(file.parent, 33, 33)
    assert [(kept.mode, kept.uid) for kept in read_settings(tmp_path)] == [(0o600, file.parent.stat().st_uid)]


def test_name_that_is_not_text_is_not_stored_and_does_not_hold_up_the_others(tmp_path) -> None:
    for name in ("caf\udce9", "password"):
        write(tmp_path, f"etc/cluster/{name}")
    write(tmp_path, FILES_RECEIPT_PATH, diskless_node.make_files_receipt(read_settings(tmp_path)))
    assert [file.path for file in read_settings(tmp_path)] == ["etc/cluster/password"]
    assert not diskless_node.are_settings_stored(str(tmp_path))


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


def test_refusal_of_a_race_history_outlasts_a_later_receipt(tmp_path) -> None:
    def is_confirmed_after(history: bytes, make_answer) -> bool:
        files = [KeptFile(RACE_HISTORY, history)]
        write(tmp_path, RACE_HISTORY, history)
        assert diskless_node.record_race_answer(str(tmp_path), files, make_answer(files))
        return diskless_node.is_race_history_confirmed(str(tmp_path))

    write(tmp_path, RACE_RECEIPT_PATH, b"")
    assert not is_confirmed_after(b"open", diskless_node.make_race_refusal)
    assert not is_confirmed_after(b"open", diskless_node.make_race_receipt)
    assert is_confirmed_after(b"closed", diskless_node.make_race_receipt)


def test_device_file_is_unstored_only_if_it_was_written_outside_the_stored_directories(tmp_path) -> None:
    for name in ("root/password", "etc/cluster/password", "root/from-the-overlay"):
        write(tmp_path, name)
        write(tmp_path, f"run/standfast-root/changes/upper/{name}")
    write(tmp_path, "root/from-the-image")
    os.utime(tmp_path / "root/from-the-overlay", (0, compute_server_mtime("root/from-the-overlay")))
    paths = ("/root/password", "/etc/cluster/password", "/root/from-the-overlay", "/root/from-the-image")
    assert diskless_node.list_unstored_device_files(str(tmp_path), paths) == ["/root/password"]
    (tmp_path / "etc/cluster/link").symlink_to("../../root/password")
    assert diskless_node.list_unstored_device_files(str(tmp_path), ["/etc/cluster/link"]) == [
        "/root/password"
    ]
