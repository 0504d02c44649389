"""Asking a node's daemon at its control socket.

A test that waits for something looks often; a program for each look would keep the processors from what it waits for.
"""

import socket
from contextlib import suppress
from pathlib import Path

from standfast.wire.control.protocol import (
    Answer,
    Call,
    GetHistory,
    GetStatus,
    History,
    HistoryLine,
    Progress,
    Status,
    decode_answer,
    encode_call,
)

CALL_S_MAX = 10.0  # longest time for an answer on a loaded machine; a daemon that stands still gives none


def ask(path: Path, call: Call, timeout_s: float = CALL_S_MAX) -> Answer:
    """Call the daemon and return the answer that is not progress. Raises OSError where there is none."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(timeout_s)
        connection.connect(str(path))
        connection.sendall(encode_call(call))
        with connection.makefile("rb") as lines:
            for line in lines:
                answer = decode_answer(line)
                if not isinstance(answer, Progress):
                    return answer
    raise ConnectionResetError("the daemon hung up without an answer")


def status_at(path: Path) -> Status | None:
    """Return the daemon's view of the cluster, None while it does not answer."""
    with suppress(OSError):
        answer = ask(path, GetStatus())
        assert isinstance(answer, Status)
        return answer
    return None


def history_at(path: Path) -> tuple[HistoryLine, ...]:
    """Return what the daemon remembers, oldest first."""
    answer = ask(path, GetHistory(10_000))
    assert isinstance(answer, History)
    return answer.lines
