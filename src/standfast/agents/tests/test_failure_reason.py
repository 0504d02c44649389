"""The line that says why a program gave up; the real servers' are in tests/contract/agents/test_servers_own_ways.py."""

import pytest

from standfast.agents.failure_reason import extract_exit_reason, extract_failure_reason

REDIS = "71:M 09 Jan 2027 12:00:00.123"


@pytest.mark.parametrize(
    ("lines", "reason"),
    [
        ([], ""),
        (["starting", "no disk", " "], "no disk"),
        (["[Warning] a: No such file or directory", "[ERROR] b", "[ERROR] Aborting"], "[ERROR] b"),
        (["FATAL:  the database system is starting up", "PANIC:  c", "LOG:  shut down"], "PANIC:  c"),
        (["LOG: d: Permission denied", "FATAL:  e", "bye"], "LOG: d: Permission denied; FATAL:  e"),
        (["[ERROR] f", "Caused by: g", "Caused by: h", "\tat i"], "Caused by: h"),
        (
            [
                "[info] 0 already expired",
                f"{REDIS} # WARNING Memory overcommit must be enabled! Without it, a save may fail",
                f"{REDIS} # Server initialized",
                f"{REDIS} # Short read or OOM loading DB.",
                f"{REDIS} # Internal error in RDB reading",
            ],
            f"{REDIS} # Short read or OOM loading DB.",
        ),
    ],
)
def test_reason_is_the_cause_and_not_the_farewell(lines: list[str], reason: str) -> None:
    assert extract_failure_reason(lines) == reason


KILLED = "LOG:  server process (PID 7) was terminated by signal 9: Killed"
NO_DIRECTORY = 'FATAL:  directory "/srv/fast" does not exist'
NO_ROLE, SHUT_DOWN = 'FATAL:  role "ann" does not exist', "LOG:  database system is shut down"


@pytest.mark.parametrize(
    ("lines", "reason"),
    [
        ([], ""),
        (["[ERROR] a", "b"], "b"),
        ([NO_ROLE, KILLED, "DETAIL:  Failed process was running: SELECT 1", SHUT_DOWN], KILLED),
        (
            [NO_ROLE, NO_DIRECTORY, "LOG:  startup process (PID 7) exited with exit code 1", SHUT_DOWN],
            NO_DIRECTORY,
        ),
        ([KILLED, SHUT_DOWN, "LOG:  starting PostgreSQL 15.8", NO_ROLE, SHUT_DOWN], SHUT_DOWN),
    ],
)
def test_exit_of_postgresql_is_explained_by_its_latest_crash(lines: list[str], reason: str) -> None:
    assert extract_exit_reason(lines) == reason
