"""An edit is not blamed for a fence agent that fails to describe itself only sometimes."""

import io
import os

from standfast.command_line.dispatch import dispatch_command

CONF = """<cluster name="c" config_version="1">
<clusternodes><clusternode name="127.0.0.1" nodeid="1"/></clusternodes>
<fencedevices><fencedevice name="d" agent="fence_ours"/></fencedevices></cluster>
"""


def test_unrelated_edit_succeeds_if_only_the_first_query_does_not_finish(tmp_path, monkeypatch) -> None:
    file, agent, out = tmp_path / "cluster.conf", tmp_path / "fence_ours", io.StringIO()
    file.write_text(CONF)
    agent.write_text('#!/bin/sh\nmkdir "$0.asked" && exec yes\n')
    agent.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    words = ("config", "set", "post_join_delay=300", "--file", str(file))
    assert dispatch_command("standfast", words, out, out) == 0, out.getvalue()
    assert "metadata" not in out.getvalue()
    assert (tmp_path / "fence_ours.asked").exists()
