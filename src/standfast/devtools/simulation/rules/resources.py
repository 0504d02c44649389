"""Rules about real resources (files, addresses, mount points, guests), whatever services and names they have.

Pure.
"""

from collections import Counter, defaultdict
from collections.abc import Sequence

from standfast.conf.instances import is_copy
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import Step
from standfast.devtools.simulation.rules.requires_quorum import QuorumServices
from standfast.devtools.simulation.rules.verdict import Verdict, make_broken_verdict, make_held_verdict
from standfast.devtools.simulation.trees import is_shared
from standfast.ids import NodeId, ServiceName
from standfast.resources.agent_call import AgentOperation

PROBES_MAX = 2  # status checks of a half-started resource; more means that the daemon monitors it as running


def resources_run_once(history: Sequence[Step]) -> Verdict:
    """S1: no exclusive resource is on two machines that reach the storage, except as copies of a clone.

    If its service has requires="quorum" on each of them, rule V1 applies instead.
    """
    present: defaultdict[NodeId, dict[str, ServiceName]] = defaultdict(dict)
    cut_off: set[NodeId] = set()
    waived = QuorumServices()
    for step in history:
        match step:
            case steps.ConfigActivatedOnNode():
                waived.record_config(step)
            case steps.ResourceStateChanged(truth=None):
                present[step.nodeid].pop(step.resource, None)
            case steps.ResourceStateChanged() if not is_shared(step.resource):
                present[step.nodeid][step.resource] = step.service
                holders = [n for n in present if step.resource in present[n] and n not in cut_off]
                if waived.may_overlap(*((n, present[n][step.resource]) for n in holders)):
                    continue
                if len(holders) > 1 and not all(is_copy(present[n][step.resource]) for n in holders):
                    places = " and ".join(f"node {n} ({present[n][step.resource]})" for n in holders)
                    return make_broken_verdict("S1", step.at_ms, f"{step.resource} is on {places}")
            case steps.StorageAccessLost():
                cut_off.add(step.nodeid)
            case steps.StorageAccessRestored():
                cut_off.discard(step.nodeid)
            case steps.PowerOff():
                cut_off.discard(step.nodeid)
                present.pop(step.nodeid, None)
            case _:
                pass
    return make_held_verdict("S1")


def only_the_owner_starts(history: Sequence[Step]) -> Verdict:
    """G1: an agent is called with start or recover only on the service's owner."""
    for step in history:
        if isinstance(step, steps.AgentCalled) and step.starts and not step.is_owner:
            text = f"node {step.nodeid} calls {step.operation} for {step.resource}, and does not own {step.service}"
            return make_broken_verdict("G1", step.at_ms, text)
    return make_held_verdict("G1")


def unfenced_only_when_clean(history: Sequence[Step]) -> Verdict:
    """U1: a machine gets its storage back only when no resource is left on it."""
    present: defaultdict[NodeId, set[str]] = defaultdict(set)
    for step in history:
        match step:
            case steps.ResourceStateChanged(truth=None):
                present[step.nodeid].discard(step.resource)
            case steps.ResourceStateChanged():
                present[step.nodeid].add(step.resource)
            case steps.PowerOff():
                present.pop(step.nodeid, None)
            case steps.StorageAccessRestored() if present[step.nodeid]:
                return make_broken_verdict(
                    "U1",
                    step.at_ms,
                    f"node {step.nodeid} is unfenced while it has {min(present[step.nodeid])}",
                )
            case _:
                pass
    return make_held_verdict("U1")


def not_stopped_under_a_user(history: Sequence[Step]) -> Verdict:
    """H1: a resource stays while any service that started it has not begun to stop it; only a shared one has two."""
    users: defaultdict[tuple[NodeId, str], set[ServiceName]] = defaultdict(set)
    for step in history:
        match step:
            case steps.AgentCalled(starts=True):
                using = users[step.nodeid, step.resource]
                using.add(step.service)
                if len(using) > 1 and not is_shared(step.resource):
                    return make_broken_verdict(
                        "H1",
                        step.at_ms,
                        f"{' and '.join(sorted(using))} both run {step.resource} on node {step.nodeid}",
                    )
            case steps.AgentCalled(operation=AgentOperation.STOP | AgentOperation.MIGRATE):
                users[step.nodeid, step.resource].discard(step.service)
            case steps.StoppedByHand():
                users[step.nodeid, step.resource].clear()
            case steps.ResourceStateChanged(truth=None) if using := users[step.nodeid, step.resource]:
                return make_broken_verdict(
                    "H1",
                    step.at_ms,
                    f"{step.resource} is stopped on node {step.nodeid} while {min(using)} uses it",
                )
            case steps.PowerOff():
                users = defaultdict(
                    set, {key: names for key, names in users.items() if key[0] != step.nodeid}
                )
            case _:
                pass
    return make_held_verdict("H1")


def interrupted_starts_are_repeated(history: Sequence[Step]) -> Verdict:
    """I1: no daemon treats a resource as running if its start was interrupted."""
    checks: defaultdict[NodeId, Counter[str]] = defaultdict(Counter)
    suspended: set[NodeId] = set()  # their checks are probes for an operator
    for step in history:
        match step:
            case steps.ManagementSwitched(scope=None):
                (suspended.add if step.is_suspended else suspended.discard)(step.nodeid)
            case steps.OperatorRequestSent(operation="unfreeze"):
                checks.clear()
            case steps.AgentCalled(operation=AgentOperation.STATUS) if step.nodeid not in suspended:
                checks[step.nodeid][step.resource] += 1
                if checks[step.nodeid][step.resource] > PROBES_MAX:
                    text = f"node {step.nodeid} takes the interrupted start of {step.resource} in {step.service} as complete"
                    return make_broken_verdict("I1", step.at_ms, text)
            case steps.AgentCalled():
                del checks[step.nodeid][step.resource]
            case steps.DaemonUp():
                checks.pop(step.nodeid, None)
                suspended.discard(step.nodeid)
            case _:
                pass
    return make_held_verdict("I1")
