"""The fields of a failed agent call reach the status of every node, whatever its sentence says."""

from msgspec.structs import replace

from standfast.cluster.explanation.service_cause import convert_reason_to_cause
from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.explanation.status_warnings import list_status_warnings
from standfast.cluster.maintenance.differences import SurveyComparison
from standfast.cluster.maintenance.survey import Survey
from standfast.cluster.membership import replace_member
from standfast.cluster.node_work import NodeWork
from standfast.cluster.participant_events import CheckFailed, PartStopped
from standfast.cluster.replication.replica import Identity, Session
from standfast.cluster.services.agent_failures import attach_agent_failure, record_agent_failure
from standfast.cluster.services.unreported_failures import list_unreported_failures
from standfast.cluster.store.durable_store import FIELDS, get_record
from standfast.cluster.store.stored_fields import add_failure, restore_fields
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.ids import NodeId, ServiceName
from standfast.services.state.proposal import StatusCheckFailed
from standfast.services.state.record import ServiceRecord
from standfast.services.work.reconcile import ServiceWork
from standfast.wire.health import AgentFailure, ProblemKind
from standfast.wire.reasons import ReasonCode

WEB = ServiceName("web")
REWORDED = AgentFailure(
    text="the monitor of data (fs) says 7 - disk is gone",
    action="status",
    resource_type="fs",
    resource="data",
    result="says 7",
    agent_message="disk is gone",
)


def fail_twice() -> ClusterStory:
    story = ClusterStory()
    for command in ("nodes 1 2 3", "service web", "begin"):
        story.narrator(command)
    machines = story.world.machines
    for _ in range(2):
        owner = machines[NodeId(1)].daemon.session.state.service(WEB).owner
        story.world.feed(machines[owner], CheckFailed(WEB, REWORDED.text, agent_failure=REWORDED))
        story.world.settle()
    return story


def test_reworded_failure_is_the_same_problem_on_every_node() -> None:
    for machine in fail_twice().world.machines.values():
        status = build_cluster_status(machine.daemon, 0, addresses={}, clients=0)
        (problem,) = (one for one in status.problems if one.kind == ProblemKind.SERVICE_RECOVERING)
        assert problem.cause == "disk is gone"


def test_fields_apply_only_to_a_reason_that_quotes_them() -> None:
    quoting = ReasonCode.RECOVERY(reason=ReasonCode.CHECK_FAILED(text=REWORDED.text))
    cause = convert_reason_to_cause(quoting, "a", REWORDED)
    assert (cause.action, cause.resource_type, cause.resource) == ("status", "fs", "data")
    other = ReasonCode.STOP_FAILED(text='stop on ip "x" returned 1 (generic error): busy')
    cause = convert_reason_to_cause(other, "a", REWORDED)
    assert (cause.action, cause.resource, cause.text) == ("stop", "", other.arguments["text"])


def test_fail_count_keeps_its_failure_after_another_is_reported() -> None:
    story = fail_twice()
    owner = story.world.machines[NodeId(1)].daemon.session.state.service(WEB).owner
    later = replace(REWORDED, text="a part is stopped", agent_message="another message")
    story.world.feed(story.world.machines[owner], PartStopped(WEB, later.text, later))
    story.world.settle()
    status = build_cluster_status(story.world.machines[NodeId(1)].daemon, 0, addresses={}, clients=0)
    assert status.services[0].cause.text == "another message"
    state = story.world.machines[NodeId(1)].daemon.session.state
    (warning,) = list_status_warnings(story.world.machines[NodeId(1)].daemon.session, state.wall_s)
    assert warning.problem.cause == "disk is gone"


def test_failure_found_by_a_survey_keeps_its_fields() -> None:
    state = ConstrainedCluster('<service name="web"/>').state
    (record,) = state.services
    survey = Survey(
        key="", partial=(record.name,), failures=((record.name, REWORDED.text),), agent_failures=(REWORDED,)
    )
    state = replace_member(state, replace(state.member(record.owner), survey=survey))
    (failed,) = SurveyComparison(state).records
    assert convert_reason_to_cause(failed.because, "a", failed.agent_failure) == REWORDED.to_cause("a")


def test_failure_stored_without_quorum_keeps_its_fields() -> None:
    cluster = ConstrainedCluster('<service name="web" recovery="disable"/>')
    state = cluster.state
    (record,) = state.services
    work = ServiceWork(name=record.name, failure=REWORDED.text, agent_failure=REWORDED)
    me = Identity(cluster=state.config.name, nodeid=record.owner, name="node1", incarnation="a", boot_id="b")
    session = Session(me=me, config=state.config, document="")
    ((name, text, failure),) = list_unreported_failures(session, NodeWork(services=(work,)))
    store = add_failure(state.store, name, record.owner, text, failure)
    failed = restore_fields(state, get_record(store, FIELDS, name)).service(name)
    assert convert_reason_to_cause(failed.because, "a", failed.agent_failure) == REWORDED.to_cause("a")


def test_report_carries_the_fields_into_the_record() -> None:
    plain = StatusCheckFailed(service=WEB, generation=0, text=REWORDED.text)
    work = ServiceWork(name=WEB, agent_failure=REWORDED)
    report = attach_agent_failure(plain, work)
    before = ServiceRecord(name=WEB)
    after = replace(before, because=ReasonCode.CHECK_FAILED(text=report.text))
    recorded = record_agent_failure(before, after, report)
    assert recorded.agent_failure == REWORDED


def test_status_warns_that_the_cleanup_of_an_unproven_follower_may_move_its_leader() -> None:
    def get_risk() -> str:
        daemon, state = cluster.world.machines[NodeId(1)].daemon, cluster.state
        failure = replace(REWORDED, text="exit 1", action="start")  # a story's agents report only the text
        services = tuple(replace(one, agent_failure=failure) for one in state.services)
        session = replace(daemon.session, state=replace(state, services=services))
        status = build_cluster_status(replace(daemon, session=session), 0, addresses={}, clients=0)
        return next(one.risk for one in status.problems if one.state == "cannot start")

    cluster = ConstrainedCluster('<service name="db"/>', setup=["start_fails service:web 1,2,3"])
    cluster.update('<service name="db"/>', '<service name="web"><colocate service="db"/></service>')
    assert "a cleanup may move the service that it follows" in get_risk()
    cluster.tell("ask cleanup service:web by=1")
    assert not get_risk()
