"""A1: each problem in a node's status has a cause that concerns its subject.

Pure.
"""

from collections import defaultdict
from collections.abc import Iterator
from itertools import product
from math import inf
from typing import override

from standfast.conf.fencing.self_fencing import is_fenced_by_watchdog
from standfast.conf.instances import get_configured_name
from standfast.conf.model import Cluster, walk_resources
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.config.structural_edits import MISSING_TYPE
from standfast.devtools.simulation.rules.instances import HANGING_STOP_MS, InstanceRule, Instances
from standfast.devtools.simulation.rules.interruptions import find_failure
from standfast.devtools.simulation.rules.node_faults import RECOVERY_MS
from standfast.ids import NodeId, ServiceName
from standfast.membership.votes import allows_minority_quorum, can_start_without
from standfast.services.state.probation import PROBATION_MS_MAX
from standfast.wire.health import Problem, ProblemKind

_REQUESTS: dict[str, tuple[str, ...]] = {
    ProblemKind.MAINTENANCE: ("maintenance on",),
    "watchdogs in maintenance": ("maintenance on",),
    ProblemKind.FULL_STOP: ("full stop",),
    ProblemKind.NODE_STANDBY: ("drain",),
    ProblemKind.NODE_MAINTENANCE: ("node maintenance on",),
}


class FalseAlarm(InstanceRule):
    """A1: the status shows no problem without a cause. A problem that this rule does not know has none."""

    name = "A1"

    def __init__(self, instances: Instances) -> None:
        super().__init__(instances)
        self._config: Cluster | None = None
        self._unfit: frozenset[str] = frozenset()
        self._now_ms = 0
        self._started_ms: dict[ServiceName, int] = {}
        self._nodes: dict[str, NodeId] = {}
        self._events: defaultdict[str, set[str]] = defaultdict(set)  # by service or node; "" for the cluster

    @override
    def check_step(self, step: steps.Step) -> Iterator[str]:
        """Collect the causes, and check each status. That of a faulty node may be out of date."""
        self._now_ms = step.at_ms
        if isinstance(step, steps.ServiceActionEnded) and step.start:
            self._started_ms[get_configured_name(step.service)] = step.at_ms
        if isinstance(step, steps.ServiceActionEnded) and not (step.start or step.ok):
            self._events[f"node{step.nodeid}"].add("failed stop")
        if isinstance(step, steps.ProblemsShown):
            self._record_hung_stops()
        if isinstance(step, steps.OperatorRequestSent | steps.AttributeChanged):
            self._events[""].add("change")
        match step:
            case steps.ProblemsShown() if self._config and not self._is_faulty(step.nodeid):
                self._unfit = step.unfit
                for problem in step.problems:
                    if not all(
                        self._has_cause(problem, subject, self._config)
                        for subject in problem.subjects or ("",)
                    ):
                        yield f"node {step.nodeid} reports {problem.kind} without a cause: {problem.text}"
            case steps.PolicyActivated():
                self._activate_config(step.config)
            case steps.OperatorRequestSent():
                self._events[get_configured_name(ServiceName(step.service))].add(step.operation)
            case steps.ConditionsChanged():
                for nodeid in step.nodes:
                    self._events[f"node{nodeid}"].add("impairment")
            case steps.AttributeChanged(name="", service=""):
                self._events[""].add("score")
            case steps.ServiceActionBegan() if "impairment" in self._events[f"node{step.nodeid}"]:
                self._events[get_configured_name(step.service)].add("failure")  # its agent may be missing
            case steps.DaemonDown() | steps.StorageAccessLost():
                # The former interrupts a start or stop, and the latter breaks every instance of its node.
                for present in self.instances.present.values():
                    is_intact = present.is_serving and isinstance(step, steps.DaemonDown)
                    if present.nodeid == step.nodeid and not is_intact:
                        self._events[present.service].add("failure")
            case _ if key := find_failure(step):
                self._events[get_configured_name(key[0])].add("failure")
            case _:
                pass

    def _record_hung_stops(self) -> None:
        """Count a hanging stop of a replicated database with requires="quorum" as failed. No other may be given up."""
        for instance in self.instances.present.values():
            if instance.stop_began_ms + HANGING_STOP_MS <= self._now_ms and any(
                service.clone and service.clone.replication and not service.requires_fencing
                for service in instance.list_definitions()
            ):
                self._events[f"node{instance.nodeid}"].add("failed stop")

    def _activate_config(self, config: Cluster) -> None:
        """Let the services that an update adds inherit the events of those that it removes, as in a rename."""
        old, new = ({s.name for s in cluster.rm.services} for cluster in (self._config or config, config))
        for removed, added in product(old - new, new - old):
            self._events[added] |= self._events[removed]
        for service in config.rm.services:
            self._events[""].add("requires fencing" if service.requires_fencing else "requires quorum")
            if not service.autostart:
                self._events[service.name].add("disable")
            if any(resource.type == MISSING_TYPE for resource in walk_resources(service.element.children)):
                self._events[service.name].add("failure")
        self._nodes.update((node.name, node.nodeid) for node in config.nodes)
        self._config = config

    def _has_cause(self, problem: Problem, subject: str, config: Cluster) -> bool:
        service = get_configured_name(ServiceName(subject))
        events = self._events[service]
        topic = problem.key.partition(":")[0] if problem.kind == ProblemKind.WARNING else problem.kind
        match topic:
            case ProblemKind.NODE_LOST | ProblemKind.NODE_OFFLINE | ProblemKind.FENCING_FAILED:
                return self._is_faulty(self._nodes[subject])
            case ProblemKind.NO_QUORUM:
                return self._may_lack_quorum(config, failures=0)
            case ProblemKind.QUORUM_AT_RISK:
                return self._may_lack_quorum(config, failures=1)
            case ProblemKind.OVERRIDE:  # the only one that is simulated
                return self.instances.faults.are_votes_changed
            case ProblemKind.SERVICE_STOPPED | ProblemKind.SERVICE_WAITING:
                return not self._runs_steadily(service, config)
            case ProblemKind.SERVICE_DEGRADED:
                return "failure" in events or not self._runs_steadily(service, config)
            case ProblemKind.REPLICATION:  # a simulated standby may lag at any time
                is_replicated = any(
                    s.name == service and s.clone and s.clone.replication for s in config.rm.services
                )
                return is_replicated or "failure" in events
            case ProblemKind.SERVICE_RECOVERING:
                is_on_probation = self._now_ms - self._started_ms.get(service, 0) < PROBATION_MS_MAX
                return "failure" in events and (is_on_probation or not self._runs_steadily(service, config))
            case ProblemKind.SERVICE_FAILED | ProblemKind.SERVICE_UNSTABLE | "fencing limit":
                return "failure" in events
            case ProblemKind.SERVICE_DISABLED:
                return self._explains_disabled_service(problem, events)
            case ProblemKind.SERVICE_FROZEN:
                return "freeze" in events or any(
                    "node maintenance on" in self._events[n] for n in self._nodes
                )
            case ProblemKind.SERVICE_NOT_READY:
                return f"{service} on {problem.node}" in self._unfit
            case ProblemKind.FENCE_DEVICE_FAILED:
                return problem.about in self._unfit
            case ProblemKind.FENCE_DEVICE_UNTESTED:  # drills are not simulated
                return is_fenced_by_watchdog(config, self._nodes[subject])
            case ProblemKind.FENCE_DEVICE_MISSING:
                may_need_one = "requires fencing" in self._events[""]
                return may_need_one and not all(node.methods for node in config.nodes)
            case _:
                return self._explains_notice(topic, events, config)

    def _explains_notice(self, topic: str, events: set[str], config: Cluster) -> bool:
        """Return True if a warning, or a mode that an operator chooses, has its cause. `events` are its subject's."""
        match topic:
            case "one-disk":
                healthy = [node.nodeid for node in config.nodes if not self._is_faulty(node.nodeid)]
                is_bypassed = len(healthy) == 1 or can_start_without(config, healthy)
                return is_bypassed and "change" in self._events[""]
            case "dropped-update":
                return allows_minority_quorum(config) and "update" in self._events[""]
            case "stranded":
                is_node_lost = self._count_healthy_nodes(config) < len(config.nodes)
                return is_node_lost and {"update", "requires quorum"} <= self._events[""]
            case "second-instance":
                return {"maintenance on", "requires quorum"} <= self._events[""]
            case "failed-stop":
                return "failed stop" in events and "requires quorum" in self._events[""]
            case "handover":
                return "update" in self._events[""]
            case "store" | "health":
                return "impairment" in events
            case "promotion":
                return "score" in self._events[""]
            case _:
                return not events.isdisjoint(_REQUESTS.get(topic, ()))

    def _explains_disabled_service(self, problem: Problem, events: set[str]) -> bool:
        """Return True if the status rightly attributes a disabled service to an operator, or to a failure."""
        if not problem.planned:
            return "failure" in events
        return "disable" in events

    def _is_faulty(self, nodeid: NodeId) -> bool:
        return self.instances.faults.is_faulty(nodeid, self.instances.now_ms)

    def _count_healthy_nodes(self, config: Cluster) -> int:
        return sum(not self._is_faulty(node.nodeid) for node in config.nodes)

    def _may_lack_quorum(self, config: Cluster, *, failures: int) -> bool:
        """Return True unless the healthy nodes keep a majority after this many more failures."""
        votes = [node.votes for node in config.nodes if not self._is_faulty(node.nodeid)]
        has_other_votes = (
            config.messaging.device or config.messaging.disk or self.instances.faults.are_votes_changed
        )
        return bool(has_other_votes) or 2 * sum(sorted(votes, reverse=True)[failures:]) <= sum(
            n.votes for n in config.nodes
        )

    def _runs_steadily(self, name: ServiceName, config: Cluster) -> bool:
        """Return True if all instances of the service have been running for a while, on healthy nodes."""
        clone = next((service.clone for service in config.rm.services if service.name == name), None)
        present = [instance for instance in self.instances.present.values() if instance.service == name]
        return len(present) == (clone.copies + clone.primaries if clone else 1) and all(
            instance.started_ms + RECOVERY_MS < self.instances.now_ms
            and instance.failed_ms == instance.stop_began_ms == inf
            and not (instance.stop_goal or self._is_faulty(instance.nodeid))
            for instance in present
        )
