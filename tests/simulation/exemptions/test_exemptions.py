"""Each exemption from a rule of the simulator has a case inside it, and one just outside it that breaks the rule."""

import re
from pathlib import Path

import pytest
from tests.simulation.exemptions import instance_rules, node_rules, outcome_rules
from tests.simulation.exemptions.exemption import Exemption

MANUAL = Path(__file__).parents[3] / "docs/dev/simulation.md"
DECLARED = [
    (name, value)
    for module in (node_rules, instance_rules, outcome_rules)
    for name, value in vars(module).items()
    if isinstance(value, Exemption)
]
each_exemption = pytest.mark.parametrize(
    "exemption", [pytest.param(value, id=name) for name, value in DECLARED]
)


@each_exemption
def test_rule_holds_inside(exemption: Exemption) -> None:
    broken = [exemption.list_broken_rules(argument) for argument in exemption.inside]

    assert broken == [[]] * max(1, len(broken))


@each_exemption
def test_rule_fails_just_outside(exemption: Exemption) -> None:
    broken = [exemption.list_broken_rules(argument) for argument in exemption.outside]

    assert broken == [exemption.rules] * max(1, len(broken))


def read_table() -> list[tuple[str, list[str]]]:
    """Return the rules and the tests of each row of the manual's table of exemptions."""
    section = MANUAL.read_text().partition("\n## Exemptions\n")[2].partition("\n## ")[0]
    _header, _separator, *rows = (
        line.strip("| ").split(" | ") for line in section.splitlines() if line.startswith("|")
    )
    return [(cells[0], re.findall(r"`(\w+)`", cells[2])) for cells in rows]


def test_manual_names_every_test_once() -> None:
    assert sorted(name for _, names in read_table() for name in names) == sorted(name for name, _ in DECLARED)


def test_each_row_of_the_manual_has_a_test_for_each_of_its_rules() -> None:
    exemptions = dict(DECLARED)
    for rules, names in read_table():
        tested = {rule for name in names for rule in exemptions[name].rules}
        assert tested, rules
        assert rules == "all" or tested == set(rules.split(", ")), names
