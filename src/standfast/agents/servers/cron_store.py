"""Loads and saves the state of a cron job. It is in the cluster's durable store: see cluster/store/stored_jobs.py.

Release 0.4.0 keeps the state in a file in the resource's `path`. If the resource has a `path`, that file is kept up to
date, and whichever state is later counts. The file alone serves a cluster with a member of that release, and an agent
that no daemon has started.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from msgspec import json

from standfast.agents.contract import Exit, OperationError
from standfast.agents.servers.cron_job import Job, JobState
from standfast.decoding import UnreadableError, from_json
from standfast.errors import UnreachableError
from standfast.linux.control_client import send_daemon_request
from standfast.linux.file_replacement import replace_file_durably
from standfast.wire.agent_calls import JOB_VARIABLE
from standfast.wire.control.jobs import RECORD_CHARS_MAX, GetJob, RecordJob
from standfast.wire.control.protocol import Acknowledged, Failure
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

FILE_BYTES = 512  # one sector, overwritten in place: atomic, and possible on a full disk
ANSWER_S_MAX = 15.0  # the daemon waits up to 10 s for the disks

_TIME_S_MAX = 2**37  # in the year 6325
_WITHOUT_STORE = ("upgrade-needed", "call-unreadable")  # a member, or this daemon, is of release 0.4.0


class StoreUnavailableError(OperationError):
    """The cluster cannot be asked now, as during a restart of the daemon or without quorum."""

    def __init__(self, reason: str) -> None:
        super().__init__(Exit.GENERIC, f"the cluster cannot record its runs: {reason}")


class JobStore:
    """The state of one job. Its methods raise OperationError."""

    def __init__(self, job: Job, env: Mapping[str, str]) -> None:
        self._file = job.state_file
        self._key = env.get(JOB_VARIABLE, "")
        self._socket = paths_under(env.get(PREFIX_VARIABLE, "")).control_socket
        self._record = ""  # in the durable store, as last seen

    def load(self) -> JobState | None:
        """Return the state, or None for a new job. A file that is later than the durable store is taken over."""
        answer = self._ask(GetJob(self._key))
        if answer is None:
            return _read_file(self._file)
        if isinstance(answer, Failure):
            raise StoreUnavailableError(answer.text)
        self._record, stored = answer.text, None
        with suppress(UnreadableError):
            stored = _decode_state(answer.text.encode(), RECORD_CHARS_MAX)
        try:
            filed = _read_file(self._file)
        except OperationError:
            if stored is None:
                raise
            return stored
        if filed is None or (stored is not None and _get_progress(filed) <= _get_progress(stored)):
            return stored
        self._replace_record(filed)
        return filed

    def save(self, state: JobState) -> bool:
        """Replace the state that was last loaded or saved. Return False if another process has changed it since."""
        try:
            is_replaced = self._replace_record(state)
        except StoreUnavailableError:
            if not state.is_open:  # a shared disk can still tell the next node that the run has ended
                with suppress(OperationError):
                    _write_file(self._file, state)
            raise
        if is_replaced is None:
            _write_file(self._file, state)
        elif is_replaced:
            with suppress(OperationError):
                _write_file(self._file, state)
        return is_replaced is not False

    def _replace_record(self, state: JobState) -> bool | None:
        """Return whether the durable store has accepted the state, or None if there is no such store."""
        record = json.encode(state).decode()
        answer = self._ask(RecordJob(job=self._key, previous=self._record, record=record))
        if isinstance(answer, Acknowledged):
            self._record = record
            return True
        if answer is not None and answer.code != "request-failed":
            raise StoreUnavailableError(answer.text)
        return None if answer is None else False

    def _ask(self, call: GetJob | RecordJob) -> Acknowledged | Failure | None:
        """Return the daemon's answer, or None if the job does without the durable store."""
        if not self._key:
            return None
        try:
            answer = send_daemon_request(call, socket_path=self._socket, timeout_s=ANSWER_S_MAX)
        except UnreachableError as error:
            raise StoreUnavailableError(str(error)) from error
        assert isinstance(answer, Acknowledged | Failure)
        return (
            None if isinstance(answer, Failure) and answer.code in _WITHOUT_STORE and self._file else answer
        )


def _get_progress(state: JobState) -> tuple[int, bool]:
    return state.last_s, not state.is_open


def _decode_state(data: bytes, bytes_max: int) -> JobState:
    state = from_json(data, JobState, bytes_max=bytes_max)
    for time_s in (state.last_s, state.run_s):
        if not 0 <= time_s <= _TIME_S_MAX:
            raise UnreadableError(f"{time_s} is not a valid time")
    return state


def _read_file(path: Path | None) -> JobState | None:
    if path is None:
        return None
    try:
        with os.fdopen(_open_without_symlink(path, os.O_RDONLY), "rb") as file:
            return _decode_state(file.read(FILE_BYTES + 1), FILE_BYTES)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise OperationError(Exit.GENERIC, f"{path} cannot be read: {error.strerror}") from None
    except UnreadableError as error:
        raise OperationError(
            Exit.NOT_CONFIGURED, f"{path} is damaged: {error}; remove it to reset the job"
        ) from None


def _write_file(path: Path | None, state: JobState) -> None:
    if path is None:
        return
    if not path.parent.is_dir():
        raise OperationError(
            Exit.NOT_INSTALLED,
            f'path "{path.parent}" does not exist on this node; is its file system mounted?',
        )
    text = json.encode(state).ljust(FILE_BYTES - 1) + b"\n"
    try:
        if path.exists():
            with os.fdopen(_open_without_symlink(path, os.O_WRONLY | os.O_SYNC), "wb") as stream:
                stream.write(text)
        else:
            replace_file_durably(path, text, mode=0o644)
    except OSError as error:
        raise OperationError(Exit.GENERIC, f"{path} cannot be written: {error.strerror}") from None


def _open_without_symlink(path: Path, flags: int) -> int:
    """Open a file without following a link, which the directory's owner could use to redirect root."""
    return os.open(path, flags | os.O_NOFOLLOW | os.O_NONBLOCK)
