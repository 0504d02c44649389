"""Which services can be the cause of another one's interruption."""

import pytest

from standfast.cluster.tests.constrained_cluster import EMPTY_NODES, load_config
from standfast.devtools.simulation.rules.relations import find_affected


@pytest.mark.parametrize(("local", "affected"), [(1, {"service:app", "service:db"}), (0, {"service:app"})])
def test_dependent_moves_only_what_it_needs_on_the_same_node(local, affected):
    services = (
        '<clone primaries="1"><service name="db"><ocf.test.Stateful name="db"/></service></clone>'
        f'<service name="app"><after service="db" role="primary" local="{local}"/></service>'
    )
    assert find_affected(["service:app"], [load_config(services, EMPTY_NODES).cluster]) == affected
