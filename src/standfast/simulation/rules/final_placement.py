"""Checks the placement after the faults have ended: all requirements hold, and whatever can run does.

Pure.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from standfast.cluster.state import ClusterState
from standfast.conf.instances import get_configured_name, get_copy_node, is_primary
from standfast.conf.model import ClusterNode, Service
from standfast.conf.policy_model import AttributeRule, Constraint, Relation, Role
from standfast.ids import NodeId, ServiceName
from standfast.services.record import ServiceState
from standfast.simulation.rules.instances import list_requirements, passes_test, read_score


class FinalPlacement:
    """What really runs on each node. The records tell only which instances are enabled."""

    def __init__(
        self,
        state: ClusterState,
        running: Mapping[NodeId, Sequence[ServiceName]],
        attributes: Mapping[NodeId, Mapping[str, str]],
    ) -> None:
        self._state = state
        self._attributes = attributes
        self._services = {service.name: service for service in state.config.rm.services}
        self._running = sorted(
            (get_configured_name(name), is_primary(name), n) for n in running for name in running[n]
        )

    def iter_violations(self) -> Iterator[str]:
        """Yield the violations of L5."""
        nodes = {node.nodeid: node for node in self._state.config.nodes}
        for name, primary, nodeid in self._running:
            for text in self._iter_obstacles(
                self._services[name], nodes[nodeid], primary=primary, is_new=False
            ):
                yield f"L5 {'the primary of ' * primary}{name} stays on node {nodeid} despite {text}"
        for record in self._state.services:
            if record.state is not ServiceState.STOPPED or record.parked:
                continue
            service, primary = self._services[get_configured_name(record.name)], is_primary(record.name)
            for node in nodes.values():
                is_free = (service.name, primary, node.nodeid) not in self._running
                obstacles = self._iter_obstacles(service, node, primary=primary, is_new=True)
                if is_free and get_copy_node(record.name) in (None, node.name) and not any(obstacles):
                    yield f"L5 {record.name} could run on node {node.nodeid}, but is stopped: {record.because}"

    def _find_nodes(self, service: ServiceName, role: Role) -> set[NodeId]:
        nodes = {
            n for name, primary, n in self._running if (name, primary) == (service, role is Role.PRIMARY)
        }
        return nodes - self._find_nodes(service, Role.PRIMARY) if role is Role.SECONDARY else nodes

    def _iter_obstacles(
        self, service: Service, node: ClusterNode, *, primary: bool, is_new: bool
    ) -> Iterator[str]:
        """Yield the reasons why an instance may not start (`is_new`) or stay on a node."""
        clone, attributes = service.clone, self._attributes[node.nodeid]
        limit = 1 if clone is None else clone.primaries if primary else clone.copies
        if len(self._find_nodes(service.name, Role.PRIMARY if primary else Role.ANY)) + is_new > limit:
            yield f"the limit of {limit}"
        for rule in list_requirements(service, for_primary=primary, with_soft=is_new):
            if not (
                passes_test(rule, attributes)
                if isinstance(rule, AttributeRule)
                else self._holds(rule, node.nodeid)
            ):
                yield str(rule)
        for domain in self._state.config.rm.domains:
            if (
                domain.name == service.domain
                and domain.restricted
                and all(m.name != node.name for m in domain.members)
            ):
                yield "its failover domain"
        local = [
            (self._services[name], role) for name, role, nodeid in self._running if nodeid == node.nodeid
        ]
        if primary:
            if (service, False) not in local or read_score(
                service.name, attributes, "-1" if is_new else "0"
            ) < 0:
                yield "a missing or ineligible copy"
        elif service.demand:
            users = [other for other, role in local if not role] + [service] * is_new
            if not sum((Counter(dict(one.demand)) for one in users), Counter[str]()) <= Counter(
                dict(node.capacity)
            ):
                yield "the node's capacity"

    def _holds(self, rule: Constraint, nodeid: NodeId) -> bool:
        nodes = self._find_nodes(rule.service, rule.role)
        if rule.relation is Relation.AFTER and not rule.local:
            return bool(nodes)
        return (nodeid in nodes) != (rule.relation is Relation.SEPARATE)
