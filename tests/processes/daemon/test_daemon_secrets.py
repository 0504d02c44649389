"""Passwords in cluster.conf reach the fence agent, and appear nowhere else: not in logs, answers or other files."""

from contextlib import suppress
from pathlib import Path

import pytest
from tests.processes.daemon.rig import rig
from tests.support.waiting import eventually

from standfast.wire.control.daemon import GetDaemon
from standfast.wire.control.protocol import GetHistory, GetStatus, encode_answer
from standfast.wire.paths import VERSION_SUFFIX

pytestmark = pytest.mark.lab

CANARY = "c4n4ry"


def test_password_is_in_no_log_no_answer_and_no_file_but_cluster_conf_and_its_kept_versions() -> None:
    with rig() as cluster:
        conf = cluster.conf(cluster.service("web"))
        conf = conf.replace(
            'agent="fence_lab"', f'agent="fence_lab" passwd="{CANARY}1" community="{CANARY}2"'
        )
        conf = conf.replace('name="power" plug', f'name="power" password="{CANARY}3" plug')
        cluster.start(conf)
        owner = cluster.owner("web")
        other = cluster.other(owner)
        cluster.power.answer = lambda action, name: "error the power switch is jammed"
        owner.power_off()
        eventually(lambda: "fence.failed" in [line.event for line in other.history()])
        answers = [encode_answer(other.ask(call)) for call in (GetStatus(), GetHistory(), GetDaemon())]
        assert [answer for answer in answers if CANARY.encode() in answer] == []
        found = holders(other.conf.parents[3])  # all nodes, with their logs
        assert {file.name for file in found} == {"cluster.conf", f"1{VERSION_SUFFIX}"}
        kept = [
            file.stat().st_mode for file in found if file.suffix == VERSION_SUFFIX and file.name[0] == "1"
        ]
        assert [mode & 0o077 & ~0o040 for mode in kept] == [0] * len(kept)


def holders(folder: Path) -> list[Path]:
    """The files below a folder in which the canary is."""
    found = []
    for file in folder.rglob("*"):
        with suppress(FileNotFoundError):  # the daemon is at work
            if file.is_file() and CANARY.encode() in file.read_bytes():
                found.append(file)
    return found
