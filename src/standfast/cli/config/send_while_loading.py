"""A cluster.conf is on its way to the daemon before the command that proposes it is loaded, which takes longer than the
cluster needs for it.

The daemon, which has all checks loaded, is asked what they find on this machine: of a short file afterwards, so that they
take no processor from the update; of a longer one meanwhile, since afterwards its services start. Where it cannot tell, or
anything is amiss, the command does all that it would do without: it checks the file, says what it finds, and takes the
answer that is there by then.
What the command refuses the cluster does not take either. The exceptions concern resources (two names of one disk, values
that an agent refuses): only the checks on this machine find them, so a file with resources waits for these checks.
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
from standfast.cli.json_reader import flag_of, list_of, read_answer
from standfast.errors import StandfastError

TYPE_CHECKING = False  # type checkers know this name; the module typing takes 2 ms to load
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

STATUS_S_MAX = 5.0  # longest wait for the daemon's status
UPDATE_S_MAX = 120.0  # longest wait for all members to have a new configuration
CHECK_S_MAX = 5.0  # longest wait for what the daemon's checks find
CHECKED_CHARS_MAX = (
    256 * 1024
)  # as wire.config has it; a longer file takes longer to check than the command to load
SHORT_CHARS = 4096  # a dozen services
OTHERS_MAY = 0o137  # what a file with secrets must not allow


class EarlyProposal:
    """What was sent, and what the daemon says to it; each answer is taken once."""

    def __init__(
        self,
        document: str,
        status: bytes,
        answers: Iterator[bytes],
        find: Callable[[], list[str] | None] | None,
    ) -> None:
        """`status` is the daemon's answer to GetStatus before it got the document.

        `find` returns the warnings about the file; it is None, or returns that, where the command has to look at the file.
        """
        self.document = document
        self.find = find
        self._status: bytes | None = status
        self._answers: Iterator[bytes] | None = answers

    def versions(self) -> tuple[object, object] | None:
        """Wait for the daemon's first word, and return the old and the new version where it says that the file is active.

        Whatever else it says, or what has happened to it, is left to `take_answers`.
        """
        assert self._status is not None
        assert self._answers is not None
        try:
            first = next(self._answers)
        except StandfastError as error:
            self._answers = _raising(error)
            return None
        self._answers = _beginning_with(first, self._answers)
        try:
            answer = read_answer(first)
        except StandfastError:
            return None
        if answer.get("type") != "updated" or answer.get("warning"):
            return None
        return read_answer(self._status).get("config_version"), answer.get("new")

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
            is_open = bool(os.fstat(file.fileno()).st_mode & OTHERS_MAY)
        status = next(answer_lines(STATUS_LINE, socket_path=socket_path, timeout_s=STATUS_S_MAX))
        known = read_answer(status)
        if not (known.get("quorate") and known.get("synced")):
            return None
        waits = may_be_refused_here(document)
        findings = _findings(path, document, socket_path, is_open=is_open) if waits else None
        if waits and findings is None:
            return None
        answers = send_call(update_line(document), socket_path=socket_path, timeout_s=UPDATE_S_MAX)
    except (OSError, ValueError, StandfastError):
        return None
    if not waits and len(document) <= SHORT_CHARS:
        return EarlyProposal(
            document, status, answers, lambda: _findings(path, document, socket_path, is_open=is_open)
        )
    if not waits:
        findings = _findings(path, document, socket_path, is_open=is_open)
    return EarlyProposal(document, status, answers, None if findings is None else lambda: findings)


def may_be_refused_here(document: str) -> bool:
    """Whether a look at this machine may find an error in a file that the cluster would take; in doubt, it may."""
    lowered = document.lower()
    return any(tag in lowered for tag in ("<service", "<vm", "<resource"))


def update_line(document: str) -> bytes:
    """Return the line that proposes a document; wire.config.UpdateConfig says the same."""
    return f'{{"v":1,"call":{{"type":"update","document":{_quoted(document)}}}}}\n'.encode()


def check_line(document: str, name: str) -> bytes:
    """Return the line that asks what is wrong with a document; wire.config.CheckConfig says the same."""
    fields = f'"document":{_quoted(document)},"name":{_quoted(name)}'
    return f'{{"v":1,"call":{{"type":"check-config",{fields}}}}}\n'.encode()


def _findings(path: str, document: str, socket_path: str, *, is_open: bool) -> list[str] | None:
    """Return the daemon's warnings about a file in which there is nothing to mend, nor in its mode; else None."""
    if len(document) > CHECKED_CHARS_MAX:
        return None
    try:
        lines = answer_lines(check_line(document, path), socket_path=socket_path, timeout_s=CHECK_S_MAX)
        checked = read_answer(next(lines))
        if not flag_of(checked, "valid") or (is_open and flag_of(checked, "secrets")):
            return None
        return [str(line) for line in list_of(checked, "findings")]
    except StandfastError:  # also of a daemon of an earlier release, which knows no such call
        return None


def _quoted(text: str) -> str:
    from _json import encode_basestring_ascii

    return encode_basestring_ascii(text)


def _beginning_with(first: bytes, rest: Iterator[bytes]) -> Iterator[bytes]:
    yield first
    yield from rest


def _raising(error: StandfastError) -> Iterator[bytes]:
    yield from ()
    raise error
