"""From cluster.conf to what each device is told: the order, the agent's own words, whose plug it is, and its time limit."""

import pytest
from msgspec.structs import replace

from standfast.conf.messaging import Messaging, Totem
from standfast.conf.model import Cluster, ClusterNode, FenceMethod, FenceStep
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse
from standfast.fencing.arguments import (
    RUN_S_MAX,
    RUN_S_MIN,
    add_guest_search,
    compute_agent_timeout_ms,
    get_configured_action,
    translate_arguments,
)
from standfast.fencing.metadata import AgentMetadata, AgentParameter, read_agent_metadata
from standfast.fencing.method import DeviceTask, plan_method_tasks
from standfast.fencing.plug_identity import find_other_owner, get_configured_plugs
from standfast.fencing.record import AGENT_OUTPUT_CHARS_MAX, shorten_agent_output
from standfast.fencing.unverified import explain_unverified
from standfast.fencing.watchdog_wait import add_watchdog_arguments, compute_watchdog_wait_s
from standfast.ids import NodeId

XML = """<resource-agent name="fence_x" shortdesc="X"><longdesc/><parameters>
<parameter name="action" required="1"><content type="string" default="Off"/><shortdesc lang="en">Fencing
action</shortdesc></parameter>
<parameter name="plug" obsoletes="port" deprecated="1"/></parameters>
<actions><action name="on" automatic="1"/><action name="off"/></actions></resource-agent>"""


def document(text: str) -> Document:
    return parse("metadata", text.encode())


def metadata(*actions: str, default: str | None = "reboot", **content: str) -> AgentMetadata:
    parameters = (
        AgentParameter(name="action", default=default),
        *(AgentParameter(name=name, content=kind) for name, kind in content.items()),
    )
    return AgentMetadata(name="fence_x", parameters=parameters, actions=frozenset(actions))


def step(agent: str, **arguments: str) -> FenceStep:
    return FenceStep(device=agent, agent=agent, arguments=tuple(arguments.items()))


def marked(*steps: FenceStep, known: AgentMetadata) -> tuple[list[str], list[str], str]:
    method = FenceMethod(name="m", steps=steps)
    tasks = plan_method_tasks(method, {s.agent: known for s in steps if s.agent != "silent"})
    marks = [f"{m.step} {m.action}{' confirmed' if m.confirm else ''}" for m in tasks.cuts]
    return marks, [f"{m.step} {m.action}" for m in tasks.restores], tasks.objection


FULL = metadata("on", "off", "reboot", "status", port="string")


def test_metadata_is_read_as_the_agent_wrote_it() -> None:
    found = read_agent_metadata(document(XML).root)
    assert found is not None
    assert (found.default_action, sorted(found.actions)) == ("Off", ["off", "on"])
    assert found.parameters[0].shortdesc == "Fencing action"
    assert found.parameters[1] == AgentParameter(name="plug", obsoletes="port", deprecated=True)


@pytest.mark.parametrize(
    "text", ["<cluster/>", "<resource-agent/>", "<resource-agent><parameters/></resource-agent>"]
)
def test_other_documents_are_no_metadata(text: str) -> None:
    assert read_agent_metadata(document(text).root) is None


def test_agent_without_an_action_of_its_own_reboots() -> None:
    assert AgentMetadata(name="x").default_action == "reboot"


def test_reboots_of_two_supplies_become_all_off_then_all_on() -> None:
    assert marked(step("a"), step("b"), known=FULL) == (
        ["0 off confirmed", "1 off confirmed"],
        ["0 on", "1 on"],
        "",
    )


def test_four_devices_as_older_files_have_them_are_kept_in_order() -> None:
    steps = [step(agent, action=action) for action in ("off", "on") for agent in ("a", "b")]
    assert marked(*steps, known=FULL) == (["0 off confirmed", "1 off confirmed"], ["2 on", "3 on"], "")


@pytest.mark.parametrize(
    ("known", "given", "cut"),
    [
        (metadata("off", "reboot"), "reboot", "0 reboot"),
        (metadata("off", "status"), "reboot", "0 off confirmed"),
        (metadata("off", "monitor"), "reboot", "0 off"),
        (metadata("reboot", "status", "on"), "reboot", "0 reboot"),
        (metadata("disable", "status"), "disable", "0 disable confirmed"),
        (metadata("off", "monitor"), "off", "0 off"),
    ],
)
def test_agent_without_off_and_on_gets_the_whole_action(known: AgentMetadata, given: str, cut: str) -> None:
    assert marked(step("a", action=given), known=known) == ([cut], [], "")


SAN = metadata("on", "off", "status", default="off")


@pytest.mark.parametrize("action", ["reboot", "off", "cycle", "disable"])
def test_access_is_never_given_back_by_a_fencing(action: str) -> None:
    assert marked(step("a", action=action), known=SAN) == (["0 off confirmed"], [], "")
    steps = (step("a", action=action), step("a", action="on"))
    assert marked(*steps, known=SAN) == (["0 off confirmed"], [], "")
    assert marked(*steps, known=replace(FULL, automatic=True)) == (["0 off confirmed"], [], "")


def test_access_is_not_given_back_where_the_agent_did_not_answer() -> None:
    steps = tuple(
        FenceStep(device="d", agent="fence_scsi", arguments=(("action", a),)) for a in ("reboot", "on")
    )
    tasks = plan_method_tasks(FenceMethod(name="m", steps=steps), {})
    assert ([task.action for task in tasks.cuts], tasks.restores) == (["off"], ())


def with_method(default: str) -> AgentMetadata:
    method = AgentParameter(name="method", content="select", default=default)
    return replace(FULL, parameters=(*FULL.parameters, method))


def test_reboot_that_is_another_thing_than_off_and_on_is_left_to_the_agent() -> None:
    assert marked(step("a"), known=with_method("cycle")) == (["0 reboot"], [], "")
    assert marked(step("a", method="cycle"), known=with_method("onoff")) == (["0 reboot"], [], "")
    parts = (["0 off confirmed"], ["0 on"], "")
    assert marked(step("a"), known=with_method("onoff")) == parts
    assert marked(step("a", method="onoff"), known=with_method("cycle")) == parts
    assert marked(step("a", action="off"), known=with_method("cycle")) == (["0 off confirmed"], [], "")


def test_two_supplies_are_off_at_one_moment_even_where_each_could_reboot() -> None:
    both = (["0 off confirmed", "1 off confirmed"], ["0 on", "1 on"], "")
    assert marked(step("a"), step("b"), known=with_method("cycle")) == both


def test_agent_without_metadata_gets_the_configured_options() -> None:
    assert marked(step("silent"), known=FULL) == (["0 "], [], "")


@pytest.mark.parametrize(
    ("steps", "words"),
    [
        ((step("a", action="status"),), 'has action "status", which does not fence'),
        ((step("a", action="on"),), "none of its devices fences the node"),
        ((step("fence_heuristics_ping"),), "none of its devices fences the node"),
    ],
)
def test_method_that_cuts_nothing_is_refused(steps: tuple[FenceStep, ...], words: str) -> None:
    cuts, _, objection = marked(*steps, known=FULL)
    assert (cuts, words in objection) == ([], True)


def test_older_keys_are_translated_for_the_agent_and_unknown_ones_named() -> None:
    known = metadata("off", ipaddr="string", port="string", secure="boolean", **{"power-wait": "second"})
    given = (
        ("hostname", "pdu"),
        ("Blade", "3"),
        ("secure", "no"),
        ("option", "off"),
        ("nodename", "vapp1"),
        ("power_wait", "2"),
        ("wings", "2"),
    )
    found = translate_arguments(given, known)
    assert found.arguments == (("ipaddr", "pdu"), ("port", "3"), ("nodename", "vapp1"), ("power-wait", "2"))
    assert found.unknown == ("wings",)
    assert get_configured_action(given, known) == "off"


@pytest.mark.parametrize(
    ("given", "name"),
    [
        ("uuid", "port"),
        ("partition", "port"),
        ("modulename", "port"),
        ("module-name", "port"),
        ("udpport", "ipport"),
        ("telnet_port", "ipport"),
        ("timeout", "power_timeout"),
        ("user", "login"),
    ],
)
def test_older_name_goes_before_the_plain_one(given: str, name: str) -> None:
    known = metadata("off", port="string", ipport="integer", power_timeout="second", login="string")
    assert translate_arguments(((given, "7"), (name, "1")), known).arguments == ((name, "7"),)
    assert translate_arguments(((name, "1"), (given, "7")), known).arguments == ((name, "7"),)
    assert translate_arguments(((given, "7"),), metadata(**{given: "string", name: "string"})).arguments == (
        (given, "7"),
    )


@pytest.mark.parametrize(("default", "kept"), [("1", True), ("True", True), ("0", False), (None, False)])
def test_false_is_passed_where_the_agent_would_take_the_flag_for_set(
    default: str | None, *, kept: bool
) -> None:
    flag = AgentParameter(name="lanplus", content="boolean", default=default)
    found = translate_arguments((("lanplus", "0"),), replace(FULL, parameters=(flag,)))
    assert found.arguments == ((("lanplus", "0"),) if kept else ())


def test_flag_that_is_set_is_passed() -> None:
    assert translate_arguments((("secure", "1"),), metadata(secure="boolean")).arguments == (("secure", "1"),)


def test_action_is_the_agents_own_where_none_is_given() -> None:
    assert get_configured_action((), metadata(default="off")) == "off"
    assert get_configured_action((), None) == ""


@pytest.mark.parametrize(
    ("arguments", "longest_ms", "limit_s"),
    [
        ((), 0, RUN_S_MIN + 28),
        ((("delay", "10"), ("power_timeout", "60")), 0, RUN_S_MIN + 78),
        ((("delay", "soon"),), 0, RUN_S_MIN + 28),
        ((), 100_000, 300),
        ((("delay", "99999"),), 0, RUN_S_MAX),
    ],
)
def test_time_limit_follows_from_the_agents_own(
    arguments: tuple[tuple[str, str], ...], longest_ms: int, limit_s: int
) -> None:
    assert compute_agent_timeout_ms(arguments, metadata(), longest_ms) == limit_s * 1000
    assert compute_agent_timeout_ms(arguments, None, longest_ms) == limit_s * 1000


@pytest.mark.parametrize("setting", [("power_timeout", "0"), ("disable_timeout", "true")])
def test_agent_without_a_timeout_gets_the_longest_limit(setting: tuple[str, str]) -> None:
    assert compute_agent_timeout_ms((setting,), metadata(), 0) == RUN_S_MAX * 1000


@pytest.mark.parametrize(
    ("arguments", "searches"),
    [
        ((("nodename", "vapp2"),), True),
        ((("nodename", "pve1"),), False),
        ((("pve_node", "pve1"), ("nodename", "vapp2")), False),
    ],
)
def test_fence_pve_searches_for_its_guest_unless_a_host_is_named(arguments, searches: bool) -> None:
    pve = replace(FULL, parameters=(AgentParameter(name="pve_node_auto"),))
    assert (("pve_node_auto", "1") in add_guest_search(arguments, pve, "vapp2")) == searches
    assert add_guest_search(arguments, FULL, "vapp2") == arguments


def test_fence_aws_that_reports_a_stopping_instance_as_off_is_unverified() -> None:
    task = DeviceTask(
        step=0, device=FenceStep(device="ec2", agent="fence_aws", arguments=()), action="off", confirm=True
    )
    later = replace(FULL, parameters=(AgentParameter(name="identity_method"),))
    assert (explain_unverified(task, FULL), "while it is stopping" in explain_unverified(task, later)) == (
        "",
        True,
    )


def test_waiting_time_of_the_agents_own_counts() -> None:
    kdump = replace(FULL, parameters=(AgentParameter(name="timeout", default="60"),))
    assert compute_agent_timeout_ms((), kdump, 0) == (RUN_S_MIN + 28 + 60) * 1000
    assert compute_agent_timeout_ms((("timeout", "300"),), kdump, 0) == (RUN_S_MIN + 28 + 300) * 1000
    assert compute_agent_timeout_ms((("timeout", "90"),), metadata(), 0) == (RUN_S_MIN + 8 + 90) * 1000


@pytest.mark.parametrize(
    ("listing", "plugs", "nodes", "owner"),
    [
        ("1,vapp1\n2,vapp2\n", ("2",), "vapp2 vapp1", ""),
        ("1,vapp2\n\n2,VAPP1.example.com psu 1\n", ("2",), "vapp2 vapp1", "vapp1"),
        ("1,vapp2\n2,vapp1\n", ("1", "2"), "vapp2.example.com vapp1.example.com", "vapp1.example.com"),
        ("vapp2,\nvapp1,\n", ("vapp1",), "vapp2 vapp1", "vapp1"),
        ("2,vapp2 (was vapp1)\n", ("2",), "vapp2 vapp1", ""),
        ("1,Outlet 1\n2,vapp10\n", ("2",), "vapp2 vapp1", ""),
        ("2,vapp1-old\n", ("2",), "vapp2 vapp1", ""),
        ("1,db-2\n2,db\n", ("1",), "db db-2", "db-2"),
        ("1,db-2\n2,db\n", ("1",), "db-2 db", ""),
        ("1,db_2\n", ("1",), "db-2 db", ""),
        ("2,VAPP1_psu\n", ("2",), "vapp2 vapp1", "vapp1"),
        ("1,pg.west.example\n", ("1",), "pg.east.example pg.west.example", "pg.west.example"),
        ("1,pg\n", ("1",), "pg.east.example pg.west.example", ""),
        ("", (), "vapp2 vapp1", ""),
    ],
)
def test_label_refutes_a_plug_only_by_the_whole_name_of_another_node(
    listing: str, plugs: tuple[str, ...], nodes: str, owner: str
) -> None:
    victim, *others = nodes.split()
    assert find_other_owner(listing, plugs, victim, others) == owner


def test_plugs_are_the_last_ones_given() -> None:
    assert get_configured_plugs((("port", "1"), ("plug", "2, 3"))) == ("2", "3")
    assert get_configured_plugs((("ipaddr", "x"),)) == ()
    assert get_configured_plugs((("uuid", "42-1"), ("port", "1"))) == ("42-1",)


def test_agent_output_becomes_one_line_of_bounded_length() -> None:
    assert shorten_agent_output(" no\n\tpower\x1b ") == "no power"
    assert len(shorten_agent_output("x" * 1000)) == AGENT_OUTPUT_CHARS_MAX


def test_wait_for_a_watchdog_is_told_only_where_a_lost_node_has_no_quorum() -> None:
    node = ClusterNode(
        name="n1",
        nodeid=NodeId(1),
        methods=(
            FenceMethod(name="self", steps=(step("fence_watchdog", wait="1"), step("fence_x", wait="1"))),
        ),
    )
    three = Cluster(name="c", config_version=1, nodes=(node,), token_ms=10_000)
    assert compute_watchdog_wait_s(three, 30_000) == 200
    growing = Messaging(totem=Totem(token_coefficient_ms=650))  # more with each node beyond the second
    assert (
        compute_watchdog_wait_s(replace(three, nodes=(node,) * 3, token_ms=3000, messaging=growing), 30_000)
        == 188
    )
    assert compute_watchdog_wait_s(three, 0) is None
    assert compute_watchdog_wait_s(replace(three, two_node=True), 30_000) is None
    armed, bare = (
        add_watchdog_arguments(three, node, 30_000, sender="n2").methods[0].steps,
        add_watchdog_arguments(three, node, 0, sender="n2").methods[0].steps,
    )
    assert [s.arguments for s in armed] == [(("wait", "200"),), (("wait", "1"),)]
    assert [s.arguments for s in bare] == [(), (("wait", "1"),)]


@pytest.mark.parametrize(("value", "restores"), [("1", []), ("on", []), ("0", ["on"])])
def test_blocked_azure_machine_is_not_unblocked_while_it_shuts_down(value: str, restores: list[str]) -> None:
    device = FenceStep(device="d", agent="fence_azure_arm", arguments=(("network-fencing", value),))
    tasks = plan_method_tasks(FenceMethod(name="m", steps=(device,)), {"fence_azure_arm": FULL})
    assert [(task.action, task.confirm) for task in tasks.cuts] == [("off", True)]
    assert [task.action for task in tasks.restores] == restores
