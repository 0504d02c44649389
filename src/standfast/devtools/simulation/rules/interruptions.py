"""S8: healthy instances are interrupted, and healthy nodes fenced, only for a cause, as planned, and not repeatedly.

A cause counts until the cluster is idle again. Nothing here uses the scheduler's code.

Pure.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator
from math import inf
from typing import override

from msgspec.structs import replace

from standfast.conf.fencing.self_fencing import is_fenced_by_watchdog
from standfast.conf.instances import (
    get_configured_name,
    get_copy_node,
    is_copy,
    is_primary,
    make_primary_name,
)
from standfast.conf.model import Cluster, Recovery, Service
from standfast.conf.policy_model import AttributeRule, Constraint, OnFail, Relation, Role
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import ActualState, Step
from standfast.devtools.simulation.rules.instances import Instance, InstanceRule, Instances, Key, make_key
from standfast.devtools.simulation.rules.node_faults import RECOVERY_MS
from standfast.devtools.simulation.rules.relations import (
    find_affected,
    find_dependents,
    find_leaders,
    find_related,
)
from standfast.ids import NodeId, ServiceName

AGAIN_MS = 30_000  # an interruption this long after another one is not part of the same reaction
REACTIONS_MAX = 3  # interruptions of an instance on one node within one reaction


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
        self._leaving: set[NodeId] = set()  # asked to leave since then
        self._services: set[ServiceName] = (
            set()
        )  # that failed, were changed or were named in a request since then
        self._failed: set[Key] = set()  # and have not started since; a retry may still succeed
        self._repaired: set[ServiceName] = set()  # of these, what has not been retried since a fault ended
        self._waiting: set[ServiceName] = set()  # whose recovery or change was unfinished in the idle cluster
        self._spared: set[Key] = set()  # what runs on according to a plan, while nothing else has happened
        self._redefined: set[ServiceName] = set()  # by the planned update, and not started since
        self._restarted_primaries: set[Key] = set()  # since the last plan
        self._promoted_by_hand: set[Key] = set()  # and nothing has failed since
        self._known: set[tuple[Key, bool]] = set()  # failed starts and stops since the last event
        self._interrupted: defaultdict[Key, list[int]] = defaultdict(list)  # since the last event

    @override
    def check_stop(self, instance: Instance) -> Iterator[str]:
        """Look for the cause, the plan, and earlier interruptions."""
        if not _is_healthy(instance, self.instances):
            return
        key, now_ms = (instance.name, instance.nodeid), self.instances.now_ms
        if self._is_quorum_ending(instance.nodeid):
            self._add_nodes((instance.nodeid,))
        if instance.nodeid not in self._nodes and instance.service not in find_affected(
            self._services, self._configs
        ):
            yield f"{instance} is interrupted without a cause"
        if key in self._spared and instance.service not in find_related(self._waiting, self._configs):
            yield f"{instance} is interrupted, which the plan did not say"
        if key in self._promoted_by_hand and not instance.stop_goal and instance.nodeid not in self._nodes:
            yield f"{instance} is demoted as if it had failed, although an operator has switched over to it"
        if self._has_lost_starting_leader(instance) or self._yields_to_promotion(instance):
            return
        times = self._interrupted[key]
        times.append(now_ms)
        first_ms = min(other[0] for (name, _), other in self._interrupted.items() if name == instance.name)
        if now_ms - first_ms >= AGAIN_MS or len(times) > REACTIONS_MAX:
            yield f"{instance} is interrupted again, although nothing new has happened since {first_ms} ms"

    @override
    def check_step(self, step: Step) -> Iterator[str]:
        """Collect the causes."""
        if isinstance(step, steps.ConditionsChanged):
            self._repaired = {name for name, _ in self._failed}
        if (key := find_failure(step)) is not None:
            self._add_failure(key, step)
        elif nodes := self.instances.faults.disturbed:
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
                self._leaving.clear()
            case steps.StartedByHand() if is_primary(step.service):
                self._promoted_by_hand.add((step.service, step.nodeid))
            case steps.DemotedCopyRecovers():
                self._release_followers_of_restart(step.nodeid)
            case steps.StopDecided(goal="restart") if is_primary(step.service):
                self._restarted_primaries.add((step.service, step.nodeid))
            case steps.PlanShown():
                self._redefined, self._restarted_primaries = set(), set()
                self._spared = self.instances.present.keys() - {make_key(*key) for key in step.interrupted}
            case steps.PolicyActivated() if self._configs[-1:] != [step.config]:
                changed = _list_changed(self._configs[-1], step.config) if self._configs else set()
                if self._configs:
                    self._services |= _list_changed(
                        *map(_omit_failure_policies, (self._configs[-1], step.config))
                    )
                self._redefined = _list_redefined(self._configs[-1], step.config) if self._configs else set()
                removed = changed - {service.name for service in step.config.rm.services}
                # A renamed service keeps its pending retry.
                self._failed |= {
                    (new, n) for old, n in self._failed if old in removed for new in changed - removed
                }
                self._configs.append(step.config)
                self._promoted_by_hand.clear()
                self._forget_interruptions()
            case steps.OperatorRequestSent(operation="freeze" | "node maintenance on"):
                self._add_event()
            case steps.OperatorRequestSent(operation="drain" | "undrain" | "node maintenance off"):
                self._add_nodes((NodeId(int(step.service.removeprefix("node"))),))
                self._services.update(s.name for s in self._list_services() if step.operation != "drain")
            case steps.OperatorRequestSent() if step.service:
                self._add_event(get_configured_name(ServiceName(step.service)))
            case steps.OperatorRequestSent(operation="leave" | "remove"):
                self._add_nodes((step.nodeid,))
                self._leaving.add(step.nodeid)
            case steps.OperatorRequestSent(operation="full stop" | "cancel stop"):
                self._add_event(*(service.name for service in self._list_services()))
            case steps.AttributeChanged() if step.service:
                self._add_event(ServiceName(step.service))
            case steps.AttributeChanged():
                self._add_event(*(s.name for s in self._list_services() if _reads_attribute(s, step.name)))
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

    def _is_quorum_ending(self, nodeid: NodeId) -> bool:
        """Return True if departures are about to take the majority from an undisturbed node with watchdog fencing."""
        if (
            not self._leaving
            or nodeid in self._nodes
            or self.instances.faults.has_majority_without(self._leaving)
        ):
            return False
        return any(is_fenced_by_watchdog(config, nodeid) for config in self._configs)

    def _apply_repair(self, name: ServiceName) -> None:
        """Count the first retry after the end of a fault as a new event for the related services.

        The cluster learns of a repair only from that retry, which may come a whole retry interval later.
        """
        if name in self._repaired:
            self._repaired.remove(name)
            related = find_related({get_configured_name(name)}, self._configs)
            for key in [key for key in self._interrupted if get_configured_name(key[0]) in related]:
                del self._interrupted[key]

    def _has_lost_starting_leader(self, instance: Instance) -> bool:
        """Return True if a follower has started beside a leader whose own start never ended."""
        for rule in instance.list_constraints(Relation.COLOCATE):
            lives = [
                o
                for o in self.instances.lives[rule.service]
                if o.nodeid == instance.nodeid and o.is_target_of(rule)
            ]
            if lives and lives[-1].started_ms == inf and lives[-1].decision.at_ms <= instance.decision.at_ms:
                return True
        return False

    def _yields_to_promotion(self, instance: Instance) -> bool:
        """Return True if a service needs the secondary that is being promoted. Getting a primary comes first."""
        keys = [
            make_key(make_primary_name(rule.service), instance.nodeid)
            for rule in instance.list_constraints(Relation.COLOCATE)
            if rule.role is Role.SECONDARY
        ]
        return any(key in self.instances.assigned or key in self.instances.present for key in keys)

    def _list_services(self) -> Iterator[Service]:
        return (service for config in self._configs for service in config.rm.services)

    def _release_followers_of_restart(self, nodeid: NodeId) -> None:
        """Stop expecting a restarted primary on its node: the election does not wait for a replay of unknown length."""
        restarted = {get_configured_name(name) for name, host in self._restarted_primaries if host == nodeid}
        followers = set(find_affected(restarted, self._configs)) - restarted
        self._spared = {key for key in self._spared if get_configured_name(key[0]) not in followers}

    def _add_failure(self, key: Key, step: Step) -> None:
        self._failed.add(key)
        self._repaired.discard(key[0])
        self._promoted_by_hand.clear()
        self._services.add(get_configured_name(key[0]))
        # A plan assumes that all agents succeed, but a definition that cannot start must still spare its leaders.
        is_mistake = key[0] in self._redefined and isinstance(step, steps.ServiceActionEnded)
        leaders = find_leaders(key[0], self._configs[-1]) if is_mistake else ()
        self._spared = {spared for spared in self._spared if get_configured_name(spared[0]) in leaders}
        if not isinstance(step, steps.ServiceActionEnded):
            self._forget_interruptions()
        elif (key, step.start) not in self._known:
            self._known.add((key, step.start))
            self._interrupted.clear()

    def _add_nodes(self, nodes: Collection[NodeId]) -> None:
        """Count what is on the nodes, and whatever may prefer or need one of them."""
        self._nodes.update(nodes)
        self._add_event(
            *(
                instance.service
                for instance in self.instances.assigned.values()
                if instance.nodeid in nodes and instance.believed_until_ms == inf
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

    @override
    def check_stop(self, instance: Instance) -> Iterator[str]:
        """Collect the healthy instances that are interrupted."""
        if (
            self._before is not None
            and instance.started_ms < self._before.at_ms
            and instance.failed_ms == inf
        ):
            self._interrupted.append(instance)
        yield from ()

    @override
    def check_step(self, step: Step) -> Iterator[str]:
        """Follow the period between two idle states, and judge it if it had one cause and changed no placement."""
        match step:
            case steps.BecameIdle():
                if self._before and self._before.facts == step.facts and self._restarted and self._config:
                    service = get_configured_name(self._restarted)
                    dependents = find_dependents(service, self._config)
                    for instance in self._interrupted:
                        if instance.service not in dependents and not _reads_from(
                            instance, self._restarted, self._config
                        ):
                            yield f"{instance} was interrupted, although {service} only restarted in place"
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
            case _ if find_failure(step) or self.instances.faults.disturbed:
                self._before = None
            case _:
                pass
        yield from ()

    def _list_former_places(self) -> tuple[Key, ...]:
        return () if self._before is None else self._before.running


def _reads_from(instance: Instance, restarted: ServiceName, config: Cluster) -> bool:
    """Return True if the instance needs this standby of a replicated database to have caught up, which its stop ends."""
    services = {service.name: service for service in config.rm.services}
    database, reader = services.get(get_configured_name(restarted)), services.get(instance.service)
    if database is None or reader is None or database.clone is None or database.clone.replication is None:
        return False
    node = get_copy_node(restarted)  # None if the whole clone was restarted
    is_beside = node is None or any((n.name, n.nodeid) == (node, instance.nodeid) for n in config.nodes)
    return is_beside and any(
        isinstance(rule, Constraint)
        and (rule.relation, rule.service, rule.role) == (Relation.COLOCATE, database.name, Role.SECONDARY)
        for rule in reader.rules
    )


class NeedlessCopyInterruption(InstanceRule):
    """S8: a copy without constraints, of a clone that runs on all nodes, is interrupted only for a cause of its own.

    A fault of another copy or node is no such cause, nor is a change that was reverted before it reached this copy.
    """

    name = "S8"

    def __init__(self, instances: Instances) -> None:
        super().__init__(instances)
        self._config: Cluster | None = None
        self._subjects: set[str] = set()  # nodes and services with a cause since the cluster was idle
        self._changed: set[Instance] = set()  # whose turn came while their definition was outdated

    @override
    def check_stop(self, instance: Instance) -> Iterator[str]:
        """Look for a cause on the copy's node, a request, or a changed definition."""
        if (
            is_copy(instance.name)
            and _is_healthy(instance, self.instances)
            and self._subjects.isdisjoint((f"node{instance.nodeid}", instance.service, "cluster"))
            and all(_runs_everywhere(instance.service, config) for config in instance.configs)
            and instance not in self._changed
            and not self._is_outdated(instance)
        ):
            yield f"{instance} is interrupted, although it is up to date and nothing has happened to it"

    @override
    def check_step(self, step: Step) -> Iterator[str]:
        """Collect the causes."""
        self._subjects.update(f"node{nodeid}" for nodeid in self.instances.faults.disturbed)
        match step:
            case steps.BecameIdle():
                self._subjects.clear()
            case steps.PolicyActivated():
                self._config = step.config
            case steps.StopDecided() | steps.ServiceReconfigBegan():
                instance = self.instances.present.get((step.service, step.nodeid))
                if instance is not None and self._is_outdated(instance):
                    self._changed.add(instance)
            case steps.OperatorRequestSent() | steps.AttributeChanged() if step.service:
                self._subjects.add(get_configured_name(ServiceName(step.service)))
            case steps.OperatorRequestSent(operation="leave" | "remove"):
                self._subjects.add(f"node{step.nodeid}")
            case steps.OperatorRequestSent(operation="full stop") | steps.ManagementSwitched():
                self._subjects.add("cluster")
            case _ if key := find_failure(step):
                self._subjects.add(f"node{key[1]}")
            case _:
                pass
        yield from ()

    def _is_outdated(self, instance: Instance) -> bool:
        configs = instance.decision.config, self._config or instance.decision.config
        return instance.service in _list_changed(*map(_omit_failure_policies, configs))


def _runs_everywhere(name: ServiceName, config: Cluster) -> bool:
    """Return True if the service is a clone with a copy for each node, which no rule or other service can displace."""
    others = (service.name for service in config.rm.services if service.name != name)
    return name not in find_affected(others, (config,)) and any(
        s.name == name and s.clone and s.clone.copies >= len(config.nodes) and not (s.rules or s.demand)
        for s in config.rm.services
    )


def _is_healthy(instance: Instance, instances: Instances) -> bool:
    role = instances.present.get((make_primary_name(instance.service), instance.nodeid), instance)
    return (
        instance.truth is ActualState.WHOLE
        and not instance.is_leftover
        and instance.failed_ms == role.failed_ms == inf
    )


class EarlyFailback(InstanceRule):
    """S8: a service does not fail back to a node that booted less than its `failback_delay` ago."""

    name = "S8"

    def __init__(self, instances: Instances) -> None:
        super().__init__(instances)
        self._booted_ms: dict[NodeId, int] = {}
        self._stopped_ms: dict[
            ServiceName, int
        ] = {}  # for a failback, whose target cannot have been lost since
        self._are_clocks_exact = True

    @override
    def check_step(self, step: Step) -> Iterator[str]:
        """Compare the time of each failback with the boot of its target."""
        match step:
            case steps.DaemonDown() | steps.MachineSuspended() | steps.LinksChanged():
                self._stopped_ms.clear()
            case steps.ClockChanged():
                self._are_clocks_exact = False
            case steps.PowerOn():
                self._booted_ms[step.nodeid] = step.at_ms
            case steps.StopDecided(goal="failback") if self._are_clocks_exact and not self._lacks_follower(
                step
            ):
                self._stopped_ms[step.service] = step.at_ms
            case steps.StartDecided() if step.service in self._stopped_ms:
                up_ms = self._stopped_ms.pop(step.service) - self._booted_ms[step.nodeid]
                if any(
                    s.name == step.service and 0 <= up_ms < 1_000 * s.failback_delay_s
                    for s in step.config.rm.services
                ):
                    yield f"{step.service} fails back to node {step.nodeid} only {up_ms} ms after its boot"
            case _:
                pass

    def _lacks_follower(self, step: steps.StopDecided) -> bool:
        """Return True if a follower of the service is down. A move that lets it start is not delayed."""
        present = self.instances.present
        if (leader := present.get((step.service, step.nodeid))) is None:
            return False
        config = leader.configs[-1]
        healthy = {
            instance.service
            for instance in present.values()
            if instance.is_serving and instance.failed_ms == inf
        }
        return any(
            leader.service in find_leaders(s.name, config)
            for s in config.rm.services
            if s.name not in healthy
        )


class NeedlessFencing(InstanceRule):
    """S8: a node is fenced only after a fault of its own or its links, or once as a service's policy says."""

    name = "S8"

    def __init__(self, instances: Instances) -> None:
        super().__init__(instances)
        self._config: Cluster | None = None
        self._failed: set[Key] = set()  # since their node booted
        self._plan: steps.PlanShown | None = None
        self._expelled: dict[ServiceName, NodeId] = {}  # the node that each service has had fenced
        self._is_fenced: set[ServiceName] = set()
        self._faulty_at_pause: dict[
            NodeId, set[NodeId]
        ] = {}  # by paused node: the peers that it still takes for lost
        self._resumed_ms: dict[NodeId, int] = {}

    @override
    def check_step(self, step: Step) -> Iterator[str]:
        """Check each fencing, and each decision to fence a member."""
        if (key := find_failure(step)) is not None:
            self._failed.add((get_configured_name(key[0]), key[1]))
            self._plan = None
        match step:
            case steps.BecameIdle():
                self._plan = None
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
            case steps.MachineSuspended():
                nodes = (nodeid for nodeid, _ in self.instances.faults.setup.disks)
                self._faulty_at_pause[step.nodeid] = {
                    nodeid for nodeid in nodes if self.instances.faults.is_faulty(nodeid, step.at_ms)
                }
            case steps.MachineResumed():
                self._resumed_ms[step.nodeid] = step.at_ms
            case steps.FenceBegan() if not self._has_cause(step):
                yield f"node {step.victim} is fenced without a cause"
            case steps.NodeExpelled():
                yield from self._check_expulsion(get_configured_name(step.service), step.nodeid)
            case _:
                pass

    def _has_cause(self, step: steps.FenceBegan) -> bool:
        """Return True if the victim is faulty, or was when a pause of the fencing node began that has just ended."""
        has_just_resumed = step.at_ms < self._resumed_ms.get(step.nodeid, -inf) + RECOVERY_MS
        return self.instances.faults.is_faulty(step.victim, step.at_ms) or (
            has_just_resumed and step.victim in self._faulty_at_pause.get(step.nodeid, ())
        )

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
        if s.domain in domains
        or (
            has_other_nodes
            and (s.clone or s.demand or any(isinstance(rule, AttributeRule) for rule in s.rules))
        )
    )
    return {service.name for service in changed}


def _list_redefined(old: Cluster, new: Cluster) -> set[ServiceName]:
    """Return the services that an update adds, or whose resources it changes."""
    before = {service.name: service.element.children for service in old.rm.services}
    return {
        service.name for service in new.rm.services if before.get(service.name) != service.element.children
    }


def _omit_failure_policies(config: Cluster) -> Cluster:
    """Return the configuration without the settings that matter only to an instance that fails."""
    return replace(
        config, rm=replace(config.rm, services=tuple(map(_omit_failure_policy, config.rm.services)))
    )


def _omit_failure_policy(service: Service) -> Service:
    attributes = tuple(
        attribute for attribute in service.element.attributes if attribute[0] != "hardrecovery"
    )
    return replace(
        service,
        element=replace(service.element, attributes=attributes),
        on_fail=OnFail.RECOVER,
        recovery=Recovery.RESTART,
        max_restarts=0,
        restart_expire_time_s=0,
    )


def _reads_attribute(service: Service, name: str) -> bool:
    """Return True if the service's placement depends on this attribute; "" stands for a promotion score."""
    if not name:
        return service.clone is not None and service.clone.primaries > 0
    return any(isinstance(rule, AttributeRule) and rule.attribute == name for rule in service.rules)


def _may_fence(service: Service) -> bool:
    is_promotable = service.clone is not None and service.clone.primaries > 0
    return is_promotable or service.on_fail is OnFail.FENCE or service.element.get("hardrecovery") == "1"
