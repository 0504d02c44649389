"""A function's last results are known again by the very objects that it was given."""

from standfast.services.identity_cache import CACHE_SIZE, cache_by_identity


def test_result_is_kept_for_the_same_objects_and_not_for_equal_ones() -> None:
    joined = cache_by_identity(lambda one, other: [*one, *other])
    one, other = [1], [2]
    first = joined(one, other)
    assert (first, joined(one, other) is first) == ([1, 2], True)
    assert joined(one, [2]) is not first
    assert joined(other, one) == [2, 1]


def test_only_the_last_ones_are_kept() -> None:
    copied = cache_by_identity(list)
    given = [[number] for number in range(CACHE_SIZE + 1)]
    results = [copied(one) for one in given]
    assert copied(given[1]) is results[1]
    assert copied(given[0]) is not results[0]


def test_least_recently_used_entry_is_evicted_first() -> None:
    copied, active = cache_by_identity(list), [0]
    first = copied(active)
    for number in range(2 * CACHE_SIZE):
        copied([number])
        assert copied(active) is first
