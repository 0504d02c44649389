"""Runs the daemon's real fencing procedure against faulty simulated devices in virtual time."""

from collections import Counter
from collections.abc import Callable
from functools import partial

from standfast.cluster.fencing.distrusted_devices import list_distrusted_devices
from standfast.cluster.participant_events import FenceAttemptEnded
from standfast.conf.model import ClusterNode
from standfast.devtools.simulation.agents import Feed
from standfast.devtools.simulation.chronicle import FenceBegan, FenceEnded, Step
from standfast.devtools.simulation.fencing.device_behaviour import SimulatedFenceDevices
from standfast.devtools.simulation.fencing.device_wiring import KNOWN
from standfast.devtools.simulation.machine import Daemon, Machine
from standfast.devtools.simulation.timeline import Timeline
from standfast.fencing.domain import AttemptId
from standfast.fencing.method import plan_method_tasks
from standfast.fencing.method_execution import (
    DeviceCommand,
    DeviceResponse,
    MethodExecution,
    MethodOutcome,
    execute_fence_method,
    restore_outlet,
)
from standfast.fencing.switched_outlets import (
    RETRY_S,
    OutletAction,
    OutletJournal,
    SwitchedOutlet,
    build_restore_task,
    decide_outlet_action,
)
from standfast.ids import NodeId
from standfast.node.control.status_line import is_active_member

LOOK_MS = 1_000  # interval at which a daemon looks at its journal of outlets


class DeviceAgents:
    """Runs fencing attempts in scenarios that define fence devices."""

    def __init__(
        self,
        time: Timeline,
        chronicle: list[Step],
        counts: Counter[str],
        *,
        sockets: SimulatedFenceDevices,
        feed: Feed,
    ) -> None:
        self._time = time
        self._chronicle = chronicle
        self._counts = counts
        self._sockets = sockets
        self._feed = feed
        self._journals: dict[NodeId, OutletJournal] = {}  # each on its machine's disk

    def watch(self, machine: Machine, daemon: Daemon) -> None:
        """Let a daemon restore the outlets of its journal until it exits."""
        journal = self._journals.setdefault(machine.nodeid, OutletJournal(lambda: self._time.now_ms // 1000))
        retry_ms: dict[SwitchedOutlet, int] = {}

        def decide(outlet: SwitchedOutlet) -> OutletAction:
            state = daemon.participant.session.state
            if machine.daemon is not daemon or state is None or not is_active_member(daemon.participant):
                return OutletAction.WAIT
            members = (member.nodeid for member in state.members)
            return decide_outlet_action(journal, outlet, state.fence, state.config.nodes, members)

        def restore(outlet: SwitchedOutlet) -> None:
            nodes = daemon.participant.session.state.config.nodes if daemon.participant.session.state else ()
            node = next(node for node in nodes if node.name == outlet.victim)
            task = build_restore_task(outlet, node)
            assert task is not None
            procedure = restore_outlet(journal, outlet, task)

            def send(command: DeviceCommand) -> None:
                self._time.call_in(self._sockets.get_response_time_ms(command), partial(answered, command))

            def answered(command: DeviceCommand) -> None:
                if machine.frozen_since is None and decide(outlet) is OutletAction.RESTORE:
                    try:
                        send(
                            procedure.send(
                                self._sockets.execute_request(command, machine.nodeid, node.nodeid)
                            )
                        )
                    except StopIteration:
                        retry_ms[outlet] = self._time.now_ms + RETRY_S * 1000
                    else:
                        return
                self._time.call_in(LOOK_MS, look)

            send(next(procedure))

        def look() -> None:
            if machine.daemon is not daemon or machine.defer_if_frozen(look):
                return
            for outlet in journal.outlets:
                action = decide(outlet)
                if action is OutletAction.FORGET:
                    journal.remove(outlet)
                elif action is OutletAction.RESTORE and retry_ms.get(outlet, 0) <= self._time.now_ms:
                    restore(outlet)
                    return
            self._time.call_in(LOOK_MS, look)

        self._time.call_in(LOOK_MS, look)

    def begin(self, machine: Machine, daemon: Daemon, attempt: AttemptId, victim: Machine) -> None:
        """Try the victim's fence methods in order until one succeeds completely."""
        state = daemon.participant.session.state
        node = None if state is None else state.node(victim.nodeid)
        assert state is not None
        assert node is not None
        daemon.attempts.add(attempt)
        self._counts["fencing: begun"] += 1
        self._time.log_line(f"{machine.name} fences {victim.name}, attempt {attempt[2]}")
        self._chronicle.append(FenceBegan(self._time.now_ms, machine.nodeid, victim.nodeid))
        others = tuple(other.name for other in state.config.nodes if other is not node)
        work = _FenceAttempt(machine, daemon, attempt)
        work.procedure = _try_fence_methods(
            daemon,
            node,
            others,
            self._journals[machine.nodeid],
            lambda: self._handle_victim_powered_off(work),
        )
        self._send_next_request(work, None)

    def _send_next_request(self, work: _FenceAttempt, answer: DeviceResponse | None) -> None:
        """Send the next device request, unless the procedure has finished."""
        assert work.procedure is not None
        try:
            question = next(work.procedure) if answer is None else work.procedure.send(answer)
        except StopIteration as end:
            ending: MethodOutcome = end.value
            self._finish_attempt(work, ending.reason)
            return
        machine, boots = work.machine, work.machine.boots

        def answered() -> None:
            if not machine.powered or machine.boots != boots or machine.defer_if_frozen(answered):
                return
            # An agent outlives its daemon, but no further request is sent.
            said = self._sockets.execute_request(question, machine.nodeid, work.attempt[0])
            wanted = work.is_off or work.attempt in work.daemon.attempts
            if machine.daemon is work.daemon and wanted:
                self._send_next_request(work, said)

        self._time.call_in(self._sockets.get_response_time_ms(question), answered)

    def _handle_victim_powered_off(self, work: _FenceAttempt) -> None:
        """Handle a victim that is powered off and has yet to be powered on again."""
        self._record_attempt_result(work, ok=True)
        work.is_off = True
        self._notify_daemon(work, FenceAttemptEnded(work.attempt, True, "", giving_back=True))

    def _finish_attempt(self, work: _FenceAttempt, reason: str) -> None:
        if not work.is_off:
            self._record_attempt_result(work, ok=not reason)
        self._notify_daemon(work, FenceAttemptEnded(work.attempt, not reason, reason))

    def _record_attempt_result(self, work: _FenceAttempt, *, ok: bool) -> None:
        work.daemon.attempts.discard(work.attempt)
        self._counts[f"fencing: {'done' if ok else 'failed'}"] += 1
        self._chronicle.append(FenceEnded(self._time.now_ms, work.machine.nodeid, work.attempt[0], ok))

    def _notify_daemon(self, work: _FenceAttempt, ended: FenceAttemptEnded) -> None:
        self._feed(work.machine, work.daemon.incarnation, ended)


class _FenceAttempt:
    """A running fencing attempt. `is_off`: the victim is off and is being powered on again."""

    def __init__(self, machine: Machine, daemon: Daemon, attempt: AttemptId) -> None:
        self.machine = machine
        self.daemon = daemon
        self.attempt = attempt
        self.procedure: MethodExecution | None = None
        self.is_off = False


def _try_fence_methods(
    daemon: Daemon,
    node: ClusterNode,
    others: tuple[str, ...],
    journal: OutletJournal,
    off: Callable[[], None],
) -> MethodExecution:
    ending = MethodOutcome(reason="no method")
    for method in node.methods:
        tasks = plan_method_tasks(method, KNOWN)
        ending = yield from execute_fence_method(
            tasks,
            node.name,
            others,
            lambda _task, _answer: None,
            off,
            journal=journal,
            list_distrusted=lambda: list_distrusted_devices(daemon.participant.session.state, node.nodeid),
        )
        if not ending.reason:
            break
    return ending
