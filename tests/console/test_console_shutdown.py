"""Stopping the console while it starts, and while clients are connected."""

import signal
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
from tests.console.browser import ANSWER_S_MAX, build_console_command, running_console, signed_in


def test_open_event_stream_causes_no_traceback(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    with ExitStack() as outliving_console, running_console(tmp_path) as lines:
        events = outliving_console.enter_context(signed_in(tmp_path, lines).events("/api/events"))
        assert next(events)[0] == "heard"
    assert "Traceback" not in capfd.readouterr().err


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_signal_during_startup_stops_the_console(tmp_path: Path, number: signal.Signals) -> None:
    with subprocess.Popen(build_console_command(tmp_path), stdout=subprocess.PIPE) as process:
        try:
            process.stdout.readline()  # the address is printed before the server runs
            process.send_signal(number)
            assert process.wait(timeout=ANSWER_S_MAX) == 0
        finally:
            process.kill()
