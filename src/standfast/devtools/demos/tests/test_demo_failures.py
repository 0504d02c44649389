import tempfile
from pathlib import Path

import pytest

from standfast.devtools.demos.demo_output import list_fenced_nodes
from standfast.devtools.demos.saved_logs import save_logs_on_failure
from standfast.errors import StandfastError
from standfast.wire.control.protocol import HistoryLine


def test_node_that_joined_late_was_not_fenced() -> None:
    history = [
        HistoryLine(at_ms=1, event="fence.done", subject="vapp2", text="member"),
        HistoryLine(at_ms=2, event="fence.done", subject="vapp2", text="agent method power, agent fence_lab"),
    ]
    assert list_fenced_nodes(history) == ["vapp2"]


def test_failure_names_a_copy_of_the_logs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    for name in ("logs/all.log", "nodes/vapp1/etc/cluster/authkey"):
        (tmp_path / "lab" / name).parent.mkdir(parents=True)
        (tmp_path / "lab" / name).write_text(name)
    with pytest.raises(StandfastError) as raised, save_logs_on_failure(tmp_path / "lab"):
        raise StandfastError("timed out", code="demo-failed")
    (saved,) = tmp_path.glob("standfast-demo-logs-*")
    assert raised.value.__notes__ == [f"the logs of the failed demo are in {saved}"]
    assert [file.read_text() for file in saved.rglob("*") if file.is_file()] == ["logs/all.log"]
