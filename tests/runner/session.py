"""Runs pytest and kills the processes that it leaves behind, even after an interrupt.

Orphaned processes become children of this one (prctl(2), PR_SET_CHILD_SUBREAPER).
"""

import ctypes
import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

_PR_SET_CHILD_SUBREAPER = 36
END_S_MAX = 10  # longest wait for the end of killed processes; what is left hangs in the kernel


def run_pytest(argv: Sequence[str]) -> int:
    """Run pytest with these arguments and return its exit status."""
    if ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
        print("run: cannot adopt orphans; an interrupted test may leave processes behind", file=sys.stderr)
    pytest = subprocess.Popen((sys.executable, "-m", "pytest", *argv))

    def interrupt(number: int, _frame: object) -> None:
        if number != signal.SIGINT:  # which the terminal sends to pytest, too
            pytest.send_signal(signal.SIGINT)

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, interrupt)
    ended = 0
    while ended != pytest.pid:
        ended, status = os.wait()
    left = end_children()
    if left:
        print(f"run: killed leftover test processes: {', '.join(left)}", file=sys.stderr)
    code = os.waitstatus_to_exitcode(status)
    return code if code >= 0 else 128 - code


def end_children() -> list[str]:
    """Kill all processes below this one; returns what they were."""
    left: list[str] = []
    signal.signal(signal.SIGALRM, signal.SIG_DFL)  # it ends this program
    signal.alarm(END_S_MAX)
    with suppress(ChildProcessError):
        while True:
            for pid in map(int, Path(f"/proc/self/task/{os.getpid()}/children").read_text().split()):
                words = (
                    Path(f"/proc/{pid}/cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace")
                )
                left.extend([words.strip()[:100]] if words else [])
                os.kill(pid, signal.SIGKILL)
            os.wait()  # what these have left are our children now
    signal.alarm(0)
    return left


if __name__ == "__main__":
    sys.exit(run_pytest(sys.argv[1:]))
