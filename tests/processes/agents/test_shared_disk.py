"""A disk that one node still has in use is mounted by no other, whoever mounted it there."""

import os
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from tests.processes.agents.disks import disk
from tests.processes.agents.shared_disk_pair import FIRST, SECOND, Shelter, shelter
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.lab,
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount"),
]

SERVICE = """<service name="{name}" domain="first">\
<fs name="{name}" device="{device}" mountpoint="/run/{name}" force_unmount="0"/></service>"""


@pytest.fixture(name="made", scope="module")
def _made(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shelter]:
    images = tmp_path_factory.mktemp("disks")
    with disk(images, "data", "ext4") as data, disk(images, "new", "ext4") as new:

        def services(folder: Path, _stack: ExitStack) -> str:
            (folder / "new").symlink_to(new)
            return SERVICE.format(name="data", device=data)

        with shelter(services) as made:
            yield made


def test_service_leaves_a_node_only_when_that_has_its_disk_mounted_nowhere(made: Shelter) -> None:
    made.shell(FIRST, "mkdir /run/again", "mount --bind /run/data /run/again")
    refused = made.lab.node(FIRST).run(["clusvcadm", "-r", "data"], timeout_s=60)
    assert (refused.returncode, "unmount it there with: umount /run/again" in refused.stderr) == (254, True)
    assert made.states(FIRST) == {"service:data": ("failed", None)}
    asked = (["-d", "data"], ["-d", "data"], ["-e", "data", "-m", SECOND])
    assert 0 not in [made.lab.node(FIRST).run(["clusvcadm", *one], timeout_s=60).returncode for one in asked]
    made.shell(FIRST, "umount /run/again", "clusvcadm -d data", f"clusvcadm -e data -m {SECOND}")
    assert len(made.mounted(SECOND)) == 1


def test_new_service_starts_nowhere_while_somebody_has_its_disk_mounted(made: Shelter) -> None:
    device = os.path.realpath(made.lab.place.directory.parent / "new")
    made.shell(SECOND, "mkdir /run/by-hand", f"mount {device} /run/by-hand")
    new = SERVICE.format(name="new", device=device)
    edit = f's|</rm>|{new}</rm>|; s/config_version="1"/config_version="2"/'
    made.shell(
        FIRST, f"sed '{edit}' /etc/cluster/cluster.conf >/run/new.conf", "ccs_tool update /run/new.conf"
    )
    eventually(lambda: made.states(FIRST).get("service:new") == ("failed", None))
    told = (
        f"{device} is still mounted on /run/by-hand of {SECOND}; unmount it there with: umount /run/by-hand"
    )
    assert told in made.shell(FIRST, "standfast why new")
    made.shell(SECOND, "umount /run/by-hand")
    made.shell(FIRST, "clusvcadm -d new", "clusvcadm -e new")
    assert made.states(FIRST)["service:new"] == ("started", FIRST)
