"""Clones, rules, capacity and health checks in cluster.conf: the model, bad input and edits."""

import itertools
import random

import pytest

from standfast.conf.edit.diff import diff_configurations
from standfast.conf.load import load
from standfast.conf.policy_model import (
    AttributeRule,
    Clone,
    Comparison,
    Constraint,
    NodeCheck,
    OnFail,
    Relation,
    Role,
)
from standfast.conf.syntax.document import walk
from standfast.conf.syntax.parse import parse, validate_against_schema
from standfast.conf.syntax.schema import render_schema
from standfast.conf.tests.conf_texts import EXAMPLES, cluster, lines, loaded, node

SAMPLE = (EXAMPLES / "policy/shop.xml").read_text()
DB = '<clone primaries="1"><service name="db"/></clone>'
UPLINK = '<healthchecks><healthcheck attribute="uplink" link="lo"/></healthchecks>'
DOMAINS = "<failoverdomains>{}</failoverdomains>".format(
    "".join(
        f'<failoverdomain name="{n}" restricted="1"><failoverdomainnode name="{n}"/></failoverdomain>'
        for n in "ab"
    )
)


def make_file(*rows):
    """Return a file whose rows in <rm> start at line 9. Only node b has a capacity."""
    return cluster(
        "\n".join(("<rm>", *rows, "</rm>")), nodes=node('name="b" nodeid="2"', '<capacity cpu="4"/>')
    )


def make_service(name, inside="", attributes=""):
    return f'<service name="{name}" {attributes}>{inside}</service>'


def list_codes(*rows):
    return [finding.code for finding in load("f", make_file(*rows).encode()).findings]


@pytest.mark.parametrize(
    ("attributes", "codes"),
    [
        ('mode="soft"', []),
        ('mode="demote-first" role="primary"', []),
        ('mode="demote-first"', ["I406"]),
        ('mode="soft" required="0"', ["I406"]),
        ('mode="weak"', ["I401"]),
    ],
)
def test_order_mode_must_fit_its_rule(attributes, codes):
    assert list_codes(DB, make_service("app", f'<after service="db" {attributes}/>')) == codes


def test_the_sample_is_read_into_the_model():
    result = loaded(SAMPLE)
    assert result.lines == ()
    first, (db, web, vip, reports) = result.cluster.nodes[0], result.cluster.rm.services
    assert (first.attributes, first.capacity) == ((("site", "a"),), (("cpu", 8), ("memory", 32 << 30)))
    assert result.cluster.rm.checks == (NodeCheck(attribute="uplink", kind="link", target="lo", damping_s=0),)
    assert (db.clone, web.clone) == (Clone(copies=3, primaries=1, notify=True), Clone(copies=2, ordered=True))
    assert db.rules == (
        AttributeRule(attribute="uplink", comparison=Comparison.MIN, value="1", for_primary=True),
    )
    assert reports.rules[0] == Constraint(
        relation=Relation.SEPARATE, service=db.name, role=Role.PRIMARY, required=False
    )
    assert (vip.on_fail, [child.type for child in vip.element.children]) == (OnFail.BLOCK, ["ip"])
    assert reports.demand == (("cpu", 2), ("memory", 4 << 30))


def test_the_schema_knows_clones_and_rules():
    schema = render_schema({})
    assert validate_against_schema(SAMPLE.encode(), schema) == ()
    for word in ("copies", "role", "damping"):
        assert validate_against_schema(SAMPLE.replace(f" {word}=", " typo=").encode(), schema)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ('primaries="1"', 'primaries="4"', "more primaries (4) than copies (3)"),
        ('copies="2"', 'copies="0"', 'use "all" or a number of 1 or more'),
        ('copies="2"', 'copys="2"', 'did you mean "copies"?'),
        ("</clone>", '<vm name="v"/></clone>', "<vm> is not allowed inside <clone>"),
        ("</clone>", '<service name="v"/></clone>', "exactly one <service>"),
        ('name="reports"', 'name="db"', "service db defined twice"),
        ('colocate service="db"', 'colocate service="dbb"', 'unknown service "dbb"; did you mean "db"?'),
        ('colocate service="db"', 'colocate service="db web"', "repeat the element"),
        ('colocate service="db"', 'colocate service="vip"', "refers to its own service"),
        ('colocate service="db"', 'colocate service="web"', "but service:web has none"),
        ('colocate service="db"', "colocate", "needs the attribute service"),
        ('role="primary"', 'role="Master"', "use any or primary or secondary"),
        ('required="0"', 'required=""', "is not 0 or 1"),
        ('required="0"', 'for="primary"', "but service:reports has none"),
        ('service="db" local', 'service="vip" local', "service:vip is not one"),
        ('min="1"', 'min="1,5"', "use a number"),
        ('min="1"', "", "needs a test"),
        ('min="1"', 'rank="highest"', "<require> has no attribute rank"),
        ('memory="4G"', 'memory="1.5G"', "use a whole number"),
        ('memory="4G"', 'memory="33G"', "no node has enough capacity"),
        ('memory="4G"', 'memroy="4G"', 'no <capacity> sets memroy; did you mean "memory"?'),
        ("<capacity", '<capacity cpu="1"/><capacity', 'capacity "cpu" is already set at line'),
        ('name="site"', 'name="my site"', "not a valid attribute name"),
        ('link="lo"', 'link="lo" ping="a"', "exactly one of"),
        ('link="lo"', 'ping="-f a"', "separated by spaces"),
        ('damping="0"', 'interval="0"', "use 1 to 3600 seconds"),
        ('.150"/>', '.150"><after service="db"/></ip>', "<after> belongs directly inside"),
    ],
)
def test_bad_input_is_refused(old, new, message):
    result = load("f", SAMPLE.replace(old, new, 1).encode())
    assert result.cluster is None
    assert any(message in line for line in result.lines), result.lines


@pytest.mark.parametrize(
    ("kind", "attributes", "is_refused"),
    [
        ("ip", 'address="10.0.0.1"', True),
        ("fs", 'name="x" fstype="ext4"', True),
        ("vm", 'name="x"', True),
        ("lvm", 'name="x"', True),
        ("lvm", 'name="x" activation="shared"', False),
        ("clusterfs", 'name="x" fstype="gfs2"', False),
        ("clusterfs", 'name="x" fstype="xfs"', True),
        ("ocf.heartbeat.IPaddr2", 'name="x"', True),
        ("ocf.heartbeat.Filesystem", 'name="x" fstype="ext4"', True),
        ("ocf.heartbeat.Filesystem", 'name="x" fstype="nfs"', False),
    ],
)
def test_single_node_resources_cannot_be_cloned(kind, attributes, is_refused):
    resource, name = f"<{kind} {attributes}/>", attributes.split('"')[1]
    for shared, inside in (("", resource), (resource, f'<systemd name="u"><{kind} ref="{name}"/></systemd>')):
        codes = list_codes(f"<resources>{shared}</resources><clone>{make_service('s', inside)}</clone>")
        assert ("I407" in codes) is is_refused


def test_a_cycle_is_cited_in_order():
    db = make_service("db", "", 'depend="b"')
    text = make_file(
        make_service("a", '<after service="db" role="primary"/>'),
        make_service("b", '<colocate service="a"/>'),
        f'<clone primaries="1">{db}</clone>',
    )
    (line,) = lines(text)
    assert line.endswith(
        "cycle: a starts after the primary of db (line 9), the primary of db needs a copy (line 11), "
        "db depends on b (line 11), b runs with a (line 10) [I408]"
    )


def test_a_contradiction_cites_only_the_lines_involved():
    text = make_file(
        make_service("base"),
        make_service("a", '<colocate service="base"/>'),
        make_service("b", '<colocate service="a"/>'),
        make_service("c", '<colocate service="a"/>\n<separate service="b"/>'),
    )
    (line,) = lines(text)
    assert line.endswith(
        ": b runs with a (line 11), c runs with a (line 12), c runs apart from b (line 13) [I409]"
    )


@pytest.mark.parametrize(
    ("first", "second", "codes"),
    [
        (("", 'domain="a"'), ("", 'domain="b"'), ["I409"]),
        (("", 'exclusive="1"'), ("", ""), ["I409"]),
        (('<demand cpu="2"/>', ""), ('<demand cpu="2"/>', ""), []),
        (('<demand cpu="2"/>', ""), ('<demand cpu="3"/>', ""), ["I410"]),
        (('<demand cpu="2"/>', ""), ("", 'domain="a"'), ["I410"]),
        (('<require attribute="x" equals="a"/>', ""), ('<require attribute="x" equals="b"/>', ""), ["I409"]),
        (('<require attribute="x" equals="a"/>', ""), ('<prefer attribute="x" equals="b"/>', ""), []),
        (
            ('<require attribute="x" min="1" max="9"/>', ""),
            ('<require attribute="x" min="10"/>', ""),
            ["I409"],
        ),
        (('<require attribute="x" min="1"/>', ""), ('<require attribute="x" defined="0"/>', ""), ["I409"]),
        (('<colocate service="db"/>', ""), ('<separate service="db" role="primary"/>', ""), []),
        (('<separate service="db"/>', ""), ('<after service="db" local="1"/>', ""), ["I409"]),
        (
            ('<colocate service="db" role="secondary"/>', ""),
            ('<colocate service="db" role="primary"/>', ""),
            ["I409"],
        ),
    ],
)
def test_colocated_services_must_fit_on_one_node(first, second, codes):
    rows = DOMAINS, DB, make_service("x", *first)
    assert list_codes(*rows, make_service("y", *second)) == []
    assert list_codes(*rows, make_service("y", f'<colocate service="x"/>{second[0]}', second[1])) == codes


def test_conflicts_and_cycles_match_an_exhaustive_search():
    rng, count = random.Random(1), 4
    for _ in range(300):
        rules = [(rng.choice(list(Relation)), *rng.sample(range(count), 2)) for _ in range(rng.randint(1, 6))]
        codes = list_codes(
            *(
                make_service(n, "".join(f'<{k} service="{b}"/>' for k, a, b in rules if a == n))
                for n in range(count)
            )
        )
        choices = list(itertools.product(range(count), repeat=count))
        can_place = any(
            all(k == "after" or (at[a] == at[b]) == (k == "colocate") for k, a, b in rules) for at in choices
        )
        can_order = any(all(k == "separate" or at[a] > at[b] for k, a, b in rules) for at in choices)
        assert ("I409" not in codes, "I408" not in codes) == (can_place, can_order), rules


def test_a_long_chain_needs_no_recursion_and_gives_short_messages():
    chain = [make_service(n, f'<colocate service="{n + 1}"/>') for n in range(3000)]
    found = lines(make_file(*chain, make_service(3000, '<after service="0"/><separate service="0"/>')))
    assert [line[-20:] for line in found] == ["and 2993 more [I408]", "and 2993 more [I409]"]


def test_no_attribute_value_causes_an_exception():
    rng = random.Random(1)
    values = [
        "",
        " ",
        "-1",
        "0",
        "ALL",
        " Primary ",
        "nan",
        "-INFINITY",
        "9" * 5000,
        "\u0663",
        "vm:",
        "web",
        "&#10;",
    ]
    spans = [span for element in walk(parse("f", SAMPLE.encode()).root) for span in element.place.attributes]
    for span in spans:
        for value in rng.sample(values, 5):
            result = load("f", (SAMPLE[: span.value_start] + value + SAMPLE[span.value_end :]).encode())
            assert result.cluster or result.findings


def test_a_diff_names_clones_and_notices_the_order_of_preferences():
    one, two = '<prefer attribute="x" min="1"/>', '<separate service="db" required="0"/>'
    old = make_file(f"<clone>{make_service('web')}</clone>", DB, make_service("s", one + two))
    new = make_file(DB.replace("1", "2"), make_service("s", two + one))
    assert diff_configurations(parse("f", old.encode()), parse("f", new.encode())) == (
        'rm/clone db: primaries "1" becomes "2"',
        "rm/service s: the order of preferences becomes separate db, prefer x",
        "rm/clone web is removed",
    )


@pytest.mark.parametrize(
    ("rule", "meant"),
    [
        ('<require attribute="uplnk" min="1"/>', ["uplink"]),
        ('<prefer attribute="Site" equals="south"/>', ["site"]),
        ('<require attribute="site" equals="South"/>', ["south"]),
        ('<require attribute="site" not_equals="souht"/>', ["south"]),
        ('<require attribute="site" equals="south"/>', []),
        ('<require attribute="site" equals="north"/>', []),
        ('<require attribute="uplink2" min="1"/>', []),
        ('<require attribute="set-by-an-agent" min="1"/>', []),
    ],
)
def test_near_miss_of_a_declared_attribute_is_a_warning(rule, meant):
    text = cluster(
        f"<rm>{UPLINK}{make_service('a', rule)}</rm>",
        nodes=node('name="b" nodeid="2"', '<attribute name="site" value="south"/>'),
    )
    result = load("f", text.encode())
    assert result.cluster is not None
    assert [one.text.split('"')[-2] for one in result.findings if one.code == "I411"] == meant
