"""What the kernel shows about the waits of real processes."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from standfast.linux.thread_waits import ThreadWait, WaitKind, list_thread_waits
from standfast.linux.waiting import wait_until

PRELUDE = "import os, select, socket, threading, time; client = socket.socket(fileno=0); print(flush=True)"


@contextmanager
def start_waiting(statement: str) -> Iterator[tuple[int, int]]:
    """Run a statement in a process that has the socket `client`. Yield its PID and the inode of that socket."""
    ours, theirs = socket.socketpair()
    words = (sys.executable, "-I", "-S", "-c", f"{PRELUDE}; {statement}")
    with ours, theirs, subprocess.Popen(words, stdin=theirs.fileno(), stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            process.stdout.readline()
            yield process.pid, os.fstat(theirs.fileno()).st_ino
        finally:
            process.kill()


def await_wait(pid: int, kind: WaitKind) -> ThreadWait:
    assert wait_until(lambda: {wait.kind for wait in list_thread_waits([pid])} == {kind}, 20, 0.01)
    (wait,) = list_thread_waits([pid])
    return wait


@pytest.mark.parametrize(
    "statement",
    [
        "client.recv(1)",
        "select.select([client], [], [])",
        "poll = select.poll(); poll.register(client, select.POLLIN); poll.poll()",
        "poll = select.epoll(); poll.register(client, select.EPOLLIN); poll.poll()",
        "poll = select.epoll(); poll.register(client, select.EPOLLIN); select.select([poll], [], [])",
    ],
)
def test_wait_for_a_socket_names_it(statement: str) -> None:
    with start_waiting(statement) as (pid, inode):
        assert await_wait(pid, WaitKind.NETWORK).sockets == {inode}


@pytest.mark.parametrize(
    ("statement", "kind"),
    [
        ("threading.Event().wait()", WaitKind.BLOCKED),
        ("os.write(os.pipe()[1], bytes(10**7))", WaitKind.BLOCKED),
        (f"os.kill(os.getpid(), {signal.SIGSTOP:d})", WaitKind.BLOCKED),
        ("threading.Event().wait(60)", WaitKind.TIMED_LOCK),
        ("os.read(os.pipe()[0], 1)", WaitKind.PROCESS),
        ("client.sendall(bytes(10**7))", WaitKind.NETWORK),
        ("select.select([], [], [])", WaitKind.NETWORK),
    ],
)
def test_other_waits_name_no_socket(statement: str, kind: WaitKind) -> None:
    with start_waiting(statement) as (pid, _):
        assert await_wait(pid, kind) == ThreadWait(kind)


def test_sleep_has_its_remaining_time() -> None:
    with start_waiting("time.sleep(1000)") as (pid, _):
        assert 900 < await_wait(pid, WaitKind.TIMER).sleep_s <= 1000


def test_process_that_has_exited_has_no_waits() -> None:
    with start_waiting("pass") as (pid, _):
        assert wait_until(lambda: not list_thread_waits([pid]), 20, 0.01)
    assert not list_thread_waits([pid])
