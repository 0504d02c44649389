"""An upgrade gives a running server the new default monitor, and does not restart it."""

import json
import tempfile
from pathlib import Path

import pytest
from tests.corosync.mixed_rig import mixed_rig
from tests.support.releases import CURRENT
from tests.support.waiting import eventually

from standfast.resources.declaration import RESPONSE_CHECK

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(600)]

LAST_WITH_SLOW_MONITORS = 5
NGINX_CONF = (
    "pid /run/front.pid; error_log stderr; events {} http { access_log off; server { listen 8099; } }"
)


def test_running_server_gets_the_new_monitor_without_a_restart() -> None:
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        config = Path(directory, "nginx.conf")
        config.write_text(NGINX_CONF)
        service = f'<service name="front"><nginx name="front" config_file="{config}"/></service>'
        with mixed_rig(LAST_WITH_SLOW_MONITORS, more=service, nodes=1) as mixed:
            rig = mixed.rig

            def list_masters() -> list[tuple[str, int]]:
                return [
                    (name, pid)
                    for name in rig.names
                    for pid, _, command in rig.processes(name)
                    if command.startswith("nginx: master")
                ]

            def list_monitors(node: str) -> list[tuple[int, int, int]]:
                stored = json.loads(rig.shell(node, "cat /run/standfast/running/*front*"))
                actions = stored["root"]["children"][0]["actions"]
                return [(action["depth"], action["interval_s"], action["timeout_s"]) for action in actions]

            mixed.typed("vapp1", "standfast wait front")
            ((owner, pid),) = list_masters()
            mixed.install(owner, CURRENT)
            eventually(lambda: RESPONSE_CHECK in list_monitors(owner), what="the new default")
            mixed.typed("vapp1", "standfast wait front")
            assert list_masters() == [(owner, pid)]
