"""The errors of a WAL receiver, as PostgreSQL 15 and 18 word them."""

import pytest

from standfast.agents.postgresql.conditions import find_receiver_error


@pytest.mark.parametrize(
    "error",
    [
        "could not connect to the primary server: connection refused",
        'streaming replication receiver "standfast_b" could not connect to the primary server: connection refused',
        "could not start WAL streaming: ERROR: requested starting point 0/5000000 is ahead",
        'could not write to file "pg_wal/xlogtemp.71": No space left on device',
        "terminating walreceiver due to timeout",
        "highest timeline 2 of the primary is behind recovery timeline 3",
    ],
)
def test_last_error_of_the_receiver_is_found_among_other_errors(error: str) -> None:
    errors = ("could not start WAL streaming: earlier", error, 'role "app" does not exist')
    assert find_receiver_error("".join(f"12:00:00 UTC [71] FATAL:  {one}\n" for one in errors)) == error
