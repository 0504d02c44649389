"""A new cluster.conf while something else happens: in the end every node has one whole file, and all have the same."""

import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.processes.daemon.rig import TOKEN_MS, WAIT_S_MAX, Node, Rig, rig
from tests.support.waiting import eventually

from standfast.wire.control.config import UpdateConfig, Updated, UpdateRejected

pytestmark = pytest.mark.lab

PATIENT_MS = 60_000  # how long a frozen node is waited for, however slow this machine is
CCS_TOOL = "import sys; from standfast.cli.rhcs.ccs_tool import run; sys.exit(run())"


def files(cluster: Rig) -> list[str]:
    """What stands on the disks."""
    return [node.conf.read_text() for node in cluster.nodes]


def is_checking(node: Node) -> bool:
    """Whether a proposed file lies beside the one in force."""
    return any(node.conf.parent.glob(".cluster.conf.proposed.*"))


def updated(node: Node, document: str) -> Updated:
    """Propose a configuration until it is taken.

    While the members change, a node may answer that it is not synced, or that one of them did not answer in time.
    """

    def propose() -> Updated | None:
        answer = node.ask(UpdateConfig(document))
        if isinstance(answer, UpdateRejected):
            assert answer.reason in ("not-synced", "not-quorate", "not-written"), answer
            return None
        assert isinstance(answer, Updated)
        return answer

    return eventually(propose, within_s=3 * WAIT_S_MAX, what="the update")


def bring_back(node: Node) -> None:
    """Start a node's daemon; where that took so long that the node was fenced meanwhile, boot it."""
    node.start()

    def look() -> bool:
        if node.daemon is None:
            node.power_on()
            node.start()
        return node.takes_part()

    eventually(look, within_s=3 * WAIT_S_MAX, what=f"{node.name} to take part")


@contextmanager
def halfway(cluster: Rig) -> Iterator[Path]:
    """Let an update stand still when the first node has checked it, since the second one is frozen; yields its file."""
    first, second = cluster.nodes
    new = cluster.folder / "new.conf"
    new.write_text(cluster.conf(version=2))
    second.freeze()
    try:
        yield new
        assert first.conf.read_text() == cluster.conf()
    finally:
        second.thaw()


@pytest.mark.long
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL], ids=["Ctrl-C", "SIGKILL"])
def test_update_whose_command_is_interrupted_continues(number: signal.Signals) -> None:
    with rig(token_ms=PATIENT_MS) as cluster:
        cluster.start(cluster.conf())
        first = cluster.nodes[0]
        with halfway(cluster) as new:
            command = subprocess.Popen(
                [sys.executable, "-c", CCS_TOOL, "update", str(new)],
                env=first.environment,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                text=True,
            )
            eventually(lambda: is_checking(first))
            command.send_signal(number)
            _, told = command.communicate(timeout=WAIT_S_MAX)
        assert command.returncode == (130 if number is signal.SIGINT else -number)
        assert ("an update that has started will continue" in told) is (number is signal.SIGINT)
        eventually(lambda: files(cluster) == [cluster.conf(version=2)] * 2)
        eventually(lambda: not any(map(is_checking, cluster.nodes)))


def test_daemon_that_is_killed_in_the_middle_leaves_whole_files_that_become_the_same() -> None:
    with rig(token_ms=PATIENT_MS) as cluster:
        cluster.start(cluster.conf())
        first = cluster.nodes[0]
        with halfway(cluster) as new, ThreadPoolExecutor() as pool:
            asked = pool.submit(first.ask, UpdateConfig(new.read_text()))
            eventually(lambda: is_checking(first))
            first.kill()
            assert isinstance(asked.exception(WAIT_S_MAX), ConnectionError)
        bring_back(first)
        eventually(lambda: len(set(files(cluster))) == 1)
        assert files(cluster)[0] in (cluster.conf(), cluster.conf(version=2))
        eventually(lambda: not any(map(is_checking, cluster.nodes)))
        assert updated(first, cluster.conf(version=3)).new == 3


def test_of_two_updates_at_once_one_wins_and_the_other_is_refused() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf())
        texts = [
            cluster.conf(version=2).replace('name="power"/>', f'name="power"/><!-- {n} -->') for n in "ab"
        ]
        with ThreadPoolExecutor() as pool:
            asked = [pool.submit(n.ask, UpdateConfig(t)) for n, t in zip(cluster.nodes, texts, strict=True)]
            answers = [future.result(WAIT_S_MAX) for future in asked]
        (won,) = [text for text, answer in zip(texts, answers, strict=True) if isinstance(answer, Updated)]
        (lost,) = [answer for answer in answers if isinstance(answer, UpdateRejected)]
        assert lost.reason in ("lost-race", "not-newer")
        eventually(lambda: files(cluster) == [won, won])


@pytest.mark.long
def test_update_while_a_node_joins_reaches_it_too() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf())
        first, second = cluster.nodes
        second.kill()
        with ThreadPoolExecutor() as pool:
            asked = pool.submit(updated, first, cluster.conf(version=2))
            bring_back(second)
            assert asked.result(4 * WAIT_S_MAX) == Updated(old=1, new=2)
        eventually(lambda: files(cluster) == [cluster.conf(version=2)] * 2)


@pytest.mark.long
def test_update_during_a_failover_and_the_failover_both_come_to_their_end() -> None:
    with rig() as cluster:
        web = cluster.service("web")
        cluster.start(cluster.conf(web))
        owner = cluster.owner("web")
        other = cluster.other(owner)
        new = cluster.conf(web.replace("<service ", '<service recovery="relocate" '), version=2)
        owner.power_off()
        assert updated(other, new).new == 2
        eventually(lambda: other.runs("web"))
        assert other.conf.read_text() == new


@pytest.mark.long
def test_update_without_quorum_is_refused_and_changes_nothing() -> None:
    with rig("vapp1", "vapp2", "vapp3", token_ms=TOKEN_MS) as cluster:
        cluster.start(cluster.conf())
        first, *others = cluster.nodes
        for node in others:
            node.freeze()
        eventually(lambda: (status := first.status()) is not None and not status.quorate)
        answer = first.ask(UpdateConfig(cluster.conf(version=2)))
        assert isinstance(answer, UpdateRejected)
        assert answer.reason == "not-quorate"
        assert first.conf.read_text() == cluster.conf()


@pytest.mark.long
def test_nodes_that_share_one_directory_all_take_an_update() -> None:
    with rig() as cluster:
        first, second = cluster.nodes
        second.conf.parent.rmdir()
        second.conf.parent.symlink_to(first.conf.parent)
        cluster.start(cluster.conf())
        for version in (2, 3):
            assert second.ask(UpdateConfig(cluster.conf(version=version))) == Updated(
                old=version - 1, new=version
            )
            assert files(cluster) == [cluster.conf(version=version)] * 2
        assert Path(f"{first.conf}.old").read_text() == cluster.conf(version=2)
        eventually(
            lambda: (
                sorted(p.name for p in first.conf.parent.iterdir()) == ["cluster.conf", "cluster.conf.old"]
            )
        )
