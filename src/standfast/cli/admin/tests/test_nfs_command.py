"""Creating NFS services in a file, and the rule that a node runs one NFS server."""

import io
from pathlib import Path

import pytest

from standfast.command_line.dispatch import dispatch_command
from standfast.conf.checks.nfs_servers import list_added_nfs_conflicts
from standfast.conf.load import load
from standfast.conf.syntax.parse import parse
from standfast.operations.cluster.drbd_mirror import _add_services
from standfast.wire.steps.drbd_steps import Mirror, MirrorHost

NODES = "".join(f'<clusternode name="127.0.0.{n}" nodeid="{n}"/>' for n in (1, 2, 3))
CREATE = "service create-nfs s{0} --device LABEL=s{0} --mount /srv/s{0} --address 192.0.2.{0} --clients a,192.0.2.0/24"


def run(file: Path, line: str) -> tuple[int, str]:
    out = io.StringIO()
    return dispatch_command("standfast", [*line.split(), "-f", str(file)], out, out), out.getvalue()


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "cluster.conf"
    path.write_text(f'<cluster name="c" config_version="1"><clusternodes>{NODES}</clusternodes></cluster>')
    for number in (1, 2):
        status, text = run(path, CREATE.format(number))
        assert (status, "warning" in text) == (0, False), text
    return path


def test_repeating_the_command_changes_nothing(file):
    before = file.read_text()
    assert (before.count("<nfsclient"), before.count("<separate"), before.count("<endpoint")) == (4, 1, 2)
    assert (run(file, CREATE.format(1))[0], file.read_text()) == (0, before)


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("service create-nfs s3", "--mount is required"),
        ("service create-nfs s3 --mount /srv/s3 --address 192.0.2.3 --clients a", "--device is required"),
        ("service create-nfs s3 --mount /srv/s1 --address 192.0.2.3 --clients a", "create-nfs s1"),
        (CREATE.format(1).replace("LABEL=s1", "LABEL=other"), "resource set"),
        (f"{CREATE.format(3)} --server other", "ganesha"),
        (CREATE.format(300), "192.0.2.300"),
        ("resource set s1 s1-1 options=rw,no_rot_squash", "export options"),
        ("resource add s1 nfsserver name=b path=/srv/b --force", "I412"),
    ],
)
def test_invalid_input_changes_nothing(file, line, message):
    before = file.read_text()
    status, text = run(file, line)
    assert (status != 0, message in text, file.read_text()) == (True, True, before), text


def test_servers_may_meet_with_a_warning_but_must_not_be_forced_to(file):
    status, text = run(file, "constraint remove s2 separate s1")
    assert (status, "I413" in text) == (0, True)
    assert run(file, "constraint add s1 require 127.0.0.1")[0] == 0
    for line in ("constraint add s2 colocate s1", "constraint add s2 require 127.0.0.1"):
        status, text = run(file, line)
        assert (status != 0, "I412" in text) == (True, True)
    assert run(file, "service set s2 autostart=0")[0] == run(file, "constraint add s2 colocate s1")[0] == 0


def test_stored_conflict_loads_and_does_not_block_other_changes(file):
    apart = load("f", file.read_bytes()).cluster
    together = load("f", file.read_bytes().replace(b"<separate", b"<colocate")).cluster
    assert apart
    assert together
    assert [len(list_added_nfs_conflicts(old, together)) for old in (apart, together)] == [1, 0]


def test_service_of_a_mirror_is_extended(file):
    hosts = tuple(MirrorHost(f"n{n}", f"127.0.0.{n}", "/dev/sdb", f"127.0.0.{n}") for n in (1, 2))
    mirror = Mirror(name="m", hosts=hosts, minor=0, port=7788, fstype="ext4", token="0" * 16)
    file.write_text(_add_services(parse("f", file.read_bytes()), mirror, "/srv/m").text)
    assert "force_unmount" not in file.read_text()
    options = "--mount /srv/m/ --address 192.0.2.9 --clients a --fsid 0"
    assert "create-nfs m-fs" in run(file, f"service create-nfs files --device /dev/drbd0 {options}")[1]
    status, text = run(file, f"service create-nfs m-fs {options}")
    assert status == 0, text
    extended = file.read_text()
    inside, _, outside = extended.partition('device="/dev/drbd0"')[2].partition("</fs>")
    assert all(one in inside for one in ('self_fence="1"', 'name="status" timeout="1m"', "<nfsclient"))
    assert [outside.count(one) for one in ("<ip ", "<colocate", "<separate", "<endpoint")] == [1, 1, 2, 1]
    assert (run(file, f"service create-nfs m-fs {options}")[0], file.read_text()) == (0, extended)
