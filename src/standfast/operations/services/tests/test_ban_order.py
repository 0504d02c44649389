"""The order in which several bans are cleared."""

import pytest

from standfast.operations.services.bans import sort_targets_first
from standfast.wire.bans import Ban
from standfast.wire.control.protocol import Move


@pytest.mark.parametrize(
    ("targets", "order"),
    [
        ({}, "abc"),
        ({"service:db": "c", "service:other": "b"}, "cab"),
        ({"copy:db@b": "b", "copy:db@c": "c", "primary:db": "c"}, "cba"),
    ],
)
def test_predicted_node_is_allowed_first(targets, order):
    bans = [Ban("service:db", node, 0) for node in "abc"]
    moves = [Move(service=name, source="", target=node) for name, node in targets.items()]
    assert "".join(one.node for one in sort_targets_first(bans, moves)) == order
