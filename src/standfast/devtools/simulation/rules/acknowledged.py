"""Checks that every operator request is answered, and that acknowledged results remain true.

Pure.
"""

from collections.abc import Mapping, Sequence

from standfast.conf.instances import get_configured_name, is_copy
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import Step
from standfast.devtools.simulation.rules import verdict
from standfast.ids import NodeId, ServiceName
from standfast.wire.operations import Code, Operation


def check_config_durability(history: Sequence[Step]) -> verdict.Verdict:
    """S3: an acknowledged update is on the disk of every member at that time, and is never lost.

    Exceptions: in two-node mode each node may continue alone, and the higher version wins. A manually written
    file may replace an update or reuse its version. Diskless machines may lose an update at power-off if half
    of the others never had it. Such a loss does not excuse that of an update made after the cluster was idle again.
    """
    disks: dict[NodeId, int] = {}
    active: dict[NodeId, int] = {}
    acknowledged: dict[int, int] = {}
    by_hand: set[int] = set()
    blank: set[NodeId] = set()  # machines without a disk that are off
    newest = 0
    two_node = restored = False
    for step in history:
        match step:
            case steps.InitialSetup():
                disks.update(step.disks)
                by_hand.update(disks.values())
                two_node = step.two_node
            case steps.ConfigWrittenToDisk():
                old = disks.get(step.nodeid, 0)
                if step.by_hand:
                    by_hand.add(step.version)
                    restored = restored or step.version < old
                elif step.version < newest <= old and not (two_node or restored):
                    text = f"node {step.nodeid} writes version {step.version} over the acknowledged {newest}"
                    return verdict.make_broken_verdict("S3", step.at_ms, text)
                disks[step.nodeid] = step.version
            case steps.DisklessFilesLost():
                disks[step.nodeid] = 0
                blank.add(step.nodeid)
                restored = restored or 2 * sum(version >= newest for version in disks.values()) <= len(disks)
            case steps.BecameIdle() if restored:
                acknowledged, newest, restored = {}, 0, False
            case steps.BootConfigFetched():
                disks[step.nodeid] = step.version
                blank.discard(step.nodeid)
            case steps.ConfigUpdateAcknowledged():
                if found := _check_member_disks(step, disks, blank, is_restored=restored):
                    return found
                same = acknowledged.get(step.version, step.content) == step.content
                if not (same or two_node or restored or step.version in by_hand):
                    text = f"version {step.version} is acknowledged twice, for two configurations"
                    return verdict.make_broken_verdict("S3", step.at_ms, text)
                acknowledged[step.version] = step.content
                newest = max(newest, step.version)
            case steps.ConfigActivatedOnNode():
                active[step.nodeid] = step.version
                same = acknowledged.get(step.version, step.content) == step.content
                if not (same or two_node or restored or step.version in by_hand):
                    text = f"version {step.version} on node {step.nodeid} differs from the acknowledged one"
                    return verdict.make_broken_verdict("S3", step.at_ms, text)
            case steps.RecoveryPeriodEnded():
                behind = next((n for n, version in sorted(active.items()) if version < newest), None)
                if behind is not None and not restored:
                    text = f"node {behind} uses version {active[behind]}, but {newest} was acknowledged"
                    return verdict.make_broken_verdict("S3", step.at_ms, text)
            case _:
                pass
    return verdict.make_held_verdict("S3")


def _check_member_disks(
    step: steps.ConfigUpdateAcknowledged,
    disks: Mapping[NodeId, int],
    blank: set[NodeId],
    *,
    is_restored: bool,
) -> verdict.Verdict | None:
    """Return a verdict unless every member that still has its files has the acknowledged version."""
    for nodeid in step.members:
        if nodeid in blank:  # it has lost its power since
            continue
        if nodeid not in disks:
            text = f"what is on the disk of node {nodeid} is not known"
            return verdict.make_unknown_verdict("S3", step.at_ms, text)
        if disks[nodeid] < step.version and not is_restored:
            text = f"version {step.version} is acknowledged and not on the disk of node {nodeid}"
            return verdict.make_broken_verdict("S3", step.at_ms, text)
    return None


def check_atomic_activation(history: Sequence[Step]) -> verdict.Verdict:
    """S3: a configuration takes effect only where every member has it on its disk already."""
    staged: dict[NodeId, set[tuple[int, int]]] = {}
    for step in history:
        match step:
            case steps.ConfigStagedOnDisk():
                staged.setdefault(step.nodeid, set()).add((step.version, step.content))
            case steps.ConfigCommitted():
                for nodeid in step.members:
                    if (step.version, step.content) not in staged.get(nodeid, ()):
                        text = f"version {step.version} takes effect, and node {nodeid} has not got it"
                        return verdict.make_broken_verdict("S3", step.at_ms, text)
            case _:
                pass
    return verdict.make_held_verdict("S3")


def check_requests_answered_once(history: Sequence[Step]) -> verdict.Verdict:
    """S4: each request is answered exactly once, unless its daemon exits first."""
    waiting: dict[str, NodeId] = {}
    answered: set[str] = set()
    at_ms = 0
    for step in history:
        at_ms = step.at_ms
        match step:
            case steps.OperatorRequestSent():
                waiting[step.request] = step.nodeid
            case steps.OperatorRequestAnswered():
                if step.request in answered:
                    return verdict.make_broken_verdict("S4", at_ms, f"{step.request} was answered twice")
                answered.add(step.request)
                waiting.pop(step.request, None)
            case steps.OperatorRequestAbandoned():
                waiting.pop(step.request, None)
            case steps.DaemonDown() | steps.PowerOff():
                waiting = {request: nodeid for request, nodeid in waiting.items() if nodeid != step.nodeid}
            case steps.RecoveryPeriodEnded() if waiting:
                return verdict.make_broken_verdict("S4", at_ms, f"{min(waiting)} was never answered")
            case _:
                pass
    if waiting:
        return verdict.make_unknown_verdict(
            "S4", at_ms, f"{min(waiting)} was not answered before the run was aborted"
        )
    return verdict.make_held_verdict("S4")


def check_success_replies(history: Sequence[Step]) -> verdict.Verdict:
    """S4: a success reply is true: after the request, the service started on the node that the reply names."""
    asked: dict[str, steps.OperatorRequestSent] = {}
    clones: set[ServiceName] = set()  # their replies need not name a node
    starts: dict[tuple[ServiceName, NodeId], int] = {}
    for step in history:
        match step:
            case steps.OperatorRequestSent():
                asked[step.request] = step
            case steps.ServiceActionEnded(start=True, ok=True):
                starts[get_configured_name(step.service), step.nodeid] = step.at_ms
                if is_copy(step.service):
                    clones.add(get_configured_name(step.service))
            case steps.PolicyActivated():
                clones.update(service.name for service in step.config.rm.services if service.clone)
            case steps.OperatorRequestAnswered(code=Code.SUCCESS):
                request = asked.get(step.request)
                if request is None:
                    return verdict.make_unknown_verdict(
                        "S4", step.at_ms, f"{step.request} was answered and never asked"
                    )
                service = get_configured_name(ServiceName(request.service))
                if request.operation not in _STARTS or (step.owner is None and service in clones):
                    continue
                began = None if step.owner is None else starts.get((service, step.owner))
                if began is None or began < request.at_ms:
                    text = (
                        f"{step.request} ({request.operation} {request.service}) succeeded, "
                        f"but it was not started on node {step.owner} since"
                    )
                    return verdict.make_broken_verdict("S4", step.at_ms, text)
            case _:
                pass
    return verdict.make_held_verdict("S4")


_STARTS = (Operation.ENABLE.value, Operation.RELOCATE.value, Operation.RESTART.value)
