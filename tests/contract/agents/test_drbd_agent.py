"""drbd on a node of a real cluster, which knows whether the other machine is up; no kernel here has DRBD itself."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.fork_server import fork_server
from tests.contract.agents.standing import Bench
from tests.processes.daemon.rig import Rig, rig
from tests.support.waiting import eventually

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give an agent a view of its own")

R0 = {"resource": "r0"}


@pytest.fixture(name="cluster", scope="module")
def _cluster() -> Iterator[Rig]:
    with rig("vapp1", "vapp2") as cluster:
        cluster.start(cluster.conf())
        yield cluster


@pytest.fixture(name="bench", scope="module")
def _bench(cluster: Rig) -> Iterator[Bench]:
    with fork_server() as server:
        bench = Bench(cluster.nodes[0].root, server, "drbdadm", "drbdsetup")
        (bench.programs / "clustat").symlink_to(Path(sys.executable).with_name("clustat"))
        yield bench


@pytest.fixture(name="release", params=["8.4", "9"])
def _release(request: pytest.FixtureRequest) -> str:
    return str(request.param)


def drbd(release: str, role: str = "Secondary", peer: str = "Secondary", **more: object) -> dict[str, object]:
    """What DRBD knows of r0."""
    return {"role": role, "peer": peer, "alone": False, "held": False, "release": release, **more}


def in_a_hurry(bench: Bench, operation: str) -> tuple[int | None, str]:
    """Run an operation that has little time to wait for something."""
    usual_s, bench.given_s = bench.given_s, 2
    try:
        return bench.agent("drbd", operation, **R0)
    finally:
        bench.given_s = usual_s


def test_node_is_primary_from_the_start_to_the_stop(bench: Bench, release: str) -> None:
    bench.set_state(drbd(release))
    assert bench.agent("drbd", "status", 10, **R0)[0] == 7
    assert bench.agent("drbd", "start", **R0) == (0, "r0 is primary here\n")
    assert bench.agent("drbd", "start", **R0) == (0, "")
    assert bench.agent("drbd", "status", 10, **R0) == (0, "")
    assert bench.agent("drbd", "stop", **R0) == (0, "")
    assert bench.agent("drbd", "stop", **R0) == (0, "")
    assert bench.state["role"] == "Secondary"


def test_device_that_is_in_use_stays_here(bench: Bench, release: str) -> None:
    bench.set_state(drbd(release, "Primary", held=True))
    status, text = in_a_hurry(bench, "stop")
    assert (status, "Device is held open by someone" in text) == (150, True)


@pytest.mark.parametrize(
    ("peer", "why"),
    [
        ("Primary", "is primary on another node"),
        ("", "not connected to vapp2, which is up and may have newer data"),
    ],
)
def test_node_does_not_write_beside_another_nor_on_old_data(
    bench: Bench, release: str, peer: str, why: str
) -> None:
    bench.set_state(drbd(release, peer=peer))
    status, text = in_a_hurry(bench, "start")
    assert (status, why in text, bench.state["role"]) == (1, True, "Secondary")


def test_node_that_was_the_last_to_write_continues_alone(bench: Bench, release: str) -> None:
    bench.set_state(drbd(release, "Primary", peer="", alone=True))
    assert bench.agent("drbd", "stop", **R0) == (0, "")
    assert bench.agent("drbd", "start", **R0) == (0, "r0 is primary here\n")


def test_node_whose_data_somebody_has_changed_since_its_stop_leaves_the_choice_to_a_person(
    bench: Bench, release: str
) -> None:
    """By hand, each of two nodes can be made primary without the other."""
    bench.set_state(drbd(release, "Primary"))
    assert bench.agent("drbd", "stop", **R0) == (0, "")
    bench.set_state(drbd(release, peer="", alone=True))
    status, text = in_a_hurry(bench, "start")
    assert (status, "may have newer data" in text, bench.state["role"]) == (1, True, "Secondary")


def test_node_that_was_away_since_it_wrote_alone_leaves_the_choice_to_a_person(
    cluster: Rig, bench: Bench, release: str
) -> None:
    """Meanwhile the other one may have written alone, too: DRBD calls that a split brain, and knows it of both."""
    bench.set_state(drbd(release, "Primary", peer="", alone=True))
    assert bench.agent("drbd", "stop", **R0) == (0, "")
    node = cluster.nodes[0]
    node.end()
    node.start()
    cluster.wait_online(node)
    status, text = in_a_hurry(bench, "start")
    assert (status, "may have newer data" in text, bench.state["role"]) == (1, True, "Secondary")


@pytest.mark.parametrize(("peer", "role"), [("", "Secondary"), ("Secondary", "Primary")])
def test_without_a_daemon_only_a_node_that_hears_the_other_writes(
    tmp_path: Path, release: str, peer: str, role: str
) -> None:
    with fork_server() as server:
        alone = Bench(tmp_path, server, "drbdadm", "drbdsetup")
        alone.set_state(drbd(release, "Primary", peer="", alone=True))
        assert alone.agent("drbd", "stop", **R0) == (0, "")
        alone.set_state(drbd(release, peer=peer, alone=True))
        # Only a refusal waits for its deadline. A promotion can take longer than that on a busy machine.
        status, text = alone.agent("drbd", "start", **R0) if peer else in_a_hurry(alone, "start")
    assert (status == 0, "without the daemon it is unknown" in text) == (
        role == "Primary",
        role == "Secondary",
    )
    assert alone.state["role"] == role


def test_resource_that_is_not_up_is_nowhere(bench: Bench, release: str) -> None:
    bench.set_state(drbd(release, role=""))
    assert bench.agent("drbd", "stop", **R0) == (0, "")
    assert bench.agent("drbd", "status", **R0)[0] == 7
    status, text = bench.agent("drbd", "start", **R0)
    assert (status, "drbdadm up r0" in text) == (1, True)
    assert bench.agent("drbd", "start", resource="r1")[0] == 6


@pytest.mark.parametrize("host", ['name="storage2" 192.0.2.2', 'floating="1" 192.0.2.2'])
def test_peer_that_matches_no_node_counts_as_possibly_up(bench: Bench, host: str) -> None:
    bench.set_state(drbd("8.4", peer="", host=host))
    status, text = in_a_hurry(bench, "start")
    assert (status, "not connected to vapp2" in text, bench.state["role"]) == (1, True, "Secondary")


@pytest.mark.parametrize(
    ("disks", "check", "said", "spare"),
    [
        ("UpToDate/UpToDate", 0, "", 0),
        ("UpToDate/Inconsistent", 0, "warning: drbd:one: no connected peer has an up-to-date copy", 1),
        ("Inconsistent/UpToDate", 0, "warning: drbd:one: r0 is Inconsistent/UpToDate and depends", 0),
        ("Inconsistent/DUnknown", 1, "drbd:one: r0 has no access to up-to-date data", 0),
    ],
)
def test_disk_state_of_each_volume_is_read(
    bench: Bench, release: str, *, disks: str, check: int, said: str, spare: int
) -> None:
    bench.set_state(drbd(release, "Primary", disks=f"UpToDate/UpToDate {disks}"))
    status, text = bench.agent("drbd", "status", **R0)
    assert (status, text.startswith(said), bool(text)) == (check, True, bool(said))
    bench.set_state({**bench.state, "role": "Secondary"})
    assert bench.agent("drbd", "can-spare", **R0)[0] == spare


def test_node_without_the_resource_can_be_spared(bench: Bench) -> None:
    assert bench.agent("drbd", "can-spare", resource="r1") == (0, "")


def run_handler(bench: Bench, host: str, *arguments: str) -> tuple[int, str]:
    """Run the fence-peer handler with the environment that the stand-in's DRBD release gives it."""
    is_old = bench.state["release"] == "8.4"
    peer = {"DRBD_PEERS": host} if is_old else {"DRBD_PEER_NODE_ID": "1", "DRBD_NODE_ID_1": host}
    done = subprocess.run(
        (sys.executable, "-m", "standfast.agents.storage.drbd_fence_peer", *arguments),
        env={**bench.environment("drbd"), "DRBD_RESOURCE": "r0", **peer},
        capture_output=True,
        check=False,
        text=True,
        timeout=60,
    )
    return done.returncode, done.stderr


@pytest.mark.parametrize(
    ("state", "host", "why"),
    [
        (drbd("8.4", peer=""), "vapp2", "vapp2 is online and may be primary"),
        (drbd("9", peer="", disks="Consistent/DUnknown"), "vapp2", "may have newer data"),
        (drbd("8.4", "Primary", peer="", disks="Inconsistent/DUnknown"), "vapp2", "may have newer data"),
        (drbd("9", "Primary"), "vapp2", "is connected again"),
        (drbd("9", "Primary", peer=""), "storage2", "Add storage2=NODE"),
        (drbd("8.4", "Primary", peer=""), "", "names no DRBD resource and peer"),
    ],
)
def test_handler_refuses_to_fence(
    cluster: Rig, bench: Bench, state: dict[str, object], host: str, why: str
) -> None:
    bench.set_state(state)
    status, text = run_handler(bench, host)
    assert (status, why in text) == (1, True), text
    assert cluster.nodes[1].daemon is not None


def test_handler_fences_the_peer_of_a_primary_once(cluster: Rig, bench: Bench) -> None:
    here, other = cluster.nodes
    bench.set_state(drbd("9", "Primary", peer=""))
    assert run_handler(bench, "storage2", "storage2")[0] == 2
    assert run_handler(bench, "storage2", "storage2=vapp2")[0] == 7
    assert other.daemon is None
    eventually(lambda: (seen := here.sees(other.name)) and not (seen.online or seen.victim))
    bench.set_state(drbd("8.4", peer=""))
    assert run_handler(bench, "vapp2.example")[0] == 7
    assert [line.event for line in here.history()].count("fence.by-hand") == 1


def test_node_continues_alone_when_the_other_is_fenced(cluster: Rig, bench: Bench, release: str) -> None:
    other = cluster.nodes[1]
    other.power_off()
    eventually(lambda: (seen := cluster.nodes[0].sees(other.name)) and not (seen.online or seen.victim))
    bench.set_state(drbd(release, peer="", host='name="storage2" 192.0.2.2'))
    assert bench.agent("drbd", "start", **R0)[0] == 0
