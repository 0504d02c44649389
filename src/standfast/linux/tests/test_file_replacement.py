"""Atomic file replacement."""

import os

import pytest

from standfast.linux.file_replacement import replace_file, write_file


@pytest.mark.parametrize("link", [os.link, os.symlink])
def test_leftover_temporary_file_is_not_reused(tmp_path, link) -> None:
    path, other = tmp_path / "key", tmp_path / "other"
    other.write_text("unrelated")
    other.chmod(0o644)
    link(other, tmp_path / f".key.{os.getpid()}")
    replace_file(path, b"secret")
    assert (path.read_text(), path.stat().st_mode & 0o777) == ("secret", 0o600)
    assert other.read_text() == "unrelated"
    assert sorted(tmp_path.iterdir()) == [path, other]


@pytest.mark.parametrize(
    ("directory", "before", "after"),
    [
        (b"etc_t", b"etc_runtime_t", b"etc_t"),
        (b"etc_t", b"net_conf_t", b"net_conf_t"),
        (b"root_t", b"etc_runtime_t", b"etc_runtime_t"),
    ],
)
def test_only_runtime_label_below_etc_is_replaced(tmp_path, directory, before, after) -> None:
    path, label = tmp_path / "corosync.conf", b"system_u:object_r:%s:s0\0"
    path.touch()
    try:
        os.setxattr(tmp_path, "security.selinux", label % directory)
        os.setxattr(path, "security.selinux", label % before)
    except OSError:
        pytest.skip("this user or file system cannot set SELinux labels")
    write_file(path, b"totem {}", 0o644)
    assert os.getxattr(path, "security.selinux") == label % after
