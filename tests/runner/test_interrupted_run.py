"""^C while tests run: nothing of what they have started remains."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

SESSION = Path(__file__).with_name("session.py")
TEST = """
import subprocess

def test_that_is_interrupted():
    started = subprocess.Popen(["sh", "-c", "echo $$; exec sleep 1000"], start_new_session=True, stdout=subprocess.PIPE)
    with open("{told}", "w") as told:
        told.write(started.stdout.readline().decode())
    started.wait()
"""


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_interrupted_run_leaves_nothing(tmp_path: Path, number: signal.Signals) -> None:
    told = tmp_path / "told"
    os.mkfifo(told)
    (tmp_path / "test_it.py").write_text(TEST.format(told=told))
    plain = ("-p", "no:cacheprovider", "-p", "no:hypothesispytest")
    command = (sys.executable, SESSION, "-q", *plain, f"--rootdir={tmp_path}", tmp_path)
    with subprocess.Popen(command, process_group=0, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as run:
        pid = int(told.read_text())
        if number is signal.SIGINT:
            os.killpg(run.pid, number)  # as a terminal does
        else:
            run.send_signal(number)
        said, _ = run.communicate(timeout=60)
    assert run.returncode == pytest.ExitCode.INTERRUPTED
    assert "killed leftover test processes: sleep 1000" in said.decode()
    assert not Path(f"/proc/{pid}").exists()
