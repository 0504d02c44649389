"""Who is in the way of a stop, and for how long it goes on."""

import io
import subprocess
from collections.abc import Iterator

import pytest

from standfast.agents.program_stop import ProcessStopper
from standfast.linux.process_table import ProcessToStop, list_pids_newest_first

STUBBORN = ("sh", "-c", "trap '' TERM; echo there; read -r _")


@pytest.fixture(name="child")
def _child() -> Iterator[int]:
    """A process that does not end when it is told to."""
    with subprocess.Popen(STUBBORN, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        assert child.stdout is not None
        assert child.stdout.readline() == b"there\n"
        yield child.pid
        child.kill()


def test_stop_continues_when_somebody_was_in_the_way_until_a_moment_ago(child: int) -> None:
    ending = ProcessStopper({}, io.StringIO(), held_s=0.4)
    ending.signal_and_wait(lambda: (ProcessToStop(child, "sh"),))  # which takes longer than that
    assert ending.wait_briefly(())


def test_youngest_processes_are_looked_at_first(child: int) -> None:
    pids = list_pids_newest_first()
    assert pids.index(child) < pids.index(1)
