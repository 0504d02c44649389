"""The exit status of a process is read without waiting for it."""

import os
import select
import subprocess

import pytest

from standfast.linux.kernel_calls import open_pidfd
from standfast.linux.process_table import read_start_time
from standfast.node.services.process_exit_watch import read_returncode

KEEPS_EXIT_STATUS = tuple(map(int, os.uname().release.split(".")[:2])) >= (6, 15)


@pytest.mark.parametrize(
    ("command", "expected"),
    [("exit 3", 3), ("kill -9 $$", -9)],
)
def test_status_before_and_after_reaping(command: str, expected: int) -> None:
    with subprocess.Popen(["sh", "-c", f"read line; {command}"], stdin=subprocess.PIPE) as process:
        pidfd, start = open_pidfd(process.pid), read_start_time(process.pid)
        process.stdin.close()
        select.select([pidfd], [], [], 30)
        assert read_returncode(pidfd, process.pid, start) == expected
    assert read_returncode(pidfd, process.pid, start) in (
        {expected} if KEEPS_EXIT_STATUS else {expected, None}
    )
    os.close(pidfd)
