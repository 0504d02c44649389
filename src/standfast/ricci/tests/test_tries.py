from standfast.ricci.rate_limit import (
    ADDRESSES_MAX,
    BLOCK_MS,
    BLOCK_MS_MAX,
    FORGOTTEN_MS,
    WRONG_MAX,
    Tries,
    clear_failures,
    get_block_remaining_ms,
    get_failure_delay_ms,
    get_rate_limit_key,
    record_failure,
)

HOST = "10.1.4.9"


def failed(times: int, now_ms: int = 0, tries: Tries | None = None) -> Tries:
    found = tries or {}
    for _ in range(times):
        found = record_failure(found, HOST, now_ms)
    return found


def test_each_wrong_guess_makes_the_next_slower_and_the_fourth_shuts_the_door() -> None:
    assert [get_failure_delay_ms(failed(n), HOST) for n in range(WRONG_MAX + 1)] == [0, 500, 1000, 2000, 4000]
    assert [get_block_remaining_ms(failed(n), HOST, 0) for n in range(WRONG_MAX + 1)] == [
        0,
        0,
        0,
        0,
        BLOCK_MS,
    ]
    assert get_block_remaining_ms(failed(WRONG_MAX), HOST, BLOCK_MS) == 0
    assert get_block_remaining_ms(failed(WRONG_MAX), "10.1.4.8", 0) == 0


def test_repeated_failures_lengthen_the_delay_up_to_an_hour() -> None:
    assert get_block_remaining_ms(failed(2 * WRONG_MAX), HOST, 0) == 2 * BLOCK_MS
    assert get_block_remaining_ms(failed(50 * WRONG_MAX), HOST, 0) == BLOCK_MS_MAX


def test_correct_code_or_a_quiet_day_resets_the_attempts() -> None:
    assert clear_failures(failed(3), HOST) == {}
    late = record_failure(failed(3), "10.1.4.8", FORGOTTEN_MS)
    assert list(late) == ["10.1.4.8"]


def test_addresses_that_anybody_can_have_many_of_count_as_one() -> None:
    assert (
        get_rate_limit_key("2001:db8::1")
        == get_rate_limit_key("2001:db8::ffff:2")
        != get_rate_limit_key("2001:db8:0:1::1")
    )
    assert get_rate_limit_key("::ffff:10.1.4.9") == HOST
    assert get_rate_limit_key("fe80::1%eth0") == "fe80::"
    assert get_rate_limit_key("?") == "?"


def test_only_so_many_addresses_are_remembered() -> None:
    tries: Tries = {}
    for n in range(ADDRESSES_MAX + 1):
        tries = record_failure(tries, f"10.{n >> 16}.{n >> 8 & 255}.{n & 255}", n)
    assert len(tries) == ADDRESSES_MAX
    assert "10.0.0.0" not in tries
