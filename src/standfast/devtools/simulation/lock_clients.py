"""Simulated applications that take locks through each daemon's real lock state machine."""

from collections import Counter
from collections.abc import Callable
from functools import partial

from standfast.cluster.entry import encode
from standfast.cluster.locks import manager as locking
from standfast.cluster.locks.table import Claim
from standfast.cluster.participant_effects import Send
from standfast.cluster.participant_events import Event, LockUseChanged
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.machine import Machine
from standfast.devtools.simulation.scenario import Scenario
from standfast.devtools.simulation.timeline import Timeline, derive_rng
from standfast.ids import Incarnation

NAMES = ("a", "a", "b", "c")
BURST = 10
PAUSE_MS = (20, 500, 4_000, 10_000)  # upper bounds between a machine's requests
HOLD_MS = (10, 10, 300, 300, 3_000, 25_000)
STOP_MS = (10, 10_000)  # a holder that has lost its lock is killed at the latest after the longer time
PATIENCE_MS = (30, 5_000, 30_000)


class LockClients:
    """Requests locks at random until the faults end. Holders outlive their daemon, as stopped processes would."""

    def __init__(
        self,
        time: Timeline,
        chronicle: list[steps.Step],
        counts: Counter[str],
        *,
        scenario: Scenario,
        feed: Callable[[Machine, Incarnation, Event], None],
    ) -> None:
        self._time, self._chronicle, self._counts, self._feed = time, chronicle, counts, feed
        self._scenario = scenario
        self._rng = derive_rng(scenario.seed, "locks")
        self._final: dict[Incarnation, str] = {}  # each daemon's claim after the recovery
        self._granted: set[str] = set()

    def start(self, machine: Machine) -> None:
        """Schedule a machine's requests, including some at the moment of each fault."""
        times = [s.at_ms + self._rng.randint(-60, 60) for s in self._scenario.schedule]
        for number, at_ms in enumerate(times):
            self._time.call_at(at_ms, partial(self._request, machine, f"fault{number}"))
        at_ms = 0
        while (at_ms := at_ms + self._draw_ms(PAUSE_MS)) < self._scenario.faults_end_ms:
            self._time.call_at(at_ms, partial(self._request, machine, self._rng.choice(NAMES)))
            for number in range(BURST if self._rng.random() < 0.05 else 0):  # it attracts the master role
                self._time.call_at(at_ms + 40 * number, partial(self._request, machine, f"burst{number}"))

    def has_recovered(self, machine: Machine) -> bool:
        """Request one last lock on a machine, and return whether it has been granted."""
        if machine.daemon is None:
            return False
        if machine.daemon.incarnation not in self._final:
            claim = self._create_claim(machine, NAMES[0], shared=False)
            self._final[machine.daemon.incarnation] = claim.id
            machine.daemon.locks.acquire(claim)
            self.advance(machine)
        return self._final[machine.daemon.incarnation] in self._granted

    def advance(self, machine: Machine) -> None:
        """Run the daemon's lock state machine and carry out its effects."""
        if (daemon := machine.daemon) is None or daemon.is_ending:
            return
        for effect in daemon.locks.advance(daemon.participant, machine.local_ms(self._time.now_ms)):
            if self._time.keep_log:
                self._time.log_line(f"{machine.name} {effect}")
            match effect:
                case Send():
                    self._counts["locks: transfers"] += bool(getattr(effect.entry, "transfer", None))
                    daemon.port.send(encode(effect.entry))
                case LockUseChanged():
                    self._feed(machine, daemon.incarnation, effect)
                case locking.Granted(claim=claim):
                    self._counts["locks: granted"] += 1
                    self._granted.add(claim.id)
                    machine.lock_holders[claim.id] = claim
                    self._chronicle.append(steps.LockTaken(self._time.now_ms, claim))
                    self._time.call_in(self._draw_ms(HOLD_MS), partial(self._release, machine, claim.id))
                case locking.Revoked():
                    self._counts["locks: revoked"] += 1
                    self._time.call_in(self._draw_ms(STOP_MS), partial(self._release, machine, effect.id))
                case _:
                    pass
        if (wake_ms := daemon.locks.wake_ms) and (at_ms := machine.virtual_ms(wake_ms)) > self._time.now_ms:
            self._counts["locks: unannounced"] += 1
            self._time.call_at(at_ms, partial(self._wake, machine))

    def _wake(self, machine: Machine) -> None:
        if not machine.defer_if_frozen(partial(self._wake, machine)):
            self.advance(machine)

    def _request(self, machine: Machine, name: str) -> None:
        if machine.daemon is not None and machine.has_true_identity and machine.is_daemon_responsive():
            claim = self._create_claim(machine, name, shared=self._rng.random() < 0.3)
            machine.daemon.locks.acquire(claim, wait=self._rng.random() < 0.9)
            self._time.call_in(self._draw_ms(PATIENCE_MS), partial(self._give_up, machine, claim.id))
            self.advance(machine)

    def _create_claim(self, machine: Machine, name: str, *, shared: bool) -> Claim:
        self._counts["locks: requested"] += 1
        return Claim(
            nodeid=machine.nodeid, id=str(self._counts["locks: requested"]), name=name, shared=shared
        )

    def _give_up(self, machine: Machine, claim_id: str) -> None:
        if claim_id not in self._granted:
            self._release(machine, claim_id)

    def _release(self, machine: Machine, claim_id: str) -> None:
        if machine.defer_if_frozen(partial(self._release, machine, claim_id)):
            return
        if claim := machine.lock_holders.pop(claim_id, None):
            self._chronicle.append(steps.LockReleased(self._time.now_ms, claim))
        if machine.daemon is not None:
            machine.daemon.locks.release(claim_id)
            self.advance(machine)

    def _draw_ms(self, bounds: tuple[int, ...]) -> int:
        return self._rng.randint(1, self._rng.choice(bounds))
