"""Reads the local event log (ledger) directly from its files, so that history commands work without a daemon.

Only root may open these files. Other users read them through the daemon, which withholds what they may not see.
"""

import errno
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from standfast.errors import UnreachableError
from standfast.ledger.last_states import find_last_states
from standfast.ledger.late_fence_results import apply_late_fence_results
from standfast.ledger.migration import read_events
from standfast.ledger.operator_calls import merge_operator_calls
from standfast.ledger.probed_losses import correct_probed_losses
from standfast.linux.control_client import send_daemon_request
from standfast.operations.daemon_client import describe_unexpected_response
from standfast.wire import ledger
from standfast.wire.control.event_log import EventLogLines, GetEventLog
from standfast.wire.paths import paths_under

_BEFORE_MS = 31 * ledger.DAY_MS  # look-back period for finding causes
_ANSWER_S_MAX = 5.0  # longest wait for the daemon
_FILE_BYTES_MAX = 2 * ledger.PART_BYTES_MAX  # read limit per file; valid files are smaller


def read_ledger(
    environ_prefix: str, since_ms: int, until_ms: int
) -> tuple[list[ledger.LedgerLine], ledger.Gap | None]:
    """Return the events in a time range, oldest first, and the gap in the local log (None if it is complete).

    `environ_prefix` is the value of STANDFAST_PREFIX, "" for the machine itself. What cannot be read is left out:
    `list_ledger_warnings` says so.
    """
    directory = Path(paths_under(environ_prefix).ledger)
    found: list[ledger.LedgerLine] = []
    with suppress(UnreachableError):
        for part in ledger.select_log_files(_list_file_names(directory), since_ms, until_ms):
            found += read_events(_read_events_or_empty(environ_prefix, ledger.make_log_file_name(*part)))
    lines = ledger.merge_log_lines(line for line in found if since_ms <= line.at_ms <= until_ms)
    return apply_late_fence_results(correct_probed_losses(merge_operator_calls(lines))), read_gap_file(
        directory
    )


def read_with_preceding_month(
    environ_prefix: str, since_ms: int, until_ms: int
) -> tuple[list[ledger.LedgerLine], ledger.Gap | None]:
    """Return the events in a time range and the preceding month, after the states at the start of that month."""
    return read_with_initial_states(environ_prefix, since_ms - _BEFORE_MS, until_ms)


def read_with_initial_states(
    environ_prefix: str, from_ms: int, until_ms: int
) -> tuple[list[ledger.LedgerLine], ledger.Gap | None]:
    """Return the events in a time range, preceded by the service and node states at its start."""
    directory = Path(paths_under(environ_prefix).ledger)
    parts = ledger.select_log_files(_list_file_names(directory), 0, from_ms)
    first_day = from_ms // ledger.DAY_MS
    earlier = [ledger.make_log_file_name(*part) for part in parts if part[0] < first_day]
    names = [ledger.STATES_FILE, *(ledger.make_log_file_name(*part) for part in parts)]
    states: Sequence[ledger.LedgerLine] = ()
    with suppress(UnreachableError):
        if earlier:
            files = tuple(
                (name, _read_file_version(directory / name)) for name in (ledger.STATES_FILE, *earlier)
            )
            states, names = (
                _find_states_after(environ_prefix, files, first_day * ledger.DAY_MS),
                names[len(files) :],
            )
        for name in names:
            states = find_last_states(states, _read_events_or_empty(environ_prefix, name), from_ms)
    lines, gap = read_ledger(environ_prefix, from_ms, until_ms)
    return [*states, *lines], gap


@lru_cache(maxsize=4)
def _find_states_after(
    environ_prefix: str, files: tuple[tuple[str, tuple[int, int]], ...], until_ms: int
) -> Sequence[ledger.LedgerLine]:
    """Return the states that these versions of files end with. Raises UnreachableError.

    The alert service and the exporter ask after every event, and the daemon would otherwise send them its whole log.
    """
    states: Sequence[ledger.LedgerLine] = ()
    for name, _ in files:
        states = find_last_states(states, _read_events_or_empty(environ_prefix, name), until_ms)
    return states


def _read_file_version(path: Path) -> tuple[int, int]:
    try:
        status = path.stat()
    except OSError:
        return 0, 0
    return status.st_size, status.st_mtime_ns


def find_ledger_start_ms(environ_prefix: str) -> int | None:
    """Return when the ledger begins, None where it is empty."""
    directory = Path(paths_under(environ_prefix).ledger)
    with suppress(UnreachableError):
        for part in ledger.select_log_files(_list_file_names(directory)):
            data = _read_events_or_empty(environ_prefix, ledger.make_log_file_name(*part))
            if lines := ledger.read_lines(data):
                return min(line.at_ms for line in lines)
    return None


def find_last_heartbeat_ms(environ_prefix: str) -> int | None:
    """Return when this node's daemon last showed that it was running, or None if none has."""
    try:
        return Path(paths_under(environ_prefix).ledger, ledger.HEARTBEAT_FILE).stat().st_mtime_ns // 1_000_000
    except OSError:
        return None


def read_back_until_enough(
    environ_prefix: str, until_ms: int, is_enough: Callable[[Sequence[ledger.LedgerLine], int], bool]
) -> tuple[list[ledger.LedgerLine], ledger.Gap | None, int]:
    """Read back from `until_ms` as far as needed. Return the events, the gap and the start of the range read.

    Reading a year takes seconds, and most queries need only the last week. `is_enough` receives the events read so
    far and the start of their range.
    """
    for days in (7, 60):
        since_ms = max(0, until_ms - days * ledger.DAY_MS)
        lines, gap = read_ledger(environ_prefix, since_ms, until_ms)
        if is_enough(lines, since_ms):
            return lines, gap, since_ms
    return (*read_ledger(environ_prefix, 0, until_ms), 0)


def list_ledger_warnings(environ_prefix: str, since_ms: int, until_ms: int) -> tuple[str, ...]:
    """Return a warning for each problem with the event log files of a time range."""
    directory = Path(paths_under(environ_prefix).ledger)
    try:
        names = [path.name for path in directory.iterdir()]
    except OSError as error:
        return (f"{directory}: {error.strerror}; the daemon creates the event log at the next event",)
    found: list[str] = []
    for day, number in ledger.select_log_files(names, since_ms, until_ms):
        path = directory / ledger.make_log_file_name(day, number)
        try:
            data = _read_events(environ_prefix, path.name)
        except UnreachableError as error:
            return (f"cannot read the event log: {error.brief or error}; run the command as root",)
        except OSError as error:
            found.append(f"{path}: {error.strerror}; its events are omitted")
            continue
        complete = [text for text in data.split(b"\n") if not _is_cut_short(text)]
        if damaged := len(complete) - len(ledger.read_lines(b"\n".join(complete))):
            lines = "one line" if damaged == 1 else f"{damaged} lines"
            found.append(f"{path}: skipped {lines} that cannot be read; try the command on another node")
    room = os.statvfs(directory)
    if room.f_bavail == 0 and room.f_blocks:
        found.append(f"{directory}: the disk is full, so new events are not recorded; free some space")
    return tuple(found)


def _is_cut_short(line: bytes) -> bool:
    """Return True for what an interrupted write leaves: the beginning of an event, or zeros in its place.

    That is normal after a power loss, and needs no action.
    """
    text = line.strip(b"\0")
    return not text or (text.startswith(b"{") and not text.endswith(b"}"))


def _list_file_names(directory: Path) -> list[str]:
    try:
        return [path.name for path in directory.iterdir()]
    except OSError:
        return []


def _read_events_or_empty(environ_prefix: str, name: str) -> bytes:
    try:
        return _read_events(environ_prefix, name)
    except OSError:
        return b""


def _read_events(environ_prefix: str, name: str) -> bytes:
    """Return the lines of an event log file that this user may see. Raises OSError and UnreachableError."""
    paths = paths_under(environ_prefix)
    with suppress(PermissionError):
        return _read_bounded(Path(paths.ledger, name))
    texts = []
    offset: int | None = 0
    while offset is not None:
        call = GetEventLog(name, offset)
        answer = send_daemon_request(call, socket_path=paths.control_socket, timeout_s=_ANSWER_S_MAX)
        if not isinstance(answer, EventLogLines):
            raise PermissionError(errno.EACCES, describe_unexpected_response(answer))
        texts.append(answer.text)
        offset = answer.next_offset
    return "".join(texts).encode()


def _read_bounded(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(_FILE_BYTES_MAX)


def read_gap_file(directory: Path) -> ledger.Gap | None:
    """Return the period that the event log in a directory lacks, or None if it is complete."""
    try:
        return ledger.parse_gap_file(_read_bounded(directory / ledger.GAP_FILE))
    except OSError:
        return None
