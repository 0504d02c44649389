"""What corosync takes and does not keep is asked for a few times, then it counts as refused."""

from itertools import count as numbers

from standfast.engine.corosync.vote_steps import TRIES_MAX, ExpectedVotesStep, VoteRetries
from standfast.engine.votequorum_info import VoteCount

VOTES = {1: 1, 2: 1}


def counted(expected: int) -> VoteCount:
    return VoteCount(
        quorate=True,
        quorum=2,
        total_votes=2,
        expected_votes=expected,
        device_votes=0,
        device_votes_max=1,
        flags=0,
    )


def tries(retries: VoteRetries, expected: int) -> int:
    return next(
        n for n in numbers() if retries.count_and_check_limit(ExpectedVotesStep(2), VOTES, counted(expected))
    )


def test_the_same_step_from_the_same_count_is_taken_a_few_times() -> None:
    assert tries(VoteRetries(), 3) == TRIES_MAX


def test_another_count_or_another_table_resets_it() -> None:
    retries = VoteRetries()
    tries(retries, 3)
    assert tries(retries, 4) == TRIES_MAX
    retries.reset()
    assert tries(retries, 3) == TRIES_MAX
