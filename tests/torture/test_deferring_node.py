"""Commands on one of two nodes that has started alone and defers the fencing of its peer."""

import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.corosync.storm_lab import need_corosync
from tests.support.waiting import eventually
from tests.torture.nodes import LabNodes, boot_nodes
from tests.torture.workload import Variant, Workload

from standfast.fencing.two_node_race import RaceHistory
from standfast.wire.checksum import encode_with_checksum

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(900)]


@pytest.fixture
def nodes() -> Iterator[LabNodes]:
    need_corosync()
    with tempfile.TemporaryDirectory(prefix="sf-", dir="/tmp") as directory:
        workload = Workload(Path(directory, "shared"), Variant(("vapp1", "vapp2"), False, False))
        workload.POST_JOIN_DELAY_S = 15
        with boot_nodes(workload, (), print, console=False) as booted:
            eventually(lambda: (s := booted.read_status("vapp1")) and all(one.manager for one in s.nodes))
            yield booted


def run(nodes: LabNodes, command: str) -> str:
    shared = nodes.lab.place.directory.with_name("shared")
    result = nodes.run_command(
        "vapp1", "sh", "-c", f"PATH={shared}:$PATH standfast {command} </dev/null 2>&1"
    )
    assert result.returncode == 0, result
    return result.stdout


def test_node_in_standby_warns_of_fencing_and_can_be_stopped(nodes: LabNodes) -> None:
    boot_id = nodes.read_boot_id("vapp2")
    run(nodes, "node standby vapp1 --yes")
    run(nodes, "cluster stop --yes")
    run(nodes, "cluster start --without vapp2 --yes")
    eventually(lambda: any(one.fencing and one.fencing.remedy for one in nodes.read_status("vapp1").nodes))
    assert "vapp2 is lost, and may be fenced" in run(nodes, "node unstandby vapp1 --dry-run")
    run(nodes, "cluster stop --yes")
    assert (nodes.read_status("vapp1"), nodes.read_boot_id("vapp2")) == (None, boot_id)


def test_start_without_the_peer_ends_an_interrupted_full_stop(nodes: LabNodes) -> None:
    boot_id = nodes.read_boot_id("vapp2")
    run(nodes, "cluster stop --yes")
    history = nodes.lab.place.get_machine_root("vapp1") / "var/lib/standfast/race.json"
    history.write_bytes(encode_with_checksum(RaceHistory(is_stopping=True)))
    nodes.lab.cut("vapp1", "vapp2")  # a machine that answers would not be fenced
    assert "Cancelling the stop" in run(nodes, "cluster start --without vapp2 --yes")
    eventually(lambda: nodes.read_boot_id("vapp2") != boot_id)
