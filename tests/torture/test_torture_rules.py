"""The torture test's rules accept what the guarantees allow and reject what they forbid."""

import subprocess
import sys
from pathlib import Path

import pytest
from tests.simulation.breakages import SOURCE, Breakage
from tests.torture.breakages import TORTURE_BREAKAGES
from tests.torture.expectations import DISABLED, DRAINED, Decision, Expectations
from tests.torture.judge import Event, Judge, Violation
from tests.torture.requires_quorum.trial import MERGE_S, OverlapJudge

from standfast.conf.model import ResourceElement


def make_services(name: str = "a") -> tuple[ResourceElement, ...]:
    script = ResourceElement(type="script", attributes=(("file", "/shared/db"),))
    return (ResourceElement(type="service", attributes=(("name", name),), children=(script,)),)


def judge_lines(lines: str, expected: Expectations | None = None) -> None:
    judge = Judge((expected or Expectations(make_services())).find_prohibition)
    for line in lines.split(";"):
        judge.check_event(Event("0", *line.split()))


@pytest.mark.parametrize(
    "lines",
    [
        "write n1 db 1; write n2 db 2; write n1 db 3",
        "write n1 db 1; write n2 web 2; write n1 db 1",
        "write n1 db 1; revoke n1; write n2 db 2; write n1 db 1; launch n1 db 3; write n2 db 2",
        "revoke n1; new-daemon n1; grant n1; launch n1 db 1; mounted n1 db",
    ],
)
def test_correct_journal_passes(lines: str) -> None:
    judge_lines(lines)


@pytest.mark.parametrize(
    ("lines", "rule"),
    [
        ("write n1 db 1; write n2 db 2; write n1 db 1", "ran twice"),
        ("write n1 db 1; write n1 db 2; write n1 db 1", "ran twice"),
        ("write n1 db 1; revoke n1; write n2 db 2; grant n1; write n1 db 1", "ran twice"),
        ("revoke n1; mounted n1 db", "unfenced too early"),
        ("revoke n1; new-daemon n1; launch n1 db 1", "started while fenced"),
    ],
)
def test_incorrect_journal_fails(lines: str, rule: str) -> None:
    with pytest.raises(Violation, match=rule):
        judge_lines(lines)


@pytest.mark.parametrize("permanent", [False, True])
@pytest.mark.parametrize("key", [(DISABLED, "a"), (DRAINED, "n1")])
def test_decision_holds_for_its_lifetime(key: tuple[str, str], permanent: bool) -> None:
    expected = Expectations(make_services())
    expected.decisions[key] = Decision(True, permanent)
    expected.confirm_state(1, {"n1": "first", "n2": "first"})
    expected.expire_decisions({"n1": "second", "n2": "first"})
    with pytest.raises(Violation, match="decision lost"):
        judge_lines("launch n1 db 1", expected)
    expected.expire_decisions({"n1": "second"})
    assert bool(expected.list_differences({"version-1": "n2", "db": "n1"})) == permanent


def test_decision_may_follow_a_rename() -> None:
    expected = Expectations(make_services())
    expected.decisions[DISABLED, "a"] = Decision(True, True)
    expected.versions[2] = make_services("b")
    expected.expire_decisions({})
    assert (expected.get_flag(DISABLED, "b"), expected.get_flag("frozen", "b")) == (None, False)


def test_update_binds_once_it_is_acknowledged() -> None:
    expected = Expectations(make_services())
    expected.versions[2] = ()
    old = {"version-1": "n1", "db": "n1"}
    assert expected.list_differences(old) == expected.list_differences({"version-2": "n1"}) == []
    assert expected.list_differences({"version-1": "n1"}) == ["db of service a does not run"]
    expected.acknowledged = 2
    assert "version 2 was acknowledged" in expected.list_differences(old)[0]
    assert expected.list_differences({"version-2": "n1", "db": "n1"}) == ["db runs but is not in version 2"]


@pytest.mark.parametrize("option", ["--minutes=nan", "--jobs=0", "--rounds=x"])
def test_invalid_option_is_refused(option: str) -> None:
    words = (sys.executable, "-m", "tests.torture", option)
    result = subprocess.run(words, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False)
    assert result.returncode == 2
    assert f"argument {option.partition('=')[0]}:" in result.stderr


@pytest.mark.parametrize("line", ["locked n1 exclusive 1", "locked n1 exclusive 5", "locked n1 shared 2"])
def test_lock_holder_with_an_outdated_token_is_rejected(line: str) -> None:
    allowed = "locked n2 exclusive 3; locked n2 exclusive 3; locked n2 shared 5; locked n3 shared 4"
    judge_lines(f"{allowed}; revoke n1; {line}")
    with pytest.raises(Violation, match="locked twice"):
        judge_lines(f"{allowed}; {line}")


@pytest.mark.parametrize("breakage", TORTURE_BREAKAGES, ids=lambda one: one.name)
def test_planted_bug_matches_the_source(breakage: Breakage) -> None:
    for edit in breakage.edits:
        assert (SOURCE / edit.file).read_text().count(edit.old) == 1


def judge_overlap(old_version: int, new_version: int, time_s: int) -> OverlapJudge:
    """Only version 2 has requires="quorum". The nodes have merged at time 0."""
    judge = OverlapJudge(lambda *_: "", lambda _server, version: version == 2)
    versions = f"version n1 db 1/{old_version}", f"version n2 db 2/{new_version}"
    for line in (*versions, "write n1 db 1", "write n2 db 2", "write n1 db 1"):
        judge.check_event(Event(str(time_s), *line.split()))
    return judge


def test_overlap_needs_requires_quorum_on_both_nodes_and_a_recent_loss() -> None:
    assert judge_overlap(2, 2, MERGE_S).overlaps
    for case in ((1, 2, 0), (2, 1, 0), (2, 2, MERGE_S + 1)):
        with pytest.raises(Violation, match="ran twice"):
            judge_overlap(*case)


@pytest.mark.parametrize(
    ("permanent", "boot", "unreachable", "is_forbidden"),
    [
        (False, "second", {"n1"}, False),
        (False, "second", set(), True),
        (False, "first", {"n1"}, True),
        (True, "second", {"n1"}, True),
    ],
)
def test_only_a_rebooted_node_that_is_cut_off_may_ignore_a_temporary_decision(
    permanent: bool, boot: str, unreachable: set[str], is_forbidden: bool
) -> None:
    expected = Expectations(make_services())
    expected.decisions[DISABLED, "a"] = Decision(True, permanent)
    expected.confirm_state(1, {"n1": "first", "n2": "first"})
    expected.expire_decisions({"n1": "first", "n2": boot})
    assert bool(expected.find_prohibition("db", "n2", unreachable)) == is_forbidden
