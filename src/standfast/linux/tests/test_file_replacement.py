"""Atomic file replacement."""

import os

import pytest

from standfast.linux.file_replacement import replace_file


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
