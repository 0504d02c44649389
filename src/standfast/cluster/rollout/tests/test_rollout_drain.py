"""Only a rollout's drain is lifted, and only for a service that no other node can run."""

import pytest
from msgspec.structs import replace

from standfast.cluster.rollout.rollout_drain import propose_undrain_for_outage
from standfast.cluster.services.scheduler_input import update_context_cache
from standfast.cluster.state import Drained
from standfast.cluster.tests.test_late_entries import state_after
from standfast.services.state.record import ServiceState
from standfast.wire.control.rollout import Rollout, RolloutOrder, RolloutPhase


@pytest.mark.parametrize(
    ("drained", "rollout", "service", "lifted"),
    [
        ((1, 2, 3), {}, {}, [2]),
        ((1, 2, 3), {"stopped": "the command failed"}, {}, [2]),
        ((1, 2), {}, {}, []),
        ((1, 2, 3), {"is_cancelled": True}, {}, []),
        ((1, 2, 3), {"phase": RolloutPhase.WAITING}, {}, []),
        ((1, 2, 3), {}, {"parked": True}, []),
        ((1, 2, 3), {}, {"state": ServiceState.DISABLED}, []),
    ],
)
def test_drain_is_lifted_as_a_last_resort(drained, rollout, service, lifted) -> None:
    state = state_after()
    order = RolloutOrder(id="a", nodes=(state.name_of(2),), limit_s=60, settle_s=0)
    stopped = replace(state.services[0], state=ServiceState.STOPPED, owner=None, may_run_on=())
    state = replace(
        state,
        drained=tuple(Drained(nodeid, ()) for nodeid in drained),
        rollout=replace(Rollout(order=order, phase=RolloutPhase.RUNNING), **rollout),
        services=(replace(stopped, **service),),
    )
    assert [
        one.nodeid
        for one in propose_undrain_for_outage(state, update_context_cache(state, state.now_ms).situation)
    ] == lifted
