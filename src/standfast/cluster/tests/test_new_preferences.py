"""A changed failover domain, on the complete state machine of each node."""

import pytest

from standfast.cluster.tests.constrained_cluster import ConstrainedCluster


def write_preference(*nodes, settings=""):
    members = "".join(
        f'<failoverdomainnode name="node{n}" priority="{rank}"/>' for rank, n in enumerate(nodes, 1)
    )
    domain = f'<failoverdomain name="d" ordered="1" {settings}>{members}</failoverdomain>'
    return f'<failoverdomains>{domain}</failoverdomains><service name="web" domain="d"/>'


@pytest.mark.parametrize("nodes", [(2, 1), (2,)])
@pytest.mark.parametrize(
    ("settings", "is_planned", "node"), [("", True, 2), ("", False, 1), ('nofailback="1"', True, 1)]
)
def test_planned_change_moves_a_service_to_its_newly_preferred_node(nodes, settings, is_planned, node):
    cluster = ConstrainedCluster(write_preference(1, 2))
    cluster.update(write_preference(*nodes, settings=settings), is_planned=is_planned)
    assert cluster.placed == {"web": node}


def test_manual_move_outlasts_a_change_that_adds_no_better_node():
    cluster = ConstrainedCluster(write_preference(1, 2))
    cluster.tell("ask -r service:web by=1 on=2")
    cluster.update(write_preference(1, 2, 3), is_planned=True)
    assert cluster.placed == {"web": 2}
