"""`check_invariants` rejects inconsistent states. Every story shows that it accepts consistent ones."""

import pytest
from msgspec.structs import replace

from standfast.cluster.invariants import check_invariants
from standfast.cluster.state import CheckRequest
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster


@pytest.fixture(scope="module")
def state():
    return ConstrainedCluster('<service name="web"/>').state


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"owner": None}, "without an owner"),
        ({"may_run_on": ()}, "not among its possible hosts"),
        ({"may_run_on": (3, 2, 1)}, "not sorted"),
        ({"pinned_to": 9}, "node of another copy"),
    ],
)
def test_inconsistent_service_is_rejected(state, fields, message):
    for checked in (None, state):
        with pytest.raises(AssertionError, match=message):
            check_invariants(replace(state, services=(replace(state.services[0], **fields),)), checked)


@pytest.mark.parametrize("field", ["members", "services", "store"])
def test_duplicate_record_is_rejected(state, field):
    for checked in (None, state):
        with pytest.raises(AssertionError, match="not sorted and unique"):
            check_invariants(replace(state, **{field: getattr(state, field) * 2}), checked)


def test_request_that_is_pending_twice_is_rejected(state):
    with pytest.raises(AssertionError, match="pending twice"):
        check_invariants(replace(state, requests=(CheckRequest(id="r1", asked_by=1),) * 2))
