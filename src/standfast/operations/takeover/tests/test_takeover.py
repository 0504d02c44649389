"""Where an interrupted takeover or revert continues, and which clusters need an outage."""

import pytest
from msgspec.structs import replace

from standfast.conf.edit.node_edits import render_initial_conf
from standfast.conf.load import load_cluster
from standfast.errors import StandfastError
from standfast.operations.takeover import revert, take_over
from standfast.operations.takeover.preflight import describe_agent_variables, refuse_live_takeover
from standfast.pacemaker.tests.cib_text import import_cib
from standfast.wire.control.maintenance import Maintenance
from standfast.wire.control.protocol import Status
from standfast.wire.steps.node_steps import NodeFacts
from standfast.wire.steps.takeover_steps import MAINTENANCE_PURPOSE, Stage, TakeoverFacts

STATUS = Status(
    cluster="c",
    cluster_id=1,
    config_version=1,
    view_id=1,
    quorate=True,
    synced=True,
    local=1,
    nodes=(),
    services=(),
)
EMPTY = NodeFacts(release="", time_s=0)
STOPPED = replace(EMPTY, has_conf=True)
MANAGING = replace(STOPPED, is_running=True, status=STATUS)
PAUSED = replace(
    MANAGING, in_maintenance=True, status=replace(STATUS, maintenance=Maintenance(1, MAINTENANCE_PURPOSE))
)
PAUSED_BY_OPERATOR = replace(PAUSED, status=replace(STATUS, maintenance=Maintenance(1)))


@pytest.mark.parametrize(
    ("last", "runs", "first"),
    [
        (Stage.STOP_PACEMAKER, True, Stage.PAUSE_PACEMAKER),
        (Stage.STOP_PACEMAKER, False, Stage.STOP_PACEMAKER),
        (Stage.RESUME_STANDFAST, False, Stage.RESUME_STANDFAST),
    ],
)
def test_takeover_repeats_the_interrupted_stage(last, runs, first) -> None:
    stages = take_over.list_remaining_stages(last, pacemaker_runs_everywhere=runs)
    assert (stages[0], stages[-1]) == (first, Stage.ADOPT_UNITS)


@pytest.mark.parametrize(
    ("last", "node", "first"),
    [
        (Stage.PAUSE_PACEMAKER, EMPTY, Stage.REMOVE_STANDFAST),
        (Stage.START_STANDFAST, PAUSED, Stage.REMOVE_STANDFAST),
        (Stage.START_STANDFAST, STOPPED, Stage.PAUSE_STANDFAST),
        (Stage.RESUME_STANDFAST, PAUSED, Stage.REMOVE_STANDFAST),
        (Stage.RESUME_STANDFAST, PAUSED_BY_OPERATOR, Stage.PAUSE_STANDFAST),
        (Stage.RESUME_STANDFAST, MANAGING, Stage.PAUSE_STANDFAST),
        (Stage.TAKEN_OVER, STOPPED, Stage.PAUSE_STANDFAST),
        (Stage.PAUSE_STANDFAST, PAUSED, Stage.PAUSE_STANDFAST),
        (Stage.REMOVE_STANDFAST, STOPPED, Stage.REMOVE_STANDFAST),
        (Stage.REMOVE_STANDFAST, MANAGING, Stage.PAUSE_STANDFAST),
        (Stage.RESUME_PACEMAKER, EMPTY, Stage.START_PACEMAKER),
    ],
)
def test_revert_asks_standfast_for_its_state_if_it_may_have_managed(last, node, first) -> None:
    stages = revert.list_remaining_stages(last, [node])
    assert (stages[0], stages[-1]) == (first, Stage.RESUME_PACEMAKER)


@pytest.mark.parametrize(
    ("facts", "word"), [(TakeoverFacts(uses_dlm=True), "DLM"), (TakeoverFacts(uses_sbd=True), "sbd")]
)
def test_dlm_and_sbd_get_the_procedure_with_an_outage(facts, word) -> None:
    cluster = load_cluster("c", render_initial_conf("shop", ["a", "b"]).encode())
    refuse_live_takeover(cluster, {"a": TakeoverFacts()})
    with pytest.raises(StandfastError, match=f"nothing was changed: {word}") as refusal:
        refuse_live_takeover(cluster, {"a": TakeoverFacts(), "b": facts})
    assert "The outage ends" in str(refusal.value)
    assert ("SBD_PACEMAKER=no" in str(refusal.value)) == (word == "sbd")
    assert "fence-peer" not in str(refusal.value)


def test_procedure_with_an_outage_replaces_drbd_handlers() -> None:
    facts = TakeoverFacts(uses_dlm=True, drbd_files=("/etc/drbd.d/r0.res",))
    with pytest.raises(StandfastError, match=r'r0\.res: set fence-peer to "standfast drbd-fence-peer"'):
        refuse_live_takeover(None, {"a": facts})


def test_sbd_settings_are_checked_before_the_outage() -> None:
    unready = TakeoverFacts(uses_sbd=True, missing_sbd_settings=("SBD_SYNC_RESOURCE_STARTUP=no",))
    with pytest.raises(StandfastError) as refusal:
        refuse_live_takeover(None, {"a": TakeoverFacts(uses_sbd=True), "b": unready})
    preparation = str(refusal.value).partition("The outage begins")[0]
    assert "SBD_PACEMAKER=no and SBD_SYNC_RESOURCE_STARTUP=no" in preparation
    assert "NOT DONE: b lacks SBD_SYNC_RESOURCE_STARTUP=no." in preparation


def test_variables_for_agents_are_reported_once() -> None:
    proxied = TakeoverFacts(agent_variables=("https_proxy",))
    (warning,) = describe_agent_variables({"a": proxied, "b": TakeoverFacts(), "c": proxied})
    assert warning.startswith("a, c: Pacemaker passes https_proxy from /etc/sysconfig/pacemaker")


@pytest.mark.parametrize(("policy", "is_asked"), [("stop", False), ("freeze", True)])
def test_another_quorum_policy_is_part_of_the_confirmation(policy, is_asked) -> None:
    consequence = take_over.describe_consequence(import_cib(properties=f"no-quorum-policy={policy}"))
    assert ("a node without quorum stops all its services" in consequence) == is_asked
