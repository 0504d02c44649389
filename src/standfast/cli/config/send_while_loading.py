"""A cluster.conf is on its way to the daemon before the command that proposes it is loaded, which takes longer than the
cluster needs for it.

The command then does all that it would do without: it checks the file, says what it finds, and takes the answer that is
there by then. The daemon checks the same, so what the command refuses the cluster does not take either. The exception are
disks, which two resources may know by different names: only this machine can tell, and a file that names any waits.
Loads little, as clustat does.
"""

from __future__ import annotations

import os

from standfast.cli.daemon_call import (
    LINE_BYTES_MAX,
    PREFIX_VARIABLE,
    STATUS_LINE,
    answer_lines,
    control_socket,
    send_call,
)
from standfast.cli.json_reader import read_answer
from standfast.errors import StandfastError

TYPE_CHECKING = False  # type checkers know this name; the module typing takes 2 ms to load
if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

STATUS_S_MAX = 5.0  # longest wait for the daemon's status
UPDATE_S_MAX = 120.0  # longest wait for all members to have a new configuration


class EarlyProposal:
    """What was sent, and what the daemon says to it; each answer is taken once."""

    def __init__(self, document: str, status: bytes, answers: Iterator[bytes]) -> None:
        """`status` is the daemon's answer to GetStatus before it got the document."""
        self.document = document
        self._status: bytes | None = status
        self._answers: Iterator[bytes] | None = answers

    def take_status(self) -> Iterator[bytes] | None:
        """Return the lines that the daemon sent before the proposal, None once they were taken."""
        status, self._status = self._status, None
        return None if status is None else iter((status,))

    def take_answers(self, document: str | None = None) -> Iterator[bytes] | None:
        """Return the lines in answer to the proposal, None once they were taken, or where another document is meant."""
        if document not in (None, self.document):
            return None
        answers, self._answers = self._answers, None
        return answers


def propose_early(path: str, environ: Mapping[str, str]) -> EarlyProposal | None:
    """Send the file to this node's daemon; None where the command itself has to look first, or to say what is wrong."""
    socket_path = control_socket(environ.get(PREFIX_VARIABLE, ""))
    if not os.path.isfile(path):  # noqa: PTH113 - a pipe can be read only once
        return None
    try:
        with open(path, "rb") as file:  # noqa: PTH123 - pathlib takes long to load
            document = file.read(LINE_BYTES_MAX).decode()
        if "device" in document.partition("<rm")[2]:
            return None
        status = next(answer_lines(STATUS_LINE, socket_path=socket_path, timeout_s=STATUS_S_MAX))
        known = read_answer(status)
        if not (known.get("quorate") and known.get("synced")):
            return None
        call = update_line(document)
        answers = send_call(call, socket_path=socket_path, timeout_s=UPDATE_S_MAX)
    except (OSError, ValueError, StandfastError):
        return None
    return EarlyProposal(document, status, answers)


def update_line(document: str) -> bytes:
    """Return the line that proposes a document; wire.config.UpdateConfig says the same."""
    from _json import encode_basestring_ascii

    return f'{{"v":1,"call":{{"type":"update","document":{encode_basestring_ascii(document)}}}}}\n'.encode()
