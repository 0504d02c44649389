"""The call handler of a node that the cluster cannot speak for: one that starts, or has no quorum."""

from pathlib import Path
from typing import cast

import pytest
from msgspec.structs import replace

from standfast.cluster import participant as core
from standfast.cluster.explanation.cman_status import Addresses
from standfast.cluster.node_work import put_service_work
from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import QuorumReported, ViewChanged
from standfast.cluster.replication.replica import Identity
from standfast.conf.load import load
from standfast.ids import BootId, Incarnation, NodeId, ServiceName
from standfast.membership.view import View
from standfast.node.control.call_handler import CallHandler
from standfast.node.control.config_handler import ConfigHandler
from standfast.node.control.control_socket import ReplyCallback
from standfast.node.control.event_log_handler import EventLogHandler
from standfast.node.control.fence_handler import FenceHandler
from standfast.node.control.forecaster import Forecaster
from standfast.node.control.handler_context import DaemonContext
from standfast.node.control.peer_credentials import AccessLevel
from standfast.node.control.peer_questions import PeerQuestionHandler
from standfast.node.control.rollout_handler import RolloutHandler
from standfast.node.control.support_handler import SupportHandler
from standfast.node.files.event_history import NodeHistory
from standfast.services.work.reconcile import Phase, ServiceWork
from standfast.wire.control.daemon import RestartDaemon
from standfast.wire.control.protocol import (
    Answer,
    Call,
    Failure,
    GetStatus,
    LeaveCluster,
    LockServices,
    Progress,
    Status,
)
from standfast.wire.health import WarningFields

CONF = """<cluster name="c" config_version="1"><clusternodes>
<clusternode name="a" nodeid="1"/><clusternode name="b" nodeid="2"/><clusternode name="d" nodeid="3"/>
</clusternodes></cluster>"""
ME = NodeId(1)


class Around:
    """What of a daemon these calls ask; it ends when it is told to."""

    has_ended = False

    def get_addresses(self) -> Addresses:
        return {}

    def summarize_locks(self) -> None:
        return None

    def count_clients(self) -> int:
        return 0

    def get_qdevice_votes(self) -> None:
        return None

    def list_connectivity_warnings(self) -> tuple[WarningFields | None, ...]:
        return (None, WarningFields("no other node is heard"))

    def get_service_warnings(self) -> dict[ServiceName, tuple[WarningFields, ...]]:
        return {ServiceName("service:web"): (WarningFields("it is odd"),)}

    def exit_without_leaving(self) -> None:
        self.has_ended = True

    def is_waiting_for_address(self, service: ServiceName) -> bool:
        return service == "waiting"

    def restart(self) -> None:
        self.has_ended = True


def starting() -> Participant:
    config = load("cluster.conf", CONF.encode()).cluster
    assert config is not None
    me = Identity(cluster="c", nodeid=ME, name="a", incarnation=Incarnation("i"), boot_id=BootId("boot"))
    return core.create(me, config, CONF)


def without_quorum() -> Participant:
    node = starting()
    view = View(view_id=1, members=(ME,), joined=(ME,), left=(), hosts=(ME,))
    for event in (ViewChanged(view), QuorumReported(1, quorate=False)):
        node, _ = core.step(node, event, 0, 0)
    return node


def answers(node: Participant, around: Around, folder: Path, *calls: Call) -> list[Answer]:
    said: list[Answer] = []
    desk = desk_of(node, around, folder)
    for call in calls:
        desk.handle_call(call, AccessLevel.ALL, hearing(said))
    return said


def hearing(said: list[Answer]) -> ReplyCallback:
    def hear(answer: Answer) -> None:
        said.append(answer)

    return hear


def desk_of(node: Participant, around: Around, folder: Path) -> CallHandler:
    return CallHandler(
        record_alert_heartbeat=lambda: None,
        nodeid=ME,
        incarnation=Incarnation("i"),
        history=NodeHistory(folder / "history.log"),
        get_participant=lambda: node,
        dispatch=lambda _: None,
        context=cast(DaemonContext, around),
        config=cast(ConfigHandler, None),  # none of these calls is about the configuration,
        fencing=cast(FenceHandler, None),  # nor about fencing,
        forecaster=cast(Forecaster, None),
        support=cast(SupportHandler, None),  # nor for somebody outside
        event_log=cast(EventLogHandler, None),
        rollout=cast(RolloutHandler, None),
        peers=cast(PeerQuestionHandler, None),
        readiness=cast(PeerQuestionHandler, None),
    )


def test_daemon_that_ends_reports_it_to_those_who_wait_and_to_those_who_come(tmp_path: Path) -> None:
    said: list[Answer] = []
    desk = desk_of(starting(), Around(), tmp_path)
    desk.handle_call(LockServices(locked=True), AccessLevel.ALL, hearing(said))
    assert said == []
    desk.requests.close()
    for call in (LockServices(locked=False), LeaveCluster(), RestartDaemon()):
        desk.handle_call(call, AccessLevel.ALL, hearing(said))
    codes = [answer.code if isinstance(answer, Failure) else None for answer in said]
    assert codes == ["not-synced", "not-synced", "leaving-already", "leaving-already"]


def test_node_that_is_no_member_yet_cannot_be_removed_and_reports_it(tmp_path: Path) -> None:
    around = Around()
    (answer,) = answers(starting(), around, tmp_path, LeaveCluster(remove=True))
    assert isinstance(answer, Failure)
    assert (answer.code, around.has_ended) == ("not-synced", False)
    assert "try again in a moment" in answer.text


def test_node_without_quorum_leaves_alone_and_reports_what_becomes_of_its_votes(tmp_path: Path) -> None:
    around = Around()
    said = answers(without_quorum(), around, tmp_path, LeaveCluster(remove=True), GetStatus())
    assert isinstance(said[0], Progress)
    assert "still expect its votes" in said[0].text
    assert isinstance(said[1], Status)
    assert said[1].election is not None
    assert (said[1].election.leaving, around.has_ended) == (True, True)
    assert [node.note for node in said[1].nodes if node.local] == ["no other node is heard"]


@pytest.mark.parametrize(
    ("phase", "is_torn"),
    [
        (Phase.RUNNING, False),
        (Phase.BROKEN, False),
        (Phase.STARTING, True),
        (Phase.CHANGING, True),
        (Phase.REPAIRING, True),
        (Phase.STOPPING, True),
    ],
)
def test_daemon_does_not_restart_while_agents_are_at_work(
    tmp_path: Path, phase: Phase, is_torn: bool
) -> None:
    node, around = starting(), Around()
    node = replace(
        node, own_work=put_service_work(node.own_work, ServiceWork(name=ServiceName("web"), phase=phase))
    )
    (answer,) = answers(node, around, tmp_path, RestartDaemon())
    assert (isinstance(answer, Failure), around.has_ended) == (is_torn, not is_torn)


def test_daemon_restarts_while_a_start_only_waits_for_an_address(tmp_path: Path) -> None:
    node, around = starting(), Around()
    work = ServiceWork(name=ServiceName("waiting"), phase=Phase.STARTING)
    answers(replace(node, own_work=put_service_work(node.own_work, work)), around, tmp_path, RestartDaemon())
    assert around.has_ended


def test_daemon_that_ends_without_the_cluster_is_seen_to_leave(tmp_path: Path) -> None:
    said: list[Answer] = []
    desk = desk_of(without_quorum(), Around(), tmp_path)
    desk.requests.close()
    desk.handle_call(GetStatus(), AccessLevel.ALL, hearing(said))
    (status,) = said
    assert isinstance(status, Status)
    assert status.election is not None
    assert status.election.leaving
