"""qdiskd: the quorum disk daemon. standfastd starts it; it exits with corosync, or when the disk is disabled."""

import getopt
import logging
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from standfast.engine.corosync.corosync_library import CorosyncError
from standfast.errors import RefusedError, StandfastError
from standfast.linux.command_wrapper import run_cli_main
from standfast.linux.kernel_calls import set_process_name
from standfast.linux.waiting import pause
from standfast.node.agents.memory_privilege import protect_from_swap_and_oom
from standfast.node.files.lock import take_lock
from standfast.node.quorum_disk.run_files import LOCK_FILE, SETTINGS_FILE, Settings, read_run_file
from standfast.node.quorum_disk.voter import Voter
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

PROGRAM = "qdiskd"
USAGE_ERROR, NOT_CONFIGURED = 2, 3
HUNG_DISK_POLL_S = 1.0

logger = logging.getLogger(__name__)


def main(argv: Sequence[str], prefix: str, out: TextIO, err: TextIO) -> int:
    """Run the command and return its exit status."""
    try:
        given, rest = getopt.gnu_getopt(list(argv), "fdQh", ["help"])
    except getopt.GetoptError as error:
        err.write(f"{PROGRAM}: {error}; see: {PROGRAM} -h\n")
        return USAGE_ERROR
    options, run_dir = {name for name, _ in given}, Path(paths_under(prefix).run_dir)
    if rest or options & {"-h", "--help"}:
        from standfast.command_line.rhcs import render_rhcs_help

        (err if rest else out).write(render_rhcs_help(PROGRAM))
        return USAGE_ERROR if rest else 0
    if read_run_file(run_dir / SETTINGS_FILE, Settings) is None:
        err.write(
            f"{PROGRAM}: no quorum disk is active on this node; as root, start the cluster (standfast node start) and "
            "enable the disk (standfast storage enable quorum-disk)\n"
        )
        return NOT_CONFIGURED
    try:
        lock = take_lock(run_dir / LOCK_FILE)
        if "-f" not in options:
            os.close(lock)
            _start_in_background(argv, Path(f"{prefix}/var/log/cluster/qdiskd.log"))
            return 0
        level = logging.ERROR if "-Q" in options else logging.DEBUG if "-d" in options else logging.INFO
        stamp = "" if "JOURNAL_STREAM" in os.environ else "%(asctime)s "
        logging.basicConfig(stream=err, level=level, format=f"{stamp}%(message)s")
        _serve(run_dir)
    except RefusedError:
        out.write("QDisk services already running\n")
    except (StandfastError, OSError) as error:
        err.write(f"{PROGRAM}: {error}\n")
        return 1
    return 0


def _start_in_background(argv: Sequence[str], log: Path) -> None:
    log.parent.mkdir(parents=True, exist_ok=True)
    with log.open("ab") as output:
        command = (sys.executable, "-m", "standfast.node.quorum_disk", "-f", *argv)
        subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, cwd="/", start_new_session=True
        )


def _serve(run_dir: Path) -> None:
    signals: list[int] = []
    wakeup = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
    signal.set_wakeup_fd(wakeup[1])
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda received, _: signals.append(received))
    for number in (signal.SIGHUP, signal.SIGUSR1):  # RHCS scripts send these; settings are reloaded anyway
        signal.signal(number, lambda *_: None)
    set_process_name(PROGRAM)
    logging.disable(logging.WARNING)  # standfastd reports the same refusals
    protect_from_swap_and_oom()
    logging.disable(logging.NOTSET)
    _use_realtime_priority()
    logger.info("exiting: %s", _run_voters(run_dir, wakeup, lambda: bool(signals)))


def _use_realtime_priority() -> None:
    """Take corosync's real-time priority for this thread and later ones, unless a policy is set or permission is lacking.

    corosync can spin while it waits for this process. On a single CPU, a lower priority would let the lease expire.
    """
    if os.sched_getscheduler(0) == os.SCHED_OTHER:
        with suppress(PermissionError):
            os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(os.sched_get_priority_max(os.SCHED_RR)))


def _run_voters(run_dir: Path, wakeup: tuple[int, int], should_stop: Callable[[], bool]) -> str:
    """Vote for each configured disk in turn, and return the reason for exiting.

    A process with hung I/O cannot exit, so it stays available for another disk. It reuses the same disk only after that
    I/O has ended, because a late write would overwrite a newer claim.
    """
    hung: dict[str, Voter] = {}
    while not should_stop():
        hung = {name: voter for name, voter in hung.items() if voter.has_pending_io}
        settings, reason = read_run_file(run_dir / SETTINGS_FILE, Settings), "the quorum disk was disabled"
        if settings is None or settings.disk.name not in hung:
            try:
                if settings is not None:
                    voter = hung[settings.disk.name] = Voter(run_dir, settings, wakeup)
                    voter.run(should_stop)
                    continue
            except CorosyncError as error:
                reason = f"corosync is not running ({error})"
            if not any(voter.has_pending_io for voter in hung.values()):
                return reason
        pause(HUNG_DISK_POLL_S)
    return "stop requested"


def run() -> int:
    """Run qdiskd as a program."""
    prefix = os.environ.get(PREFIX_VARIABLE, "")
    return run_cli_main(PROGRAM, lambda out, err: main(sys.argv[1:], prefix, out, err))


if __name__ == "__main__":
    sys.exit(run())
