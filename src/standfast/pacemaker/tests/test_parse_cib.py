"""Reading a CIB: bad input, references, sets and the status section."""

import time

import pytest

from standfast.conf.syntax.parse import BYTES_MAX
from standfast.pacemaker.cib import INFINITY, ActiveResource, PacemakerInputError, Role, flatten_settings
from standfast.pacemaker.corosync import parse_corosync_conf
from standfast.pacemaker.parse import parse_cib
from standfast.pacemaker.tests.cib_text import build_cib, device, operations, primitive
from standfast.pacemaker.values import compile_pattern, parse_duration_ms, parse_score

ABCD = "".join(map(primitive, "abcd"))
SECRET = build_cib(fencing=device("power", "password=tulip&4711;x"))
LOOP = '<rule id="r" score="1"><rule id-ref="r"/></rule>'


def read(text):
    return parse_cib("cib.xml", text.encode())


def resource_set(members, attributes=""):
    references = "".join(f'<resource_ref id="{one}"/>' for one in members)
    return f'<resource_set id="set-{members[0]}" {attributes}>{references}</resource_set>'


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "cib.xml: the file is empty"),
        ("hello", "the file is not XML"),
        ("BZh91AY&SY", "cib.xml: the file is compressed"),
        (build_cib(ABCD)[:400], "the file ends before </cib>"),
        (SECRET, "this is not a well-formed CIB"),
        ('<cluster name="a"/>', "cib.xml:1: this is not a Pacemaker CIB: its root is <cluster>"),
        ("<cib/>", "<cib> needs one <configuration>"),
        (
            '<!DOCTYPE cib [<!ENTITY e SYSTEM "file:///nowhere">]><cib>&e;</cib>',
            "entity declaration is not allowed",
        ),
        ("pcs resource create a ocf:heartbeat:Dummy", "export it with: pcs cluster cib"),
        ("Cluster Name: shop\nCorosync Nodes:\n", "export it with: pcs cluster cib"),
        ("node 1: n1\nprimitive a Dummy", "export it with: crm configure show xml"),
        (build_cib(schema="0.6"), "cibadmin --upgrade"),
        (build_cib(ABCD + primitive("a")), 'primitive "a" has the id of another resource'),
        (build_cib('<primitive id="a" template="t"/>'), 'refers to the template "t"'),
        (build_cib('<clone id="c"/>'), "must contain one primitive or group"),
        (build_cib('<primitive id="a" class="ocf"/>'), "has no type"),
        (
            build_cib(primitive("a", inside='<meta_attributes id-ref="x"/>')),
            'refers to "x", which does not exist',
        ),
        (
            build_cib(ABCD, '<rsc_order id="o" first="a" then="x"/>'),
            'cib.xml:10: rsc_order "o" refers to the resource "x"',
        ),
        (build_cib(ABCD, '<rsc_location id="l" rsc="a" node="n1" score="much"/>'), 'invalid score "much"'),
        (build_cib(ABCD, f'<rsc_location id="l" rsc="a">{LOOP}</rsc_location>'), "refers to itself"),
        (build_cib(more='<tags><tag id="t"><obj_ref id="x"/></tag></tags>'), 'refers to the resource "x"'),
        (
            build_cib(more='<fencing-topology><fencing-level id="f" devices="x"/></fencing-topology>'),
            'refers to the fence device "x"',
        ),
        (build_cib(nodes='<node id="1" uname="n"/><node id="2" uname="N"/>'), "repeats the node name"),
    ],
)
def test_bad_input_is_refused_with_a_reason_and_without_passwords(text, message):
    with pytest.raises(PacemakerInputError, match=message) as refusal:
        read(text)
    assert "4711" not in str(refusal.value)


def test_oversized_file_is_refused():
    with pytest.raises(PacemakerInputError, match="longer than"):
        parse_cib("cib.xml", b" " * (BYTES_MAX + 1))


def test_set_that_expands_to_too_many_pairs_is_refused():
    names = [f"r{number}" for number in range(500)]
    apart = f'<rsc_colocation id="c" score="-INFINITY">{resource_set(names)}</rsc_colocation>'
    with pytest.raises(PacemakerInputError, match="expands the configuration"):
        read(build_cib("".join(map(primitive, names)), apart))


def test_configuration_without_cib_is_accepted():
    text = build_cib(ABCD)
    assert read(text[text.index("<configuration>") : text.index("</cib>")]).resources == read(text).resources


def test_primitive_overrides_its_template_and_references_are_resolved():
    template = (
        '<template id="t" class="ocf" provider="p" type="A"><instance_attributes id="i">'
        '<nvpair id="x" name="x" value="1"/><nvpair id="y" name="y" value="2"/></instance_attributes>'
        '<operations><op id="s" name="start" interval="0"/><op id="m" name="monitor" interval="9"/></operations></template>'
    )
    user = (
        '<primitive id="a" template="t"><instance_attributes id="j"><nvpair id-ref="x" name="y"/></instance_attributes>'
        '<operations><op id="own" name="monitor" interval="5"/></operations></primitive>'
    )
    cib = read(build_cib(template + user, fencing=""))
    assert (cib.resources[0].agent, flatten_settings(cib.resources[0].parameters)) == (
        "A",
        {"x": "1", "y": "1"},
    )
    assert [one.source.id for one in cib.resources[0].operations] == ["own", "s"]
    assert cib.unread == ()


@pytest.mark.parametrize(
    ("score", "sets", "expected"),
    [
        ("INFINITY", resource_set("abc"), "ba cb"),
        ("INFINITY", resource_set("abc", 'ordering="listed"'), "ab bc"),
        ("-INFINITY", resource_set("abc"), "ba ca cb"),
        ("INFINITY", resource_set("ab") + resource_set("cd"), "ba dc ad"),
        ("INFINITY", resource_set("ab", 'sequential="false"') + resource_set("c"), "ac bc"),
    ],
)
def test_colocation_sets_become_pairs_of_dependent_and_primary(score, sets, expected):
    cib = read(build_cib(ABCD, f'<rsc_colocation id="x" score="{score}">{sets}</rsc_colocation>'))
    assert [one.dependent + one.primary for one in cib.colocations] == expected.split()


@pytest.mark.parametrize(
    ("constraint", "expected"),
    [
        (f'<rsc_order id="o">{resource_set("ab")}{resource_set("cd")}</rsc_order>', "ab cd bc"),
        ('<rsc_order id="o" first="tag" then="d"/>', "ad bd"),
    ],
)
def test_order_sets_and_tags_become_pairs(constraint, expected):
    tags = '<tags><tag id="tag"><obj_ref id="a"/><obj_ref id="b"/></tag></tags>'
    assert [
        one.first + one.then for one in read(build_cib(ABCD, constraint, more=tags)).orders
    ] == expected.split()


def read_status(history, state='in_ccm="true" crmd="online" join="member"'):
    """`history` has (operation, interval, exit code, expected exit code, op-status), oldest first."""
    entries = [
        f'<lrm_rsc_op operation="{name}" interval="{interval}" rc-code="{code}" op-status="{status}" '
        f'call-id="{-1 if status == -1 else number}" transition-key="{number}:1:{expected}:uuid"/>'
        for number, (name, interval, code, expected, status) in enumerate(history, 1)
    ]
    resources = (
        f'<lrm_resources><lrm_resource id="a:1">{"".join(reversed(entries))}</lrm_resource></lrm_resources>'
    )
    status = f'<status><node_state uname="n1" {state}><lrm>{resources}</lrm></node_state></status></cib>'
    return read(build_cib(ABCD).replace("</cib>", status)).status[0]


STARTED = ("start", 0, 0, 0, 0)


@pytest.mark.parametrize(
    ("history", "role", "failed", "pending"),
    [
        ([("monitor", 0, 7, 7, 0)], None, 0, 0),
        ([("monitor", 0, 5, 7, 7)], None, 0, 0),
        ([("monitor", 0, 0, 7, 0)], Role.STARTED, 0, 0),
        ([("monitor", 0, 8, 7, 0)], Role.PROMOTED, 0, 0),
        ([STARTED, ("stop", 0, 0, 0, 0)], None, 0, 0),
        ([STARTED, ("promote", 0, 0, 0, 0), ("monitor", 5000, 191, 8, 0)], Role.PROMOTED, 0, 0),
        ([("promote", 0, 0, 0, 0), ("demote", 0, 0, 0, 0)], Role.STARTED, 0, 0),
        ([STARTED, ("monitor", 5000, 7, 0, 0)], None, 1, 0),
        ([STARTED, ("stop", 0, 1, 0, 2)], Role.STARTED, 1, 0),
        ([("monitor", 0, 7, 7, 0), ("start", 0, 193, 0, -1)], None, 0, 1),
    ],
)
def test_history_gives_role_failures_and_pending_actions(history, role, failed, pending):
    status = read_status(history)
    assert status.active == ((ActiveResource("a", role),) if role else ())
    assert (len(status.failed), len(status.pending)) == (failed, pending)


@pytest.mark.parametrize(
    ("state", "is_online"),
    [
        ('in_ccm="1700000000" crmd="1700000001" join="member"', True),
        ('in_ccm="1700000000" crmd="0" join="down"', False),
        ('in_ccm="false" crmd="offline" join="down"', False),
    ],
)
def test_only_an_online_node_runs_resources(state, is_online):
    status = read_status([STARTED], state)
    assert (status.is_online, bool(status.active)) == (is_online, is_online)


def test_values_are_parsed_as_pacemaker_does():
    assert list(map(parse_score, ("+INFINITY", "-inf", "2000000", "-5", "x"))) == [
        INFINITY,
        -INFINITY,
        INFINITY,
        -5,
        None,
    ]
    durations = ("20", "2min", "1500ms", "1 h", "PT1M30S", "P1D", "P10S", "P1M", "P")
    assert list(map(parse_duration_ms, durations)) == [
        20_000,
        120_000,
        1500,
        3_600_000,
        90_000,
        86_400_000,
        10_000,
        None,
        None,
    ]


@pytest.mark.parametrize("pattern", ["(a*)*b", "(a|aa)+b", ".*.*.*.*.*b", "(", "(?=a)"])
def test_invalid_and_slow_patterns_are_refused(pattern):
    assert compile_pattern(pattern) is None


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("totem {\n version: 2\n", 'c:1: the section "totem" is not closed'),
        ("totem {\n}\n}\n", "c:3: expected"),
        ("<cib/>", "c:1: expected"),
        ("quorum {\n}\n", "no totem section"),
        ("a {\n" * 100, "c:17: sections are nested deeper than the limit of 16"),
    ],
)
def test_bad_corosync_conf_is_refused(text, message):
    with pytest.raises(PacemakerInputError, match=message):
        parse_corosync_conf("c", text.encode())


@pytest.mark.parametrize(
    ("text", "expected_ms"),
    [
        ("5mins", 300_000),
        ("30secs", 30_000),
        ("2 Hours", 7_200_000),
        ("+9msecs", 9),
        ("1.5.1m", 60_000),
        ("5d", None),
    ],
)
def test_unit_of_a_duration_is_recognized_by_its_beginning(text, expected_ms):
    assert parse_duration_ms(text) == expected_ms


def test_malformed_attribute_is_refused_briefly_with_the_expected_form():
    cib = build_cib(primitive("a", inside=operations(f'name="monitor" interval="1{" " * 900_000}x"')))
    with pytest.raises(PacemakerInputError, match="must be a duration such as 30s") as refusal:
        parse_cib("c", cib.encode())
    assert len(str(refusal.value)) < 300


def test_corosync_line_with_many_blanks_is_read_in_linear_time():
    started_s = time.process_time()
    with pytest.raises(PacemakerInputError, match="c:1: expected"):
        parse_corosync_conf("c", b"a" + b" " * 100_000 + b"b")
    assert time.process_time() - started_s < 2
