"""Properties of the import for generated and for damaged configurations."""

import re
from contextlib import suppress
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.conf.syntax.document import walk
from standfast.conf.syntax.parse import parse
from standfast.conf.syntax.write import escape_value
from standfast.pacemaker.cib import PacemakerInputError
from standfast.pacemaker.findings import Verdict
from standfast.pacemaker.report import render_report
from standfast.pacemaker.tests.cib_text import build_cib, clone, group, import_text, primitive

pytestmark = pytest.mark.computing

DATABASE = (Path(__file__).with_name("clusters") / "database.xml").read_text()
VALUES = [match.span(1) for match in re.finditer(r'="([^"]*)"', DATABASE)]
IDS = st.sampled_from(["a", "b", "g", "g1", "g2", "c", "c1", "m", "power"])
SCORES = st.sampled_from(["INFINITY", "-INFINITY", "100", "-100", "0"])
ROLES = st.sampled_from(["Started", "Promoted", "Unpromoted"])
ACTIONS = st.sampled_from(["start", "stop", "promote", "demote"])
META = st.sampled_from(
    [
        "",
        "target-role=Stopped",
        "resource-stickiness=100",
        "migration-threshold=2",
        "collocated=false",
        "interleave=true",
    ]
)
CONSTRAINTS = st.one_of(
    st.builds(
        'rsc_location rsc="{}" node="n{}" score="{}" role="{}"'.format, IDS, st.integers(1, 4), SCORES, ROLES
    ),
    st.builds(
        'rsc_colocation rsc="{}" with-rsc="{}" score="{}" rsc-role="{}" with-rsc-role="{}"'.format,
        *(IDS, IDS, SCORES, ROLES, ROLES),
    ),
    st.builds(
        'rsc_order first="{}" then="{}" first-action="{}" then-action="{}" kind="{}" symmetrical="{}"'.format,
        *(IDS, IDS, ACTIONS, ACTIONS, st.sampled_from(["Mandatory", "Optional", "Serialize"]), st.booleans()),
    ),
)


@given(st.lists(CONSTRAINTS, max_size=8), st.lists(META, min_size=5, max_size=5))
def test_every_construct_is_reported_and_the_result_has_no_cycle(constraints, meta):
    resources = (
        primitive("a", meta[0])
        + primitive("b")
        + group("g", primitive("g1"), primitive("g2", meta[1]), meta=meta[2])
        + clone("c", primitive("c1"), meta[3])
        + clone("m", primitive("m1"), f"promotable=true {meta[4]}")
    )
    translation = import_text(
        build_cib(resources, "".join(f'<{one} id="x{n}"/>' for n, one in enumerate(constraints)))
    )
    expected = {
        "a",
        "b",
        "g",
        "g1",
        "g2",
        "c",
        "c1",
        "m",
        "m1",
        "power",
        *(f"x{n}" for n in range(len(constraints))),
    }
    assert expected <= {one.source.id for one in translation.findings}
    assert "wait for each other" not in render_report(translation)


@given(st.data())
def test_unknown_attribute_or_element_is_reported_wherever_it_is(data):
    configuration = parse("cib", DATABASE.encode()).root.get_section("configuration")
    place = data.draw(st.sampled_from(walk(configuration)[1:])).place
    is_element = place.head_end != place.end and data.draw(st.booleans())
    at = place.head_end if is_element else DATABASE.index(re.search(r"[\s/>]", place.head)[0], place.start)
    translation = import_text(DATABASE[:at] + ("<future/>" if is_element else ' future="1"') + DATABASE[at:])
    (finding,) = (one for one in translation.findings if one.verdict is Verdict.UNSUPPORTED)
    assert "future" in {finding.source.kind, finding.source.name}
    assert finding.source.line == DATABASE.count("\n", 0, at) + 1


@given(
    st.sampled_from(VALUES),
    st.sampled_from(["", "-1", "0", "true", "INFINITY", "9" * 40, "a--b", "name", "pg", "app", "x" * 300])
    | st.text(st.characters(min_codepoint=32, max_codepoint=0x2FF), max_size=8),
)
def test_any_value_gives_a_refusal_or_a_report_without_the_password(span, value):
    report = ""
    with suppress(PacemakerInputError):
        translation = import_text(DATABASE[: span[0]] + escape_value(value) + DATABASE[span[1] :])
        parse("cluster.conf", translation.text.encode())
        report = render_report(translation)
    assert "tulip" not in report
    assert all(map(str.isprintable, report.split("\n")))
