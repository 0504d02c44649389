"""fence_watchdog succeeds only after the wait that the daemon names, and refuses without one."""

import subprocess
import sys
import time

import pytest


def fence(text: str) -> tuple[int, str, str]:
    ended = subprocess.run(
        [sys.executable, "-m", "standfast.agents.fence_watchdog"],
        input=text,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    return ended.returncode, ended.stdout, ended.stderr


@pytest.mark.parametrize("action", ["", "action=off\n", "action=monitor\n"])
def test_node_without_an_armed_watchdog_is_not_fenced_by_waiting(action: str) -> None:
    status, out, err = fence(f"nodename=vapp2\n{action}")
    assert (status, out) == (1, "")
    assert err.startswith("Failed: vapp2 is not known to have an armed watchdog")


def test_wait_has_passed_when_it_says_so() -> None:
    begun_at = time.monotonic()
    status, out, _ = fence("nodename=vapp2\naction=off\nwait=2\n")
    assert (status, time.monotonic() - begun_at >= 2) == (0, True)
    assert "in which the watchdog of vapp2 must reset it" in out
