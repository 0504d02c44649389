"""Simulated fence agents. They power-cycle machines, and can fail, be slow, misreport or outlive their
daemon.
"""

from collections import Counter
from collections.abc import Callable

from standfast.cluster.participant_events import FenceAttemptEnded
from standfast.devtools.simulation.agents import Feed, See
from standfast.devtools.simulation.chronicle import FenceBegan, FenceEnded, Step
from standfast.devtools.simulation.client_network import BMC_TIMEOUT_MS, NetworkTopology
from standfast.devtools.simulation.faults.fault import Moment
from standfast.devtools.simulation.machine import Daemon, Machine
from standfast.devtools.simulation.timeline import Timeline, derive_rng
from standfast.fencing.domain import AttemptId

FENCE_MS = (20, 600)
SLOW_MS = 20_000  # maximum extra delay of a slow agent
OFF_MS = (200, 20_000)  # from off to on again
STUBBORN = 40  # percentage of abandoned agents that still complete their action


class FenceAgents:
    """Runs the fencing attempts of all machines."""

    def __init__(
        self,
        time: Timeline,
        chronicle: list[Step],
        counts: Counter[str],
        *,
        seed: int,
        feed: Feed,
        see: See,
        switch: Callable[[Machine, bool], None],
    ) -> None:
        """`switch` powers a machine on or off."""
        self._rng = derive_rng(seed, "fence agents")
        self._time = time
        self._chronicle = chronicle
        self._counts = counts
        self._feed = feed
        self._see = see
        self._switch = switch
        self.has_device = True
        self.fails = 0
        self.slow = 0
        self.lies = 0
        self.site: NetworkTopology | None = None  # None: the devices act at once

    def begin(self, machine: Machine, daemon: Daemon, attempt: AttemptId, victim: Machine) -> None:
        """Run the agents of one attempt."""
        rng = self._rng
        works = rng.randrange(100) >= self.fails and self.has_device
        lies = rng.randrange(100) < self.lies
        stubborn = rng.randrange(100) < STUBBORN
        ms = rng.randint(*FENCE_MS)
        if rng.randrange(100) < self.slow:
            ms += rng.randint(0, SLOW_MS)
        off_ms = rng.randint(*OFF_MS)
        boots = machine.boots
        # A device that has its command cuts the power, even if the sender fails meanwhile.
        cut_ms = self.site.cut_ms[victim.nodeid - 1] if self.site and victim.powered else 0
        if self.site and self.site.bmc_dies and not victim.powered:
            ms += BMC_TIMEOUT_MS
        daemon.attempts.add(attempt)
        self._counts["fencing: begun"] += 1
        self._time.log_line(f"{machine.name} fences {victim.name}, attempt {attempt[2]}")
        self._chronicle.append(FenceBegan(self._time.now_ms, machine.nodeid, victim.nodeid))

        def told() -> None:
            is_there = machine.powered and machine.boots == boots and machine.frozen_since is None
            if is_there and works and machine.daemon is daemon and attempt in daemon.attempts:
                self._time.call_in(cut_ms, lambda: self._power_cycle(victim, off_ms))

        def ends() -> None:
            if not machine.powered or machine.boots != boots or machine.defer_if_frozen(ends):
                return
            wanted = machine.daemon is daemon and attempt in daemon.attempts
            if works and (wanted or stubborn):
                self._power_cycle(victim, off_ms)
                self._see(Moment.POWERED_OFF, machine.nodeid, victim.nodeid)
            if not wanted:
                return
            daemon.attempts.discard(attempt)
            fenced = works and not lies
            self._counts[f"fencing: {'done' if fenced else 'failed'}"] += 1
            self._chronicle.append(FenceEnded(self._time.now_ms, machine.nodeid, victim.nodeid, fenced))
            self._feed(machine, daemon.incarnation, FenceAttemptEnded(attempt, fenced, "simulated"))

        if cut_ms:
            self._time.call_in(ms, told)
        self._time.call_in(ms + cut_ms, ends)

    def _power_cycle(self, victim: Machine, off_ms: int) -> None:
        """Power a machine off temporarily."""
        self._switch(victim, False)
        self._time.call_in(off_ms, lambda: self._switch(victim, True))

    def clear_faults(self) -> None:
        """Clear all fence agent faults."""
        self.fails = self.slow = self.lies = 0
