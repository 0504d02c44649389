"""The decisions of a takeover and a revert, for a primary database that a virtual IP follows."""

import pytest
from msgspec.structs import replace

from standfast.conf.load import load_cluster
from standfast.pacemaker import handover
from standfast.pacemaker.parse import parse_cib
from standfast.pacemaker.translate import translate
from standfast.wire.attributes import AttributeKind, NodeAttribute
from standfast.wire.control.maintenance import Difference, DifferenceKind, MaintenancePlan
from standfast.wire.control.protocol import NodeStatus, ServiceStatus, Status
from standfast.wire.steps.takeover_steps import Journal, Place, PlannedOperation, Stage

DURABLE = AttributeKind.DURABLE
CIB = """<cib validate-with="pacemaker-3.9" have-quorum="1"><configuration><crm_config/>
<nodes>
  <node id="1" uname="a">
    <instance_attributes id="a"><nvpair id="a1" name="master-db" value="10"/></instance_attributes></node>
  <node id="2" uname="b">
    <instance_attributes id="b"><nvpair id="b1" name="master-db" value="1001"/></instance_attributes></node>
</nodes>
<resources>
  <primitive id="bmc" class="stonith" type="fence_ipmilan"/>
  <clone id="db-clone"><meta_attributes id="m"><nvpair id="m1" name="promotable" value="true"/></meta_attributes>
    <primitive id="db" class="ocf" provider="pacemaker" type="Stateful"/></clone>
  <group id="site"><primitive id="ip" class="ocf" provider="heartbeat" type="Dummy"/>
    <primitive id="web" class="systemd" type="nginx"/></group>
</resources>
<constraints><rsc_colocation id="c" rsc="site" with-rsc="db-clone" with-rsc-role="Promoted" score="INFINITY"/></constraints>
</configuration><status>
<node_state id="1" uname="a" in_ccm="true" crmd="online" join="member" expected="member">
  <transient_attributes id="1"><instance_attributes id="s1"><nvpair id="s11" name="pingd" value="2"/>
    <nvpair id="s12" name="#feature-set" value="3.16.1"/><nvpair id="s13" name="fail-count-db#start_0" value="0"/>
  </instance_attributes></transient_attributes>
  <lrm id="1"><lrm_resources>{a}</lrm_resources></lrm></node_state>
<node_state id="2" uname="b" in_ccm="true" crmd="online" join="member" expected="member">
  <lrm id="2"><lrm_resources>{b}</lrm_resources></lrm></node_state>
</status></cib>"""
PLACES = (
    Place("service:db-clone", "a"),
    Place("service:db-clone", "b"),
    Place("service:db-clone", "b", is_primary=True),
    Place("service:site", "b"),
)


def render_history(actions: str) -> str:
    """Render words such as db:promote, or db:start:1 for a failure."""
    return "".join(
        f'<lrm_resource id="{name}"><lrm_rsc_op id="{name}_last_0" operation="{action}" interval="0" call-id="1" '
        f'rc-code="{code[0] if code else 0}" op-status="0" transition-key="1:0:0:x"/></lrm_resource>'
        for name, action, *code in (word.split(":") for word in actions.split())
    )


def load(a="db:start", b="db:promote ip:start web:start", edit=("", "")):
    cib = parse_cib("cib", CIB.replace(*edit).format(a=render_history(a), b=render_history(b)).encode())
    translation = translate(cib)
    return cib, translation, load_cluster("cluster.conf", translation.text.encode())


def list_problems(**changes) -> str:
    cib, translation, _ = load(**changes)
    return "\n".join(
        (*handover.list_cluster_problems(cib), *handover.list_takeover_problems(cib, translation))
    )


def build_status(*, site="started", frozen=False, drained=False, attributes=()) -> Status:
    nodes = tuple(
        NodeStatus(
            name=name,
            nodeid=n,
            online=True,
            local=False,
            estranged=False,
            manager=True,
            drained=drained and n == 1,
        )
        for n, name in enumerate("ab", 1)
    )
    row = ServiceStatus(
        name="service:site",
        state=site,
        owner=None,
        last_owner=None,
        restarts=0,
        transition_s=0,
        frozen=frozen,
    )
    return Status(
        cluster="c", cluster_id=1, config_version=1, view_id=1, quorate=True, synced=True, local=1,
        nodes=nodes, services=(row,), attributes=attributes,
    )  # fmt: skip


def test_settled_cluster_hands_over_places_and_attributes() -> None:
    cib, translation, _ = load()
    state = handover.build_takeover_handover(cib, translation)
    assert list_problems() == ""
    assert state.places == PLACES
    assert set(state.attributes) == {
        NodeAttribute("a", "master-db", "10", DURABLE),
        NodeAttribute("b", "master-db", "1001", DURABLE),
        NodeAttribute("a", "pingd", "2"),
    }
    assert handover.list_systemd_units(cib) == ("nginx.service",)


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"a": "db:start:1"}, "start of db has failed on a"),
        (
            {"edit": ('uname="a" in_ccm="true" crmd="online"', 'uname="a" in_ccm="false" crmd="offline"')},
            "a is offline",
        ),
        ({"b": "db:promote ip:start"}, "site runs on b without web"),
        ({"a": ""}, "would run db on a, b instead of b"),
        ({"a": "db:start ip:start web:start", "b": "db:promote"}, "would run web on b instead of a"),
        ({"edit": ('value="1001"', 'value="-1"')}, "would promote db on a instead of b"),
        ({"edit": ('name="master-db" value="10"', 'name="maintenance" value="on"')}, "a is in maintenance"),
        (
            {"edit": ('<nvpair id="m1"', '<nvpair id="m2" name="is-managed" value="false"/><nvpair id="m1"')},
            "unmanaged",
        ),
    ],
)
def test_unsettled_cluster_is_refused(changes, problem) -> None:
    assert problem in list_problems(**changes)


def test_rebooted_node_keeps_only_durable_attributes() -> None:
    state = replace(handover.build_takeover_handover(*load()[:2]), boot_ids={"a": "1", "b": "1"})
    assert handover.drop_stale_attributes(state, {"a": "1", "b": "2"}) == state
    kept = handover.drop_stale_attributes(state, {"a": "2", "b": "1"}).attributes
    assert [one.name for one in kept] == ["master-db", "master-db"]


def test_probes_must_find_the_same_places_and_roles() -> None:
    def compare(primary: str, *more: Difference, actions=()) -> list[str]:
        found = {
            "copy:db-clone@a": "a",
            "copy:db-clone@b": "b",
            "primary:db-clone": primary,
            "service:site": "b",
        }
        differences = [Difference(DifferenceKind.STARTED, name, "", node) for name, node in found.items()]
        return handover.compare_probes(
            PLACES, MaintenancePlan(differences=(*differences, *more), actions=actions)
        )

    assert compare("b") == []
    assert compare("a") == [
        "the primary of service:db-clone on b was not found",
        "the primary of service:db-clone on a was not expected",
    ]
    assert compare("b", Difference(DifferenceKind.PARTIAL, "service:site", "runs partly")) == [
        "service:site runs partly"
    ]
    assert compare("b", actions=("stop service:site on b",)) == ["Standfast would stop service:site on b"]


def test_revert_carries_the_current_state() -> None:
    cib, translation, cluster = load()
    state = handover.build_takeover_handover(cib, translation)
    journal = Journal(stage=Stage.TAKEN_OVER, nodes=("a", "b"), services=translation.services, handover=state)
    score = NodeAttribute("a", "master-db", "1001", DURABLE)
    ignored = (
        NodeAttribute("a", "#ban:site", "0", DURABLE),
        NodeAttribute("a", "rack", "1", AttributeKind.STATIC),
    )
    status = build_status(site="disabled", drained=True, attributes=(score, *ignored))
    back = handover.build_revert_handover(journal, cluster, status)
    assert back.attributes == (
        score,
        NodeAttribute("b", "master-db", None, DURABLE),
        NodeAttribute("a", "standby", "on", DURABLE),
    )
    assert back.target_roles == {"site": "Stopped"}


def test_revert_refuses_what_pacemaker_does_not_know() -> None:
    cluster, changed = load()[2], load(edit=("nginx", "apache2"))[2]
    assert not list(handover.list_revert_problems(cluster, cluster, build_status()))
    first, second = handover.list_revert_problems(cluster, changed, build_status(frozen=True))
    assert "resources of service:site differ" in first
    assert "(web)" in first
    assert "service:site is frozen" in second


def test_revert_accepts_changed_intervals() -> None:
    monitor = 'type="Dummy"><operations><op id="o" name="monitor" interval="7s"/></operations></primitive>'
    cluster, changed = load()[2], load(edit=('type="Dummy"/>', monitor))[2]
    assert cluster.rm != changed.rm
    assert not list(handover.list_revert_problems(cluster, changed, build_status()))


@pytest.mark.parametrize(
    ("history", "plan"),
    [
        ("ip:start web:start", ("stop web b",)),
        ("ip:start web:start", ("stop web b", "start web b")),
        ("ip:monitor:1 web:start", ("stop web b", "start web a")),
    ],
)
def test_stops_and_recoveries_are_not_pinned(history, plan) -> None:
    planned = [PlannedOperation(*words.split()) for words in plan]
    assert handover.choose_pins(load(b=history)[0], planned) == {}


def test_only_groups_and_primitives_are_pinned() -> None:
    cib = load()[0]
    planned = [
        PlannedOperation(*words.split())
        for words in ("stop web b", "start web a", "stop bmc a", "demote db b", "stop db b", "promote db a")
    ]
    assert handover.choose_pins(cib, planned) == {"site": "b"}
    assert handover.list_interruptions(cib, planned) == ["stop web on b", "demote db on b", "stop db on b"]
    assert handover.describe_pending_startup(cib, planned) == ""
    assert "probing" in handover.describe_pending_startup(cib, [PlannedOperation("probe", "db", "a")])
