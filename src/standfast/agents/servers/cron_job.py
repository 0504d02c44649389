"""The command, schedule and state of a cron job. The state moves between nodes on the service's disk.

Source: crontab(5) of Debian, whose times the library cronsim reckons.
"""

import os
import pwd
from collections.abc import Mapping
from datetime import datetime, tzinfo
from pathlib import Path

from cronsim import CronSim
from msgspec import Struct, json

from standfast.agents.contract import (
    Exit,
    OperationError,
    parameter,
    require_absolute_path,
    require_parameter,
)
from standfast.agents.servers.process import split_command
from standfast.cron_times import read_schedule, read_zone
from standfast.decoding import UnreadableError, from_json
from standfast.linux.file_replacement import replace_file_durably
from standfast.wire.paths import quote_file_name

MEMORY_BYTES = 512  # one sector, overwritten in place: atomic, and possible on a full disk


_TIME_S_MAX = 2**37  # in the year 6325


class Job(Struct, frozen=True, kw_only=True):
    """A job's configuration. `repeats` reruns an interrupted run; `state_file` is the state file."""

    schedule: str
    zone: tzinfo
    words: tuple[str, ...]
    user: str
    repeats: bool
    state_file: Path


class JobState(Struct, frozen=True, kw_only=True):
    """A job's persistent state. `last_s` is the Unix time at which the last run was due.

    `is_open`: that run has not finished. `is_skipped`: it was interrupted and will not be repeated. `status`
    is the last exit status, negative for a signal.
    """

    schedule: str
    last_s: int
    is_open: bool = False
    is_skipped: bool = False
    status: int = 0


def parse_job(env: Mapping[str, str]) -> Job:
    """Read the resource's parameters; raises OperationError."""
    words = split_command(env, "/usr/local/bin/reports")
    interrupted = parameter(env, "interrupted") or "again"
    directory = Path(require_absolute_path(env, "path", "/srv/shop"))
    schedule = read_schedule(require_parameter(env, "schedule", "0 2 * * *"))
    zone = read_zone(parameter(env, "timezone"))
    return Job(
        schedule=schedule,
        zone=zone,
        words=words,
        user=parameter(env, "user") or pwd.getpwuid(os.geteuid()).pw_name,
        repeats=interrupted == "again",
        state_file=directory / f".standfast-cron.{quote_file_name(parameter(env, 'name') or 'one')}",
    )


def find_latest_pending_run_s(job: Job, memory: JobState, now_s: int) -> int | None:
    """Return the latest due time for which the job has not run, or None."""
    if memory.is_open and job.repeats:
        return memory.last_s
    coming_s = find_next_time_s(job, memory.last_s)
    if coming_s is None or coming_s > now_s:
        return None
    # Around a daylight saving change, the reverse search may yield a future time.
    before = CronSim(job.schedule, datetime.fromtimestamp(now_s + 1, job.zone), reverse=True)
    return max(coming_s, next(s for s in (int(time.timestamp()) for time in before) if s <= now_s))


def find_next_time_s(job: Job, after_s: int) -> int | None:
    """Return the first time of the schedule after this one, or None if it has none in fifty years."""
    times = CronSim(job.schedule, datetime.fromtimestamp(after_s, job.zone))
    return next((s for s in (int(time.timestamp()) for time in times) if s > after_s), None)


def format_job_time(job: Job, time_s: int) -> str:
    """Format a time as ISO 8601 in the job's time zone."""
    return datetime.fromtimestamp(time_s, job.zone).isoformat()


def load_job_state(job: Job) -> JobState | None:
    """Load the job's saved state, or return None for a new job. Raises OperationError."""
    try:
        with os.fdopen(_open_without_symlink(job.state_file, os.O_RDONLY), "rb") as file:
            found = from_json(file.read(MEMORY_BYTES + 1), JobState, bytes_max=MEMORY_BYTES)
        if not 0 <= found.last_s <= _TIME_S_MAX:
            raise UnreadableError(f"{found.last_s} is not a valid time")
    except FileNotFoundError:
        return None
    except OSError as error:
        raise OperationError(Exit.GENERIC, f"{job.state_file} cannot be read: {error.strerror}") from None
    except UnreadableError as error:
        raise OperationError(
            Exit.NOT_CONFIGURED, f"{job.state_file} is damaged: {error}; remove it to reset the job"
        ) from None
    return found


def save_job_state(job: Job, memory: JobState) -> None:
    """Write the job's state to disk. Raises OperationError."""
    text = json.encode(memory).ljust(MEMORY_BYTES - 1) + b"\n"
    try:
        if job.state_file.exists():
            with os.fdopen(_open_without_symlink(job.state_file, os.O_WRONLY | os.O_SYNC), "wb") as stream:
                stream.write(text)
        else:
            replace_file_durably(job.state_file, text, mode=0o644)
    except OSError as error:
        raise OperationError(Exit.GENERIC, f"{job.state_file} cannot be written: {error.strerror}") from None


def _open_without_symlink(path: Path, flags: int) -> int:
    """Open a file without following a link, which the directory's owner could use to redirect root."""
    return os.open(path, flags | os.O_NOFOLLOW | os.O_NONBLOCK)
