"""What real daemons keep through a power loss of all nodes, and what the commands say about it."""

import pytest
from tests.processes.daemon.rig import Node, Rig, rig
from tests.processes.daemon.test_daemon_plan import run
from tests.support.waiting import eventually

from standfast.ids import ServiceName
from standfast.wire.control.protocol import OperatePermanently, OperateService, ServiceOperationResult
from standfast.wire.operations import Code, Operation

pytestmark = pytest.mark.lab


def cold_start(cluster: Rig, *nodes: Node) -> None:
    """Cut the power of all nodes, then start these one after the other."""
    for node in cluster.nodes:
        node.freeze()
    for node in cluster.nodes:
        node.power_off()
        node.boot_id += "+"
    for node in nodes:
        node.power_on()
        node.start()
        eventually(node.takes_part)


def test_only_a_permanent_disable_survives_a_power_loss_and_the_commands_say_so() -> None:
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf(cluster.service("web") + cluster.service("old")))
        node = cluster.owner("web")
        for call, name in ((OperateService, "service:web"), (OperatePermanently, "service:old")):
            answer = node.ask(call(operation=Operation.DISABLE, service=ServiceName(name)))
            assert answer == ServiceOperationResult(code=Code.SUCCESS)
        shown = run(node, "status").stdout
        assert (
            "disabled until the whole cluster is stopped; enable it with: standfast service enable web"
            in shown
        )
        assert "disabled permanently; enable it with: standfast service enable old" in shown

        cold_start(cluster, node)
        cluster.owner("web")
        assert node.service("old").state == "disabled"
        assert "because it was disabled only until a full cluster stop" in run(node, "why", "web").stdout


@pytest.mark.long
def test_drifted_file_does_not_found_the_cluster_and_every_node_warns() -> None:
    with rig() as cluster:
        active = cluster.conf(cluster.service("web"), join_s=60)
        cluster.start(active)
        first, second = cluster.nodes
        archived = first.state_dir / "versions/1.conf"
        eventually(archived.exists)
        first.conf.write_text(cluster.conf(cluster.service("draft"), join_s=60))
        eventually(lambda: any("differs from the active" in text for text in second.status().worries))

        cold_start(cluster, first, second)
        assert (second.service("draft"), archived.read_text()) == (None, active)
        cluster.owner("web")
        eventually(
            lambda: any("differs from the active version 1" in text for text in second.status().worries)
        )


@pytest.mark.long
@pytest.mark.parametrize(("edited", "expected"), [(1, "web"), (3, "edit")])
def test_edit_of_a_stopped_cluster_is_used_only_if_no_unedited_file_competes(edited, expected) -> None:
    with rig("vapp1", "vapp2", "vapp3") as cluster:
        cluster.start(cluster.conf(cluster.service("web"), join_s=60))
        eventually(lambda: all((node.state_dir / "versions/1.conf").exists() for node in cluster.nodes))
        cluster.owner("web")
        cold_start(cluster)
        for node in list(cluster.nodes)[:edited]:
            node.conf.write_text(cluster.conf(cluster.service("edit"), join_s=60))

        for node in cluster.nodes:
            node.power_on()
            node.start()

        assert [one.name for one in cluster.owner(expected).status().services] == [f"service:{expected}"]
