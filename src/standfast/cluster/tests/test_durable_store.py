"""Operators' decisions, clean leaves and configurations across restarts, cold starts, partitions and mixed releases."""

from itertools import permutations
from random import Random

import pytest

from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.state import PROTOCOL_VERSION
from standfast.cluster.store.durable_store import (
    RecordVersion,
    StoredRecord,
    expire_records,
    get_record,
    merge_stores,
    put_record,
)
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.story_world import state_of
from standfast.wire.control.protocol import PERMANENT, UNTIL_FULL_STOP
from standfast.wire.protocol_versions import PROTOCOL_VERSION_MIN

TWO, THREE = ("nodes 1 2", "two_node"), "nodes 1 2 3"


class Cluster:
    """A running cluster with the service web on node 1."""

    def __init__(self, *setting):
        self.story = ClusterStory()
        self.machines = self.story.world.machines
        self.tell(*setting, "service web", "begin")

    def tell(self, *commands):
        return "\n".join(line for command in commands for line in self.story.narrator(command))

    def cold_start(self, *order):
        self.tell("slowly", *(f"dies {n}" for n, m in self.machines.items() if m.daemon))
        self.story.world.slowly = False
        return self.tell(*(f"boots {n}" for n in order or self.machines))

    def state(self, nodeid=1):
        return state_of(self.machines[nodeid])

    def status(self):
        return build_cluster_status(self.machines[1].daemon, 0, addresses={}, clients=0)

    def runs(self, name="web"):
        return any(name in machine.truth for machine in self.machines.values())


@pytest.mark.parametrize("seed", range(20))
def test_merge_is_independent_of_order_and_a_write_supersedes_what_it_has_seen(seed):
    rng, stores = Random(seed), [(), (), ()]
    for _ in range(30):
        at = rng.randrange(3)
        record = StoredRecord(
            "kind", rng.choice("abc"), permanent=rng.choice(["", "p"]), temporary=rng.choice(["", "t"])
        )
        written = put_record(stores[at], record, RecordVersion(rng.randrange(3), rng.randrange(9)))
        assert get_record(merge_stores([written, stores[at]]), "kind", record.name).value == record.value
        stores[at] = rng.choice([written, expire_records(written), merge_stores([written, stores[at - 1]])])
    (merged,) = {merge_stores(order) for order in permutations(stores)}
    assert merge_stores([merged, *stores]) == merged


@pytest.mark.parametrize(
    ("asked", "lifetime", "runs"),
    [
        (["-d web"], UNTIL_FULL_STOP, True),
        (["-d web how=permanent"], PERMANENT, False),
        (["-d web how=permanent", "-d web"], PERMANENT, False),
        (["-d web how=permanent", "-e web"], "", True),
        (["-Z web"], UNTIL_FULL_STOP, True),
        (["-Z web how=permanent"], PERMANENT, False),
        (["-Z web how=permanent", "-U web"], "", True),
    ],
)
def test_status_says_what_survives_a_cold_start(asked, lifetime, runs):
    cluster = Cluster(THREE)
    cluster.tell(*(f"ask {words} by=2" for words in asked), "drain 3 by=1", "lock by=1")
    (web,) = cluster.status().services
    assert (web.state_lifetime or web.freeze_lifetime) == lifetime
    cluster.cold_start()
    assert cluster.runs() is runs
    assert [node.drain_lifetime for node in cluster.status().nodes] == ["", "", PERMANENT]


def test_reason_survives_a_cold_start_and_ends_with_its_standby():
    cluster = Cluster(THREE)
    cluster.tell("drain 3 by=1 reason=fan", "drain 3 by=1 reason=disk", "drain 3 by=1")
    cluster.cold_start()
    assert [node.standby_reason for node in cluster.status().nodes] == ["", "", "disk"]
    assert [one.cause for one in cluster.status().problems if one.state == "in standby"] == ["disk"]
    cluster.tell("undrain 3 by=1", "drain 3 by=1")
    stored = [one.value for one in cluster.state().store if one.kind == "drain"]
    assert stored == ['{"nodeid":3,"services":[]}']  # as earlier releases compute it


def test_permanent_enable_outlasts_the_disable_of_a_shutdown_script():
    cluster = Cluster(THREE, "service db autostart=0")
    cluster.tell("ask -e db by=1 how=permanent", "ask -d db by=1")
    cluster.cold_start()
    assert cluster.runs("db")


@pytest.mark.parametrize("order", list(permutations((1, 2, 3))), ids=str)
def test_outdated_disk_does_not_bring_a_decision_back(order):
    cluster = Cluster(THREE)
    cluster.tell(
        "ask -d web by=1 how=permanent", "drain 2 by=1", "dies 1", "ask -e web by=3", "undrain 2 by=3"
    )
    cluster.cold_start(*order)
    assert (cluster.runs(), cluster.state().drained) == (True, ())


def test_reconfigure_preserves_temporary_decisions_once():
    cluster = Cluster(THREE)
    cluster.tell("ask -d web by=1", "lock by=1", "halt by=1 version=2")
    cluster.cold_start()
    assert (cluster.state().service("web").state, cluster.state().locked) == ("disabled", True)
    cluster.cold_start()
    assert cluster.runs()


def test_decision_survives_on_a_node_that_does_not_found_the_cluster():
    cluster = Cluster(THREE)
    cluster.tell("ask -d web by=1", "slowly", "dies 1", "dies 2", "daemon 3 dies")
    cluster.tell("boots 1", "boots 2", "daemon 3 starts", "settle")
    assert (cluster.state().service("web").state, cluster.runs()) == ("disabled", False)


@pytest.mark.parametrize(("off", "up"), [(1, 2), (2, 1)])
def test_decision_survives_the_merge_with_a_node_that_booted_apart(off, up):
    cluster = Cluster(*TWO)
    cluster.tell(f"dies {off}", f"ask -d web by={up}", "cut 1 2", f"boots {off}")
    assert "starts web" not in cluster.tell("heal")
    assert cluster.state().service("web").state == "disabled"


def test_disable_during_a_partition_warns_and_is_carried_out_after_the_merge():
    cluster = Cluster(*TWO, "fencing by hand")
    assert "may not hold (node1 is neither" in cluster.tell("cut 1 2", "ask -d web by=2")
    cluster.tell("heal")
    assert (cluster.state().service("web").state, cluster.runs()) == ("disabled", False)


@pytest.mark.parametrize("busy", [1, 2])
@pytest.mark.parametrize("is_fenced", [False, True])
def test_update_during_a_partition_of_two_nodes_is_kept(busy, is_fenced):
    cluster, idle = Cluster(*TWO, "fencing by hand"), 3 - busy
    cluster.tell(
        "update by=1 version=2", f"ask -r web by=1 on={busy}", "cut 1 2", f"update by={idle} version=3"
    )
    cluster.tell(*((f"dies {idle}", "heal", f"boots {idle}") if is_fenced else ("heal",)))
    assert [cluster.state(n).config.config_version for n in (1, 2)] == [3, 3]


def test_answer_waits_for_a_majority_of_disks():
    cluster = Cluster(THREE)
    cluster.machines[3].store_error = None
    assert "answers r1: 0 SUCCESS\n" in cluster.tell("drain 3 by=1") + "\n"
    cluster.machines[2].store_error = None
    assert "answers" not in cluster.tell("ask -d web by=1 how=permanent")
    assert "r2: -1 FAIL: the decision is not stored on enough nodes" in cluster.tell("time 10000")


def test_failed_write_is_reported_and_repeated():
    cluster = Cluster(*TWO)
    cluster.machines[2].store_error = "disk full"
    assert "may not hold (node2: disk full)" in cluster.tell("drain 2 by=1")
    assert "disk full" in cluster.status().worries[0]
    cluster.machines[2].store_error = ""
    cluster.tell("time 5000")
    assert cluster.status().worries == ()
    cluster.cold_start(2)
    assert cluster.state(2).drained


@pytest.mark.parametrize(
    ("story", "victims"),
    [
        (["daemon 1 dies", "daemon 1 starts"], []),
        (["daemon 1 dies", "daemon 1 starts"] * 2, []),
        (["dies 1", "boots 1"], [2]),
        (["leave 1", "daemon 1 starts"], [2]),
        (["daemon 2 starts", "slowly", "daemon 1 dies", "dies 2", "daemon 1 starts", "settle"], [2]),
        (
            [
                "slowly",
                "daemon 2 starts",
                "reads 1 1",
                "daemon 1 dies",
                "dies 2",
                "daemon 1 starts",
                "settle",
            ],
            [2],
        ),
    ],
)
def test_clean_leave_is_trusted_only_while_the_node_cannot_have_returned(story, victims):
    cluster = Cluster(*TWO)
    cluster.tell("leave 2", *story)
    assert [victim.nodeid for victim in cluster.state().fence.victims] == victims


def test_minority_does_not_vouch_for_a_clean_leave():
    cluster = Cluster(THREE)
    cluster.tell("leave 3", "daemon 1 dies", "dies 2", "boots 2", "daemon 1 starts")
    assert [victim.nodeid for victim in cluster.state().fence.victims] == [3]


@pytest.mark.parametrize("departure", ["leave 3", "dies 3"])
def test_protocol_follows_the_oldest_member_and_decisions_are_kept(departure):
    cluster, old = Cluster(THREE), PROTOCOL_VERSION_MIN
    cluster.tell("drain 2 by=1", "daemon 3 dies", f"daemon 3 starts speaks=1-{old}")
    assert cluster.state().protocol == old
    cluster.tell(departure)
    assert cluster.state().protocol == PROTOCOL_VERSION
    cluster.cold_start(1, 2)
    assert cluster.state().drained


@pytest.mark.parametrize("is_refused", [False, True])
def test_nothing_starts_from_an_outdated_file_while_a_joiner_offers_a_newer_one(is_refused):
    cluster = Cluster(*TWO, "delays join=45")
    cluster.tell("dies 2", "update by=1 version=2 drop=web")
    cluster.story.world.stages_by_hand = {2}
    cluster.cold_start(2, 1)
    assert (cluster.state().config.config_version, cluster.runs()) == (1, False)

    cluster.tell("time 31000" if is_refused else "staged 2 ok")
    assert (cluster.state().config.config_version, cluster.runs()) == (
        (1, True) if is_refused else (2, False)
    )


def test_permanent_disable_is_kept_although_its_stop_failed():
    cluster = Cluster(THREE)
    cluster.tell("stop_fails web 1", "ask -d web by=1 how=permanent")
    assert cluster.state().service("web").state == "failed"
    cluster.cold_start()
    assert get_record(cluster.state().store, "service", "web").permanent == "disabled"
    assert not cluster.runs()


def test_removing_a_service_discards_its_decisions():
    cluster = Cluster(THREE)
    cluster.tell(
        "ask -d web by=1 how=permanent", "update by=1 version=2 drop=web", "update by=1 version=3 add=web"
    )
    assert cluster.runs()
