"""A stalled log neither blocks its callers nor grows without limit."""

import subprocess
import sys
from functools import partial
from threading import Event

import pytest

from standfast.node.files.log_queue import QUEUED_BYTES_MAX, LogQueue


def test_stalled_queue_counts_its_losses_and_keeps_the_order() -> None:
    queue, thawed, written = LogQueue(), Event(), list[int]()
    queue.start()
    queue.submit(thawed.wait)
    for number in range(10):
        queue.submit(partial(written.append, number), QUEUED_BYTES_MAX // 4)
    assert not queue.flush(0)
    thawed.set()
    assert queue.flush(30)
    assert (written, queue.lost) == ([0, 1, 2, 3], 6)


@pytest.mark.system
def test_messages_of_the_interpreter_go_through_the_log() -> None:
    program = """
import sys, warnings
from standfast.node.files import log
log.configure_logging(sys.stdout)
log.capture_interpreter_messages()
warnings.warn("careful")
type("Faulty", (), {"__del__": lambda _: 1 / 0})()
"""
    done = subprocess.run((sys.executable, "-c", program), capture_output=True, text=True, check=True)
    assert (done.stderr, "careful" in done.stdout, "ZeroDivisionError" in done.stdout) == ("", True, True)
