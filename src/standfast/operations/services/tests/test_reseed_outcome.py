import pytest

from standfast.operations.services.replicas import has_reseed_begun, is_reseed_refused
from standfast.wire.replica_agent import ReplicaReport, ReplicaState

FOREIGN = ReplicaReport(state=ReplicaState.EMPTY, data_id="old", problem="the disk contains swap")


@pytest.mark.parametrize(
    ("now", "is_refused", "has_begun"),
    [
        (FOREIGN, False, False),
        (ReplicaReport(), False, False),
        (ReplicaReport(state=ReplicaState.EMPTY, data_id="new", problem=FOREIGN.problem), True, False),
        (ReplicaReport(state=ReplicaState.EMPTY, data_id="new", problem="not connected"), False, False),
        (ReplicaReport(state=ReplicaState.STREAMING, data_id="old"), False, False),
        (ReplicaReport(state=ReplicaState.SEEDING), False, True),
        (ReplicaReport(state=ReplicaState.STREAMING, data_id="new"), False, True),
    ],
)
def test_outcome_of_a_reseed_follows_from_the_reports(now, is_refused, has_begun):
    assert (is_reseed_refused(FOREIGN, now), has_reseed_begun(FOREIGN, now)) == (is_refused, has_begun)


def test_disconnected_copy_that_has_discarded_its_data_has_not_refused():
    before = ReplicaReport(state=ReplicaState.STANDBY, data_id="old", problem="not connected to its peer")
    now = ReplicaReport(state=ReplicaState.EMPTY, data_id="new", problem=before.problem)
    assert not is_reseed_refused(before, now)
