"""A Redis that release 0.4.0 has started keeps its data through a rolling upgrade, and then becomes durable."""

import os
import shutil
import tempfile
from pathlib import Path

import pytest
from tests.corosync.mixed_rig import MixedRig, mixed_rig
from tests.support.releases import CURRENT
from tests.support.waiting import eventually

from standfast.wire.protocol_versions import SAFE_DEFAULTS_SINCE

pytestmark = [
    pytest.mark.lab,
    pytest.mark.long,
    pytest.mark.timeout(600),
    pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("redis-server"), reason="needs root and Redis"),
]


def query(mixed: MixedRig, node: str, command: str) -> str:
    return mixed.rig.shell(node, f"redis-cli {command} 2>&1 || true").strip()


def crash_and_await_restart(mixed: MixedRig, node: str) -> None:
    mixed.rig.shell(node, "kill -KILL $(cat /run/redis/*.pid)")
    eventually(lambda: query(mixed, node, "ping") == "PONG", within_s=90, what="the restart")


def test_redis_becomes_durable_once_every_member_could_take_it_over() -> None:
    with (
        tempfile.TemporaryDirectory(dir="/tmp") as data,
        mixed_rig(SAFE_DEFAULTS_SINCE - 1, nodes=2) as mixed,
    ):
        shutil.chown(data, "redis")
        Path(data, "redis.conf").write_text(f"dir {data}\n")
        mixed.typed(
            "vapp1", f"standfast service create db --wait --resource redis config_file={data}/redis.conf"
        )
        mixed.typed("vapp1", "clusvcadm -r db -m vapp1 || true")
        assert query(mixed, "vapp1", "incr orders") == "1"

        mixed.install("vapp2", CURRENT)
        mixed.typed("vapp2", "clusvcadm -r db -m vapp2")
        assert query(mixed, "vapp2", "config get appendonly").split() == ["appendonly", "no"]
        assert query(mixed, "vapp2", "incr orders") == "2"
        mixed.typed("vapp2", "clusvcadm -r db -m vapp1")
        pid = mixed.rig.shell("vapp1", "cat /run/redis/*.pid")

        mixed.install("vapp1", CURRENT)
        assert query(mixed, "vapp1", "incr orders") == "3"
        assert mixed.rig.shell("vapp1", "cat /run/redis/*.pid") == pid
        mixed.typed("vapp1", "clusvcadm -R db")
        assert query(mixed, "vapp1", "incr orders") == "4"
        crash_and_await_restart(mixed, "vapp1")
        assert query(mixed, "vapp1", "incr orders") == "5"

        mixed.install("vapp2", SAFE_DEFAULTS_SINCE - 1)
        mixed.typed("vapp1", "clusvcadm -r db -m vapp2")
        assert query(mixed, "vapp2", "get orders") == "5"
