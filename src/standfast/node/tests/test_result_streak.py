"""The settings rise and fall of a health check."""

import pytest

from standfast.cluster.tests.constrained_cluster import EMPTY_NODES, load_config
from standfast.node.attributes.result_streak import ResultStreak, count_result


@pytest.mark.parametrize(
    ("results", "values"),
    [
        ("0", "0"),
        ("100", "110"),
        ("10101", "11111"),
        ("0111", "0001"),
        ("0110111", "0000001"),
        ("210", "220"),
        ("12020", "11111"),
    ],
)
def test_value_changes_only_after_enough_results_in_a_row(results, values):
    streak, seen = ResultStreak(), ""
    for result in results:
        streak = count_result(streak, int(result), rise=3, fall=2)
        seen += str(streak.value)
    assert seen == values


@pytest.mark.parametrize(("settings", "damping_s"), [("", 5), ('fall="2"', 0), ('rise="1" damping="4"', 4)])
def test_rise_and_fall_replace_the_default_damping(settings, damping_s):
    checks = f'<healthchecks><healthcheck attribute="up" link="lo" {settings}/></healthchecks>'
    config = load_config(checks, EMPTY_NODES).cluster
    assert config.rm.checks[0].damping_s == damping_s
