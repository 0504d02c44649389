"""Two-node partition scenarios: links, switches and routers fail independently, or one machine crashes."""

from random import Random

from msgspec.structs import replace

from standfast.devtools.simulation.client_network import NetworkTopology
from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.scenario import QUIET_MS, Scenario, Scheduled
from standfast.ids import NodeId

PAIR = (NodeId(1), NodeId(2))
CUT_MS = (0, 300, 2_000, 4_000, 8_000)  # of a BMC


def draw_two_node_partition(seed: int) -> Scenario:
    """Generate the scenario of two nodes for a seed."""
    rng = Random(f"{seed} apart")
    wires = NetworkTopology(
        router=rng.choice((None, *PAIR, *PAIR)),
        is_shared=rng.random() < 0.3,
        in_band=rng.random() < 0.5,
        cut_ms=(rng.choice(CUT_MS), rng.choice(CUT_MS)),
        bmc_dies=rng.random() < 0.3,
        has_virtual_ips=rng.random() < 0.7,
    )
    at_ms = 60_000 + rng.randint(0, 30_000)
    ms = rng.choice((8_000, 30_000, 200_000, 400_000))
    schedule = _draw_peer_loss(rng, at_ms, ms)
    if rng.random() < 0.2:  # nobody reached it long before
        schedule.insert(0, Scheduled(at_ms - 30_000, faults.RouterOff(30_000 + ms)))
    scenario = Scenario(
        seed=seed,
        nodes=2,
        services=rng.randint(1, 3),
        two_node=True,
        post_join_delay_s=rng.choice((6, 45)),
        wires=wires,
        diskless=PAIR if rng.random() < 0.2 else (),
        scene="two nodes apart",
        schedule=tuple(schedule),
        faults_end_ms=at_ms + ms + 20_000 + QUIET_MS,
    )
    if rng.random() < 0.2:  # they start together, and have never heard each other
        return replace(scenario, schedule=(Scheduled(0, faults.SwitchesApart(50_000)),), post_join_delay_s=20)
    return scenario


def _draw_peer_loss(rng: Random, at_ms: int, ms: int) -> list[Scheduled]:
    """Draw one fault. `CutLink` blocks only corosync's traffic, also while a node restarts."""
    node, blocked = rng.choice(PAIR), faults.CutLink(*PAIR, ms)
    if rng.random() < 0.15:
        return [Scheduled(at_ms - 10_000, faults.LeaveOrderly(node, 15_000)), Scheduled(at_ms, blocked)]
    choices = (faults.Unplugged(node, ms), faults.SwitchesApart(ms), blocked, faults.Crash(node, ms))
    return [Scheduled(at_ms, rng.choice(choices))]
