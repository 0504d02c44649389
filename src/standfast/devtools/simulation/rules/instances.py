"""Replays a history into what really runs where, for the rules about clones, constraints and order.

Nothing here uses the scheduler's code. Its decisions serve only to date what the cluster could have known.

Pure.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from math import inf
from typing import override

from msgspec import Struct

from standfast.cluster.state import PROTOCOL_VERSION
from standfast.conf.instances import get_configured_name, is_primary, make_primary_name
from standfast.conf.model import Cluster, Service
from standfast.conf.policy_model import AttributeRule, Comparison, Constraint, Relation, Role
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import ActualState, Step
from standfast.devtools.simulation.rules.node_faults import NodeFaults
from standfast.devtools.simulation.rules.verdict import Verdict, make_broken_verdict, make_held_verdict
from standfast.ids import NodeId, ServiceName
from standfast.resources.agent_call import AgentOperation

LAG_MS = 300  # until a report has reached every node
DETECTION_MS = 2_000  # until all nodes know the outcome of a partition or a suspension
HANGING_STOP_MS = 3_000  # a stop that lasts this long may count as hung, on the fastest simulated clock

Key = tuple[ServiceName, NodeId]


class Instance(Struct, kw_only=True, eq=False):
    """One life of a service, copy or primary role on a node, from the decision to start it."""

    name: ServiceName  # all primaries of a clone have the name of the first
    service: ServiceName
    nodeid: NodeId
    decision: steps.StartDecided
    configs: list[Cluster]  # all that were in use during this life
    truth: ActualState | None = None
    started_ms: float = inf
    failed_ms: float = inf
    stop_began_ms: float = inf
    gone_ms: float = inf
    believed_until_ms: float = inf  # until then, other nodes may take it for running
    stop_goal: str = ""  # of the coordinator's decision to stop it
    was_found_stopped: bool = False  # it crashed while it was not managed, which counts as a stop
    is_stuck: bool = False  # a stop has failed
    is_leftover: bool = False  # a new daemon cannot adopt it

    @override
    def __str__(self) -> str:
        return f"{self.name} on node {self.nodeid}"

    @property
    def is_primary(self) -> bool:
        """Whether it is a primary role."""
        return is_primary(self.name)

    @property
    def is_serving(self) -> bool:
        """Whether its start has ended and its stop has not begun. It may have crashed."""
        return self.truth is not None and self.started_ms < self.stop_began_ms == inf

    def list_definitions(self) -> list[Service]:
        """Return its service in each of its configurations that has it."""
        return [s for config in self.configs for s in config.rm.services if s.name == self.service]

    def list_requirements(self, *, with_soft: bool = False) -> list[Constraint | AttributeRule]:
        """Return the requirements that it has had throughout its life."""
        first, *others = (
            list_requirements(service, for_primary=self.is_primary, with_soft=with_soft)
            for service in self.list_definitions()
        )
        return [rule for rule in first if all(rule in other for other in others)]

    def list_constraints(self, relation: Relation, *, with_soft: bool = False) -> list[Constraint]:
        """Return those of its requirements that have this relation."""
        rules = self.list_requirements(with_soft=with_soft)
        return [rule for rule in rules if isinstance(rule, Constraint) and rule.relation is relation]

    def is_target_of(self, rule: Constraint) -> bool:
        """Return True if the rule refers to it. Any copy may be a secondary."""
        return self.service == rule.service and self.is_primary == (rule.role is Role.PRIMARY)


def list_requirements(
    service: Service, *, for_primary: bool, with_soft: bool
) -> list[Constraint | AttributeRule]:
    """Return the required rules of a service or its primaries, including `depend`."""
    rules = [rule for rule in service.rules if rule.required and rule.for_primary == for_primary]
    if service.depend and not for_primary and (with_soft or service.depend_hard):
        rules.append(Constraint(relation=Relation.AFTER, service=service.depend))
    return rules


def passes_test(rule: AttributeRule, attributes: Mapping[str, str]) -> bool:
    """Return True if a node's attributes meet a requirement."""
    value = attributes.get(rule.attribute)
    match rule.comparison:
        case Comparison.EQUALS | Comparison.NOT_EQUALS:
            return (value == rule.value) == (rule.comparison is Comparison.EQUALS)
        case Comparison.MIN:
            return value is not None and float(value) >= float(rule.value)
        case Comparison.MAX:
            return value is not None and float(value) <= float(rule.value)
        case _:
            return (value is None) == (rule.comparison is Comparison.UNDEFINED)


def make_score_name(service: Service) -> str:
    """Return the attribute with a simulated clone's promotion score. Its first resource is the promotable one."""
    return f"master-{service.element.children[0].get('name')}"


def read_score(service: Service, attributes: Mapping[str, str], default: str) -> float:
    """Return a node's promotion score."""
    return float(attributes.get(make_score_name(service), default))


def make_key(name: ServiceName, nodeid: NodeId) -> Key:
    """Return what identifies an instance on a node."""
    return make_primary_name(get_configured_name(name)) if is_primary(name) else name, nodeid


class Instances:
    """The instances and the condition of the nodes at one point of a history."""

    def __init__(self) -> None:
        self.now_ms = 0
        self.faults = NodeFaults()  # unlike the rest, it includes the step that is being checked
        self.present: dict[Key, Instance] = {}
        self.assigned: dict[Key, Instance] = {}  # the latest decision to start each
        self.lives: defaultdict[ServiceName, list[Instance]] = defaultdict(list)  # by configured service
        self.unfenced: list[Instance] = []  # their node has lost power, and the cluster cannot know that yet
        self.cut_off: set[NodeId] = set()  # fenced from the storage; what is left on them does not count
        self.fenced_for: set[ServiceName] = set()  # services that have had a node fenced
        self.frozen: set[ServiceName] = (
            set()
        )  # that were frozen in the idle cluster, or asked to freeze since
        self.oldest_protocol = PROTOCOL_VERSION  # of all daemons that have run
        self._names: set[ServiceName] = set()  # of the configured services
        self.trouble_began_ms: dict[NodeId, int] = {}
        self._troubles: defaultdict[NodeId, dict[str, float]] = defaultdict(dict)  # when each kind ended

    def was_troubled(self, nodeid: NodeId, since_ms: float = inf) -> bool:
        """Return True if the node is, or has since then been, suspended, partitioned or not a quorate member."""
        return any(end >= min(since_ms, self.now_ms - LAG_MS) for end in self._troubles[nodeid].values())

    def list_peers(self, instance: Instance) -> list[Instance]:
        """Return the other copies of a copy's clone, or the other primaries of a primary's."""
        return [
            other
            for other in self.present.values()
            if other is not instance
            and not {other.nodeid, instance.nodeid} & self.cut_off
            and (other.service, other.is_primary) == (instance.service, instance.is_primary)
        ]

    def may_ignore(self, instance: Instance, other: Instance) -> bool:
        """Return True if `one` is a replicated primary with requires="quorum" that need not wait for `other`.

        When it was chosen, the other's node was lost, or a stop of the database was hanging or had failed there.
        """
        definitions = instance.list_definitions()
        if not instance.is_primary or not all(
            s.clone and s.clone.replication and not s.requires_fencing for s in definitions
        ):
            return False
        return other.nodeid in instance.decision.victims or any(
            life.nodeid == other.nodeid
            and life.gone_ms >= instance.decision.at_ms - LAG_MS
            and (life.is_stuck or life.stop_began_ms + HANGING_STOP_MS <= min(self.now_ms, life.gone_ms))
            for life in self.lives[instance.service]
        )

    def list_believed(self, rule: Constraint, since_ms: float) -> list[Instance]:
        """Return the rule's targets that a node may have taken for running or assigned since then."""
        lives = self.lives[rule.service]
        return [
            instance
            for instance in lives
            if instance.believed_until_ms >= since_ms - LAG_MS and instance.is_target_of(rule)
        ]

    def find_subject(self, call: steps.AgentCalled) -> Instance | None:
        """Return the instance that an agent call acts on."""
        is_role = call.operation in (AgentOperation.PROMOTE, AgentOperation.DEMOTE)
        key = make_primary_name(get_configured_name(call.service)) if is_role else call.service, call.nodeid
        begins = call.starts or call.operation is AgentOperation.PROMOTE
        return self.present.get(key) or (self.assigned.get(key) if begins else None)

    def process_step(self, step: Step) -> None:
        """Advance past a step."""
        match step:
            case steps.AgentCalled(operation=AgentOperation.STOP | AgentOperation.DEMOTE):
                if (instance := self.find_subject(step)) and instance.stop_began_ms == inf:
                    instance.stop_began_ms = step.at_ms
                    if not self.was_troubled(instance.nodeid) and instance.stop_goal:
                        instance.believed_until_ms = min(instance.believed_until_ms, step.at_ms)
            case steps.ServiceStateChanged() | steps.RoleChanged():
                self._change_state(step)
            case steps.ServiceActionEnded(ok=False) if instance := self.present.get(
                make_key(step.service, step.nodeid)
            ):
                instance.failed_ms = min(instance.failed_ms, step.at_ms)
                instance.is_stuck |= not step.start
            case steps.ServiceActionEnded(ok=False, start=True) if instance := self.assigned.get(
                make_key(step.service, step.nodeid)
            ):
                instance.failed_ms = min(
                    instance.failed_ms, step.at_ms
                )  # its first resource has refused to start
            case steps.StartDecided():
                self._assign(step)
            case steps.ManagementSwitched(is_suspended=False):
                for instance in self.present.values():
                    if instance.nodeid == step.nodeid and (step.scope is None or instance.name in step.scope):
                        instance.was_found_stopped |= instance.truth is ActualState.DEAD
            case steps.NodeExpelled():
                self.fenced_for.add(get_configured_name(step.service))
            case steps.StartedByHand():
                self._assign(steps.StartDecided(step.at_ms, step.nodeid, step.service, step.config))
            case steps.StoppedByHand() if instance := self.present.get((step.service, step.nodeid)):
                instance.stop_began_ms = step.at_ms
                instance.is_leftover = True
            case steps.StopDecided():
                key = make_key(step.service, step.nodeid)
                if instance := self.present.get(key) or self.assigned.get(key):
                    instance.stop_goal = step.goal
            case steps.PolicyActivated():
                self._activate_policy(step)
            case steps.OperatorRequestSent(operation="freeze"):
                self.frozen.add(get_configured_name(ServiceName(step.service)))
            case steps.BecameIdle():
                self.frozen.intersection_update(step.frozen)
            case _:
                self._process_node_step(step)

    def _activate_policy(self, step: steps.PolicyActivated) -> None:
        names = {service.name for service in step.config.rm.services}
        if self.frozen & (self._names - names):  # a freeze follows a rename
            self.frozen |= names - self._names
        self._names = names
        for instance in (*self.present.values(), *self.assigned.values()):
            if step.config not in instance.configs:
                instance.configs.append(step.config)

    def _process_node_step(self, step: Step) -> None:
        if isinstance(step, steps.DaemonUp):
            self.oldest_protocol = min(self.oldest_protocol, step.protocol)
        match step:
            case steps.MembershipChanged():
                self._set_trouble(step.nodeid, "absent", step.at_ms if step.is_active else inf)
            case steps.DaemonDown() | steps.DaemonUp() | steps.RunningServiceListLost():
                self._set_trouble(step.nodeid, "absent", inf)
                self.unfenced = [instance for instance in self.unfenced if instance.nodeid != step.nodeid]
                is_known = not isinstance(step, steps.RunningServiceListLost)
                local = [instance for instance in self.present.values() if instance.nodeid == step.nodeid]
                unclean = {
                    instance.service
                    for instance in local
                    if not (is_known and instance.is_serving and instance.failed_ms == inf)
                }
                for instance in local:
                    instance.is_leftover |= instance.service in unclean
            case steps.MachineSuspended():
                self._set_trouble(step.nodeid, "suspended", inf)
            case steps.MachineResumed():
                self._set_trouble(step.nodeid, "suspended", step.at_ms + DETECTION_MS)
            case steps.LinksChanged():
                for nodeid, _ in self.faults.setup.disks:
                    self._set_trouble(nodeid, "partitioned", inf if step.cuts else step.at_ms + DETECTION_MS)
            case steps.PowerOff():
                self._troubles[step.nodeid].pop("suspended", None)
                for key in [key for key in self.present if key[1] == step.nodeid]:
                    self.present[key].truth, self.present[key].gone_ms = None, step.at_ms
                    lost = self.present.pop(key)
                    if step.nodeid not in self.cut_off:
                        self.unfenced.append(lost)
                self.cut_off.discard(step.nodeid)
            case steps.StorageAccessLost():
                self.cut_off.add(step.nodeid)
            case steps.StorageAccessRestored():
                self.cut_off.discard(step.nodeid)
            case steps.FenceEnded(ok=True) | steps.FencingOverridden():
                self.unfenced = [instance for instance in self.unfenced if instance.nodeid != step.victim]
            case _:
                pass

    def _set_trouble(self, nodeid: NodeId, kind: str, end_ms: float) -> None:
        if not self.was_troubled(nodeid):
            self.trouble_began_ms[nodeid] = self.now_ms
        self._troubles[nodeid][kind] = end_ms

    def _assign(self, step: steps.StartDecided) -> None:
        key, service = make_key(step.service, step.nodeid), get_configured_name(step.service)
        for instance in self.lives[service]:
            if instance.decision.service == step.service and instance.truth is None:
                instance.believed_until_ms = min(instance.believed_until_ms, step.at_ms)
        self.assigned[key] = Instance(
            name=key[0], service=service, nodeid=step.nodeid, decision=step, configs=[step.config]
        )
        self.lives[service].append(self.assigned[key])

    def _change_state(self, step: steps.ServiceStateChanged | steps.RoleChanged) -> None:
        key = step.service, step.nodeid
        if (instance := self.present.pop(key, None) or self.assigned.get(key)) is None:
            return
        instance.truth, instance.gone_ms = step.truth, step.at_ms if step.truth is None else inf
        if step.truth is not None:
            self.present[key] = instance
        if step.truth is ActualState.WHOLE:
            instance.started_ms = step.at_ms
            instance.stop_began_ms = instance.believed_until_ms = instance.failed_ms = inf
        elif step.truth is ActualState.DEAD:
            instance.failed_ms = min(instance.failed_ms, step.at_ms)


class InstanceRule:
    """A rule that yields its violations. Each hook sees the instances as they were before the step."""

    name: str

    def __init__(self, instances: Instances) -> None:
        self.instances = instances

    def check_start(self, _one: Instance, /) -> Iterator[str]:
        """Check the first agent call of a start or promotion."""
        yield from ()

    def check_stop(self, _one: Instance, /) -> Iterator[str]:
        """Check the first agent call that stops or demotes a started instance."""
        yield from ()

    def check_step(self, _step: Step, /) -> Iterator[str]:
        """Check any step."""
        yield from ()


def evaluate_instance_rules(
    history: Sequence[Step], kinds: Sequence[Callable[[Instances], InstanceRule]]
) -> list[Verdict]:
    """Evaluate these rules in one pass over a history."""
    instances = Instances()
    rules, broken = [kind(instances) for kind in kinds], dict[str, Verdict]()
    for step in history if any(isinstance(step, steps.PolicyActivated) for step in history) else ():
        instances.now_ms = step.at_ms
        instances.faults.process_step(step)
        checks = [(rule, rule.check_step(step)) for rule in rules]
        if isinstance(step, steps.AgentCalled):
            instance = instances.find_subject(step)
            if step.starts or step.operation is AgentOperation.PROMOTE:
                if instance is None:
                    return [
                        make_broken_verdict(
                            "G1", step.at_ms, f"no {step.operation} of {step.service} was decided"
                        )
                    ]
                if instance.truth is None:
                    checks += ((rule, rule.check_start(instance)) for rule in rules)
            elif (
                instance
                and instance.is_serving
                and step.operation in (AgentOperation.STOP, AgentOperation.DEMOTE)
            ):
                checks += ((rule, rule.check_stop(instance)) for rule in rules)
        for rule, texts in checks:
            for text in texts:
                broken.setdefault(rule.name, make_broken_verdict(rule.name, step.at_ms, text))
        instances.process_step(step)
    return [
        broken.get(name) or make_held_verdict(name) for name in dict.fromkeys(rule.name for rule in rules)
    ]
