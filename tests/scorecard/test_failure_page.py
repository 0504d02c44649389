"""The failure table judges each outcome, and its page says what was measured, and what was not."""

import pytest
from msgspec import json
from msgspec.structs import replace
from tests.manual.rules import RULES
from tests.scorecard.diskless_page import Measurement, render_section, replace_diskless_section
from tests.scorecard.failure_events import FAILURES
from tests.scorecard.failure_page import PAGE, main, render_page
from tests.scorecard.failure_results import Cell, Outcome, Recovery, Run, judge_outcome, list_cell_keys
from tests.scorecard.failure_setups import SETUPS

RIGHT = Outcome(recovery=Recovery.UNAIDED, outage_s=5.24, later_outage_s=0.3)
POWER_LOSS = "| The active node loses power | "


def build_run(outcomes: dict[tuple[str, str, str], Outcome | None], *, was_idle: bool = True) -> Run:
    cells = tuple(
        Cell(setup=setup, manager=manager, failure=failure, outcome=outcome)
        for (setup, manager, failure), outcome in outcomes.items()
    )
    run = Run(
        commit="abc", date="2027-01-04", machine="2 cores", was_idle=was_idle, is_partial=True, cells=cells
    )
    return json.decode(json.encode(run), type=Run)


@pytest.mark.parametrize(
    ("setup", "failure", "changes", "faults"),
    [
        ("address", "hang", {"has_moved": True, "had_two_holders": True}, []),
        ("address", "hang", {"recovery": Recovery.REPAIR}, ["no automatic recovery"]),
        ("address", "hang", {"recovery": Recovery.REMEDY}, ["no automatic recovery"]),
        ("address", "hang", {"is_restored": False}, ["not healthy after the repair"]),
        ("address", "cluster-link", {"had_two_holders": True}, ["two nodes have the address"]),
        ("address", "slow-port", {"has_moved": True}, ["needless failover"]),
        ("postgresql", "power-cut", {"lost_writes": 1}, ["acknowledged writes are lost"]),
        ("postgresql", "full-data-disk", {"recovery": Recovery.REPAIR}, ["no automatic recovery"]),
        ("power", "full-data-disk", {"recovery": Recovery.REPAIR}, []),
        ("power", "full-data-disk", {"recovery": Recovery.NEVER}, ["no recovery"]),
        ("watchdog", "pause", {"ran_twice": True}, ["the service runs twice"]),
        ("watchdog", "shutdown", {"fenced": ("active node",)}, ["needless fencing"]),
        ("watchdog", "lossy-link", {"fenced": ("standby",)}, []),
    ],
)
def test_outcome_is_judged(setup, failure, changes, faults):
    setups, failures = ({item.name: item for item in items} for items in (SETUPS, FAILURES))

    assert list(judge_outcome(setups[setup], failures[failure], replace(RIGHT, **changes))) == faults


def test_page_of_a_whole_run_has_no_warning_and_follows_the_rules_of_the_manual():
    page = render_page([build_run(dict.fromkeys(list_cell_keys(), RIGHT))])

    assert "**" not in page.partition("\n## ")[0]
    assert "not measured" not in page
    assert [violation for rule in RULES for violation in rule(PAGE, page)] == []


def test_partial_combined_and_busy_runs_are_marked():
    first, second, *_ = list_cell_keys()

    page = render_page([build_run({first: RIGHT}), build_run({first: None, second: None}, was_idle=False)])

    assert f"**These results are partial:** 1 of {len(list_cell_keys())} cells" in page
    assert "**These results combine 2 runs**" in page
    assert "**The machine may have been busy**" in page
    assert "later resumes | not measured |" in page


@pytest.mark.parametrize(
    ("changes", "row"),
    [
        ({"outage_s": 0.4}, "no interruption | no interruption | do nothing |"),
        (
            {"has_moved": True, "fenced": ("active node",), "later_outage_s": 12.4},
            "no answer for 5.2 s; the active node is fenced and the service moves | no answer for 12 s | do nothing |",
        ),
        (
            {"recovery": Recovery.REMEDY, "remedies": ("standfast fence confirm vapp1",)},
            (
                "no answer until you act; **no automatic recovery** | no interruption | "
                "power the node off and run `standfast fence confirm vapp1` |"
            ),
        ),
        (
            {"later_remedies": ("standfast service cleanup redis",)},
            "no answer for 5.2 s | no interruption | after the repair, run `standfast service cleanup redis` |",
        ),
        (
            {"recovery": Recovery.NEVER, "remedies": ("standfast fence check",), "is_restored": False},
            (
                "no answer until the repair; **no recovery** | no answer | "
                "repair the cause at once; investigate, because the status has no remedy that works |"
            ),
        ),
    ],
)
def test_row_says_what_the_client_sees_and_what_to_do(changes, row):
    run = build_run({("power", "Standfast", "power-loss"): replace(RIGHT, **changes)})

    assert f"{POWER_LOSS}{row}\n" in render_page([run])


@pytest.mark.parametrize(
    ("ours", "theirs", "peer_wins"),
    [
        ({}, {"outage_s": 3.5}, True),
        ({}, {"outage_s": 4.8}, False),
        ({}, {"outage_s": 3.5, "later_outage_s": 3}, False),
        ({}, {"outage_s": 3.5, "lost_writes": 2}, False),
        ({"is_restored": False}, {"outage_s": 30}, True),
    ],
)
def test_rows_that_a_peer_wins_are_listed(ours, theirs, peer_wins):
    run = build_run(
        {
            ("postgresql", "Standfast", "power-loss"): replace(RIGHT, **ours),
            ("postgresql", "Patroni", "power-loss"): replace(RIGHT, **theirs),
        }
    )

    assert (f"| Replicated PostgreSQL {POWER_LOSS}" in render_page([run])) == peer_wins


def test_file_without_results_is_refused(tmp_path):
    (tmp_path / "results.json").write_text("{}")

    with pytest.raises(SystemExit, match=r"results\.json: .*missing"):
        main([str(tmp_path / "results.json")])


def test_diskless_section_replaces_the_earlier_one_and_names_the_remedy():
    outcome = replace(RIGHT, recovery=Recovery.REMEDY, remedies=("standfast boot node reboot NODE",))
    others = render_page([build_run({})])
    earlier = replace_diskless_section(others, render_section({}))

    page = replace_diskless_section(
        earlier, render_section({"power-cut": Measurement(outcome, "commit abc")})
    )

    section = page.removeprefix(others)
    assert "| no answer until you act | no interruption | run `standfast boot node reboot NODE` |" in section
    assert (section.count("## Diskless nodes"), section.count("not measured")) == (1, 3)
