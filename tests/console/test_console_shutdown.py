"""Stopping the console while clients are connected."""

from contextlib import ExitStack
from pathlib import Path

import pytest
from tests.console.browser import running_console, signed_in


def test_open_event_stream_causes_no_traceback(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    with ExitStack() as outliving_console, running_console(tmp_path) as lines:
        events = outliving_console.enter_context(signed_in(tmp_path, lines).events("/api/events"))
        assert next(events)[0] == "heard"
    assert "Traceback" not in capfd.readouterr().err
