"""Input that `standfast replica mirror` and its node steps refuse before they touch a disk."""

import io
import json
from pathlib import Path

import pytest

from standfast.command_line.dispatch import dispatch_command

DISKS = "a=/dev/sdb b=/dev/sdb"
HOST = {"hostname": "a", "node": "a", "disk": "/dev/sdb", "address": "10.0.0.1"}
MIRROR = {"name": "data", "hosts": [HOST, HOST], "minor": 0, "port": 7788, "fstype": "", "token": "0" * 16}


def run(root: Path, command: str, step: object = None) -> tuple[int, str]:
    out, stdin = io.StringIO(), io.StringIO(json.dumps(step))
    environ = {"STANDFAST_PREFIX": str(root), "CMAN_NODENAME": "a"}
    return dispatch_command("standfast", command.split(), out, out, environ, stdin=stdin), out.getvalue()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("data a=/dev/sdb", "two different nodes"),
        ("data a=/dev/sdb A=/dev/sdc", "two different nodes"),
        ("data a:/dev/sdb b=sdb", "expected NODE=DISK"),
        (f"all {DISKS}", "expected a letter"),
        (f"../data {DISKS}", "expected a letter"),
        (f"data {DISKS} --mount /", "absolute path"),
        (f"data {DISKS} --fstype xfs", "needs --mount"),
        (f"data {DISKS} --mount /srv --fstype gfs2", "ext4 or xfs"),
        (f"data {DISKS} --addresses 10.0.0.1,10.0.0.1", "two IP addresses"),
    ],
)
def test_usage_errors(tmp_path: Path, arguments: str, message: str) -> None:
    status, text = run(tmp_path, f"replica mirror {arguments}")
    assert (status, message in text) == (2, True), text


@pytest.mark.parametrize(
    "change", [{"name": "data\n"}, {"fstype": "../sh"}, {"hosts": [HOST, HOST | {"disk": '/dev/sdb"; }'}]}]
)
def test_step_refuses_what_the_resource_file_cannot_hold(tmp_path: Path, change: dict[str, object]) -> None:
    status, text = run(tmp_path, "node step", {"type": "create-mirror", "mirror": MIRROR | change})
    assert (status, "call-unreadable" in text) == (1, True), text


def test_step_refuses_a_regular_file(tmp_path: Path) -> None:
    (tmp_path / "disk").touch()
    step = {"type": "inspect-mirror", "name": "data", "node": "a", "address": "127.0.0.1"}
    status, text = run(tmp_path, "node step", step | {"disk": str(tmp_path / "disk")})
    assert (status, "is not a block device" in text) == (1, True), text


@pytest.mark.parametrize(
    ("mount_point", "message"),
    [
        ("/proc", "already mounted"),
        (".", "would hide its contents"),
        ("file", "not an empty directory"),
        ("empty", "is not a block device"),
        ("missing", "is not a block device"),
    ],
)
def test_mount_point_must_not_hide_files(tmp_path: Path, mount_point: str, message: str) -> None:
    (tmp_path / "file").touch()
    (tmp_path / "empty").mkdir()
    step = {"type": "inspect-mirror", "name": "data", "node": "a", "address": "127.0.0.1"}
    paths = {"disk": str(tmp_path / "file"), "mount_point": str(tmp_path / mount_point)}
    status, text = run(tmp_path, "node step", step | paths)
    assert (status, message in text) == (1, True), text
