"""A renamed service or clone keeps the decisions about it."""

import pytest

from standfast.cluster.attributes.values import list_attributes
from standfast.cluster.config.renames import find_renames
from standfast.cluster.forecast.config_plan import build_config_plan
from standfast.cluster.forecast.request_forecast import forecast_request
from standfast.cluster.participant_events import AttributeSubmitted, RequestSubmitted
from standfast.cluster.state import ConfigRequest, HaltRequest
from standfast.cluster.tests.constrained_cluster import EMPTY_NODES, ConstrainedCluster, load_config
from standfast.wire.bans import Ban, build_ban_write, list_bans
from standfast.wire.steps.replacements import Replacement, ReplacementKind, build_journal_write


def service(name, *addresses, settings=""):
    resources = "".join(f'<ip address="10.0.0.{n}"/>' for n in addresses or (1,))
    return f'<service name="{name}" {settings}>{resources}</service>'


def clone(name):
    return f'<clone><service name="{name}"><script name="s" file="/bin/s"/></service></clone>'


def configure(*services):
    return load_config("".join(services), EMPTY_NODES, 2).cluster


def list_running(cluster):
    return sorted(name for machine in cluster.world.machines.values() for name in machine.truth)


def cold_start(cluster):
    cluster.tell("slowly", "dies 1", "dies 2", "dies 3", "boots 1", "boots 2", "boots 3", "settle")
    cluster.world.slowly = False


@pytest.mark.parametrize(
    ("old", "new", "pairs"),
    [
        ([service("a", 1), service("b", 2)], [service("c", 2), service("d", 1)], ["ad", "bc"]),
        ([service("a", 1)], [service("b", 1, 2)], ["ab"]),
        ([service("a", 1)], [service("b", 2)], []),
        ([service("a", 1, 2)], [service("b", 1), service("c", 2)], []),
        ([service("a", 1), service("b", 2)], [service("c", 1, 2)], []),
        (['<vm name="a"/>'], ['<vm name="b"/>'], []),
    ],
    ids=["two", "extended", "replaced", "split", "merged", "guest"],
)
def test_only_an_unambiguous_match_is_a_rename(old, new, pairs):
    renames = find_renames(configure(*old), configure(*new))
    assert sorted(source[-1] + target[-1] for source, target in renames.items()) == pairs


@pytest.mark.parametrize(("how", "after_cold_start"), [("permanent", []), ("temporary", ["service:new"])])
def test_disable_keeps_its_lifetime(how, after_cold_start):
    cluster = ConstrainedCluster(service("old"))
    cluster.tell(f"ask -d service:old by=1 how={how}")
    cluster.update(service("new"))
    assert list_running(cluster) == []
    cold_start(cluster)
    assert list_running(cluster) == after_cold_start


def test_disable_that_is_still_stopping_the_service_is_kept():
    cluster = ConstrainedCluster(service("old"))
    cluster.tell("agents by hand", "ask -d service:old by=1")
    cluster.world.agents.by_hand = False
    cluster.update(service("new"))
    assert "starts" not in cluster.tell("ended 1 service:old ok")
    assert cluster.state.service("service:new").state == "disabled"


@pytest.mark.parametrize(("address", "renamed_to", "needs"), [(1, "service:new", 0), (2, "", 1)])
def test_plan_distinguishes_a_rename_from_a_replacement(address, renamed_to, needs):
    state = ConstrainedCluster(service("old", 1)).state
    request = ConfigRequest(id="plan", asked_by=1, document="", cluster=configure(service("new", address)))
    plan = build_config_plan(state, forecast_request(state, request, {}, {}), version=2)
    assert [one.renamed_to for one in plan.services if one.what == "stop"] == [renamed_to]
    assert len(plan.needs) == needs


@pytest.mark.parametrize(("services", "names"), [(clone("new"), ["service:new"]), (service("other"), [])])
def test_journal_of_a_restore_follows_a_rename_and_ends_with_its_clone(services, names):
    journal = Replacement(
        kind=ReplacementKind.RESTORE, node="a", token="", term=1, timeline=2, old_identity=""
    )
    cluster = ConstrainedCluster(clone("old"))
    cluster.world.feed(
        cluster.world.machines[1], AttributeSubmitted(build_journal_write("service:old", journal))
    )
    cluster.tell("settle")
    cluster.update(services)
    assert list(list_attributes(cluster.state)) == [build_journal_write(name, journal) for name in names]


def test_clone_keeps_the_decisions_about_its_copies():
    cluster = ConstrainedCluster(clone("old"))
    cluster.world.feed(
        cluster.world.machines[1], AttributeSubmitted(build_ban_write(Ban("service:old", "node1")))
    )
    cluster.tell("settle", "ask -d copy:old@node2 by=1 how=permanent")
    cluster.update(clone("new"))
    assert list_running(cluster) == ["copy:new@node3"]
    assert list_bans(list_attributes(cluster.state)) == [Ban("service:new", "node1")]


@pytest.mark.parametrize("name", ["old", "new"])
@pytest.mark.parametrize("define", [service, clone])
def test_freeze_holds_until_either_name_is_unfrozen(define, name):
    cluster = ConstrainedCluster(define("old"))
    before = list_running(cluster)
    cluster.tell("ask -Z service:old by=1 how=permanent")
    cluster.update(define("new"))
    assert list_running(cluster) == before
    assert all(record.frozen for record in cluster.state.services)
    cluster.tell(f"ask -U service:{name} by=1")
    assert list_running(cluster) == [one.replace("old", "new") for one in before]


def test_block_is_kept():
    cluster = ConstrainedCluster(service("old", settings='on_fail="block"'))
    cluster.tell("ask -r service:old by=1 on=3", "check service:old failed", "dies 3")
    cluster.update(service("new", settings='on_fail="block"'))
    assert list_running(cluster) == []
    cluster.tell("ask -d service:new by=1", "ask -e service:new by=1")
    assert list_running(cluster) == ["service:new"]


def test_rename_during_a_full_stop_keeps_a_disable():
    cluster, config = ConstrainedCluster(service("old")), configure(service("new"))
    cluster.tell("ask -d service:old by=1 how=permanent")
    cluster.world.open_requests["halt"] = 1
    request = HaltRequest(id="halt", asked_by=1, document="version 2", cluster=config)
    cluster.world.feed(cluster.world.machines[1], RequestSubmitted(request))
    cluster.tell("settle")
    for machine in cluster.world.machines.values():
        machine.disk = config
    cold_start(cluster)
    assert cluster.state.service("service:new").state == "disabled"


def test_no_disk_gets_the_new_name_before_its_decisions():
    cluster = ConstrainedCluster(service("old"))
    cluster.tell("ask -d service:old by=1 how=permanent")
    for machine in cluster.world.machines.values():
        machine.store_error = None
    cluster.update(service("new"))
    cold_start(cluster)
    assert list_running(cluster) == []


@pytest.mark.parametrize(
    ("new", "line", "started"),
    [
        ([service("a", 1, 2)], "service:old is renamed to service:a, which stays disabled", 0),
        (
            [service("a", 1), service("b", 2)],
            "service:old is disabled; if a new service replaces it, that",
            2,
        ),
    ],
)
def test_plan_says_what_becomes_of_the_decisions(new, line, started):
    cluster = ConstrainedCluster(service("old", 1, 2))
    cluster.tell("ask -d service:old by=1 how=permanent")
    request = ConfigRequest(id="plan", asked_by=1, document="", cluster=configure(*new))
    plan = build_config_plan(cluster.state, forecast_request(cluster.state, request, {}, {}), version=2)
    assert [one.describe()[: len(line)] for one in plan.decisions] == [line]
    assert len(plan.services) == started
