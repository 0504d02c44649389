"""Which service waits for which after a configuration change, and after an inventory."""

import pytest
from msgspec.structs import replace

from standfast.conf.model import ResourceElement
from standfast.conf.resource_identity import identify_resource
from standfast.services.state.handover import Handovers, mark_config_handovers, mark_joining_node_handovers
from standfast.services.state.record import Flag, ServiceRecord, ServiceState


def resource(kind, **attributes):
    return ResourceElement(type=kind, attributes=tuple(attributes.items()))


def script(name, **more):
    return resource("script", **{"name": name, "file": f"/{name}", **more})


def define(**services):
    return {
        name: ResourceElement(type="service", children=tuple(inside)) for name, inside in services.items()
    }


def run_all(names, frozen=""):
    started = ServiceRecord(
        name="", state=ServiceState.STARTED, owner=1, may_run_on=(1,), definition=1, running_definition=1
    )
    return [replace(started, name=name, flags=int(Flag.FROZEN) * (name == frozen)) for name in names]


def change(*versions, frozen=""):
    records = run_all(versions[0], frozen)
    for number in range(1, len(versions)):
        before, after = versions[number - 1], versions[number]
        new = [r if before[r.name] == after[r.name] else replace(r, definition=number + 1) for r in records]
        records = mark_config_handovers(records, new, before, after, number + 1)
    return records


def list_waits(records):
    handovers = Handovers(records)
    return {(record.name, holder.name) for record in records for holder in handovers.find_holders(record)}


@pytest.mark.parametrize(
    ("one", "other", "is_same"),
    [
        (script("a", file="/etc//init.d/./db"), script("b", file="/etc/init.d/db"), True),
        (resource("systemd", name="a", unit="db"), resource("systemd", name="b", unit="db.service"), True),
        (
            resource("ip", address="10.0.0.1/24"),
            resource("ocf.heartbeat.IPaddr2", name="v", ip="10.0.0.1"),
            True,
        ),
        (resource("fs", name="a", mountpoint="/d/"), resource("clusterfs", name="b", mountpoint="/d"), True),
        (
            resource("process", name="a", command="db  -x"),
            resource("process", name="b", command="db -x"),
            True,
        ),
        (
            resource("lvm", name="a", vg_name="v", lv_name="1"),
            resource("lvm", name="b", vg_name="v", lv_name="2"),
            False,
        ),
        (resource("route", name="a", device="eth0"), resource("route", name="b", device="eth0"), False),
    ],
)
def test_resource_identity(one, other, is_same):
    first, second = (set(identify_resource(each.type, each.attributes)) for each in (one, other))
    assert bool(first & second) == is_same


def test_unrecognisable_replacement_waits_even_in_a_later_update():
    unit = resource("systemd", name="postgres", unit="postgresql")
    records = change(define(a=[script("db")], b=[]), define(a=[], b=[]), define(a=[], b=[unit]))
    assert list_waits(records) == {("b", "a")}


def test_resource_added_before_a_removal_does_not_wait_for_it():
    db, web = script("db"), script("web")
    assert not list_waits(change(define(a=[db], b=[]), define(a=[db], b=[web]), define(a=[], b=[web])))


def test_changes_in_place_wait_only_for_the_same_resource():
    before = define(a=[script("x")], b=[script("y")], c=[script("z")])
    after = define(a=[script("x", file="/new")], b=[script("y", file="/x")], c=[script("z", file="/other")])
    assert list_waits(change(before, after)) == {("b", "a")}


@pytest.mark.parametrize(("frozen", "expected"), [("", [True, True]), ("a", [False, False])])
def test_exchange_begins_only_if_both_can_stop(frozen, expected):
    db, web = script("db"), script("web")
    records = change(define(a=[db], b=[web]), define(a=[web], b=[db]), frozen=frozen)
    assert list(map(Handovers(records, [1]).must_release_first, records)) == expected


def test_inventory_restores_a_handover_and_spares_complete_services():
    records = [replace(r, added_in=1, running_definition=0) for r in run_all("abc")]
    found = {
        name: [identify_resource("script", script(one).attributes)]
        for name, one in (("a", "db"), ("c", "mail"))
    }
    definitions = define(a=[], b=[script("replacement")], c=[script("mail")])
    assert list_waits(mark_joining_node_handovers(records, found, definitions, 1)) == {("b", "a")}
