"""Event scripts on real daemons: they hear what happens, act as operators do, and disturb nothing when they fail."""

from pathlib import Path

import pytest
from tests.processes.daemon.rig import Rig, rig
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

FOLLOW = """
from standfast.cli.follow_service import follow_service
follow_service("db", "replica", master="db")
"""
NOTE = """#!/usr/bin/python3
import json
from standfast.cli.events import event, notice, service_list, stop_processing
with open("{log}", "a") as log:
    log.write(json.dumps(event) + chr(10))
notice(f"{{event['node_name']}} and {{len(service_list())}} service")
stop_processing()
"""


def events(folder: Path, **scripts: tuple[str, str]) -> str:
    """Return <events> with these scripts, each with its attributes."""
    elements = ""
    for name, (attributes, text) in scripts.items():
        path = folder / f"{name}.py"
        path.write_text(text)
        elements += f'<event name="{name}" file="{path}" {attributes}/>'
    return f"<events>{elements}</events>"


def told(cluster: Rig, name: str) -> list[tuple[str, str]]:
    """What the first node's history says of a script."""
    return [(line.event, line.text) for line in cluster.nodes[0].history() if line.subject == name]


def test_scripts_hear_of_a_lost_node_in_their_order_until_one_stops_that() -> None:
    with rig() as cluster:
        log = cluster.folder / "heard"
        scripts = events(
            cluster.folder,
            late=('priority="50" node_state="down"', "raise SystemExit('never')"),
            broken=('priority="1" node_state="down"', "raise SystemExit('no licence')"),
            other=('priority="1" node_state="down"', "#!/usr/bin/env sh\ngrep -o vapp2"),
            absent=('priority="1" node_state="down"', "#!/no/such/python\n"),
            early=('priority="2" class="node" node_state="down"', NOTE.format(log=log)),
        )
        cluster.start(cluster.conf(scripts + cluster.service("web")))
        cluster.owner("web")
        cluster.nodes[1].power_off()
        eventually(lambda: told(cluster, "early"))
        assert '"node_name": "vapp2"' in log.read_text()
        assert '"node_clean": false' in log.read_text()
        assert ("script.ran", "vapp2 and 1 service") in told(cluster, "early")
        assert ("script.failed", "no licence") in told(cluster, "broken")
        assert ("script.ran", "vapp2") in told(cluster, "other")
        assert [(event, "/no/such/python" in text) for event, text in told(cluster, "absent")][:1] == [
            ("script.failed", True)
        ]
        assert told(cluster, "late") == []


def test_server_takes_over_where_its_replica_ran_and_both_stay_apart() -> None:
    with rig("vapp1", "vapp2", "vapp3") as cluster:
        scripts = events(cluster.folder, follow=('class="service"', FOLLOW))
        cluster.start(cluster.conf(scripts + cluster.service("db") + cluster.service("replica")))
        server, replica = cluster.owner("db"), cluster.owner("replica")
        assert server is not replica
        server.power_off()
        rest = next(n for n in cluster.nodes if n not in (server, replica))
        eventually(lambda: replica.runs("db") and rest.runs("replica"))
        eventually(lambda: not replica.runs("replica") and not rest.runs("db"))
