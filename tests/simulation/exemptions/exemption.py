"""The boundary of an exemption from the simulator's rules, and a builder for the histories on its two sides."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Self

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.state import PROTOCOL_VERSION
from standfast.conf.instances import is_copy, is_primary, make_copy_name, make_primary_name
from standfast.conf.model import Cluster, ClusterNode, ResourceElement, ResourceManager, Service
from standfast.conf.policy_model import Clone, Constraint, Relation, Replication, ReplicationPolicy
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import ActualState
from standfast.devtools.simulation.rules.rules import evaluate_rules
from standfast.devtools.simulation.rules.verdict import RuleOutcome, format_verdict
from standfast.resources.agent_call import AgentOperation
from standfast.wire.operations import Code

WEB, APP, DB = "service:web", "service:app", "service:db"
COPY1, COPY2, COPY3 = (make_copy_name(DB, f"node{nodeid}") for nodeid in (1, 2, 3))
PRIMARY = make_primary_name(DB)
REPLICATED = Replication(policy=ReplicationPolicy.DEGRADE)
SETTLED_MS = 60_000  # no fault of the cluster's start counts any longer


class Exemption(Struct, frozen=True):
    """A case that is built from one argument. Each of `rules` holds for those `inside`, and fails for those `outside`.

    `build` returns a History, or the violations of a rule that does not judge histories.
    """

    rules: list[str]
    inside: Sequence[Any]
    outside: Sequence[Any]
    build: Callable[[Any], History | list[str]]

    def list_broken_rules(self, argument: Any) -> list[str]:
        case = self.build(argument)
        violations = case.list_violations(self.rules) if isinstance(case, History) else case
        return [rule for rule in self.rules if any(line.startswith(f"{rule} ") for line in violations)]


def exemption(rules: str, *, inside: Sequence[Any], outside: Sequence[Any]):
    """Declare a function as the test of an exemption. docs/dev/simulation.md must list its name."""
    return partial(Exemption, rules.split(), inside, outside)


def define(name: str, *rules, resource_attributes=(), **settings) -> Service:
    """Return a service with one resource, which is named after it."""
    resource = ResourceElement(type="script", attributes=(("name", name), *resource_attributes))
    element = ResourceElement(type="service", children=(resource,))
    return Service(name=name, element=element, rules=rules, **settings)


def define_db(*, requires_fencing: bool = True, **clone) -> Service:
    """Return a clone with three copies and one primary, unless `clone` says otherwise."""
    settings = Clone(**{"copies": 3, "primaries": 1, **clone})
    return define(DB, clone=settings, requires_fencing=requires_fencing)


colocate = partial(Constraint, relation=Relation.COLOCATE)
separate = partial(Constraint, relation=Relation.SEPARATE)
after = partial(Constraint, relation=Relation.AFTER)


def event(kind, *arguments, **fields) -> Callable[[History], History]:
    """Return an action for `History.then` that adds one step."""
    return lambda history: history.add(kind, *arguments, **fields)


def request(operation: str, subject: str = "") -> Callable[[History], History]:
    """Return an action for `History.then` that sends a request."""
    return lambda history: history.ask(operation, subject)


def sequence(*actions) -> Callable[[History], History]:
    """Return an action for `History.then` that consists of others."""
    return lambda history: history.then(*actions)


NOTHING = sequence()
IDLE = event(steps.BecameIdle)


class History:
    """The steps of a run that begins with a healthy cluster in which no service runs. Its methods can be chained."""

    def __init__(
        self, *services: Service, nodes: int = 3, protocol: int = PROTOCOL_VERSION, absent=(), **settings
    ) -> None:
        """Node 3 runs the release of `protocol`. The `absent` nodes have never been on."""
        nodeids = range(1, nodes + 1)
        self.now_ms, self.steps = 0, []
        self.config = Cluster(
            name="test",
            config_version=1,
            nodes=tuple(ClusterNode(name=f"node{nodeid}", nodeid=nodeid) for nodeid in nodeids),
            rm=ResourceManager(services=services or (define(WEB), define(APP))),
            **settings,
        )
        self.add(steps.InitialSetup, two_node=nodes == 2, disks=tuple((nodeid, 1) for nodeid in nodeids))
        for nodeid in sorted(set(nodeids).difference(absent)):
            self.add(steps.PowerOn, nodeid).add(steps.QuorumReachability, nodeid, quorate=True)
            self.join(nodeid, protocol if nodeid == 3 else PROTOCOL_VERSION)
        self.update(*self.config.rm.services).wait(SETTLED_MS)

    def list_violations(self, rules: Sequence[str]) -> list[str]:
        verdicts = [verdict for verdict in evaluate_rules(self.steps) if verdict.rule in rules]
        assert {verdict.rule for verdict in verdicts} == set(rules), "the history was not judged"
        assert RuleOutcome.UNKNOWN not in {verdict.judgement for verdict in verdicts}, verdicts
        return [format_verdict(verdict) for verdict in verdicts if verdict.judgement is RuleOutcome.BROKEN]

    def add(self, kind, *arguments, **fields) -> Self:
        self.steps.append(kind(self.now_ms, *arguments, **fields))
        return self

    def then(self, *actions: Callable[[Self], Self]) -> Self:
        for action in actions:
            action(self)
        return self

    def wait(self, ms: int) -> Self:
        self.now_ms += ms
        return self

    def end(self) -> Self:
        return self.add(steps.RecoveryPeriodEnded)

    def join(self, nodeid: int, protocol: int = PROTOCOL_VERSION) -> Self:
        return self.add(steps.DaemonUp, nodeid, protocol=protocol).add(
            steps.MembershipChanged, nodeid, is_active=True
        )

    def update(self, *services: Service, on: Sequence[int] = ()) -> Self:
        """Activate a configuration with these services, on all nodes or on some."""
        self.config = replace(self.config, rm=ResourceManager(services=services))
        for nodeid in on or [node.nodeid for node in self.config.nodes]:
            self.add(steps.ConfigActivatedOnNode, nodeid, 1, 1, services)
        return self.add(steps.PolicyActivated, self.config)

    def ask(self, operation: str, subject: str = "") -> Self:
        """Send a request, whose ID is its operation, to node 1."""
        return self.add(steps.OperatorRequestSent, 1, operation, operation, subject)

    def decide(self, operation: str, subject: str, *, is_permanent: bool = False, members=(1, 2)) -> Self:
        """Send a request, and acknowledge that the members have stored it."""
        self.ask(operation, subject).add(steps.DecisionAcknowledged, operation, is_permanent, members)
        return self.add(steps.OperatorRequestAnswered, 1, operation, Code.SUCCESS)

    def call(self, operation: str, name: str, nodeid: int, resource: str = "") -> Self:
        """Call an instance's agent. That of a primary is called for its copy."""
        name = make_copy_name(DB, f"node{nodeid}") if is_primary(name) else name
        return self.add(
            steps.AgentCalled, nodeid, name, resource or _name_resource(name), AgentOperation(operation)
        )

    def set_state(self, name: str, nodeid: int, truth: ActualState | None) -> Self:
        if is_primary(name):
            return self.add(steps.RoleChanged, nodeid, name, truth)
        self.add(steps.ResourceStateChanged, nodeid, name, _name_resource(name), truth)
        return self.add(steps.ServiceStateChanged, nodeid, name, truth)

    def assign(self, name: str, nodeid: int, *, victims=(), score: str = "1") -> Self:
        """Decide to start an instance."""
        return self.add(steps.StartDecided, nodeid, name, self.config, {f"master-{DB}": score}, victims)

    def launch(self, name: str, nodeid: int) -> Self:
        """Begin the start or promotion of an instance that has been assigned."""
        self.add(steps.ServiceActionBegan, nodeid, name, start=True)
        self.call("promote" if is_primary(name) else "start", name, nodeid)
        return self.set_state(name, nodeid, ActualState.PART)

    def finish_start(self, name: str, nodeid: int) -> Self:
        self.set_state(name, nodeid, ActualState.WHOLE)
        return self.add(steps.ServiceActionEnded, nodeid, name, start=True, ok=True)

    def start(self, name: str, nodeid: int, **decision) -> Self:
        return self.assign(name, nodeid, **decision).launch(name, nodeid).finish_start(name, nodeid)

    def begin_stop(self, name: str, nodeid: int, goal: str = "") -> Self:
        """Begin a stop or demotion. With a `goal`, the coordinator has decided it."""
        if goal:
            self.add(steps.StopDecided, nodeid, name, goal)
        return self.call("demote" if is_primary(name) else "stop", name, nodeid)

    def stop(self, name: str, nodeid: int, goal: str = "") -> Self:
        self.begin_stop(name, nodeid, goal).set_state(name, nodeid, None)
        return self.add(steps.ServiceActionEnded, nodeid, name, start=False, ok=True)

    def fail_stop(self, name: str, nodeid: int) -> Self:
        return self.begin_stop(name, nodeid).add(
            steps.ServiceActionEnded, nodeid, name, start=False, ok=False
        )

    def crash(self, name: str, nodeid: int) -> Self:
        return self.set_state(name, nodeid, ActualState.DEAD)


def _name_resource(name: str) -> str:
    return f"script {DB if is_copy(name) else name}"
