"""The archive for the kernel, read by a program that reads such archives."""

import shutil
import subprocess

import pytest

from standfast.boot.image.cpio import Entry, build_archive

pytestmark = pytest.mark.system


@pytest.mark.skipif(shutil.which("busybox") is None, reason="busybox is not installed")
def test_files_come_out_as_they_went_in(tmp_path) -> None:
    entries = (
        Entry("init", b"#!/bin/sh\n", 0o755),
        Entry("lib/a/odd", b"x"),
        Entry("lib/b", b"a/odd", is_link=True),
    )
    made = build_archive(entries)
    assert made == build_archive(reversed(entries))
    subprocess.run(("busybox", "cpio", "-i", "-d"), input=made, cwd=tmp_path, check=True, capture_output=True)
    assert (tmp_path / "init").read_bytes() == b"#!/bin/sh\n"
    assert (tmp_path / "init").stat().st_mode & 0o777 == 0o755
    assert (tmp_path / "lib/b").read_bytes() == b"x"
