"""Which plans predict a loss, and that every command refuses them without --force."""

import pytest
from msgspec.structs import replace

from standfast.cli.rollout.cluster_client import ClusterClient
from standfast.cluster.tests.test_planned_switchover import build_status, start_cluster
from standfast.command_line.predicted_losses import (
    check_own_departure,
    find_config_losses,
    find_losses,
    list_full_stop_losses,
    require_force,
)
from standfast.errors import StandfastError
from standfast.operations.operation import Context
from standfast.operations.services.attributes import ChangeAttribute
from standfast.operations.services.bans import BanService, ClearBans
from standfast.operations.services.control import ControlServices
from standfast.operations.services.standby import SetStandby
from standfast.wire.control.config_plan import Plan, ServicePlan
from standfast.wire.control.objections import GetObjections, Objection, Objections
from standfast.wire.control.protocol import GetStatus, Move, Moves
from standfast.wire.control.replicas import CopyStatus, FailoverRisk, ReplicaStatus
from standfast.wire.operations import Operation
from standfast.wire.replica_agent import ReplicaReport


class Warnings(list):
    report = warn = list.append


@pytest.fixture(scope="module")
def status():
    return build_status(start_cluster())


def check_move(status, target, stale, *, force=False):
    def ask(call, **_options):
        return Objections((Objection(call.promotes, "no link"),) if call.nodename in stale else ())

    warnings = Warnings()
    losses = find_losses(ask, status, [Move(service="primary:db", source="node1", target=target)])
    require_force(losses, force=force, warn=warnings.warn)
    return warnings


@pytest.mark.parametrize("target", ["node1", "node3", None])
def test_stale_copy_that_is_not_promoted_is_no_obstacle(status, target):
    assert check_move(status, target, {"node2"}) == []


@pytest.mark.parametrize(("target", "stale"), [("node2", {"node2"}), ("node1", {"node2", "node3"})])
def test_promotion_of_a_stale_copy_needs_force(status, target, stale):
    with pytest.raises(StandfastError, match=r"node2 is promoted: no link.*--force"):
        check_move(status, target, stale)
    assert "may lose writes" in check_move(status, target, stale, force=True)[0]


def build_context(status, moves):
    """Return a connection to a daemon that predicts `moves`, and whose secondaries are stale."""

    def ask(call, **_options):
        if isinstance(call, GetObjections):
            return Objections((Objection(call.promotes, "no link"),))
        return status if isinstance(call, GetStatus) else Moves(moves)

    return Context(ask=ask, environ={}, reporter=Warnings())


@pytest.mark.parametrize(
    "operation",
    [ClearBans(service="service:db"), ChangeAttribute(name="site", value="b", needs_forecast=False)],
    ids=["ban", "attribute"],
)
def test_indirect_switchover_to_a_stale_copy_is_refused(status, operation):
    switchover = Move(service="primary:db", source="node1", target="node2")
    with pytest.raises(StandfastError, match=r"node2 is promoted: no link.*add --force"):
        operation.plan(build_context(status, (switchover,)))
    assert operation.plan(build_context(status, ())).moves == ()
    (loss,) = replace(operation, force=True).plan(build_context(status, (switchover,))).losses
    assert [acceptance.node for acceptance in loss.acceptances] == ["node2", "node3"]


SLOT_LOSS = Move(service="primary:db", source="node1", target="node2", loss="the slot capture would be lost")


def build_lossy_context(status, *, is_dry_run=False):
    """Return a connection to a daemon whose secondaries are in sync, and whose every forecast loses a slot."""

    def ask(call, **_options):
        if isinstance(call, GetObjections):
            return Objections()
        return status if isinstance(call, GetStatus) else Moves((SLOT_LOSS,))

    return Context(ask=ask, environ={}, reporter=Warnings(), is_dry_run=is_dry_run)


@pytest.mark.parametrize(
    "operation",
    [
        *(
            ControlServices(operation=operation, services=("service:db",))
            for operation in (Operation.RELOCATE, Operation.RESTART, Operation.DISABLE)
        ),
        SetStandby(nodes=("node1",), standby=True),
        SetStandby(nodes=("node2",), standby=False),
        BanService(service="service:db", node="node1"),
        ClearBans(service="service:db"),
        ChangeAttribute(name="site", value="b", needs_forecast=False),
    ],
    ids=["move", "restart", "disable", "standby", "unstandby", "ban", "clear", "attribute"],
)
def test_forecast_with_a_loss_needs_force(status, operation):
    context = build_lossy_context(status)
    text = "the slot capture would be lost when the primary of db moves to node2"

    with pytest.raises(StandfastError, match=f"^{text}; nothing was changed.*--force$") as refusal:
        operation.plan(context)
    replace(operation, force=True).plan(context)

    assert (refusal.value.code, context.reporter) == ("loss-predicted", [f"warning: {text}"])


def test_dry_run_of_a_refused_standby_keeps_its_moves(status):
    context = build_lossy_context(status, is_dry_run=True)

    forecast = SetStandby(nodes=("node1",), standby=True).plan(context).forecast

    assert (forecast.moves, len(forecast.losses)) == ((SLOT_LOSS,), 1)
    assert "--force" in forecast.refusal


def test_stop_of_a_node_and_rollout_predict_the_loss_of_its_standby(status):
    ask = build_lossy_context(status).ask

    with pytest.raises(StandfastError, match="slot capture"):
        check_own_departure(ask, force=False, warn=print)
    assert [loss.service for loss in ClusterClient(ask).predict_losses(["node1"])] == ["service:db"]


def test_configuration_change_that_demotes_the_primary_has_its_loss(status):
    step = ServicePlan(service="primary:db", what="stop", before="node1", loss="the rows would be lost")

    losses = find_config_losses(build_lossy_context(status).ask, Plan(id="", old=1, new=2, services=(step,)))

    assert [loss.text for loss in losses] == ["the rows would be lost when the primary of db stops on node1"]


def test_full_stop_loses_unlogged_rows_but_no_slot(status):
    report = ReplicaReport(has_unlogged_data=True, unlogged_tables="shop.public.cache", slots=("capture",))
    clone = ReplicaStatus(
        service="service:db",
        policy="degrade",
        identity="1",
        term=1,
        primary="node1",
        failover=FailoverRisk.SAFE,
        text="",
        copies=(CopyStatus(node="node1", report=report), CopyStatus(node="node2", report=ReplicaReport())),
    )

    (loss,) = list_full_stop_losses(replace(status, replicas=(clone,)))

    assert loss.text == (
        "the rows of unlogged tables (shop.public.cache) would be lost when the primary of db stops on node1"
    )
