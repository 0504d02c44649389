"""Every view of a real cluster with a quorum disk, a fence disk and a lock, while one node loses and regains its disks."""

import re
from collections.abc import Iterator
from uuid import uuid4

import pytest
from tests.corosync.machines import short_folder
from tests.corosync.storm_lab import need_corosync
from tests.support.daemon_calls import status_at
from tests.support.shared_disks import needs_shared_disks
from tests.support.waiting import eventually

from standfast.lab.client_protocol import DiskState
from standfast.lab.cluster import Lab, LabOptions

pytestmark = [pytest.mark.lab, needs_shared_disks, pytest.mark.timeout(600), pytest.mark.long]

TIMEOUT_S = 150
CONFIG = """<cluster name="views" config_version="1">
<totem token="30000"/><fence_daemon post_join_delay="600"/><quorumd enabled="1" label="qd"/><clusternodes>
<clusternode name="vapp1" nodeid="1"><fence><method name="1"><device name="disk"/></method></fence></clusternode>
<clusternode name="vapp2" nodeid="2"><fence><method name="1"><device name="disk"/></method></fence></clusternode>
</clusternodes><fencedevices>
<fencedevice name="disk" agent="fence_disk" devices="/dev/shared1" uuids="{uuid}" watchdog_timeout="120"/>
</fencedevices></cluster>"""


@pytest.fixture
def lab() -> Iterator[Lab]:
    need_corosync()
    with short_folder() as directory:
        config, uuid = directory.with_name("cluster.conf"), uuid4()
        config.write_text(CONFIG.format(uuid=uuid))
        with Lab.up(LabOptions(directory=directory, config=config, corosync=True, disks=2)) as lab:
            expect(lab, f"standfast fence disk init --uuid {uuid} /dev/shared1", "<fencedevice")
            expect(lab, "echo y | mkqdisk -c /dev/shared2 -l qd && echo created", "created")
            yield lab


def expect(lab: Lab, command: str, *patterns: str, node: str = "vapp1") -> None:
    """Repeat a shell command until its output has all the patterns."""

    def matches() -> bool:
        output = lab.node(node).run(("sh", "-c", f"exec 2>&1; {command}"), timeout_s=TIMEOUT_S).stdout
        print(f"{node}# {command}\n{output}")
        return all(re.search(pattern, output) for pattern in patterns)

    eventually(matches, within_s=TIMEOUT_S)


def await_conditions(lab: Lab, *, ok: int, failed: int) -> None:
    def list_conditions() -> list[str]:
        status = status_at(lab.place.control_socket("vapp1"))
        return sorted(item.condition for node in (status.storage if status else ()) for item in node.items)

    eventually(lambda: list_conditions() == ["failed"] * failed + ["ok"] * ok, within_s=TIMEOUT_S)


def test_views_follow_the_disks_of_another_node(lab: Lab) -> None:
    await_conditions(lab, ok=6, failed=0)
    expect(lab, "standfast lock a -- standfast status", "quorum disk qd +ok on vapp1, vapp2", "locks +1 held")
    expect(
        lab,
        "standfast lock a -- standfast forecast",
        r"paused until fencing, for \d+ s.*application locks",
        "quorum disk qd",
    )
    expect(lab, "standfast doctor", "ok +storage +fence disk /dev/shared1 works")

    lab.set_disk_state("vapp2", DiskState.FAILED)
    await_conditions(lab, ok=4, failed=2)
    expect(lab, "standfast storage status", "shared1 +ok +vapp1", "vapp2: quorum disk qd has failed")
    expect(lab, "standfast doctor", "error +storage +fence disk /dev/shared1 has failed", node="vapp2")
    expect(lab, "standfast forecast vapp1", "too few fence disks")
    expect(lab, "standfast metrics --print", 'standfast_storage_ok.*"vapp2",kind="quorum-disk",name="qd"} 0')
    expect(lab, "standfast report", "vapp2, ongoing: quorum disk qd failed")
    bundle = "cd $(mktemp -dp /run) && standfast report --bundle --yes && tar -xOf *.gz --wildcards '*/vapp2/storage.txt'"
    expect(lab, bundle, "shared1 +failed +vapp2")

    lab.set_disk_state("vapp2", DiskState.HEALTHY)
    await_conditions(lab, ok=6, failed=0)
    expect(lab, "standfast report", r"vapp2, \d[^:]*: fence disk /dev/shared1 failed")
