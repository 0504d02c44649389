"""An action in a child process ends with its agent, so that no abandoned promotion continues."""

import subprocess
import sys

import pytest

AGENT = """
import os, signal
from standfast.agents.contract import Exit, OperationError
from standfast.agents.postgresql.supervision import supervise_action

def fail():
    raise OperationError(Exit.NOT_RUNNING, "it is down")

def die():
    os.kill(os.getpid(), signal.SIGKILL)

try:
    supervise_action({action}, {on_delay}, 0.01)
except OperationError as error:
    print(error.status, error, end="")
"""


@pytest.mark.parametrize(
    ("action", "on_delay", "status", "output"),
    [
        ("os.getpid", "bool", 0, ""),
        ("fail", "bool", 0, "7 it is down"),
        ("lambda: 1 / 0", "bool", 0, "1 the agent failed unexpectedly"),
        ("die", "bool", -9, ""),
        ("signal.pause", "lambda: True", 0, ""),
        ("signal.pause", "fail", 0, "7 it is down"),
        ("signal.pause", "die", -9, ""),
    ],
)
def test_agent_ends_with_the_result_and_leaves_no_child(action, on_delay, status, output):
    words = (sys.executable, "-c", AGENT.format(action=action, on_delay=on_delay))
    # A remaining child would keep the output open.
    ended = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)
    assert (ended.returncode, ended.stdout) == (status, output)
