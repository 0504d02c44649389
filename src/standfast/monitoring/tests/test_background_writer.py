"""The alert service does not wait for its disk."""

import os
from functools import partial

from standfast.monitoring.background_writer import BackgroundWriter


def test_hung_write_blocks_no_caller_and_only_the_latest_state_follows_it(tmp_path) -> None:
    writer, hung, written = BackgroundWriter(), tmp_path / "pipe", []
    os.mkfifo(hung)
    writer.submit(hung, partial(hung.write_text, "first"))
    writer.submit(tmp_path / "state", partial(written.append, "outdated"))
    writer.submit(tmp_path / "state", partial(written.append, "latest"))
    writer.flush(0.01)
    assert (list(written), hung.read_text()) == ([], "first")
    writer.flush(30)
    assert written == ["latest"]
