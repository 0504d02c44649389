"""Exemptions from the rules that judge a final state, the simulated data, a pair of runs or an event log."""

from collections.abc import Iterator
from contextlib import contextmanager

from msgspec.structs import replace
from tests.simulation.exemptions.exemption import APP, COPY1, DB, PRIMARY, REPLICATED, WEB, History, exemption

from standfast.cluster.state import Outcome
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster, load_config
from standfast.conf.policy_model import Replication, ReplicationPolicy
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import ActualState
from standfast.devtools.simulation.faults.fault import Ask
from standfast.devtools.simulation.rules.convergence import (
    FinalNodeState,
    ServiceExemptions,
    find_convergence_violations,
)
from standfast.devtools.simulation.rules.daemon_restarts import find_lasting_difference
from standfast.devtools.simulation.rules.decisions import check_decisions_persist
from standfast.devtools.simulation.rules.final_placement import FinalPlacement
from standfast.devtools.simulation.rules.outage_reporting import check_outages_reported
from standfast.devtools.simulation.rules.replicas import check_no_stale_promotion
from standfast.devtools.simulation.rules.verdict import RuleOutcome, Verdict, format_verdict
from standfast.devtools.simulation.run import STEPS_MAX, are_members_outside_all_domains
from standfast.devtools.simulation.scenario import Scenario
from standfast.devtools.simulation.world import World
from standfast.node.agents.executor import AgentOutcome
from standfast.resources.agent_call import AgentOperation
from standfast.services.state.record import Flag, ServiceRecord, ServiceState
from standfast.wire.ledger import WOKE, LedgerLine
from standfast.wire.operations import Code, Operation
from standfast.wire.reasons import NO_REASON, ReasonCode
from standfast.wire.replica_agent import ReplicaOrder

NODES = (1, 2, 3)
CPU, CPUS = '<demand cpu="1"/>', ('<capacity cpu="1"/>',) * 3
FROZEN = int(Flag.FROZEN)
NOT_DURABLE = ReasonCode.NOT_DURABLE(text="a disk is full")


def list_violations(verdict: Verdict) -> list[str]:
    return [format_verdict(verdict)] if verdict.judgement is RuleOutcome.BROKEN else []


def define(name, *rules, options=""):
    return f'<service name="{name.removeprefix("service:")}" {options}>{"".join(rules)}</service>'


def started(name, nodeid, **fields):
    return ServiceRecord(name=name, state=ServiceState.STARTED, owner=nodeid, may_run_on=(nodeid,), **fields)


def build_state(services, records, nodes=("", "", ""), **fields):
    """Return the state of three members with these services and records."""
    config = load_config("".join(services), nodes).cluster
    records = tuple(sorted(records, key=lambda record: record.name))
    return replace(ConstrainedCluster().state, config=config, services=records, **fields)


def check_convergence(services, records, *, running=(), **exemptions):
    """Judge a cluster in which `running` are on node 1, without their resources."""
    state = build_state(services, records)
    truths = {1: dict.fromkeys(running, ActualState.WHOLE)}
    nodes = tuple(
        FinalNodeState(nodeid=nodeid, state=state, services=truths.get(nodeid, {}), resources=frozenset())
        for nodeid in NODES
    )
    return find_convergence_violations(nodes, ServiceExemptions(**exemptions))


STOPS = [
    ({"state": ServiceState.DISABLED}, Operation.DISABLE),
    ({"parked": True}, Operation.STOP),
    ({"flags": FROZEN}, Operation.FREEZE),
]


@exemption(
    "L1",
    inside=[(fields, (WEB, operation)) for fields, operation in STOPS],
    outside=[
        *((fields, (APP, operation)) for fields, operation in STOPS),
        *((fields, (WEB, Operation.RESTART)) for fields, _ in STOPS),
        ({}, (WEB, Operation.STOP)),
    ],
)
def stopped_by_an_operator(case):
    fields, asked = case
    return check_convergence([define(WEB)], [ServiceRecord(name=WEB, **fields)], asked=frozenset({asked}))


@exemption(
    "L1",
    inside=['autostart="0"', 'recovery="disable"', 'recovery="restart-disable"'],
    outside=['recovery="relocate"'],
)
def disabled_by_the_configuration(options):
    return check_convergence(
        [define(WEB, options=options)], [ServiceRecord(name=WEB, state=ServiceState.DISABLED)]
    )


@exemption(
    "L1",
    inside=[(ServiceState.FAILED, WEB)],
    outside=[(ServiceState.FAILED, APP), (ServiceState.STOPPED, WEB)],
)
def failed_stop(case):
    state, stuck = case
    return check_convergence([define(WEB)], [ServiceRecord(name=WEB, state=state)], stuck=frozenset({stuck}))


@exemption("L1", inside=[f'depend="{APP}"', 'exclusive="1"'], outside=[""])
def missing_dependency_or_room(options):
    services = define(WEB, options=options), define(APP, options='autostart="0"')
    return check_convergence(
        services, [ServiceRecord(name=WEB), ServiceRecord(name=APP, state=ServiceState.DISABLED)]
    )


@exemption("L1", inside=[ServiceState.STOPPED], outside=[ServiceState.STARTING])
def stopped_among_constraints(state):
    return check_convergence([define(WEB)], [ServiceRecord(name=WEB, state=state)], has_constraints=True)


@exemption(
    "L1", inside=[({"flags": FROZEN}, ()), ({"failed_change": 2}, (WEB,))], outside=[({}, ()), ({}, (WEB,))]
)
def resources_of_an_unmanaged_service(case):
    fields, running = case
    service = define(WEB, '<script name="web" file="/etc/init.d/web"/>')
    return check_convergence([service], [started(WEB, 1, **fields)], running=running)


@exemption(
    "L1",
    inside=[("node1", 1, 'domain="first"', ServiceState.STOPPED), ("node1", 1, "", ServiceState.DISABLED)],
    outside=[
        ("node2", 1, 'domain="first"', ServiceState.STOPPED),
        ("node1", 0, 'domain="first"', ServiceState.STOPPED),
        ("node1", 1, "", ServiceState.STOPPED),
    ],
)
def deferral_outside_all_domains(case):
    allowed, is_restricted, options, app_state = case
    domains = (
        f'<failoverdomains><failoverdomain name="first" restricted="{is_restricted}">'
        f'<failoverdomainnode name="{allowed}"/></failoverdomain></failoverdomains>'
    )
    services = domains, define(WEB, options='domain="first"'), define(APP, options=options)
    state = build_state(services, [started(WEB, 1), ServiceRecord(name=APP, state=app_state)])
    state = replace(state, members=(state.member(2),))
    return [] if are_members_outside_all_domains(state) else ["L1 node 1 was not brought back"]


def check_placement(state, *, failed=(), defective=(), score="1", **settings):
    """Judge a cluster in which the started instances run. `defective` instances can start on no node but node 3."""
    running = {
        nodeid: [record.name for record in state.services if record.owner == nodeid] for nodeid in NODES
    }
    attributes = {nodeid: {"master-db": score} for nodeid in NODES}
    placement = FinalPlacement(state, running, attributes, failed, **settings)
    return list(placement.iter_violations(lambda name, nodeid: (name, nodeid) in defective))


def on_nodes(name, *nodeids):
    return {(name, nodeid) for nodeid in nodeids}


@exemption("L5", inside=[NODES], outside=[(1, 2)])
def defective_node(nodeids):
    return check_placement(
        build_state([define(WEB)], [ServiceRecord(name=WEB)]), defective=on_nodes(WEB, *nodeids)
    )


@exemption("L5", inside=[1], outside=[2])
def displacement_on_a_failed_node(failed_on):
    state = build_state(
        [define(WEB), define(APP, '<separate service="web"/>')], [ServiceRecord(name=WEB), started(APP, 1)]
    )
    return check_placement(state, failed=on_nodes(WEB, failed_on), defective=on_nodes(WEB, 2, 3))


@exemption("L5", inside=[1], outside=[2])
def capacity_of_a_removed_service(host):
    removed = ServiceRecord(
        name=APP, state=ServiceState.FAILED, may_run_on=(host,), removed=True, last_demand=(("cpu", 1),)
    )
    state = build_state([define(WEB, CPU)], [ServiceRecord(name=WEB), removed], CPUS)
    return check_placement(state, defective=on_nodes(WEB, 2, 3))


CLONE = (
    '<clone copies="all" primaries="1"><service name="db"><script name="db" file="/db"/></service></clone>'
)


@exemption("L5", inside=[(2, 1)], outside=[(0, 1), (2, 2)])
def paused_change(case):
    failed_change, standalone = case
    copy = started(COPY1, 1, definition=2, failed_change=failed_change)
    state = build_state([CLONE], [copy, ServiceRecord(name=PRIMARY)])
    return check_placement(state, standalone=on_nodes(DB, standalone))


def make_replicated(state, replication):
    services = tuple(
        replace(service, clone=replace(service.clone, replication=replication)) if service.clone else service
        for service in state.config.rm.services
    )
    return replace(state, config=replace(state.config, rm=replace(state.config.rm, services=services)))


@exemption("L5", inside=[REPLICATED], outside=[None])
def primary_of_a_database(replication):
    state = build_state([CLONE], [started(COPY1, 1), ServiceRecord(name=PRIMARY)])
    return check_placement(make_replicated(state, replication))


@exemption("L5", inside=[REPLICATED], outside=[None])
def standby_without_a_primary(replication):
    reader = define(APP, '<colocate service="db" role="secondary"/>')
    state = build_state([CLONE, reader], [started(COPY1, 1), ServiceRecord(name=APP)])
    return check_placement(make_replicated(state, replication))


FOLLOWS = '<colocate service="web"/>'
PREFERS = '<colocate service="web" required="0"/>'
WAITING = [{"flags": FROZEN}, {"state": ServiceState.FAILED}, {"takes_from": (DB,)}, {"may_run_on": (1,)}]


@exemption("L5", inside=[(PREFERS, fields) for fields in WAITING], outside=[("", WAITING[0]), (PREFERS, {})])
def related_to_a_blocked_service(case):
    rule, fields = case
    leader = ServiceRecord(name=WEB, parked=True, **fields)
    return check_placement(build_state([define(WEB), define(APP, rule)], [leader, ServiceRecord(name=APP)]))


def check_leader_move(is_unproven=False, **settings):
    """Judge a follower that cannot start beside its leader on node 1, nor on node 3."""
    follower = ServiceRecord(name=APP, failed_on=(1,), is_unproven=is_unproven)
    state = build_state([define(WEB), define(APP, FOLLOWS)], [started(WEB, 1), follower])
    return check_placement(state, defective=on_nodes(APP, 1, 3), **settings)


@exemption(
    "L1",
    inside=[
        {"failed": on_nodes(WEB, 2)},
        {"is_unproven": True},
        {"chosen": on_nodes(WEB, 1)},
    ],
    outside=[{"failed": on_nodes(WEB, 3)}, {"chosen": on_nodes(WEB, 1), "failed": on_nodes(APP, 1)}],
)
def leader_that_need_not_move(settings):
    return check_leader_move(**settings)


@contextmanager
def run_cluster(**settings) -> Iterator[World]:
    """Yield a simulated cluster of two nodes that has settled."""
    with World(Scenario(seed=1, nodes=2, two_node=True, faults_end_ms=60_000, **settings)) as world:
        for machine in world.machines.values():
            world.power_on(machine)
        assert world.time.advance(10_000, STEPS_MAX)
        yield world


@exemption("O1", inside=[(NOT_DURABLE, True), (NO_REASON, False)], outside=[(NO_REASON, True)])
def answer_that_promises_nothing(case):
    text, has_store = case
    with run_cluster() as world:
        machine = world.machines[1]
        if not has_store:
            node = machine.daemon.participant
            session = replace(node.session, state=replace(node.session.state, store=()))
            machine.daemon.participant = replace(node, session=session)
        sent = world.operators.service_request(machine, Ask(1, Operation.DISABLE, 0, None), "service:s0")
        world.operators.record_outcome(
            machine, Outcome(request=sent.id, asked_by=1, code=Code.SUCCESS, text=text)
        )
        start = steps.AgentCalled(world.time.now_ms, 1, "service:s0", "script", AgentOperation.START)
        return list_violations(check_decisions_persist((*world.chronicle, start)))


def act(world, machine, operation):
    """Carry out an action of a database's agent. As a primary, the copy then waits for no standby."""
    order = ReplicaOrder(node=machine.name)
    world.agents.database.finish_action(machine, operation, order, AgentOutcome(exit_code=0))


def find_roles(world):
    """Return the machines of the primary and of its standby."""
    return sorted(world.machines.values(), key=lambda machine: not machine.roles)


def promote_stale_standby(policy=ReplicationPolicy.DEGRADE, prepare=lambda *_: None):
    """Let the primary commit a write alone, pause it, and promote the standby."""
    with run_cluster(replication=Replication(policy=policy)) as world:
        primary, standby = find_roles(world)
        standby.frozen_since = world.time.now_ms
        act(world, primary, AgentOperation.REPLICATE)
        primary.frozen_since, standby.frozen_since = world.time.now_ms, None
        prepare(world.agents.database, primary, standby)
        act(world, standby, AgentOperation.PROMOTE)
        return list_violations(check_no_stale_promotion(world.chronicle))


@exemption("S6", inside=[ReplicationPolicy.ASYNC], outside=[ReplicationPolicy.DEGRADE])
def asynchronous_replication(policy):
    return promote_stale_standby(policy)


@exemption(
    "S6",
    inside=[lambda database, _primary, standby: database.force_promotion(standby)],
    outside=[lambda database, primary, _standby: database.force_promotion(primary)],
)
def forced_promotion(prepare):
    return promote_stale_standby(prepare=prepare)


@exemption("S6", inside=[(True, True)], outside=[(True, False), (False, True)])
def erased_write_and_record(case):
    data, records = case
    return promote_stale_standby(
        prepare=lambda database, primary, _: database.erase(primary, data=data, records=records)
    )


@exemption("S6", inside=[(1, False)], outside=[(0, False), (1, True)])
def writable_deposed_primary(case):
    quorum_services, commits_alone = case
    with run_cluster(replication=REPLICATED, quorum_services=quorum_services) as world:
        primary, standby = find_roles(world)
        act(world, standby, AgentOperation.REPLICATE)
        act(world, standby, AgentOperation.PROMOTE)
        if commits_alone:
            act(world, primary, AgentOperation.REPLICATE)
        return list_violations(check_no_stale_promotion(world.chronicle))


@exemption(
    "S9",
    inside=[(["ab", "ac"], ["ac", "ac"]), (["ab", "xb"], ["ac", "ac"])],
    outside=[(["ab", "ab"], ["ac", "ad"])],
)
def race(case):
    """Each string is a run, and each letter the outcome of an operation."""
    restarted, controls = ([list(map(frozenset, run)) for run in runs] for runs in case)
    return [] if find_lasting_difference(restarted, controls) is None else ["S9 differs"]


def check_log(history, *lines):
    """Judge an event log that has the service's start, and these lines: each a time since then, an event and fields."""
    began_ms = next(step.at_ms for step in history.steps if isinstance(step, steps.StartDecided))
    log = [
        LedgerLine(
            **{"id": f"1.1.{ms}.0", "subject": WEB, "node": "node1", **fields},
            at_ms=began_ms + ms,
            event=name,
        )
        for ms, name, fields in ((0, "service.started", {}), *lines)
    ]
    return list_violations(check_outages_reported(history.steps, log, history.now_ms))


@exemption("E1", inside=[3_800], outside=[3_801])
def crash_before_the_next_check(ms):
    return check_log(History().start(WEB, 1).wait(1_000).crash(WEB, 1).wait(ms))


@exemption(
    "E1",
    inside=[("service.frozen", 1_000), ("service.forgotten", 1_000)],
    outside=[("service.frozen", 1_301)],
)
def outage_of_an_unmanaged_service(case):
    name, ms = case
    return check_log(History().start(WEB, 1).wait(1_000).stop(WEB, 1).wait(9_000), (ms, name, {}))


@exemption("E1", inside=[4_000], outside=[2_000])
def unobserved_period(silent_ms):
    history = History().start(WEB, 1).wait(1_000).add(steps.MachineSuspended, 1).wait(4_000)
    woke = {"id": "life.1", "subject": "node1", "told_by": "node1", "silent_ms": silent_ms}
    return check_log(history.add(steps.MachineResumed, 1), (5_000, WOKE, woke))


@exemption("E1", inside=["service.failed"], outside=["service.stopped"])
def service_in_an_unknown_state(name):
    return check_log(History().start(WEB, 1).wait(9_000), (1_000, "service.stopping", {}), (2_000, name, {}))
