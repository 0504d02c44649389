"""Real daemons start from damaged state files, and exchange their files with an earlier release."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from tests.processes.daemon.rig import Node, Rig, rig
from tests.processes.daemon.test_daemon_durability import cold_start
from tests.support.releases import extract_release
from tests.support.waiting import eventually

from standfast.cluster.participant_effects import WriteStore
from standfast.cluster.replication.epoch import Epoch
from standfast.cluster.store.durable_store import DISABLED, SERVICE, StoredRecord
from standfast.ids import BootId, ServiceName
from standfast.node.files.boot_and_epoch import read_epoch, write_epoch
from standfast.node.files.node_paths import build_node_paths, create_node_directories
from standfast.node.files.store_files import read_store, write_persistent_store
from standfast.wire.control.protocol import OperatePermanently, ServiceOperationResult
from standfast.wire.operations import Code, Operation

pytestmark = pytest.mark.lab

REWRITE = """
import sys
from msgspec.structs import replace
from standfast.node.files import boot_and_epoch, node_paths, store_files
assert store_files.__file__.startswith(sys.argv[1])
paths = node_paths.build_node_paths(sys.argv[1])
boot_and_epoch.write_epoch(paths.epoch, replace(boot_and_epoch.read_epoch(paths.epoch), number=8))
records = tuple(replace(record, name="new") for record in store_files.read_store(paths, "boot"))
store_files.write_persistent_store(paths, store_files.WriteStore(number=1, records=records))
"""


def is_stored_file(file: Path) -> bool:
    """Whether a path is a file with content. Symbolic links in the run directory lead to programs outside the test."""
    return file.resolve() == file and file.is_file() and file.stat().st_size > 0


def overwrite(file: Path, data: bytes) -> None:
    """Change the content as a faulty disk does, without a new modification time."""
    before = file.stat()
    file.write_bytes(data)
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))


def flip_bit(file: Path) -> None:
    """Flip a bit of the decision or of its service's name if the file has one, and otherwise one in the middle."""
    data = bytearray(file.read_bytes())
    places = (data.index(word) + 6 for word in (b'"disabled', b'name="old"') if word in data)
    data[next(places, len(data.rstrip()) // 2)] ^= 1
    overwrite(file, bytes(data))


def truncate(file: Path) -> None:
    data = file.read_bytes()
    overwrite(file, data[: len(data) // 2])


def start_with_disabled_service(cluster: Rig) -> Node:
    cluster.start(cluster.conf(cluster.service("web") + cluster.service("old"), join_s=60))
    cluster.owner("web")
    answer = cluster.owner("old").ask(
        OperatePermanently(operation=Operation.DISABLE, service=ServiceName("service:old"))
    )
    assert answer == ServiceOperationResult(code=Code.SUCCESS)
    return cluster.nodes[0]


def count_starts(cluster: Rig, service: str) -> int:
    return sum(node.calls(service).count("start") for node in cluster.nodes)


def test_damaged_store_is_set_aside_and_repaired_from_the_peer() -> None:
    with rig() as cluster:
        paths = build_node_paths(str(start_with_disabled_service(cluster).root))
        cold_start(cluster)
        flip_bit(paths.store)
        truncate(paths.store_mirror)

        cold_start(cluster, *cluster.nodes)

        assert cluster.owner("web").service("old").state == "disabled"
        eventually(
            lambda: all(b'"disabled"' in file.read_bytes() for file in (paths.store, paths.store_mirror))
        )
        assert b"disabmed" in (paths.state_dir / "store.json.damaged").read_bytes()
        eventually(lambda: "store.json was damaged" in str(cluster.nodes[1].status()))
        assert count_starts(cluster, "old") == 1


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("damage", [flip_bit, truncate])
def test_single_node_keeps_its_decision_whichever_file_is_damaged(damage) -> None:
    with rig("vapp1") as cluster:
        node = start_with_disabled_service(cluster)
        files = [
            file
            for top in (node.conf.parent, node.run_dir, node.state_dir)
            for file in sorted(top.rglob("*"))
            if file.is_file()
        ]
        assert {"store.json", "epoch", "decisions.json", "booted", "cluster.conf", "1.conf", "1.sum"} <= {
            file.name for file in files
        }
        conf = node.conf.read_bytes()
        for file in files:
            if not is_stored_file(file):
                continue
            node.kill()
            if node.run_dir not in file.parents:
                cold_start(cluster)
                node.power_on()
            if is_stored_file(file):
                damage(file)
            node.start()
            assert cluster.owner("web").service("old").state == "disabled", file
            assert node.conf.read_bytes() == conf, file
        assert count_starts(cluster, "old") == 1


def test_earlier_release_reads_and_rewrites_files_with_checksums(tmp_path: Path) -> None:
    paths = build_node_paths(str(tmp_path))
    create_node_directories(paths)
    write_epoch(paths.epoch, Epoch(number=7, view=9))
    write_persistent_store(
        paths, WriteStore(number=1, records=(StoredRecord(SERVICE, "old", permanent=DISABLED),))
    )
    source = extract_release(4, tmp_path / "release", "src") / "src"

    subprocess.run((sys.executable, "-c", REWRITE, tmp_path), env={"PYTHONPATH": str(source)}, check=True)

    assert read_epoch(paths.epoch) == Epoch(number=8, view=9)
    assert read_store(paths, BootId("boot")) == (StoredRecord(SERVICE, "new", permanent=DISABLED),)
