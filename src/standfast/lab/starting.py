"""Starts and finds labs. A lab's directory is locked only while the lab is running."""

import contextlib
import fcntl
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterable
from pathlib import Path

from msgspec import json

from standfast.errors import StandfastError
from standfast.lab import channel
from standfast.lab.layout import LabLayout, LabPaths
from standfast.lab.supervisor import FAILED, PROGRESS, READY, RELEASE
from standfast.linux.waiting import wait_until

REMOVE_S_MAX = 180.0  # shutdown timeout; includes deleting the private disks of the nodes
_POLL_S = 0.005
_LOG_LINES_SHOWN = 5


class LabLifetimeGuard:
    """Ties a lab to this process: the lab is removed if the process exits without calling `leave_running`."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor

    def leave_running(self) -> None:
        """Leave the lab running after this process."""
        with contextlib.suppress(BrokenPipeError):
            os.write(self._descriptor, RELEASE)
        os.close(self._descriptor)

    def request_teardown(self) -> None:
        """Request the removal of the lab."""
        os.close(self._descriptor)


def start(layout: LabLayout, progress: Callable[[str], None]) -> LabLifetimeGuard:
    """Start a lab and wait until it is up. An error or interrupt removes the lab. Raises StandfastError."""
    directory = Path(layout.directory)
    place = LabPaths(directory=directory)
    for path in (place.supervisor_socket, place.power_socket, place.sequencer_socket):
        channel.check_socket_path(path)
    lock = _lock_directory(place)
    end = ShutdownWaiter(place)
    try:
        try:
            place.layout.write_bytes(json.encode(layout))
            place.logs.mkdir()
            ownership = _launch_supervisor(place, lock, progress)
        finally:
            os.close(lock)  # the supervisor keeps it, if it runs
    except BaseException as failure:
        end.wait()
        remove_leftovers(place)
        if isinstance(failure, OSError):
            raise StandfastError(
                f"{failure.filename or directory}: {failure.strerror}", code="lab-files"
            ) from failure
        raise
    end.close()
    return ownership


def is_running(place: LabPaths) -> bool:
    """Whether a lab runs in this directory."""
    try:
        lock = os.open(place.lock, os.O_RDWR | os.O_CLOEXEC)
    except OSError:
        return False
    try:
        return not _try_lock(lock)
    finally:
        os.close(lock)


def remove_leftovers(place: LabPaths) -> bool:
    """Remove the directory of a lab that died; returns whether there was one. Raises StandfastError."""
    if not place.lock.exists():
        return False
    os.close(_lock_directory(place))
    shutil.rmtree(place.directory)
    return True


class ShutdownWaiter:
    """Waits for the lab in a directory, if any, to shut down. Create it before requesting the shutdown."""

    def __init__(self, place: LabPaths) -> None:
        self._place = place
        try:
            self._lock: int | None = os.open(place.lock, os.O_RDWR | os.O_CLOEXEC)
        except OSError:
            self._lock = None

    def close(self) -> None:
        """Release the lock file without waiting."""
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None

    def wait(self) -> None:
        """Wait until the lab has shut down. Raises StandfastError on timeout."""
        lock, self._lock = self._lock, None
        if lock is None:
            return
        try:
            if not wait_until(lambda: _try_lock(lock), REMOVE_S_MAX, _POLL_S):
                raise StandfastError(
                    f"{self._place.directory}: the lab did not shut down within {REMOVE_S_MAX:.0f} s; "
                    f"see {self._place.log('supervisor')}",
                    code="lab-not-gone",
                )
        finally:
            os.close(lock)


def _launch_supervisor(place: LabPaths, lock: int, progress: Callable[[str], None]) -> LabLifetimeGuard:
    progress_in, progress_out = os.pipe()
    owner_in, owner_out = os.pipe()
    ownership = LabLifetimeGuard(owner_out)
    command = (sys.executable, "-m", "standfast.lab.supervisor", str(place.directory))
    try:
        with (
            os.fdopen(progress_in, "r", errors="replace") as told,
            place.log("supervisor").open("a+b") as log,
        ):
            try:
                subprocess.Popen(
                    (*command, str(progress_out), str(owner_in), str(lock)),
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    pass_fds=(progress_out, owner_in, lock),
                    cwd="/",
                ).wait()
            finally:
                os.close(progress_out)
                os.close(owner_in)
            if not _forward_progress(told, progress):
                raise StandfastError(
                    f"the supervisor exited during startup: {_read_log_tail(log.fileno())}",
                    code="lab-not-started",
                )
    except BaseException:
        ownership.request_teardown()
        raise
    return ownership


def _forward_progress(told: Iterable[str], progress: Callable[[str], None]) -> bool:
    """Forward the supervisor's progress and return whether the lab is up. Raises StandfastError if startup
    fails.
    """
    for line in told:
        word, _, text = line.strip().partition(" ")
        if word == PROGRESS:
            progress(text)
        elif word == FAILED:
            raise StandfastError(text, code="lab-not-started")
        elif word == READY:
            return True
    return False


def _read_log_tail(log: int) -> str:
    lines = os.pread(log, 65536, 0).decode(errors="replace").strip().splitlines()
    return " / ".join(lines[-_LOG_LINES_SHOWN:]) or "no output"


def _lock_directory(place: LabPaths) -> int:
    """Create and lock the lab directory, remove stale files, and return the lock's descriptor."""
    directory = place.directory
    while True:
        try:
            directory.mkdir(mode=0o700, parents=False, exist_ok=True)
            if not place.lock.exists() and any(directory.iterdir()):
                raise StandfastError(
                    f"{directory}: the directory is not empty and does not contain a lab; choose another "
                    "with --dir",
                    code="lab-files",
                )
            lock = os.open(place.lock, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except OSError as failure:
            raise StandfastError(
                f"{directory}: {failure.strerror}; choose another directory with --dir", code="lab-files"
            ) from failure
        if not _try_lock(lock):
            os.close(lock)
            raise StandfastError(
                f'a lab is already running in {directory}; stop it with "standfast lab down", or choose '
                "another directory with --dir",
                code="lab-running",
            )
        if _is_same_file(lock, place.lock):
            break
        os.close(lock)  # a lab that just shut down removed the file
    for entry in directory.iterdir():
        if entry.is_dir() and not entry.is_symlink():
            shutil.rmtree(entry)
        elif entry != place.lock:
            entry.unlink()
    return lock


def _try_lock(lock: int) -> bool:
    """Try to lock the file, and return whether that succeeded."""
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _is_same_file(lock: int, path: Path) -> bool:
    try:
        named = path.stat()
    except FileNotFoundError:
        return False
    ours = os.fstat(lock)
    return (ours.st_dev, ours.st_ino) == (named.st_dev, named.st_ino)
