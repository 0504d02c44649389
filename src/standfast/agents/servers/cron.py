"""The cron resource: a scheduled job that runs once per due time, on the node that owns its service."""

import math
import os
import signal
import sys
import time
from collections.abc import Mapping
from datetime import datetime
from typing import TextIO

from msgspec.structs import replace

from standfast.agents import contract
from standfast.agents.program_output import output_path
from standfast.agents.servers import cron_job, server_process
from standfast.agents.servers.cron_job import Job, JobState
from standfast.agents.servers.cron_runner import READY, RETRY_S
from standfast.agents.servers.cron_store import JobStore, StoreUnavailableError
from standfast.linux.process_table import read_process_name
from standfast.linux.waiting import retry
from standfast.wire.resource_state import ResourceState

START_S_MAX = 60.0
LOAD_S_MAX = 3.0  # for a monitor or a stop, which can do without the job's state
AHEAD_S_MAX = 60  # tolerated clock difference between nodes


def _require_runnable_job(env: Mapping[str, str]) -> Job:
    """Return the job after verifying that this node can run it, so that a problem shows before the job is due."""
    job = cron_job.parse_job(env)
    if not os.access(job.words[0], os.X_OK):
        raise contract.OperationError(
            contract.Exit.NOT_INSTALLED, f"{job.words[0]} is not an executable on this node; install it"
        )
    server_process.require_user(job.user)
    return job


def _start(env: Mapping[str, str], out: TextIO) -> None:
    job = _require_runnable_job(env)
    if server_process.find_main_pid(env) is None:
        state = retry(
            lambda: _resume_job_state(job, env, out),
            lambda error: isinstance(error, StoreUnavailableError),
            min(START_S_MAX, contract.time_left_s(env) / 2),
            RETRY_S,
        )
        contract.report_state(out, ResourceState(summary=_describe_runs(job, state, env)))

    def is_ready() -> bool:
        pid = server_process.find_main_pid(env)
        return pid is not None and read_process_name(pid).endswith(READY)

    runner = server_process.Command(words=(sys.executable, "-m", "standfast.agents.servers.cron_runner"))
    server_process.start_server(env, runner, out, is_ready, START_S_MAX)


def _resume_job_state(job: Job, env: Mapping[str, str], out: TextIO) -> JobState:
    """Resume from the previous owner's state. A new job or schedule has no missed runs."""
    store, now_s = JobStore(job, env), int(time.time())
    loaded = store.load()
    state = loaded or JobState(schedule=job.schedule, last_s=now_s)
    if state.is_open:
        then = "repeating it" if job.repeats else 'not repeating it because of interrupted="skip"'
        due = cron_job.format_job_time(job, state.last_s)
        contract.log_line(out, f"{contract.get_instance_name(env)}: the run of {due} was interrupted; {then}")
        state = replace(state, is_open=job.repeats, is_skipped=not job.repeats)
    if state.schedule != job.schedule:
        last_s = state.last_s if state.is_open else max(state.last_s, now_s)
        state = replace(state, schedule=job.schedule, last_s=last_s)
    if state != loaded and not store.save(state):
        raise StoreUnavailableError("another node is running the job")
    return state


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    was_running = server_process.find_main_pid(env) is not None
    wait_s = contract.read_integer_parameter(env, "shutdown_wait")
    server_process.stop_server(env, out, wait_s=wait_s or math.inf, hurry=signal.SIGINT)
    if was_running and contract.parameter(env, "path"):
        # A scheduler that release 0.4.0 has started writes only the file, which the next node may not have.
        contract.try_briefly(lambda: JobStore(cron_job.parse_job(env), env).load(), LOAD_S_MAX)


def _status(env: Mapping[str, str], out: TextIO) -> None:
    """Check the scheduler. A failed job only causes a warning, since it would fail on any node."""
    server_process.check_main_process_running(env, "cron")
    job = cron_job.parse_job(env)
    # The scheduler waits for a store that is unavailable, and a restart would not help.
    if (state := contract.try_briefly(JobStore(job, env).load, LOAD_S_MAX)) is None:
        return
    contract.report_state(out, ResourceState(summary=_describe_runs(job, state, env)))
    if problem := _describe_problem(job, state, env):
        contract.warn(out, f"{contract.get_instance_name(env)}: {problem}")


def _describe_problem(job: Job, state: JobState, env: Mapping[str, str]) -> str:
    if state.last_s > time.time() + AHEAD_S_MAX:
        return (
            "its last run is dated in the future, so it will not run until "
            f"{cron_job.format_job_time(job, state.last_s)}; set the clocks, or give the job another name"
        )
    if state.is_skipped:
        return "its last run was interrupted and will not be repeated; check for incomplete work"
    if state.status:
        how = f"with status {state.status}" if state.status > 0 else f"by signal {-state.status}"
        return f"its last run ended {how}; see {output_path(env)} on {state.node or 'the node that ran it'}"
    return ""


def _describe_runs(job: Job, state: JobState, env: Mapping[str, str]) -> str:
    """Return the last run with its node and result, and the next run, for the service's row in the status."""

    def format_time(time_s: int) -> str:
        return f"{datetime.fromtimestamp(time_s, job.zone):%b %-d %H:%M}"

    parts = []
    if state.node:
        results = (("began", state.is_open), ("was interrupted", state.is_skipped), ("failed", state.status))
        result = next((word for word, applies in results if applies), "succeeded")
        parts.append(f"{result} {format_time(state.run_s)} on {state.node}")
    if next_s := cron_job.find_next_time_s(job, max(state.last_s, int(time.time()))):
        parts.append(f"runs next {format_time(next_s)}")
    name = contract.get_instance_name(env).removeprefix("cron:")
    return f"job {name} {' and '.join(parts) or 'is never due'}"


def _validate(env: Mapping[str, str], _out: TextIO) -> None:
    cron_job.parse_job(env)


main = contract.build_agent_entry_point("cron", _start, _stop, _status, _validate)


if __name__ == "__main__":
    contract.run(main)
