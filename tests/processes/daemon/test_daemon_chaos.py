"""Daemons and machines that die, freeze and come back at random: never two owners, and in the end exactly one."""

import random
import signal
import threading
import time

import pytest
from tests.processes.daemon.rig import Node, Rig, rig
from tests.support.waiting import eventually

from standfast.engine.local.sequencer import TOKEN_MS

pytestmark = [pytest.mark.lab, pytest.mark.long]

ROUNDS = 14
SEEDS = (1, 2)


class Watch:
    """Looks all the time on how many nodes the service runs."""

    def __init__(self, cluster: Rig) -> None:
        self.doubles: list[tuple[str, ...]] = []
        self._cluster = cluster
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._look)
        self._thread.start()

    def _look(self) -> None:
        while not self._ended.wait(0.002):
            owners = [node for node in self._cluster.nodes if node.runs("web")]
            if len(owners) > 1 and owners[0].runs(
                "web"
            ):  # a look takes time: the first may have handed over meanwhile
                self.doubles.append(tuple(node.name for node in owners))

    def end(self) -> None:
        """Look no more."""
        self._ended.set()
        self._thread.join()


def revive(node: Node) -> None:
    """Bring a node back, whatever is missing of it."""
    if node.machine is None:
        node.boot_id = f"{node.name}-{time.monotonic_ns()}"
        node.power_on()
    if node.daemon is None or node.daemon.poll() is not None:
        node.start()


def disturb(node: Node, chance: random.Random) -> None:
    """Do something bad to a node."""
    act = chance.choice(("kill", "kill", "power", "freeze", "end"))
    if node.daemon is None or node.daemon.poll() is not None:
        revive(node)
    elif act == "kill":
        node.kill()
    elif act == "power":
        node.power_off()
    elif act == "end":
        node.daemon.send_signal(signal.SIGTERM)
    else:
        node.freeze()
        time.sleep(chance.choice((0.2, 1.5)))
        node.thaw()


def has_one_owner(cluster: Rig) -> bool:
    """Bring all nodes back, also one that ends or is fenced only now; tell whether the service runs where it is said to."""
    for node in cluster.nodes:
        revive(node)
    running = [node for node in cluster.nodes if node.runs("web")]
    seen = running[0].service("web") if len(running) == 1 else None
    return seen is not None and (seen.state, seen.owner) == ("started", running[0].name)


@pytest.mark.timeout(300)
@pytest.mark.parametrize("seed", SEEDS)
def test_service_has_one_owner_whatever_happens_to_daemons_and_machines(seed: int) -> None:
    chance = random.Random(seed)
    with rig("vapp1", "vapp2", "vapp3", token_ms=TOKEN_MS) as cluster:
        action = '<action name="status" interval="1s"/>'
        path = cluster.script("web")
        service = f'<service name="web"><script name="web" file="{path}">{action}</script></service>'
        cluster.start(cluster.conf(service, rm='status_poll_interval="1"'))
        cluster.owner("web")
        watch = Watch(cluster)
        try:
            for _ in range(ROUNDS):
                disturb(chance.choice(cluster.nodes), chance)
                time.sleep(chance.choice((0.0, 0.05, 0.3, 1.0)))
            eventually(lambda: has_one_owner(cluster), within_s=60)
        finally:
            watch.end()
        assert watch.doubles == []
