"""A new service counts as waiting, not as stopped, between its last probe and the decision to start it."""

import pytest
from msgspec.structs import replace

from standfast.cluster.explanation.service_cause import find_service_cause
from standfast.cluster.explanation.service_reason import explain_service_state
from standfast.cluster.replication.initial_state import create_service_records
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.ids import NodeId
from standfast.wire.health import CauseKind


@pytest.mark.parametrize(("parked", "kind"), [(False, CauseKind.PROBE), (True, CauseKind.OTHER)])
def test_probed_service_waits_only_if_its_start_is_due(parked: bool, kind: CauseKind) -> None:
    story = ClusterStory()
    for command in ("nodes 1 2 3", "service web", "begin"):
        story.narrator(command)
    state = story.world.machines[NodeId(1)].daemon.session.state
    (record,) = create_service_records(state.config, may_run_on=())
    record = replace(record, parked=parked)
    state = replace(state, services=(record,))
    context = build_scheduler_context(state, 0)
    because = explain_service_state(record, state, context)
    assert find_service_cause(record, state, context, because).kind == kind
