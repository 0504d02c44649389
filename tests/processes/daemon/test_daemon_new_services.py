"""A service that is new in cluster.conf may run already, since somebody has started it by hand."""

import subprocess

import pytest
from tests.processes.daemon.rig import WAIT_S_MAX, Rig, rig
from tests.support.waiting import eventually

from standfast.cluster.reconcile import INITIALIZE_BATCH_SIZE
from standfast.wire.control.config import UpdateConfig, Updated

pytestmark = pytest.mark.lab


def by_hand(cluster: Rig, number: int, name: str) -> None:
    """Start a service's script on a node, past the cluster."""
    node = cluster.nodes[number]
    subprocess.run([str(cluster.script(name)), "start"], env=node.environment, check=True)
    assert node.runs(name)


def test_new_service_is_stopped_where_it_runs_before_it_is_started() -> None:
    with rig("vapp1", "vapp2", "vapp3") as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        cluster.owner("web")
        by_hand(cluster, 2, "mail")
        new = cluster.conf(cluster.service("web") + cluster.service("mail"), version=2)
        assert isinstance(cluster.nodes[0].ask(UpdateConfig(new)), Updated)
        owner = cluster.owner("mail")
        assert [node.name for node in cluster.nodes if node.runs("mail")] == [owner.name]
        assert cluster.nodes[2].calls("mail")[:2] == ["start", "stop"]


@pytest.mark.long
def test_resource_shared_with_a_new_service_is_not_stopped() -> None:
    with rig() as cluster:
        common = f'<resources><script name="common" file="{cluster.script("common")}"/></resources>'
        web = '<service name="web"><script ref="common"/></service>'
        cluster.start(cluster.conf(common + web))
        owner = cluster.owner("web")
        pid = owner.pid_of("common")
        mail = '<service name="mail" autostart="0"><script ref="common"/></service>'
        answer = owner.ask(UpdateConfig(cluster.conf(common + web + mail, version=2)))
        assert isinstance(answer, Updated)
        eventually(lambda: "stop" in cluster.other(owner).calls("common"))
        eventually(lambda: (found := owner.service("mail")) and found.state == "disabled")
        assert owner.pid_of("common") == pid
        assert owner.runs("common")


@pytest.mark.long
def test_daemon_that_restarts_stops_only_what_is_new_since_an_earlier_one() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        owner = cluster.owner("web")
        other = cluster.other(owner)
        calls = other.calls("web")
        other.kill()
        other.start()
        cluster.wait_online(other)
        assert other.calls("web") == calls
        other.end()
        by_hand(cluster, other.nodeid - 1, "mail")
        new = cluster.conf(cluster.service("web") + cluster.service("mail"), version=2)
        answer = owner.ask(UpdateConfig(new))
        assert isinstance(answer, Updated)
        assert cluster.owner("mail") is owner
        other.start()
        cluster.wait_online(other)
        assert (owner.runs("mail"), other.runs("mail")) == (True, False)
        assert other.calls("web") == calls


@pytest.mark.long
def test_node_that_ends_without_quorum_stops_what_it_has_not_looked_for_yet() -> None:
    with rig("vapp1", "vapp2", "vapp3") as cluster:
        cluster.start(cluster.conf())
        last, *others = cluster.nodes
        by_hand(cluster, 0, "web")
        held = f'until [ -e "{cluster.folder}/go" ]; do sleep 0.2; done'
        first = "".join(cluster.service(f"mail{number}", held) for number in range(INITIALIZE_BATCH_SIZE))
        assert isinstance(
            last.ask(UpdateConfig(cluster.conf(first + cluster.service("web"), version=2))), Updated
        )
        eventually((last.root / "service-mail0.calls").exists)
        for node in others:
            node.power_off()
        eventually(lambda: not last.status().quorate)
        assert last.runs("web")
        last.daemon.terminate()
        eventually(lambda: "services.emergency-stop" in last.log)
        (cluster.folder / "go").touch()
        assert (last.daemon.wait(WAIT_S_MAX), last.runs("web")) == (0, False)
