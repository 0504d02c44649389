"""The state directory, exports and monitor of the kernel's NFS server. The programs of nfs-utils are stand-ins."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.apart import server_apart, shell
from tests.contract.agents.standing import Bench
from tests.support.waiting import eventually

from standfast.wire.resource_state import ResourceState, find_resource_state

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")

PREPARE = "mount -t tmpfs none /var/lib; mount -m -t tmpfs -o size=70m none /mnt/files"
RECORDS = "/mnt/files/.clumanager/nfs"
FILL = "cat /dev/zero >>/mnt/files/big"
FAIL_EXPORTFS = "#!/bin/sh\nexit 1\n"
STATD = """#!/bin/sh
trap 'rm "$0.registered"; exit' TERM
mkfifo "$0.requests"; : >"$0.registered"
read request <>"$0.requests"
"""


@pytest.fixture(name="bench")
def _bench(tmp_path: Path) -> Iterator[Bench]:
    with server_apart(PREPARE) as server:
        bench = Bench(tmp_path, server, "exportfs", "rpc.nfsd", "rpc.mountd")
        yield bench
        succeed(bench, "nfsserver", "stop")
        assert shell(bench, "grep /var/lib/nfs /proc/mounts; umount /mnt/files") == ""


def succeed(bench: Bench, kind: str, *operations: str, **more: str) -> ResourceState:
    """Run operations that must succeed, and return the state that they report."""
    results = [bench.agent(kind, one, path="/mnt/files", target="*", **more) for one in operations]
    assert all(status == 0 for status, _ in results), results
    return find_resource_state(results[-1][1]) or ResourceState()


def test_reserve_lets_the_server_start_on_a_full_disk(bench: Bench) -> None:
    succeed(bench, "nfsserver", "start", "stop")
    shell(bench, FILL)
    succeed(bench, "nfsserver", "start")
    assert shell(bench, f"echo record >/var/lib/nfs/sm/new; cat {RECORDS}/sm/new") == "record\n"


def test_without_a_reserve_the_server_runs_with_a_copy_of_its_records(bench: Bench) -> None:
    succeed(bench, "nfsserver", "start", "stop")
    name = (bench.programs / "nfsd.name").read_text()
    shell(bench, f"rm -r {RECORDS}/reserve; {FILL}")
    assert "was full at the start" in succeed(bench, "nfsserver", "start", "status").problem
    assert (bench.programs / "nfsd.name").read_text() == name
    assert shell(bench, f"cmp {RECORDS}/state /var/lib/nfs/shared/state; rm /mnt/files/big") == ""
    assert "full" not in succeed(bench, "nfsserver", "stop", "start").problem


def test_export_table_stays_writable_after_the_disk_has_failed(bench: Bench) -> None:
    succeed(bench, "nfsserver", "start")
    assert shell(bench, "mount -o remount,ro /mnt/files; touch /var/lib/nfs/etab.tmp") == ""


def test_stop_leaves_statd_registered_so_that_lockd_does_not_wait_for_it(bench: Bench) -> None:
    statd, registration = bench.programs / "rpc.statd", bench.programs / "rpc.statd.registered"
    statd.write_text(STATD)
    statd.chmod(0o755)
    succeed(bench, "nfsserver", "start")
    assert eventually(registration.exists)
    succeed(bench, "nfsserver", "stop")
    assert registration.exists()


def test_monitor_fails_if_the_server_answers_only_null_calls(bench: Bench) -> None:
    succeed(bench, "nfsserver", "start")
    (bench.programs / "nfsd.status").write_text("5")
    status, text = bench.agent("nfsserver", "status", path="/mnt/files")
    assert (status, "NFSv3 clients get an I/O error" in text) == (1, True)


def test_export_changes_in_place_and_is_listed_in_exports_d_while_it_runs(bench: Bench) -> None:
    succeed(bench, "nfsclient", "start", options="ro")
    assert succeed(bench, "nfsclient", "reconfig", options="rw").parts[0].detail == "rw"
    (link,) = bench.folder.glob("etc/exports.d/*.exports")
    assert link.read_text() == "/mnt/files *(no_subtree_check,rw)\n"
    succeed(bench, "nfsclient", "stop")
    assert not link.is_symlink()


def test_rejected_options_are_a_problem_and_no_failure(bench: Bench) -> None:
    (bench.programs / "exportfs").write_text(FAIL_EXPORTFS)
    assert "keeps its previous options" in succeed(bench, "nfsclient", "reconfig", options="sec=x").problem


def test_server_of_an_earlier_release_is_adopted_and_stops_on_a_failed_disk(bench: Bench) -> None:
    succeed(bench, "nfsserver", "start")
    earlier = f"""umount -R /var/lib/nfs; printf nfsserver:one >{RECORDS}/standfast-owner
        mount --bind {RECORDS} /var/lib/nfs; {bench.programs}/exportfs -i '*:/mnt/files'"""
    assert shell(bench, earlier) == ""
    pid = (bench.programs / "nfsd.pid").read_text()
    assert not succeed(bench, "nfsserver", "start", "status").problem
    succeed(bench, "nfsclient", "status")
    assert "/mnt/files *(" in shell(bench, f"cat {bench.folder}/etc/exports.d/*")
    assert (bench.programs / "nfsd.pid").read_text() == pid
    (bench.programs / "exportfs").write_text(FAIL_EXPORTFS)
    assert bench.agent("nfsclient", "stop", path="/mnt/files", target="*")[0] == 1
    shell(bench, "mount -o remount,bind,ro /var/lib/nfs")
    succeed(bench, "nfsclient", "stop")
    assert not (bench.programs / "nfsd.pid").exists()
