"""The scheduler process of a cron resource. It runs the job when due and records its start and result.

On SIGTERM it exits after the job has finished. On SIGINT it terminates the job, and the run counts as interrupted.
"""

import os
import pwd
import signal
import subprocess
import sys
import syslog
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from standfast.agents.contract import OperationError, get_instance_name, log_line
from standfast.agents.servers.cron_job import (
    Job,
    JobState,
    find_latest_pending_run_s,
    find_next_time_s,
    format_job_time,
    parse_job,
)
from standfast.agents.servers.cron_store import JobStore, StoreUnavailableError
from standfast.wire.agent_calls import DEADLINE_VARIABLE, NODE_VARIABLE

READY = "waits"  # suffix of the process name once signals are handled
POLL_S_MAX = 30.0  # the clock may be set while it waits
RETRY_S = 0.5  # while the cluster cannot record a run
NODE_CHARS_MAX = 64  # the state must fit into its file
CANNOT_RUN = 127  # as in a shell
JOB_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

_ENDING = {signal.SIGTERM, signal.SIGINT}


def run_scheduler(env: Mapping[str, str]) -> None:
    """Run the job whenever it is due, until a signal comes. Raises OperationError."""
    signal.pthread_sigmask(signal.SIG_BLOCK, {*_ENDING, signal.SIGCHLD})
    job = parse_job(env)
    store = JobStore(job, env)
    state = _await_store(store.load, env) or JobState(schedule=job.schedule, last_s=int(time.time()))
    with open("/proc/self/comm", "w", encoding="ascii") as name:  # noqa: PTH123
        name.write(f"cron {READY}")
    wait_s = 0.0
    while signal.sigtimedwait(_ENDING, wait_s) is None:
        if (time_s := find_latest_pending_run_s(job, state, int(time.time()))) is not None:
            state = _run_due_job(job, store, state, time_s, env)
        next_s = find_next_time_s(job, state.last_s)
        wait_s = POLL_S_MAX if next_s is None else min(POLL_S_MAX, max(0.0, next_s - time.time()))


def _run_due_job(job: Job, store: JobStore, state: JobState, time_s: int, env: Mapping[str, str]) -> JobState:
    """Record a run, then run the job and record its result. Return the job's new state."""
    due, is_again = format_job_time(job, time_s), state.is_open and time_s == state.last_s
    node = (env.get(NODE_VARIABLE) or os.uname().nodename)[:NODE_CHARS_MAX]
    begun = replace(state, last_s=time_s, is_open=True, is_skipped=False, run_s=time_s, node=node)
    if not _await_store(partial(store.save, begun), env):
        # A run that another process has open is not this one's to repeat.
        return replace(_await_store(store.load, env) or state, is_open=False)
    _log_event(env, f"the run of {due} begins{' again' if is_again else ''}")
    ended, goes_on = _run_job_once(job, begun, env, is_again=is_again)
    if not goes_on:
        signal.raise_signal(signal.SIGTERM)  # it stays pending, and so ends the waits that follow
    _log_event(
        env, f"the run of {due} {'was interrupted' if ended.is_open else f'ended with status {ended.status}'}"
    )
    _await_store(partial(store.save, ended), env)
    return ended


def _await_store[Result](call: Callable[[], Result], env: Mapping[str, str]) -> Result:
    """Repeat a call until the cluster answers. After a signal to exit, raise the StoreUnavailableError instead."""
    is_logged = False
    while True:
        try:
            return call()
        except StoreUnavailableError as error:
            if signal.sigtimedwait(_ENDING, RETRY_S) is not None:
                raise
            if not is_logged:
                _log_event(env, f"waiting, because {error}")
            is_logged = True


def _run_job_once(
    job: Job, memory: JobState, env: Mapping[str, str], *, is_again: bool
) -> tuple[JobState, bool]:
    """Run the job. Return its new state, and False if the scheduler was asked to exit."""
    try:
        child = _spawn_job(job, env, format_job_time(job, memory.last_s), is_again=is_again)
    except (OSError, KeyError, subprocess.SubprocessError) as error:
        _log_event(env, f"{job.words[0]} cannot be run as {job.user}: {error}")
        return replace(memory, is_open=False, status=CANNOT_RUN), True
    heard = set[int]()
    while child.poll() is None:
        number = signal.sigwait({*_ENDING, signal.SIGCHLD})
        if number == signal.SIGINT:
            with suppress(ProcessLookupError):
                os.killpg(child.pid, signal.SIGTERM)
        heard.add(number)
    goes_on = heard.isdisjoint(_ENDING)
    if signal.SIGINT in heard or (child.returncode < 0 and not goes_on):
        return memory, False
    return replace(memory, is_open=False, status=child.returncode), goes_on


def _spawn_job(job: Job, env: Mapping[str, str], due: str, *, is_again: bool) -> subprocess.Popen[bytes]:
    """Start the job. It keeps the resource's name in its environment, by which a stop finds what it has left."""
    user = pwd.getpwnam(job.user)
    is_other = user.pw_uid != os.geteuid()
    own = {"HOME": user.pw_dir, "LOGNAME": job.user, "USER": job.user, "PATH": JOB_PATH}
    told = {"STANDFAST_DUE": due, "STANDFAST_AGAIN": str(int(is_again))}
    return subprocess.Popen(
        job.words,
        stdin=subprocess.DEVNULL,
        cwd=user.pw_dir if os.path.isdir(user.pw_dir) else "/",  # noqa: PTH112
        env={**{name: text for name, text in env.items() if name != DEADLINE_VARIABLE}, **own, **told},
        user=user.pw_uid if is_other else None,
        group=user.pw_gid if is_other else None,
        extra_groups=os.getgrouplist(job.user, user.pw_gid) if is_other else None,
        process_group=0,
        preexec_fn=lambda: signal.pthread_sigmask(signal.SIG_SETMASK, ()),  # noqa: PLW1509 - there is one thread
    )


def _log_event(env: Mapping[str, str], text: str) -> None:
    """Log a line to the job's output and to the cron facility of syslog."""
    log_line(sys.stdout, text)
    syslog.syslog(syslog.LOG_CRON | syslog.LOG_INFO, f"{get_instance_name(env)}: {text}")


if __name__ == "__main__":
    syslog.openlog("standfast-cron")
    try:
        run_scheduler(os.environ)
    except OperationError as failure:
        log_line(sys.stdout, str(failure))
        sys.exit(failure.status)
