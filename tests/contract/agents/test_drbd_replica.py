"""The drbd-replica agent and its fence-peer handler, with stand-ins for DRBD's tools. The tests give the orders.

tests/machines/test_drbd_replica.py runs real DRBD in a real cluster.
"""

import io
import os
import subprocess
import sys
from pathlib import Path

import pytest
from msgspec import json
from tests.contract.agents.standing import Bench

from standfast.agents.storage import drbd_replica
from standfast.cluster.replicas.promotion_rule import elect_by_comparison, elect_by_record
from standfast.cluster.replicas.replica_set import DataCopy, ReplicationRecord
from standfast.wire.replica_agent import ORDER_VARIABLE, REPORT_PREFIX, ReplicaOrder, ReplicaReport

PRIMARY = {"is_primary": True, "wait_for": ("vapp2",), "wait_count": 1, "is_relied_on": True}
ALONE = {"is_primary": True}
HALF_SYNCED = "UpToDate/UpToDate Inconsistent/UpToDate"


class Copy:
    """The copy of r0 on vapp1."""

    def __init__(self, directory: Path, release: str) -> None:
        self.bench = Bench(directory, None, "drbdadm", "drbdsetup")
        self.bench.set_state(
            {"role": "", "peer": "Secondary", "alone": False, "held": False, "release": release}
        )
        self.bench.given_s = 600
        self.environment = self.bench.environment("drbd-replica", resource="r0")

    def change(self, **state: object) -> None:
        self.bench.set_state(self.bench.state | {"calls": []} | state)

    def call(self, action: str, identity: str = "r0", **order: object) -> tuple[int, str]:
        text = json.encode(ReplicaOrder(node="vapp1", nodes=("vapp1", "vapp2"), identity=identity, **order))
        out = io.StringIO()
        status = drbd_replica.main(action, self.environment | {ORDER_VARIABLE: text.decode()}, out)
        return status, out.getvalue()

    def report(self, **order: object) -> ReplicaReport:
        status, text = self.call("replicate", **order)
        assert status == 0, text
        return json.decode(text.removeprefix(REPORT_PREFIX), type=ReplicaReport)

    def start_handler(self) -> subprocess.Popen[str]:
        is_old = self.bench.state["release"] == "8.4"
        peer = {"DRBD_PEERS": "vapp2"} if is_old else {"DRBD_PEER_NODE_ID": "1", "DRBD_NODE_ID_1": "vapp2"}
        return subprocess.Popen(
            (sys.executable, "-m", "standfast.agents.storage.drbd_fence_peer"),
            env=self.environment | peer | {"DRBD_RESOURCE": "r0"},
            stderr=subprocess.PIPE,
            text=True,
        )


def finish(handler: subprocess.Popen[str]) -> int:
    print(handler.communicate(timeout=60)[1])
    return handler.returncode


@pytest.fixture
def copy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Copy:
    copy = Copy(tmp_path, getattr(request, "param", "8.4"))
    monkeypatch.setenv("PATH", f"{copy.bench.programs}:{os.environ['PATH']}")
    assert copy.call("start") == (0, "")
    copy.change()
    return copy


both_releases = pytest.mark.parametrize("copy", ["8.4", "9"], indirect=True)


@both_releases
def test_both_roles_are_monitored(copy: Copy) -> None:
    for action, status in (("promote", 8), ("demote", 0), ("stop", 7), ("stop", 7), ("start", 0)):
        assert copy.call(action, **PRIMARY) == (0, "")
        assert copy.call("status")[0] == status
    assert copy.bench.state["calls"] == ["primary", "secondary", "down", "adjust"]
    copy.change(disks="UpToDate/UpToDate Diskless/UpToDate")
    assert copy.call("status") == (1, "drbd-replica:one: r0 is UpToDate, Diskless; see: dmesg\n")


def test_node_without_the_resource_has_nothing_to_stop(copy: Copy) -> None:
    copy.environment["OCF_RESKEY_resource"] = "r1"
    assert [copy.call(action)[0] for action in ("stop", "status", "start")] == [0, 7, 6]


@pytest.mark.parametrize(
    ("option", "value"),
    [("protocol", "A"), ("fencing", "resource-only"), ("fence-peer", "crm-fence-peer.sh")],
)
def test_unsafe_configuration_does_not_start(copy: Copy, option: str, value: str) -> None:
    copy.change(role="", options={option: value})
    status, text = copy.call("start")
    assert (status, option in text, copy.bench.state["role"]) == (6, True, "")


@pytest.mark.parametrize(
    "state",
    [
        {"disks": HALF_SYNCED},
        {"disks": "Consistent/DUnknown", "peer": ""},
        {"active": {"protocol": "A"}},
        {"active": {"auto-promote": "yes"}},
    ],
)
def test_promotion_is_refused(copy: Copy, state: dict[str, object]) -> None:
    copy.change(**state)
    status, text = copy.call("promote", **ALONE)
    assert (status, "is not promoted" in text, copy.bench.state["calls"]) == (1, True, [])


def test_promotion_waits_for_drbd_to_notice_a_dead_primary(copy: Copy) -> None:
    copy.change(peer="Primary", peer_is_dead=True)
    assert copy.call("promote", **ALONE) == (0, "")
    copy.change(role="Secondary", peer="Primary", peer_is_dead=False)
    copy.bench.given_s = 1
    copy.environment = copy.bench.environment("drbd-replica", resource="r0")
    assert (copy.call("promote", **ALONE)[0], copy.bench.state["role"]) == (1, "Secondary")


@both_releases
def test_barrier_needs_every_volume_and_protocol_c(copy: Copy) -> None:
    def assess(**state: object) -> tuple[bool, bool, int]:
        copy.change(role="Primary", **state)
        report = copy.report(**PRIMARY)
        return report.has_passed_barrier, report.has_drifted, len(report.links)

    assert assess() == (True, False, 1)
    assert assess(active={"protocol": "B"}) == (False, True, 1)
    assert assess(active={}, disks="UpToDate/UpToDate UpToDate/Inconsistent") == (False, True, 0)
    assert assess(peer="", disks="UpToDate/Outdated") == (False, True, 0)
    assert assess(disks="UpToDate/DUnknown", standalone=True) == (False, False, 0)
    assert copy.bench.state["calls"] == ["connect"]


def test_only_an_up_to_date_disk_answers_in_an_election(copy: Copy) -> None:
    record = ReplicationRecord(
        identity="r0",
        primary=DataCopy("vapp2", "x"),
        standbys=(DataCopy("vapp1", copy.report().data_id),),
        guaranteed=1,
    )

    def elect(peer: str, disks: str) -> tuple[str, int | None, tuple[str, ...]]:
        copy.change(peer=peer, disks=disks)
        report = copy.report()
        return (
            report.state,
            report.progress,
            elect_by_record(record, {"vapp1": report}, accepts_loss=False).candidates,
        )

    assert elect("", "UpToDate/DUnknown") == ("standby", None, ("vapp1",))
    assert elect("", "Consistent/DUnknown") == ("unconfirmed", None, ())
    assert elect("", "Outdated/DUnknown") == ("unconfirmed", None, ())
    assert elect("", "UpToDate/DUnknown Inconsistent/DUnknown") == ("empty", None, ())
    assert elect("Secondary", HALF_SYNCED) == ("seeding", 75, ())


def test_stale_copy_is_no_candidate_beside_one_that_wrote_alone(copy: Copy) -> None:
    copy.change(peer="")
    reports = {"stale": copy.report()}
    copy.change(alone=True)
    reports["last"] = copy.report()
    record = ReplicationRecord(identity="r0", primary=DataCopy("last", reports["last"].data_id))
    assert elect_by_record(record, reports, accepts_loss=False).candidates == ("last",)


def test_without_a_record_the_election_waits_for_the_connection(copy: Copy) -> None:
    for peer, candidates in (("", ()), ("Secondary", ("a", "b"))):
        copy.change(peer=peer)
        assert (
            elect_by_comparison("ab", dict.fromkeys("ab", copy.report(identity=""))).candidates == candidates
        )


def test_force_applies_to_the_named_data_only(copy: Copy) -> None:
    copy.change(peer="", disks="Outdated/DUnknown")
    assert copy.report(force="other").state == "unconfirmed"
    assert copy.call("promote", **ALONE)[0] == 1
    assert copy.report(force=copy.report().data_id).state == "standby"
    assert copy.call("promote", **ALONE)[0] == 0
    assert copy.bench.state["calls"] == ["primary --force"]


@pytest.mark.parametrize("state", [{"role": "", "metadata": "none"}, {"peer": "", "standalone": True}])
def test_only_a_reseed_replaces_data(copy: Copy, state: dict[str, object]) -> None:
    copy.change(**state)
    assert copy.call("start")[0] == copy.call("status")[0] == 0
    copy.change()
    old = copy.report(source="vapp2", may_rebuild=True, discard="other")
    assert ("reseed" in old.problem, copy.bench.state["calls"]) == (True, [])
    copy.change(peer="Primary")
    for _ in range(2):
        new = copy.report(source="vapp2", may_rebuild=True, discard=old.data_id)
    assert (new.state, new.data_id == old.data_id) == ("seeding", False)
    assert copy.bench.state["calls"] == ["down", "create-md --force", "adjust"]


def test_reseed_is_canceled_unless_the_new_disk_is_known_to_be_empty(copy: Copy, tmp_path: Path) -> None:
    copy.change(role="", metadata="none", backing=str(tmp_path / "missing"))
    assert copy.call("start")[0] == 0
    order = {"source": "vapp2", "may_rebuild": True, "discard": copy.report().data_id}
    report = copy.report(**order)
    assert (report.state, "missing does not exist" in report.problem) == ("empty", True)
    assert report.data_id != order["discard"]
    assert "create-md --force" not in copy.bench.state["calls"]


def test_data_id_survives_a_restart_but_not_new_metadata(copy: Copy) -> None:
    data_id = copy.report().data_id
    for metadata in ("", "new"):
        copy.change(metadata=metadata)
        assert copy.call("stop")[0] == copy.call("start")[0] == 0
        assert (copy.report().data_id == data_id) == (not metadata)


@both_releases
def test_handler_waits_until_the_record_says_that_the_primary_is_alone(copy: Copy) -> None:
    copy.change(role="Primary", peer="")
    copy.report(**PRIMARY | {"is_relied_on": False})  # a barrier may be on its way
    handler = copy.start_handler()
    assert "is suspended until" in handler.stderr.readline()
    with pytest.raises(subprocess.TimeoutExpired):
        handler.wait(0.5)
    copy.report(**ALONE)
    assert finish(handler) == 4


@both_releases
def test_agent_resumes_io_after_a_failed_handler_once_the_primary_is_alone(copy: Copy) -> None:
    copy.change(role="Primary", peer="")
    for order in (PRIMARY, PRIMARY, ALONE, PRIMARY | {"is_relied_on": False}, ALONE):
        assert "writes are suspended" in copy.report(**order).problem
    assert copy.report(**ALONE).problem == "not connected to its peer"
    assert copy.report(**PRIMARY).has_drifted  # although the peer's disk state is still unknown
    assert copy.bench.state["calls"] == ["resume-io"]


@both_releases
def test_agent_does_not_end_other_suspensions(copy: Copy) -> None:
    copy.change(role="Primary", peer="")
    copy.report(**ALONE)
    for state in (
        {"suspended": ["user", "fencing"]},
        {"suspended": ["fencing", "quorum"]},
        {"suspended": ["fencing"], "disks": "UpToDate/DUnknown Diskless/DUnknown"},
    ):
        copy.change(**state)
        assert (copy.report(**ALONE).state, copy.bench.state["calls"]) == ("primary", [])


def test_handler_refuses_a_secondary_that_the_cluster_is_not_promoting(copy: Copy) -> None:
    assert copy.call("promote", **ALONE)[0] == 0
    copy.change(role="Secondary", peer="")
    assert finish(copy.start_handler()) == 1
