"""Checks that a service runs on one machine at a time, and moves only when the old one can no longer run it.

The exception is a service that has requires="quorum" on both machines; requires_quorum.py limits it. Pure.
"""

from collections.abc import Sequence

from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import Step
from standfast.devtools.simulation.rules import verdict
from standfast.devtools.simulation.rules.requires_quorum import QuorumServices
from standfast.ids import NodeId, ServiceName


def check_one_owner(history: Sequence[Step]) -> verdict.Verdict:
    """S1: a service is never active, even partly, on two machines with storage access."""
    powered: set[NodeId] = set()
    cut_off: set[NodeId] = set()
    holders: dict[ServiceName, dict[NodeId, steps.ActualState]] = {}
    waived = QuorumServices()
    for step in history:
        match step:
            case steps.ConfigActivatedOnNode():
                waived.record_config(step)
            case steps.PowerOn():
                powered.add(step.nodeid)
            case steps.PowerOff():
                powered.discard(step.nodeid)
                cut_off.discard(step.nodeid)
                for holding in holders.values():
                    holding.pop(step.nodeid, None)
            case steps.ServiceStateChanged(truth=None):
                holders.get(step.service, {}).pop(step.nodeid, None)
            case steps.ServiceStateChanged(truth=steps.ActualState() as truth):
                if step.nodeid not in powered:
                    text = f"{step.service} is on node {step.nodeid}, of which no power is known"
                    return verdict.make_unknown_verdict("S1", step.at_ms, text)
                holding = holders.setdefault(step.service, {})
                holding[step.nodeid] = truth
                if clash := _describe_second_owner(step.service, holding, step.nodeid, cut_off, waived):
                    return verdict.make_broken_verdict("S1", step.at_ms, clash)
            case steps.StorageAccessLost():
                cut_off.add(step.nodeid)
            case steps.StorageAccessRestored():
                cut_off.discard(step.nodeid)
                for service, holding in holders.items():
                    if step.nodeid in holding and (
                        clash := _describe_second_owner(service, holding, step.nodeid, cut_off, waived)
                    ):
                        return verdict.make_broken_verdict("S1", step.at_ms, clash)
            case _:
                pass
    return verdict.make_held_verdict("S1")


def _describe_second_owner(
    service: ServiceName,
    holding: dict[NodeId, steps.ActualState],
    nodeid: NodeId,
    cut_off: set[NodeId],
    waived: QuorumServices,
) -> str:
    """Describe another machine on which the service is active and could cause damage, or return ""."""
    others = (n for n in holding if n != nodeid and not {n, nodeid} & cut_off)
    other = next((n for n in others if not waived.may_overlap((n, service), (nodeid, service))), None)
    return (
        ""
        if other is None
        else f"{service} is on node {nodeid} while node {other} has it ({holding[other].value})"
    )


def check_clean_leave(history: Sequence[Step]) -> verdict.Verdict:
    """S1: a daemon that leaves cleanly leaves no service resources on its machine."""
    there: dict[NodeId, set[ServiceName]] = {}
    for step in history:
        match step:
            case steps.ServiceStateChanged(truth=None):
                there.get(step.nodeid, set()).discard(step.service)
            case steps.ServiceStateChanged():
                there.setdefault(step.nodeid, set()).add(step.service)
            case steps.PowerOff():
                there.pop(step.nodeid, None)
            case steps.DaemonLeft() if there.get(step.nodeid):
                text = f"node {step.nodeid} leaves while it has {min(there[step.nodeid])}"
                return verdict.make_broken_verdict("S1", step.at_ms, text)
            case _:
                pass
    return verdict.make_held_verdict("S1")


def check_complete_starts(history: Sequence[Step]) -> verdict.Verdict:
    """P1: a service starts with all its configured resources, and none uses an unsupported agent."""
    for step in history:
        match step:
            case steps.StartedResourceCounts() if not step.named:
                return verdict.make_unknown_verdict(
                    "P1", step.at_ms, f"{step.service} starts on node {step.nodeid}, and no file names it"
                )
            case steps.StartedResourceCounts() if step.parts < step.named:
                text = (
                    f"{step.service} starts on node {step.nodeid} with {step.parts} of its {step.named} parts"
                )
                return verdict.make_broken_verdict("P1", step.at_ms, text)
            case steps.StartedResourceCounts() if step.foreign:
                text = f"{step.service} starts on node {step.nodeid} by an agent that needs Pacemaker"
                return verdict.make_broken_verdict("P1", step.at_ms, text)
            case _:
                pass
    return verdict.make_held_verdict("P1")


def check_fencing_before_recovery(history: Sequence[Step]) -> verdict.Verdict:
    """S5: a powered-off machine's services start elsewhere only after fencing, an override or its return."""
    there: dict[NodeId, set[ServiceName]] = {}
    left: dict[NodeId, set[ServiceName]] = {}
    cut_off: set[NodeId] = set()
    waived = QuorumServices()
    for step in history:
        match step:
            case steps.ConfigActivatedOnNode():
                waived.record_config(step)
            case steps.ServiceStateChanged(truth=None):
                there.get(step.nodeid, set()).discard(step.service)
            case steps.ServiceStateChanged():
                there.setdefault(step.nodeid, set()).add(step.service)
            case steps.StorageAccessLost():
                cut_off.add(step.nodeid)
            case steps.StorageAccessRestored():
                cut_off.discard(step.nodeid)
            case steps.PowerOff() if step.nodeid in cut_off:  # it was fenced already
                cut_off.discard(step.nodeid)
                there.pop(step.nodeid, None)
            case steps.PowerOff():
                left.setdefault(step.nodeid, set()).update(there.pop(step.nodeid, set()))
            case steps.FenceEnded(ok=True) | steps.FencingOverridden():
                left.pop(step.victim, None)
            case steps.DaemonUp():
                left.pop(step.nodeid, None)
            case steps.ServiceActionBegan(start=True) | steps.AgentCalled(starts=True):
                others = [n for n, services in left.items() if n != step.nodeid and step.service in services]
                own = step.nodeid, step.service
                other = next((n for n in others if not waived.may_overlap(own, (n, step.service))), None)
                if other is not None:
                    text = f"{step.service} starts on node {step.nodeid} before node {other} was fenced"
                    return verdict.make_broken_verdict("S5", step.at_ms, text)
            case _:
                pass
    return verdict.make_held_verdict("S5")
