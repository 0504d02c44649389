"""Power losses and stalls of real nodes with the power probe, whose device is slow, hangs or fails at times.

As root: python -m tests.corosync.probe_campaign NODES ROUNDS [SEED]. A round is one stall and one power loss.
"""

import sys
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from random import Random
from statistics import median

from tests.corosync.storm_lab import storm_rig
from tests.corosync.storm_rig import now_ms
from tests.support.drills import drill_nodes
from tests.support.waiting import eventually

from standfast.fencing.power_probe import REQUEST_PAUSE_MS

SLOW_S, HANG_S = 0.3, 8.0
BEHAVIOURS = (
    "normal",
    "normal",
    "normal",
    "slow",
    "slow",
    "hangs",
    "fails",
    "power returns",
    "a survivor stalls",
)
STALLS_S = {2: (0.7, 3.5), 3: (0.7, 4.5)}  # the tolerance, less a second for a busy machine
LOSS = "Failed to receive the leave message"  # corosync's words for a member that it has given up


class Device:
    """Stands before the lab's power switch. `behaviour` applies to the next status request only."""

    def __init__(self):
        self.behaviour = "normal"
        self.before_status = lambda: None
        self.requests = []  # time, action and node

    def answer(self, action, node, switch):
        self.requests.append((now_ms(), action, node))
        if action != "status":
            return switch(action, node)
        self.before_status()
        behaviour, self.behaviour = self.behaviour, "normal"
        if behaviour == "fails":
            return "error the session limit is reached"
        answer = switch(action, node)
        if behaviour == "power returns" and answer == "ok off":
            switch("on", node)
        time.sleep({"slow": SLOW_S, "hangs": HANG_S}.get(behaviour, 0))  # the device's response time
        return answer


class ProbedRig:
    """A cluster with the default timers, whose drills have enabled the power probe."""

    def __init__(self, rig, device):
        self.rig, self.device = rig, device
        self._probed_ms = defaultdict(float)

    def run(self, node, *words):
        return self.rig.node(node).run(("standfast", *words), timeout_s=90).stdout

    def list_events(self, node, event):
        return [line for line in self.rig.history(node) if line.event == event]

    def await_pause(self, node):
        """Wait until the node may be probed again."""
        self.rig.passes(self._probed_ms[node] + REQUEST_PAUSE_MS - now_ms())

    def stall(self, node, seconds, behaviour="normal"):
        """Freeze a node, which must stay a member. Return how often its device was asked."""
        rig = self.rig.begin()
        self.await_pause(node)
        self.device.behaviour, began_ms = behaviour, now_ms()
        rig.lab.freeze(node)
        rig.passes(1000 * seconds)
        rig.lab.thaw(node)
        self._probed_ms[node] = began_ms + 1000
        rig.shell(node, "clusvcadm -u")  # returns when a message has gone round the ring
        requests = [(action, name) for at_ms, action, name in self.device.requests if at_ms > began_ms]
        assert LOSS not in rig.log(), f"a stall of {seconds:.1f} s cost {node} its membership"
        assert {action for action, _ in requests} <= {"status", "list"}, requests
        return requests.count(("status", node))

    def cut_power(self, node, behaviour="normal"):
        """Cut a node's power, and bring it back. Return whether the probe detected it, and the time until it was fenced."""
        rig, watcher = self.rig.begin(), min(self.rig.others(node))
        self.await_pause(node)
        self.device.behaviour, began_ms = behaviour, time.time() * 1000
        rig.lab.kill(node)
        if behaviour == "a survivor stalls" and (others := set(rig.others(node)) - {watcher}):
            rig.passes(150)  # too short a silence to be suspected before the dead node is
            rig.lab.freeze(min(others))
            rig.passes(1000 * STALLS_S[3][1] - 400)
            rig.lab.thaw(min(others))

        def find(event):
            return [one for one in self.list_events(watcher, event) if one.at_ms >= began_ms]

        (done,) = eventually(lambda: find("fence.done"), what=f"the fencing of {node}")
        self._probed_ms[node] = now_ms()
        assert {line.subject for line in (done, *find("member.lost"))} == {node}, "a live node was expelled"
        assert "quorum.lost" not in rig.log(), "a survivor lost its quorum"
        is_probed = bool(find("power.found-off"))
        if node not in rig.powered():
            rig.lab.power_on(node)
        eventually(lambda: all(map(rig.takes_part, rig.names)), what=f"the return of {node}")
        rig.owner(on=watcher)
        return is_probed, (done.at_ms - began_ms) / 1000


@contextmanager
def probed_rig(nodes: int) -> Iterator[ProbedRig]:
    device = Device()
    with storm_rig(nodes, fence='action="off"', totem="", switch=device.answer) as rig:
        probed = ProbedRig(rig, device)
        drill_nodes(rig.lab, rig.names, rig.lab.power_on)
        yield probed
        rig.check_address()


def main(nodes: int, rounds: int, seed: int = 1) -> None:
    rng, counts, times_s = Random(seed), Counter(), defaultdict(list)
    with probed_rig(nodes) as probed:
        names = probed.rig.names
        for number in range(1, rounds + 1):
            stalled, victim = rng.sample(names, 2)
            counts["requests in stalls"] += probed.stall(
                stalled, rng.uniform(*STALLS_S[nodes]), rng.choice(("normal", "slow", "fails"))
            )
            behaviour = rng.choice(BEHAVIOURS)
            is_probed, took_s = probed.cut_power(victim, behaviour)
            counts["found off"] += is_probed
            times_s[behaviour].append(took_s)
            probed.rig.check_address()
            print(
                f"round {number} of {rounds}: {behaviour}, fenced after {took_s:.1f} s; {dict(counts)}",
                flush=True,
            )
    print(", ".join(f"{name}: {median(own):.1f} s ({len(own)})" for name, own in sorted(times_s.items())))


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
