"""Run seeds and tell or record what happened, or play a record again: the child process of test_replay.py."""

import sys
from collections.abc import Iterable
from hashlib import blake2b

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.cluster.recording import RecordedDigest, encode
from standfast.devtools.simulation import daemon_recordings as tapes
from standfast.devtools.simulation.chronicle import (
    ConfigActivatedOnNode,
    ConfigCommitted,
    ConfigStagedOnDisk,
    ConfigUpdateAcknowledged,
    StateAtPosition,
    Step,
)
from standfast.devtools.simulation.run import ScenarioFamily, draw_family_scenario, run_world
from standfast.devtools.simulation.world import World


class Told(Struct, frozen=True):
    """What happened in the run of a seed: fingerprints of its chronicle, its log and the states that daemons had."""

    seed: int
    steps: int
    chronicle: str
    log: str
    states: str


def main() -> None:
    """Do what the first argument says: tell, record, replay or tamper."""
    match sys.argv[1]:
        case "tell":
            answer = json.encode([told(int(seed)) for seed in sys.argv[2:]])
        case "record":
            answer = tapes.encode(tuple(reel for seed in sys.argv[2:] for reel in played(int(seed))[1]))
        case "replay":
            answer = json.encode(tapes.find_replay_mismatches(tapes.decode(sys.stdin.buffer.read())))
        case _:
            answer = json.encode(
                tapes.find_replay_mismatches(tampered(tapes.decode(sys.stdin.buffer.read())))
            )
    sys.stdout.buffer.write(answer)


def played(seed: int) -> tuple[World, tuple[tapes.Reel, ...]]:
    """Run a seed while a tape runs along."""
    tape = tapes.RunRecorder()
    world = World(
        draw_family_scenario(seed, ScenarioFamily.ANY if seed % 3 else ScenarioFamily.STRUCTURE),
        keep_log=True,
        tape=tape,
    )
    run_world(world)
    return world, tape.list_recordings()


def told(seed: int) -> Told:
    """Run a seed and take its fingerprints."""
    world, reels = played(seed)
    steps = [json.encode([type(step).__name__, _bare(step)]) for step in world.chronicle]
    states = [encode(line) for reel in reels for line in reel if isinstance(line, RecordedDigest)]
    return Told(
        seed=seed,
        steps=len(steps),
        chronicle=_digest(steps),
        log=_digest(line.encode() for line in world.time.log),
        states=_digest(states),
    )


def tampered(reels: tuple[tapes.Reel, ...]) -> tuple[tapes.Reel, ...]:
    """Leave an event out that changed the state."""
    reel = max(reels, key=len)
    changing = (n for n in range(3, len(reel), 2) if reel[n + 1] != reel[n - 1])
    at = list(changing)[-2]
    return ((*reel[:at], *reel[at + 2 :]),)


_HASHED = (
    StateAtPosition | ConfigActivatedOnNode | ConfigUpdateAcknowledged | ConfigStagedOnDisk | ConfigCommitted
)


def _bare(step: Step) -> Step:
    """The step without what Python's hash() made: that is meant for one process."""
    return replace(step, content=0) if isinstance(step, _HASHED) else step


def _digest(parts: Iterable[bytes]) -> str:
    hashed = blake2b(digest_size=16)
    for part in parts:
        hashed.update(part)
        hashed.update(b"\n")
    return hashed.hexdigest()


if __name__ == "__main__":
    main()
