"""The rules for services with requires="quorum", which are the only exception to S1 and S5.

Pure.
"""

from collections import defaultdict
from collections.abc import Sequence
from itertools import combinations
from math import inf

from standfast.conf.instances import is_copy, make_primary_name
from standfast.conf.policy_model import Constraint, Role
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import Step
from standfast.devtools.simulation.rules.quorate import STOP_BOUND_MS
from standfast.devtools.simulation.rules.verdict import Verdict, make_broken_verdict, make_held_verdict
from standfast.devtools.simulation.trees import is_shared
from standfast.ids import NodeId, ServiceName
from standfast.resources.agent_call import AgentOperation

MERGE_MS = 10_000  # from the return of a lost node until the stop of one instance has begun
FAILOVER_MS = 5_000  # from a power loss until a start has been decided


class QuorumServices:
    """Tracks which services have requires="quorum" on each machine, by its last configuration that had them."""

    def __init__(self) -> None:
        self._known: set[tuple[NodeId, ServiceName]] = set()
        self.primary_followers: set[ServiceName] = set()  # of a replicated primary

    def record_config(self, step: steps.ConfigActivatedOnNode) -> None:
        """Record the configuration that a machine uses from now on."""
        replicated = {
            service.name for service in step.services if service.clone and service.clone.replication
        }
        for service in step.services:
            rules = (
                rule for rule in service.rules if isinstance(rule, Constraint) and rule.role is Role.PRIMARY
            )
            if any(rule.service in replicated for rule in rules):
                self.primary_followers.add(service.name)
            update = self._known.discard if service.requires_fencing else self._known.add
            update((step.nodeid, service.name))
            if service.clone and service.clone.replication:
                update((step.nodeid, make_primary_name(service.name)))

    def may_overlap(self, *instances: tuple[NodeId, ServiceName]) -> bool:
        """Return True if none of these instances requires fencing on its own machine."""
        return self._known.issuperset(instances)


def check_overlaps_end(history: Sequence[Step]) -> Verdict:
    """V1: a resource is on two machines only while one of them is lost, and until its stop after the merge.

    That stop may take as long as any other. If it fails, the resource stays until an operator removes it.
    The follower of a replicated primary may also start beside an instance whose stop hangs or has failed.
    """
    holders: defaultdict[str, dict[NodeId, ServiceName]] = defaultdict(dict)
    overlapping: set[str] = set()
    contact, stops, waived = _Contact(), _Stops(), QuorumServices()
    for step in history:
        contact.process_step(step)
        stops.process_step(step)
        added = None
        match step:
            case steps.ConfigActivatedOnNode():
                waived.record_config(step)
            case steps.ResourceStateChanged(truth=None):
                holders[step.resource].pop(step.nodeid, None)
            case steps.ResourceStateChanged() if not is_shared(step.resource) and not is_copy(step.service):
                added = None if step.nodeid in holders[step.resource] else step.resource
                holders[step.resource][step.nodeid] = step.service
                if waived.may_overlap(*holders[step.resource].items()):
                    overlapping.add(step.resource)
            case steps.PowerOff():
                for holding in holders.values():
                    holding.pop(step.nodeid, None)
            case _:
                pass
        overlapping = {resource for resource in overlapping if len(holders[resource]) > 1}
        for resource in sorted(overlapping):
            for pair in combinations(holders[resource].items(), 2):
                (first, _), (second, _) = pair
                text = f"{resource} is on nodes {first} and {second}"
                is_follower = all(service in waived.primary_followers for _, service in pair)
                may_begin = resource != added or (is_follower and waived.may_overlap(*pair))
                if may_begin and any(stops.is_pending(*holder, step.at_ms) for holder in pair):
                    continue
                if not waived.may_overlap(*pair):
                    return make_broken_verdict("V1", step.at_ms, f"{text}, and now requires fencing")
                if contact.measure_ms(first, second, step.at_ms) > MERGE_MS:
                    return make_broken_verdict("V1", step.at_ms, f"{text}, although neither is lost")
    return make_held_verdict("V1")


def check_failover_without_fencing(history: Sequence[Step]) -> Verdict:
    """V2: if the first fault of an idle cluster is a power loss, no service with requires="quorum" waits for fencing."""
    waived = QuorumServices()
    running: tuple[tuple[ServiceName, NodeId], ...] = ()
    due_ms: dict[ServiceName, int] = {}
    for step in history:
        if late := [name for name, at_ms in due_ms.items() if at_ms < step.at_ms]:
            return make_broken_verdict("V2", step.at_ms, f"{late[0]} does not fail over without fencing")
        match step:
            case steps.ConfigActivatedOnNode():
                waived.record_config(step)
            case steps.BecameIdle():
                running = step.running
            case steps.StartDecided():
                due_ms.pop(step.service, None)
            case steps.PowerOff() if running:
                lost = (name for name, n in running if n == step.nodeid and waived.may_overlap((n, name)))
                due_ms, running = dict.fromkeys(lost, step.at_ms + FAILOVER_MS), ()
            case steps.DaemonDown() if running:  # precedes the power loss
                running = tuple(instance for instance in running if instance[1] == step.nodeid)
            case (
                steps.DaemonDown()
                | steps.LinksChanged()
                | steps.MachineSuspended()
                | steps.OperatorRequestSent()
                | steps.ConditionsChanged()
                | steps.AttributeChanged()
                | steps.ServiceStateChanged(truth=steps.ActualState.DEAD)
            ):
                break
            case _:
                pass
    return make_held_verdict("V2")


class _Stops:
    """Tracks the services whose stop is in progress on a machine, or has failed there."""

    def __init__(self) -> None:
        self._until_ms: dict[tuple[NodeId, ServiceName], float] = {}

    def is_pending(self, nodeid: NodeId, service: ServiceName, now_ms: int) -> bool:
        return now_ms <= self._until_ms.get((nodeid, service), -inf)

    def process_step(self, step: Step) -> None:
        match step:
            case steps.AgentCalled(operation=AgentOperation.STOP):
                key = step.nodeid, step.service
                self._until_ms[key] = max(self._until_ms.get(key, 0), step.at_ms + STOP_BOUND_MS)
            case steps.ServiceActionEnded(start=False, ok=False):
                self._until_ms[step.nodeid, step.service] = inf
            case steps.AgentCalled(starts=True) | steps.ServiceActionEnded(start=False):
                self._until_ms.pop((step.nodeid, step.service), None)
            case steps.PowerOff():
                self._until_ms = {key: ms for key, ms in self._until_ms.items() if key[0] != step.nodeid}
            case _:
                pass


class _Contact:
    """Tracks since when each machine has had a responsive daemon and all its links, outside maintenance mode."""

    def __init__(self) -> None:
        self._up: set[NodeId] = set()
        self._suspended: set[NodeId] = set()
        self._cut: set[NodeId] = set()
        self._in_maintenance: set[NodeId] = set()
        self._since_ms: dict[NodeId, int] = {}

    def measure_ms(self, first: NodeId, second: NodeId, now_ms: int) -> int:
        return now_ms - max(self._since_ms.get(nodeid, now_ms) for nodeid in (first, second))

    def process_step(self, step: Step) -> None:
        match step:
            case steps.DaemonUp():
                self._up.add(step.nodeid)
            case steps.DaemonDown():
                self._up.discard(step.nodeid)
                self._in_maintenance.discard(step.nodeid)
            case steps.MachineSuspended():
                self._suspended.add(step.nodeid)
            case steps.MachineResumed() | steps.PowerOff():
                self._suspended.discard(step.nodeid)
            case steps.LinksChanged():
                self._cut = {nodeid for link in step.cuts for nodeid in link}
            case steps.ManagementSwitched(scope=None):
                (self._in_maintenance.add if step.is_suspended else self._in_maintenance.discard)(step.nodeid)
            case _:
                return
        connected = self._up - self._suspended - self._cut - self._in_maintenance
        self._since_ms = {n: self._since_ms.get(n, step.at_ms) for n in connected}
