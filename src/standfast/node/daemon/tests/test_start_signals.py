"""Signals that arrive while the daemon replaces its handlers."""

import signal
import subprocess
import sys

import pytest

# Sends the signal to the process after every change of a handler.
PROGRAM = """
import asyncio, os, selectors, signal, sys
from standfast.node.daemon.program import PrestartedExecutorLoop
from standfast.node.daemon.start_signals import block_signals_for_exec

number, is_restart = int(sys.argv[1]), sys.argv[2] == "restart"

def send_signal(frame, event, function):
    if event == "c_return" and function.__name__ == "signal":
        os.kill(os.getpid(), number)

async def run():
    for one in (signal.SIGHUP, signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(one, print)
    sys.setprofile(send_signal)
    if is_restart:
        block_signals_for_exec()

with asyncio.Runner(loop_factory=lambda: PrestartedExecutorLoop(selectors.DefaultSelector())) as runner:
    runner.run(run())
while is_restart and number not in signal.sigpending():
    os.sched_yield()
sys.exit(7)
"""


@pytest.mark.parametrize(
    ("number", "ending"), [(signal.SIGHUP, "restart"), (signal.SIGTERM, "restart"), (signal.SIGHUP, "exit")]
)
def test_signal_does_not_kill_a_daemon_that_closes_its_loop(number, ending):
    command = [sys.executable, "-c", PROGRAM, str(number.value), ending]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert (result.returncode, result.stderr) == (7, "")
