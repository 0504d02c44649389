"""When a node knows whether it reaches its router."""

import pytest

from standfast.node.services.router_watch import RouterWatch
from standfast.wire.client_reachability import Surroundings


@pytest.mark.parametrize(
    ("probes", "expected"), [("+++", True), ("+---", False), ("--", None), ("+++-", None), ("???", None)]
)
def test_only_repeated_results_count(probes, expected):
    watch = RouterWatch()
    for sign in probes:
        watch.record_probe(
            Surroundings(router="" if sign == "?" else "192.0.2.1", router_answers=sign == "+")
        )
    assert watch.reaches_router is expected
