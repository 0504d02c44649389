"""The conditions that copies report reach the status, and affect failovers and switchovers. node1 is the first primary."""

from functools import partial

import pytest
from msgspec.structs import replace

from standfast.cli.rollout.obstacles import describe_stalled_clone, find_awaited_secondaries
from standfast.cli.services.wait import assess_progress
from standfast.cluster.explanation.replica_status import list_replica_statuses
from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.forecast.config_plan import build_config_plan
from standfast.cluster.forecast.request_forecast import forecast_request
from standfast.cluster.health_entries import Remark
from standfast.cluster.replicas import catch_up
from standfast.cluster.replicas.availability import list_replica_objections
from standfast.cluster.replicas.orders import build_assignment
from standfast.cluster.replicas.replica_set import ReplicaReported
from standfast.cluster.replicas.replica_state import (
    apply_replica_report,
    update_replica_sets,
)
from standfast.cluster.state import ConfigRequest
from standfast.cluster.store.durable_store import FENCING, StoredRecord
from standfast.cluster.store.store_replication import write_record_if_changed
from standfast.conf.policy_model import Replication, ReplicationPolicy
from standfast.devtools.simulation.chronicle import OperatorRequestAnswered, ReplicaPromoted
from standfast.devtools.simulation.faults.fault import Ask, Crash
from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.scenario import Scenario, Scheduled
from standfast.devtools.simulation.world import World
from standfast.services.state.record import ServiceState
from standfast.services.state.sorted_records import upsert_record
from standfast.wire.health import Check, Severity
from standfast.wire.operations import Code, Operation
from standfast.wire.replica_agent import ConditionKind, ReplicaCondition, ReplicaReport

IMPAIRED_MS, OBSERVED_MS, FAULT_MS, REPAIRED_MS = 20_000, 28_000, 30_000, 50_000
PAUSED = ReplicaCondition(
    kind=ConditionKind.REPLAY_PAUSED, text="it was paused", remedy="resume it", prevents_promotion=True
)


def propose_edit(world, edit):
    machine = world.machines[1]
    world.send_operator_request(machine, world.operators.config_request(machine, edit))


def change_parameter(cluster):
    """Return a configuration in which the database has a new parameter, which needs a restart."""
    (service,) = cluster.rm.services
    first, *others = service.element.children
    first = replace(first, attributes=(*first.attributes, ("options", "new")))
    service = replace(service, element=replace(service.element, children=(first, *others)))
    return replace(
        cluster, config_version=cluster.config_version + 1, rm=replace(cluster.rm, services=(service,))
    )


class Run:
    """A scenario in which one copy is impaired for a while. `state` and `status` are as of `at_ms`."""

    def __init__(
        self,
        nodes,
        node,
        *conditions,
        lag=0,
        faults=(),
        later=(),
        policy="degrade",
        at_ms=OBSERVED_MS,
        repaired_ms=REPAIRED_MS,
        edit=None,
    ):
        world = World(
            Scenario(
                seed=1,
                nodes=nodes,
                two_node=nodes == 2,
                replication=Replication(policy=ReplicationPolicy(policy)),
                schedule=(
                    *(Scheduled(FAULT_MS, one) for one in faults),
                    *later,
                ),
                faults_end_ms=repaired_ms + 1,
            )
        )
        impair = world.agents.database.impair
        world.time.call_at(IMPAIRED_MS, partial(impair, node, *conditions, replay_lag=lag))
        world.time.call_at(repaired_ms, partial(impair, node))
        if edit:
            world.time.call_at(FAULT_MS, partial(propose_edit, world, edit))
        world.time.call_at(at_ms, partial(self._observe, world))
        assert run_world(world).violations == ()
        self.promoted = [step.nodeid for step in world.chronicle if isinstance(step, ReplicaPromoted)]
        self.final = next(
            one.daemon for one in world.machines.values() if one.daemon
        ).participant.session.state
        self.answers = [step for step in world.chronicle if isinstance(step, OperatorRequestAnswered)]

    def _observe(self, world):
        node = next(one.daemon.participant for one in world.machines.values() if one.daemon)
        self.state = node.session.state
        self.status = build_cluster_status(node, self.state.wall_s, addresses={}, clients=0)
        self.problems = [one for one in self.status.problems if one.kind == "replication"]


def test_only_standby_that_cannot_be_promoted_is_one_problem_and_no_switchover_target():
    run = Run(2, "node2", PAUSED, faults=[Ask(1, Operation.RELOCATE, 0, 2)])
    (problem,), (replica,) = run.problems, run.status.replicas
    assert (problem.severity, problem.headline) == (Severity.DANGER, "s0: replay is paused on node2")
    assert (problem.advice, problem.risk) == ("resume it", "no failover is possible")
    assert problem.since_s
    assert (replica.failover, replica.copies[1].is_eligible) == ("unavailable", False)
    assert replica.copies[1].is_synchronous
    assert run.promoted == [1]


def test_safe_failover_names_the_commits_that_do_not_wait():
    lowered = ReplicaCondition(kind=ConditionKind.ASYNC_COMMITS, text="it is lowered", is_advisory=True)
    (replica,) = Run(2, "node1", lowered).status.replicas
    assert replica.text == "a failover would lose no acknowledged write, except that it is lowered"


def test_safe_failover_names_the_fencing_limit():
    state = Run(2, "node2").state
    (before,) = list_replica_statuses(state)
    record = StoredRecord(FENCING, before.service, permanent='{"node":"node2","at_s":1}')
    (after,) = list_replica_statuses(write_record_if_changed(state, record))
    assert after.failover == "safe"  # for the loss of the node
    assert after.text.startswith(f"{before.text}, but none follows if the primary cannot be stopped")
    assert after.text.endswith("standfast service cleanup s0")


def test_standby_that_cannot_be_promoted_is_still_tried_if_no_other_has_the_data():
    assert Run(2, "node2", PAUSED, faults=[Crash(1, 60_000)]).promoted == [1, 2]


@pytest.mark.parametrize(("impaired", "other"), [(2, 3), (3, 2)])
def test_commits_and_failover_rely_on_the_other_standby(impaired, other):
    run = Run(3, f"node{impaired}", PAUSED, faults=[Crash(1, 60_000)])
    (replica,) = run.status.replicas
    assert replica.failover == "safe"
    assert [copy.node for copy in replica.copies if copy.is_synchronous] == [f"node{other}"]
    assert run.promoted == [1, other]


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, [Severity.DANGER]),
        ({"is_advisory": True}, [Severity.HINT]),
        ({"blocks_writes": True}, [Severity.DOWN]),
        ({"grace_s": 4}, [Severity.DANGER]),
        ({"grace_s": 20}, []),
    ],
)
def test_severity_of_a_condition_of_any_kind(changes, expected):
    run = Run(2, "node1", ReplicaCondition(kind="new", text="it is wrong", **changes))
    assert [one.severity for one in run.problems] == expected
    assert run.status.replicas[0].failover == "safe"


def test_strict_policy_without_a_standby_is_an_outage():
    run = Run(2, "node2", faults=[Crash(2, 60_000)], policy="strict", at_ms=REPAIRED_MS)
    assert [(one.severity, one.state) for one in run.problems] == [(Severity.DOWN, "writes are blocked")]


@pytest.mark.parametrize(("behind", "other"), [(2, 3), (3, 2)])
def test_failover_prefers_the_standby_with_less_to_replay(behind, other):
    assert Run(3, f"node{behind}", lag=2**30, faults=[Crash(1, 60_000)]).promoted == [1, other]


@pytest.mark.parametrize("node", ["node2", "node3"])
def test_rolling_restart_begins_and_ends_at_a_standby_that_does_not_catch_up(node):
    run = Run(3, node, PAUSED, faults=[Ask(1, Operation.RESTART, 0, None)])
    (answer,) = run.answers
    assert (answer.code, answer.at_ms < REPAIRED_MS, run.promoted) == (Code.FAIL, True, [1])
    restarted = [one.name for one in run.final.services if one != run.state.service(one.name)]
    assert restarted == [f"copy:s0@{node}"]


def test_secondary_that_catches_up_during_a_rolling_restart_is_planned_work():
    restart = Scheduled(FAULT_MS, Ask(1, Operation.RESTART, 0, None))
    policy = Replication(policy=ReplicationPolicy.DEGRADE)
    world = World(Scenario(seed=1, nodes=2, two_node=True, replication=policy, schedule=(restart,)))
    severities = set()

    def observe():
        node = world.machines[1].daemon.participant
        state = node.session.state
        if state.service("primary:s0").owner != 1:
            return
        world.time.call_in(5, observe)
        if state.requests and all(one.state is ServiceState.STARTED for one in state.services):
            status = build_cluster_status(node, state.wall_s, addresses={}, clients=0)
            severities.update(one.severity for one in status.problems if one.kind == "replication")

    world.time.call_at(FAULT_MS, observe)
    assert run_world(world).violations == ()
    assert severities == {Severity.HINT}


@pytest.mark.parametrize("node", ["node2", "node3"])
def test_configuration_change_is_paused_until_a_stalled_standby_has_caught_up(node):
    run = Run(3, node, PAUSED, edit=change_parameter, at_ms=REPAIRED_MS - 1)
    copies = [one for one in run.status.services if one.is_copy]
    assert [one.name for one in copies if one.waits_for != "change"] == [f"copy:s0@{node}"]
    outcome = assess_progress(run.status, None, needs_all_nodes=True)
    assert (outcome.settled, outcome.exit_status) == (True, 1)
    assert outcome.problems == (
        f"the change of service:s0 is paused, because copy:s0@{node} does not catch up: it was paused; resume it",
    )
    assert any("a configuration change is paused" in one.text for one in run.problems)
    assert all(one.running_definition == one.definition for one in run.final.services)


def test_plan_names_the_copies_that_restart_once_a_standby_has_caught_up():
    state = Run(3, "node2", PAUSED).state
    request = ConfigRequest(id="plan", asked_by=1, document="", cluster=change_parameter(state.config))
    plan = build_config_plan(state, forecast_request(state, request, {}, {}), version=2)
    assert {"copy:s0@node1", "copy:s0@node3", "primary:s0"}.isdisjoint(plan.untouched)
    assert [one.partition(";")[0] for one in plan.needs] == [
        f"copy:s0@{node} is interrupted too, as soon as copy:s0@node2 has caught up"
        for node in ("node1", "node3")
    ]


def find_rollout_stall(run, nodeid):
    objecting = {one.service for one in list_replica_objections(run.state, nodeid)}
    return describe_stalled_clone(find_awaited_secondaries(run.status.replicas, f"node{nodeid}", objecting))


def test_rollout_stops_only_at_a_node_that_needs_the_stalled_standby():
    run = Run(3, "node2", PAUSED)
    stall = "the copy of service:s0 on node2 does not catch up: it was paused; resume it"
    assert [find_rollout_stall(run, nodeid) for nodeid in (1, 2, 3)] == [stall, "", stall]


def test_synchronous_standby_whose_replay_stays_behind_stalls_after_the_time_limit():
    due_ms = IMPAIRED_MS + 1000 * catch_up.LAGGING_S
    assert not find_rollout_stall(Run(2, "node2", lag=2**30), 1)
    run = Run(2, "node2", lag=2**30, at_ms=due_ms + 30_000, repaired_ms=due_ms + 31_000)
    assert "its lag has not decreased for 15 minutes" in find_rollout_stall(run, 1)
    assert [one.state for one in run.problems] == ["the copy on node2 does not catch up"]


def test_primary_that_cannot_be_managed_blocks_writes_once_its_standby_has_stopped():
    state = Run(2, "node2").state
    replicas = state.replicas["service:s0"]
    unknown = ReplicaReport(conditions=(ReplicaCondition(kind=ConditionKind.UNRESPONSIVE, text="no login"),))
    reports = replicas.reports | {"node1": replace(replicas.reports["node1"], report=unknown)}
    state = replace(state, replicas={"service:s0": replace(replicas, reports=reports)})
    assert not list_replica_statuses(state)[0].blocks_writes
    (status,) = list_replica_statuses(replace(state, members=state.members[:1]))
    assert status.text == "writes are blocked: node1 cannot be told to continue without node2"
    assert status.blocks_writes


def test_frozen_primary_that_loses_its_standby_is_an_outage():
    faults = [Ask(1, Operation.FREEZE, 0, None)]
    later = [Scheduled(32_000, Crash(2, 60_000)), Scheduled(REPAIRED_MS, Ask(1, Operation.UNFREEZE, 0, None))]
    run = Run(2, "node2", faults=faults, later=later, at_ms=REPAIRED_MS - 1)
    assert [(one.severity, one.state) for one in run.problems] == [(Severity.DOWN, "writes are blocked")]


def test_only_a_standby_that_the_primary_does_not_use_is_told_that_it_is_dropped():
    state = Run(3, "node2", PAUSED).state
    orders = [build_assignment(state, "service:s0", nodeid).order for nodeid in (1, 2, 3)]
    assert [order.is_dropped for order in orders] == [False, True, False]


@pytest.mark.parametrize(
    ("policy", "reporting", "impaired", "candidates"),
    [
        ("degrade", [1], [2, 3], ["node1"]),
        ("degrade", [1], [2], []),
        ("degrade", [2], [3], []),  # node3 alone may have the last write
        ("async", [2], [3], []),
    ],
)
def test_election_bypasses_a_node_that_cannot_run_agents_only_if_nothing_is_lost(
    policy, reporting, impaired, candidates
):
    """The primary role has ended. Its node is gone unless it reports."""
    state = Run(3, "node2", policy=policy).state
    report = state.replicas["service:s0"].reports["node2"].report
    data_ids = {node: fact.report.data_id for node, fact in state.replicas["service:s0"].reports.items()}
    role = replace(state.service("primary:s0"), state=ServiceState.STOPPED, owner=None, may_run_on=())
    members = tuple(
        replace(member, remarks=(Remark("", "", Check.AGENTS.value),) * (member.nodeid in impaired))
        for member in state.members
        if member.nodeid != 1 or 1 in reporting
    )
    state = replace(
        state, index=state.index + 1, members=members, services=upsert_record(state.services, role)
    )
    state = update_replica_sets(state)
    for nodeid in reporting:
        key = build_assignment(state, "service:s0", nodeid).key
        fact = ReplicaReported(
            service="service:s0", key=key, report=replace(report, data_id=data_ids[f"node{nodeid}"])
        )
        state = update_replica_sets(apply_replica_report(state, fact, nodeid))
    assert list(state.replicas["service:s0"].scores) == candidates


def test_fallback_to_earlier_files_is_one_problem_and_ends_a_restart():
    kinds = ConditionKind.CONFIG_INVALID, ConditionKind.CONFIG_FALLBACK
    conditions = (ReplicaCondition(kind=kind, text="a typo", remedy="correct it") for kind in kinds)
    run = Run(3, "node2", *conditions, faults=[Ask(1, Operation.RESTART, 0, None)])
    assert (len(run.problems), run.promoted, run.answers[0].code) == (1, [1], Code.FAIL)
