"""S8: healthy instances are interrupted, and healthy nodes fenced, only for a cause, as planned, and not repeatedly.

A cause counts until the cluster is idle again. Nothing here uses the scheduler's code.

Pure.
"""

# mypy: disable-error-code="explicit-override"
# typing.override needs Python 3.12.

from collections import defaultdict
from collections.abc import Iterator
from math import inf

from standfast.conf.instances import get_configured_name, get_copy_node, is_primary, make_primary_name
from standfast.conf.model import Cluster, Service
from standfast.conf.policy_model import AttributeRule, Constraint, OnFail, Relation, Role
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import ActualState, Step
from standfast.devtools.simulation.rules.instances import Instance, InstanceRule, Instances, Key, make_key
from standfast.devtools.simulation.rules.relations import find_dependents, find_leaders, find_related
from standfast.ids import NodeId, ServiceName

AGAIN_MS = 30_000  # an interruption this long after another one is not part of the same reaction
REACTIONS_MAX = 3  # interruptions of an instance on one node within one reaction

_NODE_EVENTS = (
    steps.PowerOff,
    steps.DaemonUp,
    steps.DaemonDown,
    steps.MachineSuspended,
    steps.MachineResumed,
    steps.MembershipChanged,
    steps.ClockChanged,
    steps.StateCorrupted,
    steps.StorageAccessLost,
)


def list_disturbed_nodes(step: Step) -> tuple[NodeId, ...]:
    """Return the nodes whose membership or ability to run services a step may change."""
    if isinstance(step, steps.LinksChanged | steps.ConditionsChanged):
        return step.nodes
    return (step.nodeid,) if isinstance(step, _NODE_EVENTS) else ()


def find_failure(step: Step) -> Key | None:
    """Return the instance that crashes, fails an action or is stopped by hand in this step."""
    match step:
        case (
            steps.ServiceStateChanged(truth=ActualState.DEAD)
            | steps.RoleChanged(truth=ActualState.DEAD)
            | steps.ServiceActionEnded(ok=False)
            | steps.StoppedByHand()
        ):
            return make_key(step.service, step.nodeid)
        case _:
            return None


class NeedlessInterruption(InstanceRule):
    """S8: a healthy instance is stopped or demoted only for a cause that can reach it, as planned, and not again."""

    name = "S8"

    def __init__(self, instances: Instances) -> None:
        super().__init__(instances)
        self._configs: list[Cluster] = []  # in use since the cluster was idle
        self._nodes: set[NodeId] = set()  # disturbed since then
        self._services: set[ServiceName] = (
            set()
        )  # that failed, were changed or were named in a request since then
        self._failed: set[Key] = set()  # and have not started since; a retry may still succeed
        self._repaired: set[ServiceName] = set()  # of these, what has not been retried since a fault ended
        self._waiting: set[ServiceName] = set()  # whose recovery or change was unfinished in the idle cluster
        self._spared: set[Key] = set()  # what runs on according to a plan, while nothing else has happened
        self._redefined: set[ServiceName] = set()  # by the planned update, and not started since
        self._promoted_by_hand: set[Key] = set()  # and nothing has failed since
        self._known: set[tuple[Key, bool]] = set()  # failed starts and stops since the last event
        self._interrupted: defaultdict[Key, list[int]] = defaultdict(list)  # since the last event

    def check_stop(self, one: Instance) -> Iterator[str]:
        """Look for the cause, the plan, and earlier interruptions."""
        role = self.instances.present.get((make_primary_name(one.service), one.nodeid), one)
        if one.truth is not ActualState.WHOLE or one.is_leftover or min(one.failed_ms, role.failed_ms) < inf:
            return
        key, now_ms = (one.name, one.nodeid), self.instances.now_ms
        if one.nodeid not in self._nodes and one.service not in find_related(self._services, self._configs):
            yield f"{one} is interrupted without a cause"
        if key in self._spared and one.service not in find_related(self._waiting, self._configs):
            yield f"{one} is interrupted, which the plan did not say"
        if key in self._promoted_by_hand and not one.stop_goal and one.nodeid not in self._nodes:
            yield f"{one} is demoted as if it had failed, although an operator has switched over to it"
        if self._has_lost_starting_leader(one):
            return
        times = self._interrupted[key]
        times.append(now_ms)
        first_ms = min(other[0] for (name, _), other in self._interrupted.items() if name == one.name)
        if now_ms - first_ms >= AGAIN_MS or len(times) > REACTIONS_MAX:
            yield f"{one} is interrupted again, although nothing new has happened since {first_ms} ms"

    def check_step(self, step: Step) -> Iterator[str]:
        """Collect the causes."""
        if isinstance(step, steps.ConditionsChanged):
            self._repaired = {name for name, _ in self._failed}
        if (key := find_failure(step)) is not None:
            self._add_failure(key, step)
        elif nodes := list_disturbed_nodes(step):
            known = set(self._known)
            self._add_nodes(nodes)
            if isinstance(step, steps.DaemonDown | steps.DaemonUp | steps.MembershipChanged):
                self._known = known  # a restarted daemon remembers where services have failed
        else:
            self._process_other_step(step)
        yield from ()

    def _process_other_step(self, step: Step) -> None:
        match step:
            case steps.BecameIdle():
                self._configs, self._nodes, self._spared = self._configs[-1:], set(), set()
                self._waiting = {get_configured_name(name) for name, _ in self._failed} | set(step.deferred)
                self._services = set(self._waiting)
            case steps.StartedByHand() if is_primary(step.service):
                self._promoted_by_hand.add((step.service, step.nodeid))
            case steps.PlanShown():
                self._redefined = set()
                self._spared = self.instances.present.keys() - {make_key(*key) for key in step.interrupted}
            case steps.PolicyActivated() if self._configs[-1:] != [step.config]:
                changed = _list_changed(self._configs[-1], step.config) if self._configs else set()
                self._services |= changed
                self._redefined = _list_redefined(self._configs[-1], step.config) if self._configs else set()
                removed = changed - {service.name for service in step.config.rm.services}
                # A renamed service keeps its pending retry.
                self._failed |= {
                    (new, n) for old, n in self._failed if old in removed for new in changed - removed
                }
                self._configs.append(step.config)
                self._promoted_by_hand.clear()
                self._forget_interruptions()
            case steps.OperatorRequestSent(operation="drain" | "undrain"):
                self._add_nodes((NodeId(int(step.service.removeprefix("node"))),))
                self._services.update(s.name for s in self._list_services() if step.operation == "undrain")
            case steps.OperatorRequestSent() if step.service:
                self._add_event(get_configured_name(ServiceName(step.service)))
            case steps.OperatorRequestSent(operation="leave" | "remove"):
                self._add_nodes((step.nodeid,))
            case steps.OperatorRequestSent(operation="full stop" | "cancel stop"):
                self._add_event(*(service.name for service in self._list_services()))
            case steps.AttributeChanged() if step.service:
                self._add_event(ServiceName(step.service))
            case steps.AttributeChanged():
                self._add_event(*(s.name for s in self._list_services() if _reads_attributes(s)))
            case steps.OperatorRequestSent() | steps.ConditionsChanged():
                self._add_event()
            case steps.ManagementSwitched(is_suspended=False, scope=None):
                self._services.update(service.name for service in self._list_services())
                self._forget_interruptions()
            case (
                steps.ServiceStateChanged(truth=ActualState.WHOLE)
                | steps.RoleChanged(truth=ActualState.WHOLE)
            ):
                self._failed = {key for key in self._failed if key[0] != step.service}
                self._redefined.discard(step.service)
                self._apply_repair(step.service)
            case _:
                pass

    def _apply_repair(self, name: ServiceName) -> None:
        """Count the first retry after the end of a fault as a new event for the related services.

        The cluster learns of a repair only from that retry, which may come a whole retry interval later.
        """
        if name in self._repaired:
            self._repaired.remove(name)
            related = find_related({get_configured_name(name)}, self._configs)
            for key in [key for key in self._interrupted if get_configured_name(key[0]) in related]:
                del self._interrupted[key]

    def _has_lost_starting_leader(self, one: Instance) -> bool:
        """Return True if a follower has started beside a leader whose own start never ended."""
        for rule in one.list_constraints(Relation.COLOCATE):
            lives = [
                o
                for o in self.instances.lives[rule.service]
                if o.nodeid == one.nodeid and o.is_target_of(rule)
            ]
            if lives and lives[-1].started_ms == inf and lives[-1].decision.at_ms <= one.decision.at_ms:
                return True
        return False

    def _list_services(self) -> Iterator[Service]:
        return (service for config in self._configs for service in config.rm.services)

    def _add_failure(self, key: Key, step: Step) -> None:
        self._failed.add(key)
        self._repaired.discard(key[0])
        self._promoted_by_hand.clear()
        self._services.add(get_configured_name(key[0]))
        # A plan assumes that all agents succeed, but a definition that cannot start must still spare its leaders.
        is_mistake = key[0] in self._redefined and isinstance(step, steps.ServiceActionEnded)
        leaders = find_leaders(key[0], self._configs[-1]) if is_mistake else ()
        self._spared = {one for one in self._spared if get_configured_name(one[0]) in leaders}
        if not isinstance(step, steps.ServiceActionEnded):
            self._forget_interruptions()
        elif (key, step.start) not in self._known:
            self._known.add((key, step.start))
            self._interrupted.clear()

    def _add_nodes(self, nodes: tuple[NodeId, ...]) -> None:
        """Count what is on the nodes, and whatever may prefer or need one of them."""
        self._nodes.update(nodes)
        self._add_event(
            *(
                one.service
                for one in self.instances.assigned.values()
                if one.nodeid in nodes and one.believed_until_ms == inf
            ),
            *(
                s.name
                for s in self._list_services()
                if s.domain or s.clone or s.rules or s.demand or s.exclusive
            ),
        )

    def _add_event(self, *services: ServiceName) -> None:
        self._services.update(services)
        self._spared.clear()
        self._forget_interruptions()

    def _forget_interruptions(self) -> None:
        self._known.clear()
        self._interrupted.clear()


class RestartInPlace(InstanceRule):
    """S8: if all that happens is that a service or copy restarts on its node, only its dependents are interrupted."""

    name = "S8"

    def __init__(self, instances: Instances) -> None:
        super().__init__(instances)
        self._config: Cluster | None = None
        self._before: steps.BecameIdle | None = None
        self._restarted: ServiceName | None = None
        self._interrupted: list[Instance] = []

    def check_stop(self, one: Instance) -> Iterator[str]:
        """Collect the healthy instances that are interrupted."""
        if self._before is not None and one.started_ms < self._before.at_ms and one.failed_ms == inf:
            self._interrupted.append(one)
        yield from ()

    def check_step(self, step: Step) -> Iterator[str]:
        """Follow the period between two idle states, and judge it if it had one cause and changed no placement."""
        match step:
            case steps.BecameIdle():
                if self._before and self._before.facts == step.facts and self._restarted and self._config:
                    service = get_configured_name(self._restarted)
                    dependents = find_dependents(service, self._config)
                    for one in self._interrupted:
                        if one.service not in dependents and not _reads_from(
                            one, self._restarted, self._config
                        ):
                            yield f"{one} was interrupted, although {service} only restarted in place"
                self._before, self._restarted, self._interrupted = step, None, []
            case steps.PolicyActivated():
                self._config, self._before = step.config, None
            case (
                steps.ServiceStateChanged(truth=ActualState.DEAD)
                | steps.OperatorRequestSent(operation="restart")
            ) if self._restarted is None:
                self._restarted = ServiceName(step.service)
            case steps.StartDecided() if (step.service, step.nodeid) not in self._list_former_places():
                self._before = None
            case (
                steps.OperatorRequestSent()
                | steps.AttributeChanged()
                | steps.ConditionsChanged()
                | steps.RoleChanged()
            ):
                self._before = None
            case _ if find_failure(step) or list_disturbed_nodes(step):
                self._before = None
            case _:
                pass
        yield from ()

    def _list_former_places(self) -> tuple[Key, ...]:
        return () if self._before is None else self._before.running


def _reads_from(one: Instance, restarted: ServiceName, config: Cluster) -> bool:
    """Return True if the instance needs this standby of a replicated database to have caught up, which its stop ends."""
    services = {service.name: service for service in config.rm.services}
    database, reader = services.get(get_configured_name(restarted)), services.get(one.service)
    if database is None or reader is None or database.clone is None or database.clone.replication is None:
        return False
    node = get_copy_node(restarted)  # None if the whole clone was restarted
    is_beside = node is None or any((n.name, n.nodeid) == (node, one.nodeid) for n in config.nodes)
    return is_beside and any(
        isinstance(rule, Constraint)
        and (rule.relation, rule.service, rule.role) == (Relation.COLOCATE, database.name, Role.SECONDARY)
        for rule in reader.rules
    )


class NeedlessFencing(InstanceRule):
    """S8: a node is fenced only after a fault of a node or link, or as a service's policy says, which it may do once."""

    name = "S8"

    def __init__(self, instances: Instances) -> None:
        super().__init__(instances)
        self._config: Cluster | None = None
        self._is_disturbed = False
        self._failed: set[Key] = set()  # since their node booted
        self._plan: steps.PlanShown | None = None
        self._expelled: dict[ServiceName, NodeId] = {}  # the node that each service has had fenced
        self._is_fenced: set[ServiceName] = set()

    def check_step(self, step: Step) -> Iterator[str]:
        """Check each fencing, and each decision to fence a member."""
        self._is_disturbed |= bool(list_disturbed_nodes(step))
        if (key := find_failure(step)) is not None:
            self._failed.add((get_configured_name(key[0]), key[1]))
            self._plan = None
        match step:
            case steps.BecameIdle():
                self._is_disturbed, self._plan = False, None
            case steps.PlanShown():
                self._plan = step
            case steps.PowerOff():
                self._failed = {key for key in self._failed if key[1] != step.nodeid}
                self._is_fenced.update(
                    name for name, nodeid in self._expelled.items() if nodeid == step.nodeid
                )
            case steps.OperatorRequestSent(operation="cleanup"):
                self._allow_fencing(get_configured_name(ServiceName(step.service)))
            case steps.PolicyActivated():
                for name in _list_changed(self._config, step.config) if self._config else ():
                    self._allow_fencing(name)
                self._config = step.config
            case steps.FenceBegan() if not self._is_disturbed:
                yield f"node {step.victim} is fenced without a cause"
            case steps.NodeExpelled():
                yield from self._check_expulsion(get_configured_name(step.service), step.nodeid)
            case _:
                pass

    def _check_expulsion(self, name: ServiceName, nodeid: NodeId) -> Iterator[str]:
        if (name, nodeid) not in self._failed:
            yield f"node {nodeid} is fenced for {name}, which has not failed there"
        elif self._config and not any(s.name == name and _may_fence(s) for s in self._config.rm.services):
            yield f"node {nodeid} is fenced for {name}, which has no such policy"
        if self._plan is not None and nodeid not in self._plan.fenced:
            yield f"node {nodeid} is fenced for {name}, which the plan did not say"
        if name in self._is_fenced:
            yield f"node {nodeid} is fenced for {name}, which has already had node {self._expelled[name]} fenced"
        self._expelled[name] = nodeid

    def _allow_fencing(self, name: ServiceName) -> None:
        self._expelled.pop(name, None)
        self._is_fenced.discard(name)


def _list_changed(old: Cluster, new: Cluster) -> set[ServiceName]:
    """Return the services that an update adds, removes or changes, or whose nodes or failover domain it changes."""
    changed = set(old.rm.services) ^ set(new.rm.services)
    domains = {domain.name for domain in set(old.rm.domains) ^ set(new.rm.domains)}
    has_other_nodes = [(n.name, n.attributes, n.capacity) for n in old.nodes] != [
        (n.name, n.attributes, n.capacity) for n in new.nodes
    ]
    changed.update(
        s
        for s in new.rm.services
        if s.domain in domains or (has_other_nodes and (s.clone or s.demand or _reads_attributes(s)))
    )
    return {service.name for service in changed}


def _list_redefined(old: Cluster, new: Cluster) -> set[ServiceName]:
    """Return the services that an update adds, or whose resources it changes."""
    before = {service.name: service.element.children for service in old.rm.services}
    return {
        service.name for service in new.rm.services if before.get(service.name) != service.element.children
    }


def _reads_attributes(service: Service) -> bool:
    is_promotable = service.clone is not None and service.clone.primaries > 0
    return is_promotable or any(isinstance(rule, AttributeRule) for rule in service.rules)


def _may_fence(service: Service) -> bool:
    is_promotable = service.clone is not None and service.clone.primaries > 0
    return is_promotable or service.on_fail is OnFail.FENCE or service.element.get("hardrecovery") == "1"
