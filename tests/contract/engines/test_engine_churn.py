"""The contract of every engine, whatever happens: daemons that come and go, and links that break, at random."""

from random import Random

import pytest
from tests.contract.engines.arena import Arena, heard, numbered
from tests.contract.engines.arena_groups import FIVE, isolate, share_a_view
from tests.contract.engines.promises import Witness

pytestmark = pytest.mark.long


@pytest.mark.parametrize("seed", range(4))
def test_whatever_happens_the_promises_hold_and_all_meet_again(alert_arena: Arena, seed: int) -> None:
    arena = alert_arena
    rng = Random(seed)
    living: dict[int, Witness] = {n: arena.attach(n, FIVE) for n in range(1, 6)}
    for round_ in range(12):
        for nodeid, witness in living.items():
            arena.send(nodeid, numbered(witness, rng.randint(0, 6)))
        churn(arena, rng, living, round_)
        watched = living[min(living)]
        known = len(watched.events)
        arena.send(watched.nodeid, numbered(watched, 1))
        arena.wait(lambda: len(watched.events) > known)  # noqa: B023
    arena.heal()
    arena.wait(lambda: share_a_view(living))
    arena.wait(
        lambda: all(
            [m.payload for m in w.messages() if m.sender == w.nodeid] == w.sent for w in living.values()
        )
    )


def own(witness: Witness) -> list[bytes]:
    """What a daemon sent in this run of it and was given."""
    mine = f"{witness.name}:".encode()
    return [payload for payload in heard(witness) if payload.startswith(mine)]


def churn(arena: Arena, rng: Random, living: dict[int, Witness], round_: int) -> None:
    """Let one thing go wrong, or right again; at least two daemons stay."""
    nodeid = rng.choice(range(1, 6))
    act = rng.choice(("kill", "kill", "leave", "start", "start", "start", "cut", "cut", "heal"))
    if act == "kill" and len(living) > 2 and nodeid in living:
        del living[nodeid]
        arena.process_down(nodeid)
    elif act == "leave" and len(living) > 2 and nodeid in living:
        arena.heal()
        arena.wait(lambda: share_a_view(living))
        del living[nodeid]
        arena.leave(nodeid)
        arena.wait(lambda: share_a_view(living))
    elif act == "start" and nodeid not in living:
        living[nodeid] = arena.attach(nodeid, FIVE, name=f"vapp{nodeid}.{round_}")
    elif act == "cut" and arena.takes_single_cuts:
        arena.cut(nodeid, rng.choice(range(1, 6)))
    elif act == "cut":
        isolate(arena, nodeid)
    elif act == "heal":
        arena.heal()
