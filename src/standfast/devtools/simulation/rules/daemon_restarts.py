"""Checks that restarts of daemons cause no fencing, do not affect services, and change no later decision.

Pure.
"""

from collections.abc import Sequence

from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import Step
from standfast.devtools.simulation.rules.verdict import Verdict, make_broken_verdict, make_held_verdict
from standfast.ids import NodeId, ServiceName
from standfast.resources.agent_call import AgentOperation

CALM_MS = 20_000  # quiet period after which earlier faults have no effect
AWAY_MS = 3_000  # a restart this fast is within the grace period at any coordinator clock speed
AFTER_MS = 30_000  # observation period after the restart


def check_restart_is_harmless(history: Sequence[Step]) -> Verdict:
    """D1: a daemon restart alone causes no fencing and stops none of the node's services."""
    calm = _QuietPeriod()
    for step in history:
        text = calm.find_violation(step)
        if text is not None:
            return make_broken_verdict("D1", step.at_ms, text)
        calm.process_step(step)
    return make_held_verdict("D1")


def list_outcomes(history: Sequence[Step]) -> list[frozenset[str]]:
    """Return, for each operation on the idle cluster, what it interrupted and what was true once it was over."""
    outcomes: list[frozenset[str]] = []
    healthy: set[tuple[ServiceName, NodeId]] = set()
    running: set[tuple[ServiceName, NodeId]] = set()
    events: set[str] = set()
    for step in history:
        match step:
            case steps.OperationBegan():
                outcomes.append(frozenset())
                healthy, events = set(running), set()
            case steps.ServiceStateChanged() | steps.RoleChanged():
                key = step.service, step.nodeid
                (running.add if step.truth is steps.ActualState.WHOLE else running.discard)(key)
                if key in healthy and key not in running:
                    events.add(f"{step.service} was interrupted on node {step.nodeid}")
            case steps.PowerOff():
                running = {key for key in running if key[1] != step.nodeid}
                events.add(f"node {step.nodeid} lost power")
                # It makes no difference whether a stop has ended just before the power loss.
                events.update(
                    f"{name} was interrupted on node {nodeid}"
                    for name, nodeid in healthy
                    if nodeid == step.nodeid
                )
            case steps.BecameIdle() if outcomes:
                outcomes[-1] = frozenset(step.facts) | events
            case steps.OperationsEnded():
                break
            case _:
                pass
    return outcomes


def find_lasting_difference(
    restarted: Sequence[list[frozenset[str]]], controls: Sequence[list[frozenset[str]]]
) -> int | None:
    """Return the first operation on which the runs disagree, if no run with restarts agrees there with any without.

    Any other disagreement is a race, after which the runs are not comparable.
    """
    for number, outcomes in enumerate(zip(*restarted, *controls, strict=False)):
        if len(set(outcomes)) > 1:
            is_lasting = set(outcomes[: len(restarted)]).isdisjoint(outcomes[len(restarted) :])
            return number if is_lasting else None
    return None


def describe_difference(restarted: frozenset[str], control: frozenset[str]) -> str:
    """Return how an operation's outcome after a restart of daemons differs from the one without the restart."""
    only_with, only_without = (
        "; ".join(sorted(facts)) or "nothing" for facts in (restarted - control, control - restarted)
    )
    return f"only with the restart: {only_with}. Only without it: {only_without}"


class _QuietPeriod:
    """Tracks a period in which nothing happens except one daemon restart."""

    def __init__(self) -> None:
        self._since_ms = 0
        self._up: set[NodeId] = set()
        self._machines: set[NodeId] = set()
        self._failed_stops: set[tuple[NodeId, ServiceName]] = set()  # a new daemon repeats them
        self._whole: dict[NodeId, set[ServiceName]] = {}
        self._restarting: NodeId | None = None
        self._ran: set[ServiceName] = set()  # services fully running when the daemon exited
        self._down_ms = 0
        self._back_ms: int | None = None

    def find_violation(self, step: Step) -> str | None:
        if self._restarting is None or not self._is_in_restart_window(step.at_ms):
            return None
        match step:
            case steps.FenceBegan() if step.victim == self._restarting:
                return f"node {step.victim} is to be fenced, although only its daemon was restarted"
            case (
                steps.ServiceActionBegan(start=False)
                | steps.AgentCalled(operation=AgentOperation.STOP | AgentOperation.DEMOTE)
            ) if step.nodeid == self._restarting and step.service in self._ran:
                return (
                    f"{step.service} is stopped on node {step.nodeid}, although only its daemon was restarted"
                )
            case _:
                return None

    def _is_in_restart_window(self, at_ms: int) -> bool:
        if self._back_ms is None:
            return at_ms - self._down_ms <= AWAY_MS
        return at_ms - self._back_ms <= AFTER_MS

    def process_step(self, step: Step) -> None:
        match step:
            case steps.InitialSetup():
                self._machines = {nodeid for nodeid, _ in step.disks}
            case steps.ServiceStateChanged():
                whole = self._whole.setdefault(step.nodeid, set())
                if step.truth is steps.ActualState.WHOLE:
                    whole.add(step.service)
                else:
                    whole.discard(step.service)
                    self._reset_period(step.at_ms)
            case steps.DaemonDown():
                self._daemon_down(step)
            case steps.DaemonUp():
                self._daemon_up(step)
            case steps.ServiceActionEnded(start=False, ok=False):
                self._failed_stops.add((step.nodeid, step.service))
            case steps.ServiceActionEnded(start=False):
                self._failed_stops.discard((step.nodeid, step.service))
                self._reset_period(step.at_ms)
            case steps.PowerOff():
                self._failed_stops = {stop for stop in self._failed_stops if stop[0] != step.nodeid}
                self._reset_period(step.at_ms)
            case (
                steps.OperatorRequestSent()
                | steps.ServiceActionBegan()
                | steps.ClockChanged()
                | steps.ConditionsChanged()
                | steps.RoleChanged()
                | steps.AttributeChanged()
                | steps.StateCorrupted()
                | steps.ServiceActionEnded()
                | steps.FenceBegan()
                | steps.FenceEnded()
                | steps.MachineSuspended()
                | steps.DaemonLeft()
                | steps.LinksChanged()
                | steps.RunningServiceListLost()
                | steps.FencingOverridden()
                | steps.PowerOn()
                | steps.DaemonRejected()
                | steps.ConfigWrittenToDisk()
                | steps.MachineResumed()
            ):
                self._reset_period(step.at_ms)
            case _:
                pass

    def _reset_period(self, at_ms: int) -> None:
        self._since_ms = at_ms
        self._restarting = None

    def _daemon_down(self, step: steps.DaemonDown) -> None:
        is_calm = (
            step.at_ms - self._since_ms >= CALM_MS and self._up == self._machines and not self._failed_stops
        )
        self._up.discard(step.nodeid)
        self._reset_period(step.at_ms)
        if is_calm:
            self._restarting = step.nodeid
            self._ran = set(self._whole.get(step.nodeid, set()))
            self._down_ms = step.at_ms
            self._back_ms = None

    def _daemon_up(self, step: steps.DaemonUp) -> None:
        mine = step.nodeid == self._restarting and step.at_ms - self._down_ms <= AWAY_MS
        if step.claim is steps.ClaimedIdentity.TRUE:
            self._up.add(step.nodeid)
        if mine and step.claim is steps.ClaimedIdentity.TRUE and self._back_ms is None:
            self._back_ms = self._since_ms = step.at_ms
        else:
            self._reset_period(step.at_ms)
