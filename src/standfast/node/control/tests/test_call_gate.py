"""Every call of the control socket has a permission, and every change is recorded before it is handled."""

from typing import get_args

import pytest
from msgspec.structs import replace

from standfast.ids import NodeId, ServiceName
from standfast.ledger.frozen_texts import parse_requester
from standfast.ledger.operator_calls import merge_operator_calls
from standfast.node.control.call_gate import Caller, CallGate
from standfast.node.control.call_policy import CALL_POLICIES
from standfast.node.control.operator_requests import PendingRequests
from standfast.node.control.peer_credentials import AccessLevel, OperatorGroups
from standfast.node.control.tests.test_call_handler import CONF, starting
from standfast.wire.attributes import AttributeKind, NodeAttribute, SetAttribute
from standfast.wire.bans import Ban, build_ban_write
from standfast.wire.control import config, daemon, fencing, locks, rollout
from standfast.wire.control import protocol as control
from standfast.wire.control.full_stop import CancelFullStop
from standfast.wire.control.maintenance import ChangeMaintenance, ChangeNodeMaintenance, MaintenanceAction
from standfast.wire.control.reload import ReloadServers, RestartResource
from standfast.wire.control.replicas import ChangeReplica, ReplicaAction
from standfast.wire.ledger import LedgerLine
from standfast.wire.operations import Operation
from standfast.wire.storage_inspection import GrowStorage, GrowthStep

OPERATOR = "anna from 10.1.4.9: standfast something"
ORDER = rollout.RolloutOrder(id="r", nodes=("a", "b"), command=("secret",), limit_s=9, settle_s=1)
CHANGES = [
    (control.OperateService(operation=Operation.RESTART, service="service:web"), "restart service:web"),
    (control.OperatePermanently(operation=Operation.DISABLE, service="service:web"), "disable service:web"),
    (
        SetAttribute(NodeAttribute("b", "site", "x", AttributeKind.DURABLE)),
        "set the durable attribute site of b to 'x'",
    ),
    (SetAttribute(build_ban_write(Ban("service:web", "b"))), "ban service:web from b"),
    (
        SetAttribute(build_ban_write(Ban("service:web", "b"), is_cleared=True)),
        "clear the ban of service:web from b",
    ),
    (config.UpdateConfig(CONF), "change cluster.conf"),
    (config.Reconfigure(CONF), "change cluster.conf with a stop of the cluster"),
    (config.ReconfigureInMaintenance(CONF), "change cluster.conf with a stop of the cluster"),
    (ReloadServers(service="service:web", nodename="b"), "reload service:web"),
    (RestartResource(service="service:web", nodename="b", resource="app"), "restart app of service:web"),
    (GrowStorage(step=GrowthStep.GROW_FILE_SYSTEM, path="/srv"), "grow the file system /srv"),
    (config.StopCluster(), "stop the cluster"),
    (CancelFullStop(), "cancel the stop of the cluster"),
    (control.BeginDebugStart(ServiceName("service:web")), "debug-start service:web on a"),
    (control.BeginRemoval(NodeId(1)), "let a leave for its removal"),
    (control.AcknowledgeFencing("B"), "acknowledge that b is powered off"),
    (control.DrainNode(nodename="b", drained=True), "drain b"),
    (control.DrainNodes(nodename="b", others=("d",), drained=False), "undrain b; undrain d"),
    (control.KillNode("{0}"), "kill the daemon of {0}"),
    (control.LeaveCluster(remove=True), "let a leave permanently"),
    (control.LockServices(locked=True), "start no service"),
    (control.SetExpectedVotes(2), "expect 2 votes"),
    (control.SetNodeVotes(votes=2), "give a 2 votes"),
    (control.SwitchManager(stopped=True), "stop rgmanager on a"),
    (daemon.RestartDaemon(), "restart the daemon of a"),
    (daemon.SetDebug(1), "enable debug logging on a"),
    (fencing.FenceNode(nodename=None, unfence=True), "unfence a"),
    (rollout.BeginRollout(ORDER), "start a rollout on a, b"),
    (
        rollout.ChangeRollout(rollout.RolloutChange(id="r", step=1, verb=rollout.RolloutVerb.CANCEL)),
        "cancel the rollout",
    ),
    (ChangeNodeMaintenance(nodename="b", is_on=True), "begin the maintenance of b"),
    (ChangeMaintenance(action=MaintenanceAction.ON), "turn maintenance mode on"),
    (
        ChangeReplica(action=ReplicaAction.RESEED, service="service:db", node="b", data_id=""),
        "reseed service:db on b",
    ),
]
QUERY_PREFIXES = ("Get", "Plan", "Await", "Check", "Inspect", "Gather", "Subscribe", "ConfirmFenced")
NOT_ADMINISTRATION = {*(one.__name__ for one in get_args(locks.LockCall)), "RunPacemakerCommand", "RecordJob"}


class Gate:
    """A gate, with the lines that it has recorded and the answers that it has given."""

    def __init__(self):
        self.lines, self.answers, self.node = [], [], starting()
        self.requests = PendingRequests(1, "life", print)
        self.gate = CallGate(
            groups=OperatorGroups(10, 20, 30),
            get_participant=lambda: self.node,
            allocate_id=self.requests.create_id,
            record=self.lines.append,
        )

    def call(self, call, level=AccessLevel.ALL, handle=lambda reply: reply(control.Acknowledged())):
        self.gate.pass_call(
            call, Caller(level, lambda: parse_requester(OPERATOR)), self.answers.append, handle
        )


def test_every_call_is_declared_and_is_a_query_or_a_tested_change():
    calls = set(get_args(control.Call))
    changing = {one for one in calls if not one.__name__.startswith(QUERY_PREFIXES)}
    assert set(CALL_POLICIES) == calls
    assert {one.__name__ for one in changing} - NOT_ADMINISTRATION == {
        type(call).__name__ for call, _ in CHANGES
    }


@pytest.mark.parametrize(("call", "text"), CHANGES)
def test_change_is_recorded_before_it_is_handled(call, text):
    gate, seen = Gate(), []
    gate.call(call, handle=lambda _: seen.extend(gate.lines))
    assert "; ".join(line.text for line in seen) == text
    assert {line.operator for line in seen} == {OPERATOR}


def test_repeated_stop_of_rgmanager_is_recorded_once():
    gate = Gate()
    for _ in range(3):
        gate.call(control.SwitchManager(stopped=True))
        gate.node = replace(gate.node, own_work=replace(gate.node.own_work, manager_stopped=True))
    gate.call(control.SwitchManager(stopped=False))
    assert [(line.text, line.previous) for line in gate.lines] == [
        ("stop rgmanager on a", "running"),
        ("start rgmanager on a", "stopped"),
    ]
    assert gate.answers == [control.Acknowledged()] * 4


@pytest.mark.parametrize("level", [AccessLevel.READ_ONLY, AccessLevel.LOCKS, AccessLevel.SERVICES])
@pytest.mark.parametrize("call", [call for call, _ in CHANGES])
def test_only_service_operations_are_open_to_the_service_group(call, level):
    gate = Gate()
    gate.call(call, level)
    is_allowed = level is AccessLevel.SERVICES and isinstance(call, control.OperateService | ReloadServers)
    assert [getattr(one, "code", "") for one in gate.answers] == ["" if is_allowed else "permission-denied"]
    assert bool(gate.lines) == is_allowed


@pytest.mark.parametrize(
    "call",
    [
        control.DrainNode(nodename="b", drained=True, plan=True),
        fencing.FenceNode(nodename="b", ask_only=True),
        ChangeMaintenance(action=MaintenanceAction.PROBE),
    ],
)
def test_dry_run_is_not_recorded(call):
    gate = Gate()
    gate.call(call)
    assert gate.lines == []


def test_replicated_request_and_its_call_are_one_event_with_the_old_value():
    gate, ids = Gate(), []
    gate.call(config.UpdateConfig(CONF), handle=lambda _: ids.append(gate.requests.allocate_id()))
    replicated = LedgerLine(
        id="1", at_ms=0, event="operator.asked", subject="c", text="use version 2", request=ids[0]
    )
    (line,) = merge_operator_calls([*gate.lines, replicated])
    assert (line.text, line.previous, line.operator) == ("use version 2", "version 1", OPERATOR)
    assert gate.requests.allocate_id() not in ids


def test_change_that_fails_before_it_reaches_the_cluster_is_shown_as_refused():
    gate = Gate()
    gate.call(
        control.KillNode("x"), handle=lambda reply: reply(control.Failure(code="node-unknown", text="no x"))
    )
    asked, refused = merge_operator_calls(gate.lines)
    assert (asked.event, refused.event, refused.text) == ("operator.asked", "operator.refused", "no x")
    assert asked.request == refused.request
