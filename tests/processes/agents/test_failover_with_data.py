"""Real programs with real data on real file systems: their node dies, and the other one goes on with the same data.

The node dies by its own hand: it cannot let go of one of its file systems, and resets itself, as self_fence says.
"""

import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from tests.processes.agents import keep_file
from tests.processes.agents.applications import DATA, SERVERS, set_up
from tests.processes.agents.disks import disk
from tests.processes.agents.shared_disk_pair import FIRST, SECOND, Shelter, shelter
from tests.support.podman_host import HOST, IMAGE, USR
from tests.support.waiting import eventually

from standfast.lab.client_protocol import DaemonAction
from standfast.lab.layout import CORE
from standfast.lab.remote_command import MachineLostError

pytestmark = [
    pytest.mark.lab,
    pytest.mark.timeout(400),
]  # ten servers are set up, started, and started again

PLAIN = """<service name="plain" domain="first">
<fs name="plain" device="{device}" mountpoint="/run/plain" self_fence="1" force_unmount="0">
<action name="stop" timeout="10s"/></fs>
<bind-mount name="shown" source="/run/plain" mountpoint="/run/shown"/>
<route name="far" destination="192.168.7.0/24" gateway="10.1.4.254"/>
<process name="nap" command="/bin/sleep 100000" directory="/run/shown"/>
<podman name="idle" image="{image}" run_opts="{usr} --stop-signal=KILL" run_cmd="/bin/sleep infinity"/>
</service>
"""
CONTAINER = "podman container inspect --format '{{.State.Pid}}' web"

NFS = """<service name="nfs" domain="first">
<fs name="nfs" device="{device}" mountpoint="/run/shared">
<nfsserver name="nfs" server="ganesha">
<nfsclient name="all" target="10.1.4.0/24" options="rw,no_root_squash,insecure"/>
</nfsserver></fs><ip address="10.1.4.160"/></service>
"""
SHARED = "nfs://10.1.4.160/run/shared/file?version=4"
KEEP = f"{sys.executable} {keep_file.__file__}"
WRITE_BY_NFS = (
    "echo row >/run/source",
    f"nfs-cp /run/source '{SHARED}'",
    f"{KEEP} open 10.1.4.160 /run/shared/file /run/kept",
)


def services(folder: Path, stack: ExitStack) -> str:
    """One service for each server, on a file system of its own, one with an NFS server, and one with plain programs."""
    elements = [
        element.format(device=stack.enter_context(disk(folder, name, "ext4")), image=IMAGE, usr=USR)
        for name, element in (("plain", PLAIN), ("nfs", NFS))
    ]
    for name, server in SERVERS.items():
        device = stack.enter_context(disk(folder, name, server.kind))
        set_up(device, folder / f"new-{name}", server)
        elements.append(
            f'<service name="{name}" domain="first">'
            f'<fs name="{name}" device="{device}" mountpoint="{DATA}/{name}" fstype="{server.kind}"/>'
            f"{server.element}</service>\n"
        )
    return "".join(elements)


@pytest.fixture(scope="module")
def survivor() -> Iterator[Shelter]:
    """The cluster after its first node has died with all services, each of which had been given something to keep."""
    if os.geteuid() != 0:
        pytest.skip("only root can mount")
    with shelter(services, (*HOST, "/var/lib/standfast/containers")) as made:
        made.shell(FIRST, *(server.write for server in SERVERS.values()))
        made.shell(CORE, *WRITE_BY_NFS)
        assert len(made.mounted(FIRST)) == len(SERVERS) + 2
        assert made.mounted(SECOND) == set()
        made.shell(FIRST, "cd /run/plain", "setsid sleep 100000 >/dev/null 2>&1 &")
        with pytest.raises(MachineLostError):
            made.lab.node(FIRST).run(["clusvcadm", "-r", "plain"], timeout_s=100)
        made.wait_for_all_on(SECOND)
        yield made


@pytest.mark.parametrize("name", SERVERS)
def test_server_has_after_the_failover_what_it_was_given_before(survivor: Shelter, name: str) -> None:
    assert survivor.shell(SECOND, SERVERS[name].read) == "row"


def test_programs_of_the_service_run_on_the_other_node(survivor: Shelter) -> None:
    assert "192.168.7.0/24 via 10.1.4.254" in survivor.shell(SECOND, "ip route")
    assert "/bin/sleep 100000" in survivor.shell(SECOND, "ps -eo args")


def test_container_that_is_killed_is_missed_at_once(survivor: Shelter) -> None:
    pid = survivor.shell(SECOND, CONTAINER)  # its regular checks are an hour apart
    survivor.shell(SECOND, f"kill -9 {pid}")
    eventually(lambda: survivor.shell(SECOND, f"{CONTAINER} || echo 0") not in {"0", pid})
    assert survivor.shell(SECOND, SERVERS["podman"].read) == "row"


def test_container_outlives_its_daemon(survivor: Shelter) -> None:
    survivor.wait_for_all_on(SECOND)
    pid = survivor.shell(SECOND, CONTAINER)
    for action in (DaemonAction.KILL, DaemonAction.START):
        survivor.lab.operate_daemon(SECOND, action)
    log = survivor.lab.place.log(SECOND)
    eventually(lambda: "service.adopted service=service:podman" in log.read_text())
    assert survivor.shell(SECOND, CONTAINER) == pid


def test_client_of_nfs_continues_with_its_open_file(survivor: Shelter) -> None:
    assert survivor.shell(CORE, f"{KEEP} read 10.1.4.160 /run/kept") == "row"


def test_client_of_nfs_finds_its_files_even_when_the_server_was_just_killed(survivor: Shelter) -> None:
    survivor.shell(SECOND, "kill -KILL $(cut -d ' ' -f 1 /run/standfast/processes/nfsserver%3Anfs)")

    def names() -> list[str]:
        done = survivor.lab.core.run(["nfs-ls", SHARED.replace("/file", "")], timeout_s=60)
        return [line.split()[-1] for line in done.stdout.splitlines()]

    assert "file" in eventually(names, within_s=15)  # the regular check comes every 30 s
