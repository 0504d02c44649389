"""Nodes that are upgraded one at a time: a newer release speaks as the others do, or is refused and harms nothing."""

import re
import shutil
from pathlib import Path

import pytest
from tests.corosync.storm_rig import Rig, now_ms
from tests.support.leaving import LEAVE

import standfast
from standfast.cluster.state import PROTOCOL_VERSION
from standfast.lab.layout import corosync_daemon_command
from standfast.wire.protocol_versions import PROTOCOL_VERSION_MIN

pytestmark = [pytest.mark.lab, pytest.mark.long]

VERSIONS = re.compile(r"^(PROTOCOL_VERSION(?:_MIN)?) = \d+", re.MULTILINE)


def release(folder: Path, *, oldest: int, newest: int) -> str:
    """Make a release that speaks these versions of the log's records, and return how its daemon is started."""
    (source,) = standfast.__path__
    shutil.copytree(source, folder / "standfast", ignore=shutil.ignore_patterns("tests", "__pycache__"))
    speaks = {"PROTOCOL_VERSION": newest, "PROTOCOL_VERSION_MIN": oldest}
    for module in ("cluster/state.py", "wire/protocol_versions.py"):
        path = folder / "standfast" / module
        text, changed = VERSIONS.subn(lambda found: f"{found[1]} = {speaks[found[1]]}", path.read_text())
        assert changed == 1
        path.write_text(text)
    daemon = " ".join(corosync_daemon_command())
    return f"PYTHONPATH={folder} setsid {daemon} </dev/null >/proc/1/fd/1 2>&1 &"


def test_newer_release_joins_as_long_as_it_speaks_as_the_others_do(pair: Rig, tmp_path: Path) -> None:
    owner = pair.owner()
    (other,) = pair.others(owner)
    server, since_ms = pair.web_server(owner), now_ms()
    pair.node(other).run(LEAVE, timeout_s=60, check=True)
    pair.shell(other, release(tmp_path / "next", oldest=PROTOCOL_VERSION, newest=PROTOCOL_VERSION + 1))
    assert pair.audit() == owner

    pair.node(other).run(LEAVE, timeout_s=60, check=True)
    pair.shell(other, release(tmp_path / "last", oldest=PROTOCOL_VERSION + 1, newest=PROTOCOL_VERSION + 2))
    newer = f"{PROTOCOL_VERSION + 1} to {PROTOCOL_VERSION + 2}"
    refusal = f"it speaks protocol versions {newer}, the cluster speaks version {PROTOCOL_VERSION}"
    pair.logs(f"standfastd: {refusal}")
    pair.shell(other, release(tmp_path / "back", oldest=PROTOCOL_VERSION_MIN, newest=PROTOCOL_VERSION))
    assert pair.audit(explained=(refusal,)) == owner
    assert (pair.web_server(owner), pair.silences(since_ms)) == (server, ())
    assert "fence.began" not in pair.log()
