"""A failure that repeats is counted, and another one is told at once."""

from standfast.node.files.log import FailureStreak


def told(*reasons: str) -> list[str]:
    """What is said of one try every five seconds."""
    streak, said = FailureStreak(), []
    for number, reason in enumerate(reasons):
        streak = streak.add_attempt(reason, 5000 * number)
        said.append(streak.log_message)
    return said


def test_same_failure_is_reported_ever_more_seldom_with_its_count() -> None:
    assert told(*["full"] * 8) == [
        "full",
        "full; still failing after 2 attempts in 5 s",
        "",
        "full; still failing after 4 attempts in 15 s",
        "",
        "",
        "",
        "full; still failing after 8 attempts in 35 s",
    ]


def test_another_failure_and_one_after_a_success_are_reported_at_once() -> None:
    assert told("full", "gone", "", "gone") == ["full", "gone", "", "gone"]
