"""Checks the placement after the faults have ended: all requirements hold, and whatever can run does.

Pure.
"""

from collections import Counter
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from copy import copy

from standfast.cluster.state import ClusterState
from standfast.conf.instances import get_configured_name, get_copy_node, is_primary, make_primary_name
from standfast.conf.model import Service
from standfast.conf.policy_model import AttributeRule, Constraint, Relation, Role
from standfast.devtools.simulation.rules.instances import list_requirements, passes_test, read_score
from standfast.devtools.simulation.rules.relations import find_related
from standfast.ids import NodeId, ServiceName
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.wire.bans import make_ban_name

_Running = tuple[ServiceName, bool, NodeId]  # a service, whether it is its primary role, and the node
IsDefective = Callable[[ServiceName, NodeId], bool]
"""Tells whether every start or promotion of an instance fails on a node."""


class FinalPlacement:
    """What really runs on each node. The records tell only which instances are enabled."""

    def __init__(
        self,
        state: ClusterState,
        running: Mapping[NodeId, Sequence[ServiceName]],
        attributes: Mapping[NodeId, Mapping[str, str]],
        failed: Container[tuple[ServiceName, NodeId]],
        chosen: Container[tuple[ServiceName, NodeId]] = (),
        *,
        standalone: Container[tuple[ServiceName, NodeId]] = (),
    ) -> None:
        """`failed` has each service with the nodes on which it has ever failed.

        `chosen` has each service with its node, if an operator has named that node for its last start.
        `standalone` has each clone with the nodes on which no copy has started since the clone got its first primary.
        """
        self._failed, self._chosen, self._standalone = failed, chosen, standalone
        self._state = state
        self._attributes = attributes
        self._nodes = {node.nodeid: node for node in state.config.nodes}
        self._services = {service.name: service for service in state.config.rm.services}
        self._running = sorted(
            (get_configured_name(name), is_primary(name), n) for n in running for name in running[n]
        )

    def iter_violations(self, is_defective: IsDefective = lambda *_: False) -> Iterator[str]:
        """Yield the violations of L5 and L1, except for services related to one that waits for an operator."""
        waiting = (get_configured_name(r.name) for r in self._state.services if _needs_operator(r))
        exempt = find_related(waiting, (self._state.config,))
        for name, primary, nodeid in self._running:
            if name in self._services and name not in exempt:
                for text in self._iter_obstacles(name, nodeid, primary=primary, is_new=False):
                    yield f"L5 {'the primary of ' * primary}{name} stays on node {nodeid} despite {text}"
        for record in self._state.services:
            name, primary = get_configured_name(record.name), is_primary(record.name)
            if (
                record.state is not ServiceState.STOPPED
                or record.parked
                or name in exempt
                or name not in self._services
            ):
                continue
            for nodeid, node in self._nodes.items():
                if (
                    (name, primary, nodeid) in self._running
                    or get_copy_node(record.name) not in (None, node.name)
                    or is_defective(record.name, nodeid)
                ):
                    continue
                if not any(self._iter_obstacles(name, nodeid, primary=primary, is_new=True)):
                    if (name, nodeid) in self._failed and not copy(self).try_move(
                        [], [(name, primary)], nodeid
                    ):
                        continue  # it would displace others for a node on which it has failed
                    yield f"L5 {record.name} could run on node {nodeid}, but is stopped: {record.because}"
                elif self._could_move_leaders(record.name, nodeid, is_defective):
                    yield f"L1 {record.name} could run on node {nodeid} with its leader, but is stopped: {record.because}"

    def _could_move_leaders(self, follower: ServiceName, nodeid: NodeId, is_defective: IsDefective) -> bool:
        """Return True if a stopped follower and its leaders would all work on this node, where none has failed before."""
        service = self._services[get_configured_name(follower)]
        if service.clone is not None:
            return False
        unit = self._find_unit(service.name)
        if any(r.is_unproven and r.failed_on and (r.name, False) in unit for r in self._state.services):
            return False  # it has never started with its present definition
        moved = [running for running in self._running if running[:2] in unit]
        if not moved or any((name, nodeid) in self._failed for name, _ in unit):
            return False
        if any((name, n) in self._chosen and (service.name, n) not in self._failed for name, _, n in moved):
            return False  # moving back would undo the operator's request
        if any(
            is_defective(make_primary_name(name) if primary else name, nodeid) for name, primary, _ in moved
        ):
            return False
        order = list(self._services)  # a rule refers only to an earlier service
        unit_in_order = sorted(
            (*(moving[:2] for moving in moved), (service.name, False)),
            key=lambda moving: order.index(moving[0]),
        )
        return copy(self).try_move(moved, unit_in_order, nodeid)

    def try_move(self, moved: list[_Running], unit: list[tuple[ServiceName, bool]], nodeid: NodeId) -> bool:
        """Replace the `moved` instances with the unit on a node, and return True if all requirements hold then."""
        self._running = [running for running in self._running if running not in moved]
        for name, primary in unit:
            if any(self._iter_obstacles(name, nodeid, primary=primary, is_new=True)):
                return False
            self._running.append((name, primary, nodeid))
        return not any(
            any(self._iter_obstacles(name, n, primary=primary, is_new=False))
            for name, primary, n in self._running
            if name in self._services
        )

    def _find_unit(self, name: ServiceName) -> set[tuple[ServiceName, bool]]:
        """Return the services and sole primaries that required colocations tie to a service."""
        single = {
            (s.name, s.clone is not None)
            for s in self._services.values()
            if s.clone is None or s.clone.primaries == 1
        }
        pairs = [
            {(service, primary), (rule.service, rule.role is Role.PRIMARY)}
            for service, primary in single
            for rule in list_requirements(self._services[service], for_primary=primary, with_soft=False)
            if isinstance(rule, Constraint) and rule.relation is Relation.COLOCATE
        ]
        unit = {(name, False)}
        while reached := [pair for pair in pairs if pair <= single and len(pair & unit) == 1]:
            unit.update(*reached)
        return unit

    def _find_nodes(self, service: ServiceName, role: Role) -> set[NodeId]:
        nodes = {
            n for name, primary, n in self._running if (name, primary) == (service, role is Role.PRIMARY)
        }
        return nodes - self._find_nodes(service, Role.PRIMARY) if role is Role.SECONDARY else nodes

    def _iter_obstacles(
        self, name: ServiceName, nodeid: NodeId, *, primary: bool, is_new: bool
    ) -> Iterator[str]:
        """Yield the reasons why an instance may not start (`is_new`) or stay on a node."""
        yield from self._iter_broken_rules(self._services[name], nodeid, primary=primary, is_new=is_new)
        yield from self._iter_local_obstacles(self._services[name], nodeid, primary=primary, is_new=is_new)

    def _iter_broken_rules(
        self, service: Service, nodeid: NodeId, *, primary: bool, is_new: bool
    ) -> Iterator[str]:
        """Yield the bans, drains, limits, constraints and domains that keep an instance off a node."""
        name, node = service.name, self._nodes[nodeid]
        clone, attributes = service.clone, self._attributes[nodeid]
        if make_ban_name(name) in attributes or (
            primary and make_ban_name(make_primary_name(name)) in attributes
        ):
            yield "a ban"
        if any(drain.nodeid == nodeid for drain in self._state.drained):
            yield "a drain"
        limit = 1 if clone is None else clone.primaries if primary else clone.copies
        if len(self._find_nodes(service.name, Role.PRIMARY if primary else Role.ANY)) + is_new > limit:
            yield f"the limit of {limit}"
        for rule in list_requirements(service, for_primary=primary, with_soft=is_new):
            if not (
                passes_test(rule, attributes)
                if isinstance(rule, AttributeRule)
                else self._holds(rule, node.nodeid) and not (is_new and self._lacks_standbys(rule))
            ):
                yield str(rule)
        for domain in self._state.config.rm.domains:
            if (
                domain.name == service.domain
                and domain.restricted
                and all(m.name != node.name for m in domain.members)
            ):
                yield "its failover domain"

    def _iter_local_obstacles(
        self, service: Service, nodeid: NodeId, *, primary: bool, is_new: bool
    ) -> Iterator[str]:
        """Yield the obstacles that come from what runs on the node, or does not."""
        clone, node, attributes = service.clone, self._nodes[nodeid], self._attributes[nodeid]
        local = [
            (self._services[other], role)
            for other, role, n in self._running
            if n == nodeid and other in self._services
        ]
        if is_new and not primary and any(service.exclusive or other.exclusive for other, _ in local):
            yield "an exclusive service"
        if primary:
            has_own_rule = (
                clone is not None and clone.replication is not None
            )  # L7 checks that one is promoted
            score = read_score(service, attributes, "-1" if is_new else "0")
            if (service, False) not in local or (is_new if has_own_rule else score < 0):
                yield "a missing or ineligible copy"
            if is_new and self._keeps_standalone_copy(service.name):
                yield "a paused change"
        elif service.demand:
            users = [other for other, role in local if not role] + [service] * is_new
            demands = [user.demand for user in users]
            if is_new:  # a removed service that cannot be stopped keeps its share
                stuck = (r for r in self._state.services if r.removed and _needs_operator(r))
                demands += (r.last_demand for r in stuck if nodeid in r.may_run_on)
            if not sum((Counter(dict(demand)) for demand in demands), Counter[str]()) <= Counter(
                dict(node.capacity)
            ):
                yield "the node's capacity"

    def _keeps_standalone_copy(self, clone: ServiceName) -> bool:
        """Return True if a paused change keeps a copy running that was started before its clone had primaries."""
        return any(name == clone and (name, n) in self._standalone for name, _, n in self._running) and any(
            get_configured_name(r.name) == clone and r.failed_change and r.failed_change == r.definition
            for r in self._state.services
        )

    def _lacks_standbys(self, rule: Constraint) -> bool:
        """Return True for a colocation with the standby of a replicated database that has no primary to catch up with."""
        leader = self._services.get(rule.service)
        return (
            (rule.relation, rule.role) == (Relation.COLOCATE, Role.SECONDARY)
            and leader is not None
            and leader.clone is not None
            and leader.clone.replication is not None
            and not self._find_nodes(rule.service, Role.PRIMARY)
        )

    def _holds(self, rule: Constraint, nodeid: NodeId) -> bool:
        nodes = self._find_nodes(rule.service, rule.role)
        if rule.relation is Relation.AFTER and not rule.local:
            return bool(nodes)
        return (nodeid in nodes) != (rule.relation is Relation.SEPARATE)


def _needs_operator(record: ServiceRecord) -> bool:
    """Return True if the instance is frozen, has failed for good, or waits for another's resources."""
    is_stuck = record.owner is None and bool(record.may_run_on)
    return record.frozen or record.state is ServiceState.FAILED or is_stuck or bool(record.takes_from)
