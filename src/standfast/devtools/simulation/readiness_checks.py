"""Simulates the readiness checks. They find the defects of a run, and each node is also wrong about some services."""

from collections.abc import Callable
from random import Random

from standfast.cluster.participant_events import Event, ReadinessChecked
from standfast.devtools.simulation.faults.defects import Defects
from standfast.devtools.simulation.machine import Machine
from standfast.devtools.simulation.timeline import Timeline
from standfast.wire.readiness import Readiness, ReadinessFinding, ServiceResult

FIRST_CHECK_MS = 500
INTERVAL_MS = 2000
ERROR_RATE = 0.25  # no guarantee may depend on a correct result

_FINDING = ReadinessFinding(readiness=Readiness.NOT_READY, resource="", cause="its program is missing")


def start_readiness_checks(
    time: Timeline, machine: Machine, defects: Defects, seed: int, deliver: Callable[[Event], None]
) -> None:
    """Let the machine's present daemon check its services until it exits."""
    daemon = machine.daemon

    def check() -> None:
        if daemon is None or machine.daemon is not daemon:
            return
        time.call_in(INTERVAL_MS, check)
        if machine.frozen_since is not None or (state := daemon.participant.session.state) is None:
            return
        results = []
        for name in sorted(service.name for service in state.config.rm.services):
            is_wrong = Random(f"{seed} {machine.nodeid} {name}").random() < ERROR_RATE
            is_ready = defects.prevent_start(state.config, name, machine.nodeid) == is_wrong
            results.append(ServiceResult(name=name, findings=() if is_ready else (_FINDING,)))
        if tuple(results) != daemon.participant.own_work.readiness:
            deliver(ReadinessChecked(results=tuple(results)))

    deliver(ReadinessChecked(is_pending=True))
    time.call_in(FIRST_CHECK_MS, check)
