"""Holds back a node's start and stop tasks until the order between services permits them.

The scheduler changes records without regard to stop order. A service that is no longer available makes the scheduler
stop its dependents, and its owner waits for that here.
"""

from collections.abc import Collection, Container, Iterator
from functools import cached_property

from standfast.cluster.fencing.fence_waivers import requires_fencing
from standfast.cluster.impairment import index_agent_shortages
from standfast.cluster.node_work import NodeWork
from standfast.cluster.replicas.primary_followers import index_stuck_hosts
from standfast.cluster.replicas.switchover import list_departing_addresses
from standfast.cluster.roles.role_state import list_primaries
from standfast.cluster.roles.successors import iter_awaited_checks
from standfast.cluster.state import ClusterState, is_vacating
from standfast.cluster.storage.export_order import list_storage_exports
from standfast.conf.instances import get_configured_name, is_primary
from standfast.ids import NodeId, ServiceName
from standfast.services.clones.known_agents import GALERA, has_agent
from standfast.services.dependencies import (
    Dependency,
    DependencyGraph,
    build_dependency_graph,
    is_own_primary,
    iter_dependencies,
    iter_leader_rules,
    iter_providers,
)
from standfast.services.state.proposal import InterruptionReported, ServiceFact, ServiceMissing
from standfast.services.state.record import ServiceRecord, ServiceState, get_constraining_hosts
from standfast.services.work.reconcile import Phase, ServiceWork
from standfast.services.work.tasks import ChangeService, ServiceTask, StartService, StopService
from standfast.wire.reasons import ReasonCode

Step = ServiceTask | ServiceFact | None

_STOPPING = (ServiceState.STOPPING, ServiceState.RECOVERABLE)
_STOP_ENDED = (Phase.STOPPED, Phase.BROKEN)
_NOT_SERVING = (*_STOP_ENDED, Phase.STOPPING, Phase.UNCLEAN)


def get_dependency_graph(state: ClusterState) -> DependencyGraph:
    """Return the order that the nodes enforce."""
    return build_dependency_graph(state.config, state.removed_edges)


class ClusterOrder:
    """Answers which instances wait for which, according to the replicated state."""

    def __init__(self, state: ClusterState) -> None:
        self._state = state
        self.graph = get_dependency_graph(state)

    def iter_awaited_dependents(self, record: ServiceRecord) -> Iterator[ServiceRecord]:
        """Yield the dependents that must stop before this instance does: those that the cluster is going to stop."""
        for name, dependency in self.graph.dependents.get(record.name, ()):
            other = self._state.service(name)
            if other is None or other.owner is None or (dependency.is_local and other.owner != record.owner):
                continue
            if (
                self._can_await(other.owner, record)
                and name not in self._kept_exports
                and self._is_going_to_stop(other)
            ):
                yield other

    def iter_awaited_demotions(self, record: ServiceRecord) -> Iterator[ServiceRecord]:
        """Yield the primaries that are demoted before the planned stop of a secondary, which gets their last writes."""
        if record.pinned_to is None or record.state is not ServiceState.STOPPING:
            return
        for primary in list_primaries(self._state, get_configured_name(record.name)):
            if primary.owner is None or primary.owner == record.owner:
                continue
            if self._can_await(primary.owner, record) and self._is_going_to_stop(primary):
                yield primary

    def iter_awaited_joiners(self, record: ServiceRecord) -> Iterator[ServiceRecord]:
        """Yield the promotions that the last running Galera servers must outlast, as their only source of data."""
        service = self.graph.services.get(record.name)
        if record.state is not ServiceState.STOPPING or not is_primary(record.name):
            return
        if service is None or service.clone is None or service.clone.notify or not has_agent(service, GALERA):
            return  # the phases of notifications never overlap
        roles = list_primaries(self._state, get_configured_name(record.name))
        roles = [role for role in roles if role.owner is not None and self._can_await(role.owner, record)]
        if not any(role.state is ServiceState.STARTED for role in roles):
            yield from (role for role in roles if role.state is ServiceState.STARTING)

    def iter_awaited_followers(self, record: ServiceRecord) -> Iterator[ServiceRecord]:
        """Yield the instances that must share a node with this starting one, but may still run on another.

        A leader with requires="quorum" does not wait for what is on a lost node, nor a primary for what is beside a
        copy whose stop is stuck.
        """
        for name, rule in self.graph.followers.get(record.name, ()):
            other = self._state.service(name)
            if other is not None and other.may_run_on and not other.frozen:
                leaders = self.graph.targets.list_records(self._state.service, rule.service, rule.role)
                hosts = set(get_constraining_hosts(other)) - {leader.owner for leader in leaders}
                hosts -= index_stuck_hosts(self._state).get(record.name, frozenset())
                if hosts and (
                    requires_fencing(self._state.config, record.name) or any(map(self._state.member, hosts))
                ):
                    yield other

    def iter_unmet_dependencies(self, record: ServiceRecord) -> Iterator[Dependency]:
        """Yield the required dependencies that are not available to the instance on its node."""
        return (
            dependency
            for dependency in self.iter_required(record)
            if not any(self.iter_providers(dependency, record))
        )

    def lacks_hard_dependency(self, record: ServiceRecord) -> bool:
        """Return True if the instance cannot keep running."""
        return any(dependency.is_hard for dependency in self.iter_unmet_dependencies(record))

    def iter_required(self, record: ServiceRecord) -> Iterator[Dependency]:
        """Yield the dependencies without which the instance cannot start."""
        if (service := self.graph.services.get(record.name)) is not None:
            yield from (dependency for dependency in iter_dependencies(service) if dependency.is_required)

    def iter_providers(self, dependency: Dependency, dependent: ServiceRecord) -> Iterator[ServiceRecord]:
        """Yield the available instances that satisfy a dependency of an instance that has an owner."""
        return iter_providers(dependency, dependent.owner, self.graph.targets, self._state.service)

    def explain_cancelled_start(self, record: ServiceRecord) -> str:
        """Return why a start that has not begun must be decided again, or "". If it waited, it could block others."""
        service, targets, lookup = (
            self.graph.services.get(record.name),
            self.graph.targets,
            self._state.service,
        )
        if service is None:
            return ""
        for dependency in self.iter_unmet_dependencies(record):
            coming = (
                targets.list_records(lookup, dependency.service, dependency.role)
                if dependency.is_local
                else ()
            )
            if not any(r.owner == record.owner and r.state not in _STOPPING for r in coming):
                return str(ReasonCode.DEPENDENCY_DOWN(service=str(dependency)))
        for rule in iter_leader_rules(service, targets):
            nodes = {r.owner for r in targets.list_records(lookup, rule.service, rule.role)} - {None}
            if nodes and record.owner not in nodes:
                return f"{rule.service} has moved to another node"
        return ""

    def _can_await(self, nodeid: NodeId, waiting: ServiceRecord) -> bool:
        """Return False if the node is lost, or cannot run agents while the node of the waiting instance can."""
        is_bypassed = nodeid in self._bypassed and waiting.owner not in self._bypassed
        return not is_bypassed and self._state.fence.victim(nodeid) is None

    def _is_going_to_stop(self, record: ServiceRecord) -> bool:
        if record.state in _STOPPING:
            return True
        if record.state is ServiceState.STARTED and record.owner in self._leaving:
            return True
        if record.frozen:
            return False
        return record.removed or self.lacks_hard_dependency(record)

    @cached_property
    def _bypassed(self) -> Container[NodeId | None]:
        return index_agent_shortages(self._state)

    @cached_property
    def _leaving(self) -> Container[NodeId | None]:
        return {member.nodeid for member in self._state.members if is_vacating(self._state, member)}

    @cached_property
    def _kept_exports(self) -> Container[ServiceName]:
        """The exports that stop only after all other services of a leaving node; see `export_order`."""
        is_unmounting = any(
            member.nodeid in self._leaving and member.uses_dlm for member in self._state.members
        )
        return list_storage_exports(self._state.config) if is_unmounting else ()


class LocalOrder:
    """Orders the unplanned stops of one node, which wait for a limited time.

    `waiting` collects the services whose stop has dependents to wait for, and `overdue` are those that have waited
    long enough.
    """

    def __init__(self, own_work: NodeWork, overdue: Container[ServiceName]) -> None:
        self.own_work = own_work
        self.waiting: list[ServiceName] = []
        self._overdue = overdue

    def list_active_dependents(self, name: ServiceName, graph: DependencyGraph) -> list[ServiceName]:
        """Return the dependents that this node has neither stopped nor failed to stop."""
        return [other for other, _ in graph.dependents.get(name, ()) if self.is_active(other)]

    def is_active(self, name: ServiceName) -> bool:
        """Return True if this node has neither stopped the instance nor failed to stop it."""
        return self.own_work.get_service(name).phase not in _STOP_ENDED

    def hold_stop(self, name: ServiceName, dependents: Collection[ServiceName]) -> bool:
        """Return True if an unplanned stop must wait for these dependents. A copy always waits for its demotion."""
        if not dependents:
            return False
        self.waiting.append(name)
        return name not in self._overdue or any(is_own_primary(name, other) for other in dependents)


class OrderGate:
    """Applies the order to the steps of a node that has quorum."""

    def __init__(self, state: ClusterState, me: NodeId, local: LocalOrder) -> None:
        self._state, self._me, self._local = state, me, local
        self._order = ClusterOrder(state)
        self.delays_change = False  # a local service is about to stop resources, after its dependents

    def filter_step(self, record: ServiceRecord | None, work: ServiceWork, step: Step) -> Step:
        """Return the step if it may happen now; otherwise None, or a report that must come first."""
        if record is not None and record.interrupted and step is None and work.unchanged:
            is_skipped = work.phase is Phase.RUNNING and work.definition == record.definition
            return _report_interruption(record, is_active=False) if is_skipped else None
        graph = self._order.graph
        if not (graph.dependents or graph.followers):
            return step
        if isinstance(step, StopService):
            return None if self._hold_stop(record, work.name) else step
        if record is None or record.owner != self._me:
            return step
        if isinstance(step, ChangeService):
            return self._filter_change(record, step)
        is_unstarted = record.state is ServiceState.STARTING and work.phase is Phase.STOPPED
        if is_unstarted and (step is None or isinstance(step, StartService)):
            if text := self._order.explain_cancelled_start(record):
                return ServiceMissing(service=record.name, generation=record.generation, text=text)
            return step if self._may_start(record) else None
        return step

    def _may_start(self, record: ServiceRecord) -> bool:
        return not any(self._order.iter_awaited_followers(record)) and all(
            any(map(self._is_serving, self._order.iter_providers(dependency, record)))
            for dependency in self._order.iter_required(record)
        )

    def _is_serving(self, provider: ServiceRecord) -> bool:
        """Return False if this node knows that the record is outdated, as after a short loss of quorum."""
        if provider.owner != self._me or provider.state is ServiceState.MIGRATING:
            return True
        return self._local.own_work.get_service(provider.name).phase not in _NOT_SERVING

    def _filter_change(self, record: ServiceRecord, step: ChangeService) -> Step:
        if self._order.lacks_hard_dependency(record):
            return None  # the service is about to be stopped
        if not record.change_interrupts:
            return step
        self.delays_change = True
        if not record.interrupted:
            return _report_interruption(record, is_active=True)
        return None if any(self._iter_awaited(record)) else step

    def _hold_stop(self, record: ServiceRecord | None, name: ServiceName) -> bool:
        awaited: list[ServiceName] = []
        if record is not None and record.owner == self._me:
            if record.state is not ServiceState.STOPPING:
                awaited += self._iter_awaited(record)
            elif (
                any(self._iter_awaited(record))
                or any(self._order.iter_awaited_demotions(record))
                or any(iter_awaited_checks(self._state, record))
                or any(self._order.iter_awaited_joiners(record))
            ):
                return True
        awaited += filter(self._is_stray, self._local.list_active_dependents(name, self._order.graph))
        return self._local.hold_stop(name, awaited)

    def _iter_awaited(self, record: ServiceRecord) -> Iterator[ServiceName]:
        departing = list_departing_addresses(self._state, record.name)
        awaited = (r for r in self._order.iter_awaited_dependents(record) if r.name not in departing)
        return (r.name for r in awaited if r.owner != self._me or self._local.is_active(r.name))

    def _is_stray(self, name: ServiceName) -> bool:
        """Return True if this node stops the instance because it is not assigned here."""
        record = self._state.service(name)
        if record is not None and record.debug_node == self._me:
            return False
        return record is None or (record.owner != self._me and record.state is not ServiceState.FAILED)


def _report_interruption(record: ServiceRecord, *, is_active: bool) -> InterruptionReported:
    return InterruptionReported(service=record.name, generation=record.generation, is_active=is_active)
