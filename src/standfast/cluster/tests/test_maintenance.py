"""The rules of maintenance mode that the simulator's scenarios do not reach."""

import pytest
from msgspec.structs import replace

from standfast.cluster import membership
from standfast.cluster.apply import enqueue_operator_request
from standfast.cluster.config.update_policy import propose_config_step
from standfast.cluster.entry import Request
from standfast.cluster.explanation.state_change_text import list_pending_fence_events
from standfast.cluster.maintenance import requests
from standfast.cluster.maintenance.differences import SurveyComparison
from standfast.cluster.maintenance.local_mode import can_detach, may_keep_services
from standfast.cluster.maintenance.survey import Survey
from standfast.cluster.replication.replica import Identity, Session
from standfast.cluster.state import HaltRequest, MaintenanceRequest
from standfast.cluster.store.store_replication import write_record
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.conf.model import FenceMethod, FenceStep
from standfast.conf.storage.dlm_model import Dlm
from standfast.services.state.record import ServiceState
from standfast.wire.control.maintenance import MaintenanceAction
from standfast.wire.reasons import NO_REASON

WEB = ("service:web",)


def run_request(state, action, *, running=(1,), partial=(), **options):
    """Complete a request, for which the given nodes find the service."""
    request = MaintenanceRequest(
        id=f"m{state.index}", asked_by=1, action=MaintenanceAction(action), **options
    )
    state = enqueue_operator_request(state, Request(view_id=state.begun_view, request=request))
    state = requests.advance_maintenance(state, request.id)
    for member in state.members:
        survey = Survey(
            key=requests.find_due_survey(state)[0],
            running=WEB * (member.nodeid in running),
            partial=WEB * (member.nodeid in partial),
        )
        state = membership.replace_member(state, replace(member, survey=survey))
    return requests.advance_maintenance(state, request.id)


def add_watchdog_fencing(config):
    method = FenceMethod(name="1", steps=(FenceStep(device="dog", agent="fence_watchdog", arguments=()),))
    return replace(config, nodes=tuple(replace(node, methods=(method,)) for node in config.nodes))


def make_session(state, config):
    """Return a session without a cluster state, as after a daemon restart."""
    me = Identity(cluster=config.name, nodeid=1, name="node1", incarnation="new", boot_id="boot")
    return Session(me=me, config=config, document="", store=state.store)


@pytest.fixture(scope="module")
def state():
    cluster = ConstrainedCluster('<service name="web"/>')
    assert cluster.placed == {"web": 1}
    return run_request(cluster.state, "on")


@pytest.mark.parametrize(
    ("running", "partial", "kinds", "owner"),
    [
        ((1,), (), [], 1),
        ((), (), ["stopped"], 1),
        ((), (1,), ["partial"], 1),
        ((), (2,), ["partial", "stopped"], 1),
        ((2,), (1,), ["partial", "moved"], 2),
        ((1, 2), (), ["duplicate"], 1),
        ((2, 3), (), ["duplicate", "moved"], 2),
    ],
)
def test_findings_determine_the_owner(state, running, partial, kinds, owner):
    comparison = SurveyComparison(run_request(state, "probe", running=running, partial=partial))
    assert [one.kind for one in comparison.differences] == kinds
    assert [(one.owner, one.may_run_on) for one in comparison.records] == [(owner, (1, 2, 3))]


@pytest.mark.parametrize(
    ("fields", "running", "text"),
    [
        (
            {"state": ServiceState.STOPPED, "removed": True},
            (),
            "on node1 although it is no longer configured",
        ),
        ({"state": ServiceState.DISABLED}, (1,), "on node1 although it is disabled"),
    ],
)
def test_unwanted_service_is_reported_after_a_stack_restart(state, fields, running, text):
    state = replace(state, services=(replace(state.services[0], owner=None, may_run_on=(1,), **fields),))
    (difference,) = SurveyComparison(run_request(state, "probe", running=running)).differences
    assert text in difference.text


def test_stack_restart_says_how_to_resolve_an_absent_node(state):
    request = HaltRequest(id="h", asked_by=1, document="", cluster=state.config, keeps_services=True)
    state = membership.mark_member_lost(state, state.members[-1], NO_REASON)
    (rejection,) = propose_config_step(state, request, 0)
    assert "run standfast node start there" in str(rejection.because)


def test_log_announces_no_fencing(state):
    (event,) = list_pending_fence_events(membership.mark_member_lost(state, state.members[-1], NO_REASON))
    assert "not fenced during maintenance" in event.text


def test_change_after_the_confirmation_keeps_the_mode_on(state):
    plan = SurveyComparison(state).id
    assert run_request(state, "off", plan=plan, running=(2,)).maintenance is not None
    assert run_request(state, "off", plan=plan).maintenance is None


def test_end_learned_from_a_joining_node_waits_for_surveys(state):
    state = requests.restore_maintenance(write_record(state, requests.build_maintenance_record(None)))
    assert state.maintenance is not None
    assert requests.find_maintenance_request(state).action is MaintenanceAction.OFF
    assert requests.find_due_request(state) is None


def test_watchdog_fencing_is_never_undermined(state):
    config = add_watchdog_fencing(state.config)
    assert may_keep_services(make_session(state, state.config))
    assert not may_keep_services(make_session(state, config))
    assert not can_detach(make_session(state, config))
    assert "watchdog fencing of node1" in str(requests.describe_config_obstacle(state, config))
    state = membership.mark_member_lost(replace(state, config=config), state.members[-1], NO_REASON)
    assert "standfast fence confirm node3" in str(run_request(state, "off", force=True).outcomes[-1].text)


def test_stack_restart_is_refused_if_services_would_stop_or_be_forgotten(state):
    request = HaltRequest(id="h", asked_by=1, document="", cluster=state.config, keeps_services=True)
    assert not requests.describe_halt_obstacle(state, request)
    assert "has ended" in str(requests.describe_halt_obstacle(run_request(state, "off"), request))
    with_dlm = replace(state, config=replace(state.config, dlm=Dlm()))
    assert "GFS2 mounts" in str(requests.describe_halt_obstacle(with_dlm, request))
    smaller = replace(request, cluster=replace(state.config, nodes=state.config.nodes[:2]))
    assert "node3 may be running" in str(requests.describe_halt_obstacle(state, smaller))


@pytest.mark.parametrize(
    ("agents", "may_end"), [(["fence_scsi"], False), (["fence_scsi", "fence_ipmilan"], True)]
)
def test_fabric_fencing_alone_does_not_stop_the_services_of_an_absent_node(state, agents, may_end):
    steps = tuple(FenceStep(device=agent, agent=agent, arguments=()) for agent in agents)
    nodes = tuple(replace(node, methods=(FenceMethod(name="1", steps=steps),)) for node in state.config.nodes)
    state = replace(state, config=replace(state.config, nodes=nodes))
    state = membership.mark_member_lost(state, state.members[-1], NO_REASON)
    assert (run_request(state, "off", force=True).maintenance is None) == may_end
