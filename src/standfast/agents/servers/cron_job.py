"""The command, schedule and state of a cron job.

Source: crontab(5) of Debian, whose times the library cronsim reckons.
"""

import os
import pwd
from collections.abc import Mapping
from datetime import datetime, tzinfo
from pathlib import Path

from cronsim import CronSim
from msgspec import Struct

from standfast.agents.contract import parameter, require_parameter
from standfast.agents.servers.process import split_command
from standfast.cron_times import read_schedule, read_zone
from standfast.wire.paths import quote_file_name


class Job(Struct, frozen=True, kw_only=True):
    """A job's configuration. `repeats` reruns an interrupted run. `state_file` is None without a `path`."""

    schedule: str
    zone: tzinfo
    words: tuple[str, ...]
    user: str
    repeats: bool
    state_file: Path | None


class JobState(Struct, frozen=True, kw_only=True):
    """A job's persistent state. `last_s` is the Unix time at which the last run was due.

    `is_open`: that run has not finished. `is_skipped`: it was interrupted and will not be repeated. `status`
    is the last exit status, negative for a signal. A new job or schedule sets `last_s` without a run, so `run_s` has
    the due time of the last actual run, which began on `node`.
    """

    schedule: str
    last_s: int
    is_open: bool = False
    is_skipped: bool = False
    status: int = 0
    run_s: int = 0
    node: str = ""


def parse_job(env: Mapping[str, str]) -> Job:
    """Read the resource's parameters; raises OperationError."""
    words = split_command(env, "/usr/local/bin/reports")
    interrupted = parameter(env, "interrupted") or "again"
    directory = parameter(env, "path")
    file_name = f".standfast-cron.{quote_file_name(parameter(env, 'name') or 'one')}"
    schedule = read_schedule(require_parameter(env, "schedule", "0 2 * * *"))
    zone = read_zone(parameter(env, "timezone"))
    return Job(
        schedule=schedule,
        zone=zone,
        words=words,
        user=parameter(env, "user") or pwd.getpwuid(os.geteuid()).pw_name,
        repeats=interrupted == "again",
        state_file=Path(directory, file_name) if directory else None,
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
