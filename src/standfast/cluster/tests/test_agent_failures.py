"""The fields of a failed agent call reach the status of every node, whatever its sentence says."""

from msgspec.structs import replace

from standfast.cluster.agent_failures import attach_agent_failure, record_agent_failure
from standfast.cluster.explanation.service_cause import convert_reason_to_cause
from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.participant_events import CheckFailed
from standfast.cluster.replication.releases import encode_for_protocol
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.ids import NodeId, ServiceName
from standfast.services.proposal import StatusCheckFailed
from standfast.services.record import ServiceRecord
from standfast.services.work import ServiceWork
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


def test_reworded_failure_is_the_same_problem_on_every_node() -> None:
    story = ClusterStory()
    for command in ("nodes 1 2 3", "service web", "begin"):
        story.narrator(command)
    machines = story.world.machines
    for _ in range(2):
        owner = machines[NodeId(1)].daemon.session.state.service(WEB).owner
        story.world.feed(machines[owner], CheckFailed(WEB, REWORDED.text, agent_failure=REWORDED))
        story.world.settle()
    for machine in machines.values():
        status = build_cluster_status(machine.daemon, 0, addresses={}, clients=0)
        (problem,) = (one for one in status.problems if one.kind == ProblemKind.SERVICE_UNSTABLE)
        assert problem.cause == "disk is gone"


def test_fields_apply_only_to_a_reason_that_quotes_them() -> None:
    quoting = ReasonCode.RECOVERY(reason=ReasonCode.CHECK_FAILED(text=REWORDED.text))
    cause = convert_reason_to_cause(quoting, "a", REWORDED)
    assert (cause.action, cause.resource_type, cause.resource) == ("status", "fs", "data")
    other = ReasonCode.STOP_FAILED(text='stop on ip "x" returned 1 (generic error): busy')
    cause = convert_reason_to_cause(other, "a", REWORDED)
    assert (cause.action, cause.resource, cause.text) == ("stop", "x", "busy")


def test_protocol_3_neither_sends_nor_records_the_fields() -> None:
    plain = StatusCheckFailed(service=WEB, generation=0, text=REWORDED.text)
    work = ServiceWork(name=WEB, agent_failure=REWORDED)
    assert attach_agent_failure(plain, work, 3) == plain
    report = attach_agent_failure(plain, work, 4)
    before = ServiceRecord(name=WEB)
    after = replace(before, because=ReasonCode.CHECK_FAILED(text=report.text))
    assert record_agent_failure(before, after, report, 3) == after
    recorded = record_agent_failure(before, after, report, 4)
    assert recorded.agent_failure == REWORDED
    assert encode_for_protocol(recorded, 3) == encode_for_protocol(after, 3)
