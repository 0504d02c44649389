"""The ledger on real daemons: the same on every node, also on one that was away or has lost its disk."""

import shutil
from getpass import getuser
from itertools import chain

import pytest
from tests.processes.daemon.rig import TOKEN_MS, Node, rig
from tests.support.waiting import eventually

from standfast.wire.control.protocol import OperateService
from standfast.wire.ledger import GAP_FILE, LedgerLine, merge_log_lines, read_lines
from standfast.wire.operations import Operation

pytestmark = pytest.mark.lab

THREE = ("vapp1", "vapp2", "vapp3")


def ledger(node: Node) -> list[LedgerLine]:
    """What its ledger says, read from the files alone."""
    files = (node.state_dir / "ledger").glob("*.ledger")
    return merge_log_lines(chain.from_iterable(read_lines(file.read_bytes()) for file in files))


def starts_of(node: Node, reader: Node) -> list[LedgerLine]:
    """When the node's daemons have started, as another one knows it."""
    return [line for line in ledger(reader) if line.event == "daemon.started" and line.told_by == node.name]


def is_whole(node: Node) -> bool:
    """Whether it lacks nothing."""
    return not (node.state_dir / "ledger" / GAP_FILE).exists()


def test_node_that_was_away_gets_what_it_missed_and_reports_what_it_alone_saw() -> None:
    with rig(*THREE) as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        one, two, three = cluster.nodes
        owner = cluster.owner("web")
        eventually(lambda: starts_of(three, one), what="vapp3 to tell that it has started")
        three.power_off()
        eventually(lambda: any(line.event == "fence.done" for line in ledger(one)), what="the fencing")
        eventually(one.has_seen_a_fencing)
        target = two if owner is not two else one
        target.ask(OperateService(operation=Operation.RELOCATE, service="service:web", target=target.name))
        shutil.rmtree(three.state_dir / "ledger")  # as a machine without a disk

        three.boot_id = "vapp3-boot-2"
        three.power_on()
        three.start()
        cluster.wait_online(three)
        eventually(lambda: is_whole(three), what="vapp3 to have everything")

        asked = next(line for line in ledger(three) if line.event == "operator.asked")
        assert asked.text == f"relocate service:web to {target.name}"
        assert asked.operator.startswith(f"{getuser()}: ")
        eventually(
            lambda: (
                {line.id for line in ledger(one)}
                == {line.id for line in ledger(three)}
                == {line.id for line in ledger(two)}
            ),
            what="the same ledger everywhere",
        )
        assert len(starts_of(three, one)) == 2


def test_loss_of_quorum_stands_in_every_event_log() -> None:
    with rig(*THREE, token_ms=TOKEN_MS) as cluster:
        cluster.start(cluster.conf(cluster.service("web"), daemon='post_fail_delay="30"'))
        one, two, three = cluster.nodes
        for node in (two, three):  # one after the other; the first is not to be fenced meanwhile
            node.freeze()
        eventually(
            lambda: any(line.event == "quorum.lost" for line in ledger(one)), what="the loss of quorum"
        )
        for node in (two, three):
            node.thaw()
        eventually(
            lambda: any(line.event == "quorum.lost" and line.told_by == "vapp1" for line in ledger(two)),
            what="vapp2 to hear of it",
        )
