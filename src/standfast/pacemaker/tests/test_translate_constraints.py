"""Location, colocation and order constraints."""

import pytest

from standfast.pacemaker.tests.cib_text import (
    assert_findings,
    clone,
    find_elements,
    group,
    import_cib,
    list_rules,
    pairs,
    primitive,
)

RESOURCES = (
    primitive("a")
    + primitive("b")
    + clone("c", primitive("c1"), "interleave=true")
    + clone("d", primitive("d1"))
    + clone("m", primitive("m1"), "promotable=true")
)
PLACED_ANEW = "different x: a dependent that was stopped for its dependency is placed anew"
LAST_COPY = "different x: the dependent restarts with the last copy"
UNAME = '<expression id="u" attribute="#uname" operation="{}" value="{}"/>'


def location(node, score, resource="a"):
    return f'<rsc_location id="{resource}-{node}" rsc="{resource}" node="{node}" score="{score}"/>'


def rule(attributes, *tests, resource='rsc="a"'):
    """Each test is XML, or "ATTRIBUTE OPERATION [VALUE]"."""
    written = (
        one
        if "<" in one
        else '<expression id="e" attribute="{}" operation="{}" value="{}"/>'.format(*one.split(), "")
        for one in tests
    )
    return (
        f'<rsc_location id="x" {resource}><rule id="r" {attributes}>{"".join(written)}</rule></rsc_location>'
    )


def order(first, then, attributes="", name="x"):
    """`first` and `then` are "ACTION RESOURCE"."""
    fields = 'first-action="{}" first="{}" then-action="{}" then="{}"'.format(*first.split(), *then.split())
    return f'<rsc_order id="{name}" {fields} {attributes}/>'


def colocation(dependent, primary, score="INFINITY", attributes=""):
    return f'<rsc_colocation id="y" rsc="{dependent}" with-rsc="{primary}" score="{score}" {attributes}/>'


def describe_domains(translation):
    text = " ".join(find_elements(translation, "failoverdomain"))
    for noise in (
        "<failoverdomainnode name=",
        "<failoverdomain name=",
        "</failoverdomain>",
        " priority",
        '"',
        "/>",
    ):
        text = text.replace(noise, " " * (noise == "/>"))
    return text.strip()


@pytest.mark.parametrize(
    ("constraints", "meta", "properties", "expected"),
    [
        (location("n2", 50), "", "", "a ordered=1>n2=1 n1=2 n3=2"),
        (location("n2", 50), "resource-stickiness=49", "", "a ordered=1>n2=1 n1=2 n3=2"),
        (location("n2", 50), "resource-stickiness=50", "", "a ordered=1 nofailback=1>n2=1 n1=2 n3=2"),
        (location("n2", "INFINITY"), "resource-stickiness=999999", "", "a ordered=1>n2=1 n1=2 n3=2"),
        (location("n2", "-INFINITY"), "", "", "a restricted=1>n1 n3"),
        (location("n2", -1), "", "", "a restricted=1>n1 n3"),
        (
            location("n1", 0) + location("n3", 5),
            "",
            "symmetric-cluster=false",
            "a ordered=1 restricted=1>n3=1 n1=2",
        ),
        (rule('score="-INFINITY"', UNAME.format("ne", "N1")), "", "", "a restricted=1>n1"),
        (location("gone", 5), "", "", ""),
    ],
)
def test_node_scores_become_a_failover_domain(constraints, meta, properties, expected):
    translation = import_cib(primitive("a", meta), constraints, properties=properties)
    assert describe_domains(translation) == expected
    assert_findings(translation)


def test_stickiness_between_two_differences_is_reported():
    translation = import_cib(
        primitive("a", "resource-stickiness=50"), location("n1", 100) + location("n2", 90)
    )
    assert_findings(
        translation, "different a-n1: the service fails back", "different a-n2: the service fails back"
    )


def test_colocation_with_some_copies_is_reported():
    translation = import_cib(
        primitive("a") + clone("c", primitive("c1"), "clone-max=2"), colocation("a", "c")
    )
    assert any("are not moved to a node where a can run" in one.text for one in translation.findings)


def test_scores_and_stickiness_of_followers_count_for_their_leader():
    resources = primitive("a", "resource-stickiness=30") + primitive("b", "resource-stickiness=30")
    translation = import_cib(resources, location("n3", 50, "b") + colocation("b", "a"))
    assert describe_domains(translation) == "a ordered=1 nofailback=1>n3=1 n1=2 n2=2"


@pytest.mark.parametrize(
    ("constraint", "rules", "findings"),
    [
        (
            rule('score="-INFINITY" boolean-op="or"', "pingd not_defined", "pingd lte 0"),
            ['a <require attribute="pingd" min="1"/>'],
            [],
        ),
        (rule('score="-INFINITY"', "site ne x"), ['a <require attribute="site" equals="x"/>'], []),
        (rule('score="-50"', "site eq x"), ['a <require attribute="site" not_equals="x"/>'], []),
        (
            rule('score="-INFINITY"', "load defined", "load gt 5"),
            ['a <require attribute="load" max="5"/>'],
            ["different x: a node without the attribute"],
        ),
        (rule('score="10"', "site eq x"), ['a <prefer attribute="site" equals="x"/>'], []),
        (
            rule('score-attribute="pingd"', "pingd defined"),
            ['a <prefer attribute="pingd" rank="highest"/>'],
            [],
        ),
        (
            rule('score="-INFINITY"', "%1-ok not_defined", resource='rsc-pattern="^([ab])$"'),
            ['a <require attribute="a-ok" defined="1"/>', 'b <require attribute="b-ok" defined="1"/>'],
            [],
        ),
        (
            rule('score="-INFINITY" role="Master"', UNAME.format("eq", "n3"), resource='rsc="m"'),
            ['m <require attribute="#uname" not_equals="n3" for="primary"/>'],
            [],
        ),
        (
            rule('score="50" role="Promoted"', UNAME.format("eq", "n2"), resource='rsc="m"'),
            ['m <prefer attribute="#uname" equals="n2" for="primary"/>'],
            ["different x: the preference only breaks a tie"],
        ),
        (rule('score="-INFINITY"', "p eq 1", "q eq 1"), [], ["unsupported x: a ban that combines"]),
        (
            rule('score="5"', '<date_expression id="t" operation="gt" start="2030"/>'),
            [],
            ["unsupported x: a time rule"],
        ),
        (rule('score="5"', "#is_dc eq true"), [], ["unsupported x: the rule #is_dc"]),
        (
            rule('score="5"', "p eq 1", UNAME.format("eq", "n1")),
            [],
            ["unsupported x: an attribute test that applies only"],
        ),
        (colocation("a", "b"), ['a <colocate service="b"/>'], []),
        (colocation("a", "b", 0), [], []),
        (
            colocation("a", "m", attributes='with-rsc-role="Promoted"'),
            ['a <colocate service="m" role="primary"/>'],
            ["different y: the follower is restarted when the primary fails"],
        ),
        (
            colocation("a", "m1", "-INFINITY", 'with-rsc-role="Slave"'),
            ['a <separate service="m" role="secondary"/>'],
            ["different y: a failed secondary of m restarts alone"],
        ),
        (
            colocation("m", "a", attributes='rsc-role="Promoted"'),
            ['m <colocate service="a" for="primary"/>'],
            [],
        ),
        (
            colocation("a", "b", -5000),
            ['a <separate service="b" required="0"/>'],
            ["different y: the score becomes"],
        ),
        (
            colocation("a", "b", attributes='node-attribute="site"'),
            [],
            ["unsupported y: colocation by a node attribute"],
        ),
        (order("start a", "start b"), ['b <after service="a"/>'], [PLACED_ANEW]),
        (order("stop b", "stop a"), ['b <after service="a"/>'], [PLACED_ANEW]),
        (
            colocation("a", "c") + order("start c", "start a"),
            ['a <colocate service="c"/>', 'a <after service="c"/>'],
            [PLACED_ANEW],
        ),
        (
            colocation("b", "a") + order("start a", "start b"),
            ['b <colocate service="a"/>', 'b <after service="a"/>'],
            [],
        ),
        (order("start a", "start b", 'score="0"'), ['b <after service="a" required="0"/>'], []),
        (order("start a", "start b", 'symmetrical="false"'), ['b <after service="a" mode="soft"/>'], []),
        (
            order("start a", "promote m"),
            ['m <after service="a" for="primary"/>'],
            ["different x: the primary is demoted"],
        ),
        (order("start d", "start c", 'require-all="false"'), ['c <after service="d"/>'], [LAST_COPY]),
        (order("start d", "start c"), ['c <after service="d" local="1"/>'], []),
        (
            order("start c", "start d"),
            ['d <after service="c"/>'],
            ["different x: the dependent waits for one copy"],
        ),
        (order("start c", "start d", 'require-all="false"'), ['d <after service="c"/>'], [LAST_COPY]),
        (
            order("promote m", "start a", 'symmetrical="false"')
            + order("demote m", "stop a", 'symmetrical="false"', "z"),
            ['a <after service="m" role="primary" mode="demote-first"/>'],
            [PLACED_ANEW],
        ),
        (
            order("promote m", "start a", 'symmetrical="false"')
            + order("stop a", "demote m", 'symmetrical="false"', "z"),
            ['a <after service="m" role="primary"/>'],
            [PLACED_ANEW],
        ),
        (order("start a", "stop b"), [], ['different x: the order "start, then stop"']),
        (
            order("start a", "start b", 'kind="Serialize"'),
            ['b <after service="a" required="0"/>'],
            ["different x: the services start in this order"],
        ),
        (
            colocation("a", "b") + order("start a", "start b"),
            ['b <colocate service="a"/>', 'b <after service="a"/>'],
            ["different y: b follows a instead"],
        ),
        (
            colocation("a", "d") + order("start a", "start d"),
            ['a <colocate service="d" required="0"/>', 'd <after service="a"/>'],
            ["different y: the colocation becomes a preference"],
        ),
        (
            colocation("a", "d") + order("start a", "start d", 'kind="Optional"'),
            ['a <colocate service="d"/>'],
            ["different x: this optional order is left out"],
        ),
        (
            order("start a", "start b") + order("start b", "start a", name="z"),
            ['b <after service="a"/>'],
            ["unsupported z: this order closes a cycle", PLACED_ANEW],
        ),
    ],
)
def test_constraint_becomes_these_rules(constraint, rules, findings):
    translation = import_cib(RESOURCES, constraint)
    assert list_rules(translation) == rules
    assert_findings(translation, *findings)


def test_set_of_alternatives_is_unsupported_and_disables_its_dependent():
    sets = (
        '<resource_set id="s" sequential="false" require-all="false"><resource_ref id="c"/><resource_ref id="b"/>'
        '</resource_set><resource_set id="t"><resource_ref id="a"/></resource_set>'
    )
    translation = import_cib(RESOURCES, f'<rsc_order id="x">{sets}</rsc_order>')
    assert_findings(translation, "unsupported x: a set with require-all=false")
    assert translation.text.count('autostart="0"') == 1
    assert '<service name="a" hardrecovery="1" autostart="0">' in translation.text
    assert "INCOMPLETE" in translation.text


def test_constraint_on_a_group_member_applies_to_its_service():
    translation = import_cib(
        group("g", primitive("g1"), primitive("g2")) + primitive("a"), colocation("a", "g2")
    )
    assert list_rules(translation) == ['a <colocate service="g"/>']


def test_manual_move_is_kept_and_reported():
    translation = import_cib(primitive("a"), location("n2", "-INFINITY").replace('id="a', 'id="cli-ban-a'))
    assert describe_domains(translation) == "a restricted=1>n1 n3"
    assert_findings(translation, "different cli-ban-a-n2: a manual move")


@pytest.mark.parametrize(("strategy", "rules"), [("default", []), ("balanced", ['g <demand cpu="3"/>'])])
def test_utilization_counts_only_with_a_placement_strategy(strategy, rules):
    members = (primitive(f"g{n}", inside=pairs("utilization", f"g{n}", f"cpu={n}")) for n in (1, 2))
    node = f'<node id="1" uname="n1">{pairs("utilization", "n1", "cpu=4")}</node>'
    translation = import_cib(group("g", *members), nodes=node, properties=f"placement-strategy={strategy}")
    assert list_rules(translation) == rules
    assert find_elements(translation, "capacity") == ['<capacity cpu="4"/>'] * len(rules)
