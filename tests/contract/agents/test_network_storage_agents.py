"""netfs, clusterfs and the NFS agents, in a view of files and a network of their own.

clusterfs works with a real file system (ext4, on one node); for the rest there are stand-ins.
"""

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.fork_server import fork_server
from tests.contract.agents.standing import Bench
from tests.processes.agents.disks import disk
from tests.support.waiting import eventually

from standfast.wire.agent_calls import BLOCKED
from standfast.wire.paths import paths_under

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")

OWN = [
    "unshare",
    "--mount",
    "--propagation",
    "private",
    "--net",
    "sh",
    "-c",
    'ip link set lo up; exec "$@"',
    "sh",
]


@pytest.fixture(name="bench")
def _bench(tmp_path: Path) -> Iterator[Bench]:
    with fork_server(OWN) as server:
        yield Bench(tmp_path, server, "mount", "exportfs", "rpc.nfsd", "rpc.mountd")


@pytest.mark.parametrize(
    ("kind", "source"), [("nfs", "filer:/export"), ("nfs4", "filer:/export"), ("cifs", "//filer/export")]
)
def test_file_system_of_a_server_is_mounted_by_its_type(bench: Bench, kind: str, source: str) -> None:
    given = {
        "mountpoint": str(bench.folder / "data"),
        "host": "filer",
        "export": "/export",
        "fstype": kind,
        "force_unmount": "1",
    }
    assert bench.agent("netfs", "status", **given)[0] == 7
    assert bench.agent("netfs", "start", **given) == (0, f"{source} mounted on {bench.folder}/data\n")
    assert bench.agent("netfs", "start", **given) == (0, "")
    assert bench.agent("netfs", "status", 20, **given) == (0, "")
    assert bench.agent("netfs", "start", **{**given, "host": "other"})[0] == 1
    assert (
        "it does not belong to this resource" in bench.agent("netfs", "stop", **{**given, "host": "other"})[1]
    )
    assert bench.agent("netfs", "stop", no_unmount="1", **given)[0] == 0
    assert bench.agent("netfs", "status", **given) == (0, "")
    assert bench.agent("netfs", "stop", **given)[0] == 0
    assert bench.agent("netfs", "status", **given)[0] == 7


def test_file_system_of_a_server_stays_while_another_service_uses_it(bench: Bench) -> None:
    given = {"mountpoint": str(bench.folder / "data"), "host": "filer", "export": "/export"}
    bench.agent("netfs", "start", **given)
    used = bench.agent("netfs", "stop", RGMANAGER_meta_refcnt="1", **given)
    assert (used[0], "another service of this node uses it" in used[1]) == (0, True)
    assert bench.agent("netfs", "status", **given) == (0, "")
    assert bench.agent("netfs", "stop", RGMANAGER_meta_refcnt="0", **given)[0] == 0
    assert bench.agent("netfs", "status", **given)[0] == 7


def test_share_on_which_root_may_not_write_passes_its_monitor(bench: Bench) -> None:
    given = {"mountpoint": str(bench.folder / "data"), "host": "filer", "export": "/export"}
    bench.agent("netfs", "start", **given)
    subprocess.run(bench.command("chattr", "+i", given["mountpoint"]), check=True, timeout=60)
    assert bench.agent("netfs", "start", **given) == (0, "")
    assert bench.agent("netfs", "status", 20, **given) == (0, "")
    assert bench.agent("netfs", "stop", **given)[0] == 0


def users_of_another(bench: Bench) -> list[int]:
    """Who uses a file system that nobody uses: all files of all processes are looked at for it."""
    ask = "from standfast.agents.storage.occupants import *; print(*(p.pid for p in find_processes_using_device('511:511')))"
    found = subprocess.run(
        bench.command(sys.executable, "-c", ask), check=True, capture_output=True, timeout=30
    )
    return [int(pid) for pid in found.stdout.split()]


def test_file_system_whose_server_is_gone_is_unmounted(bench: Bench) -> None:
    point = bench.folder / "data"
    point.mkdir()
    silent = os.open("/dev/fuse", os.O_RDWR)  # a file system whose server never answers: this test
    options = f"fd={silent},rootmode=40000,user_id=0,group_id=0"
    words = bench.command("mount", "-i", "-t", "fuse", "-o", options, "filer:/export", str(point))
    subprocess.run(words, pass_fds=[silent], check=True, timeout=60)
    given = {"mountpoint": str(point), "host": "filer", "export": "/export"}
    use = f"import os; os.open({str(point)!r}, os.O_PATH); print('there', flush=True); input()"
    with subprocess.Popen(
        bench.command(sys.executable, "-c", use), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as user:
        assert user.stdout
        assert user.stdout.readline() == "there\n"
        ask = (
            f"from standfast.agents.storage.unmounting import *; "
            f"print(*find_blocking_processes(find_mount_at({str(point)!r})))"
        )
        found = subprocess.run(
            bench.command(sys.executable, "-c", ask), check=True, capture_output=True, timeout=60
        )
        assert f"pid={user.pid}," in found.stdout.decode()
        assert user.pid not in users_of_another(bench)
        status, text = bench.agent("netfs", "stop", force_unmount="1", **given)
        assert (status, f"(process {user.pid})" in text) == (0, True)
    os.close(silent)
    assert bench.agent("netfs", "status", **given)[0] == 7


def test_nfs_is_mounted_hard(bench: Bench) -> None:
    (bench.programs / "mount").write_text(f'#!/bin/sh\necho "$4" >{bench.folder}/options\n')
    bench.agent("netfs", "start", mountpoint=str(bench.folder / "data"), host="filer", export="/export")
    assert "hard" in (bench.folder / "options").read_text().split(",")


@pytest.mark.long
def test_stop_ends_as_blocked_while_a_program_waits_for_a_silent_server(bench: Bench) -> None:
    bench.given_s = 600
    point = bench.folder / "data"
    point.mkdir()
    silent = os.open("/dev/fuse", os.O_RDWR)
    options = f"fd={silent},rootmode=40000,user_id=0,group_id=0"
    words = bench.command("mount", "-i", "-t", "fuse", "-o", options, "filer:/export", str(point))
    subprocess.run(words, pass_fds=[silent], check=True, timeout=60)
    use = (
        "import os, signal; signal.signal(signal.SIGTERM, signal.SIG_IGN); "
        f"os.open({str(point)!r}, os.O_PATH); print('there', flush=True); input()"
    )
    with subprocess.Popen(
        bench.command(sys.executable, "-c", use), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as user:
        assert user.stdout
        assert user.stdout.readline() == "there\n"
        status, text = bench.agent("netfs", "stop", mountpoint=str(point), host="filer", export="/export")
        user.kill()
    os.close(silent)
    assert (status, BLOCKED in text, "filer:/export does not respond" in text) == (150, True, True), text


@pytest.mark.parametrize("name", ["nfslock", "nfsrestart"])
def test_nfs_server_lets_go_of_a_file_system_first(bench: Bench, name: str) -> None:
    kernel = Path("/proc/fs/nfsd/unlock_filesystem")
    there = f"mount -t tmpfs nfsd /proc/fs && mkdir {kernel.parent} && touch {kernel}"
    subprocess.run(bench.command("sh", "-c", there), check=True, timeout=60)
    given = {"mountpoint": str(bench.folder / "data"), "fstype": "tmpfs"}
    bench.agent("fs", "start", **given)
    assert bench.agent("fs", "stop", **given, **{name: "1"})[0] == 0
    told = subprocess.run(bench.command("cat", str(kernel)), check=True, capture_output=True, timeout=60)
    assert told.stdout.decode() == f"{bench.folder}/data\n"


def test_shared_file_system_stays_mounted_until_the_last_service_lets_go(bench: Bench) -> None:
    with disk(bench.folder, "data", "ext4") as device, disk(bench.folder, "other", "ext4") as other:
        given = {"mountpoint": str(bench.folder / "data"), "device": device}
        assert bench.agent("clusterfs", "start", **given)[0] == 0
        assert (
            "it does not belong to this resource"
            in bench.agent("clusterfs", "stop", **{**given, "device": other})[1]
        )
        assert bench.agent("clusterfs", "status", 20, **given) == (0, "")
        assert "is shared and stays mounted" in bench.agent("clusterfs", "stop", **given)[1]
        used = bench.agent("clusterfs", "stop", force_unmount="1", RGMANAGER_meta_refcnt="1", **given)
        assert (used[0], "another service of this node uses it" in used[1]) == (0, True)
        assert bench.agent("clusterfs", "status", **given) == (0, "")
        assert bench.agent("clusterfs", "stop", force_unmount="1", **given)[0] == 0
        assert bench.agent("clusterfs", "status", **given)[0] == 7


def test_server_of_nfs_runs_with_its_memory_on_the_file_system(bench: Bench) -> None:
    given = {"path": str(bench.folder)}
    try:
        assert bench.agent("nfsserver", "status", **given)[0] == 7
        assert bench.agent("nfsserver", "start", **given)[0] == 0
        assert bench.agent("nfsserver", "status", **given)[0] == 0
        assert bench.agent("nfsexport", "start", **given) == (0, "")
        assert bench.agent("nfsexport", "status", **given) == (0, "")
        assert (bench.folder / ".clumanager/nfs/v4recovery").is_dir()
    finally:
        stopped = bench.agent("nfsserver", "stop", **given)
    assert stopped[0] == 0
    assert bench.agent("nfsserver", "status", **given)[0] == 7
    assert bench.agent("nfsexport", "status", **given)[0] == 1


def test_server_of_nfs_has_the_same_name_on_every_node(bench: Bench) -> None:
    def name_with_memory_in(folder: str) -> str:
        given = {"path": str(bench.folder / folder)}
        assert bench.agent("nfsserver", "start", **given)[0] == 0
        assert bench.agent("nfsserver", "stop", **given)[0] == 0
        return (bench.programs / "nfsd.name").read_text()

    first = name_with_memory_in("one")
    (bench.folder / "one").rename(bench.folder / "two")
    assert name_with_memory_in("two") == first != os.uname().nodename


def test_server_of_nfs_does_without_the_helper_of_old_clients(bench: Bench) -> None:
    helper = bench.programs / "rpc.statd"
    helper.write_text("#!/nowhere\n")  # as if it ended at once
    helper.chmod(0o755)
    own = shutil.which("rpc.statd")
    if own is not None:  # this machine's
        subprocess.run(bench.command("mount", "--bind", str(helper), own), check=True, timeout=60)
    given = {"path": str(bench.folder)}
    try:
        status, text = bench.agent("nfsserver", "start", **given)
        assert (status, "continuing without rpc.statd" in text) == (0, True), text
        assert bench.agent("nfsserver", "status", **given)[0] == 0
    finally:
        assert bench.agent("nfsserver", "stop", **given)[0] == 0


def test_stale_line_in_etc_exports_is_only_a_warning(bench: Bench) -> None:
    (bench.programs / "stale-export").touch()
    try:
        status, text = bench.agent("nfsserver", "start", path=str(bench.folder))
        assert (status, "/srv/old" in text, "fix /etc/exports" in text) == (0, True, True), text
    finally:
        bench.agent("nfsserver", "stop", path=str(bench.folder))


def test_server_of_nfs_that_is_anothers_is_left_alone(bench: Bench) -> None:
    one, two = ({"name": name, "path": str(bench.folder / name)} for name in ("one", "two"))
    assert bench.agent("nfsexport", "start", path="/srv")[0] == 0  # as if with the machine
    assert bench.agent("nfsserver", "stop", **one) == (0, "")
    assert bench.agent("nfsexport", "status", path="/srv") == (0, "")
    try:
        assert bench.agent("nfsserver", "start", **one)[0] == 0
        refused = bench.agent("nfsserver", "start", **two)
        assert (refused[0], "a node can have only one nfsserver" in refused[1]) == (1, True)
        assert bench.agent("nfsserver", "status", **two)[0] == 7
        assert bench.agent("nfsserver", "stop", **two) == (0, "")
        assert bench.agent("nfsserver", "status", **one)[0] == 0
    finally:
        assert bench.agent("nfsserver", "stop", **one)[0] == 0
    assert bench.agent("nfsexport", "status", path="/srv")[0] == 1


def test_server_of_nfs_has_failed_when_nobody_says_who_may_use_it(bench: Bench) -> None:
    given = {"path": str(bench.folder)}
    assert bench.agent("nfsserver", "start", **given)[0] == 0
    try:
        note = Path(paths_under(str(bench.folder)).get_resource_pid_file("nfsserver:one/rpc.mountd"))
        os.kill(int(note.read_text().split()[0]), signal.SIGKILL)
        assert eventually(lambda: bench.agent("nfsserver", "status", **given)[0] == 7)
        (bench.folder / "rpc.mountd").symlink_to("/bin/sleep")
        with subprocess.Popen([bench.folder / "rpc.mountd", "1000"]) as machines_own:
            assert bench.agent("nfsserver", "status", **given)[0] == 0
            machines_own.kill()
    finally:
        assert bench.agent("nfsserver", "stop", **given)[0] == 0


def test_client_with_a_short_name_is_found_by_its_full_one(bench: Bench) -> None:
    settings = bench.folder / "etc"
    settings.mkdir()
    (settings / "nsswitch.conf").write_text("hosts: files\n")
    (settings / "hosts").write_text("10.1.4.11 client1.example.com client1\n10.1.4.12 client2\n")
    words = bench.command("mount", "--bind", str(settings), "/etc")
    subprocess.run(words, check=True, timeout=60)
    given = {"target": "client1", "path": str(bench.folder)}
    assert bench.agent("nfsclient", "start", **given)[0] == 0
    assert bench.agent("nfsclient", "status", **given)[0] == 0
    assert bench.agent("nfsclient", "status", **{**given, "target": "client2"})[0] == 7
    assert bench.agent("nfsclient", "stop", **given) == (0, "")
    assert (bench.programs / "exports.json").read_text() == "{}"


@pytest.mark.parametrize("target", ["10.1.4.0/24", "*"])
def test_directory_is_exported_to_a_client_and_again_when_that_is_lost(bench: Bench, target: str) -> None:
    folder = bench.folder / "a-long-folder"
    folder.mkdir()
    given = {"target": target, "path": str(folder), "fsid": "77", "options": "rw, no_root_squash"}
    assert bench.agent("nfsclient", "status", **given)[0] == 7
    assert bench.agent("nfsclient", "start", **given)[0] == 0
    assert bench.agent("nfsclient", "status", **given)[0] == 0
    assert "fsid=77,rw,no_root_squash" in (bench.programs / "exports.json").read_text()
    (bench.programs / "exports.json").write_text("{}")
    assert bench.agent("nfsclient", "recover", allow_recover="no", **given)[0] == 1
    assert bench.agent("nfsclient", "recover", **given)[0] == 0
    assert bench.agent("nfsclient", "stop", **given) == (0, "")
    assert bench.agent("nfsclient", "stop", **given) == (0, "")
    assert bench.agent("nfsclient", "status", **given)[0] == 7
