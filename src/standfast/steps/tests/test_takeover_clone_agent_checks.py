"""A takeover is refused if Standfast would neither probe nor start one of its resources."""

from pathlib import Path

import pytest

from standfast.node.files.node_paths import build_node_paths
from standfast.steps import node_checks
from standfast.steps.takeover_steps import _check_configuration
from standfast.wire.steps.node_steps import Inspect
from standfast.wire.steps.takeover_steps import InspectTakeover, TakeoverFacts

pytestmark = pytest.mark.system

SERVICE = '<service name="db"><ocf.heartbeat.Stateful name="s"/></service>'


@pytest.mark.parametrize(
    ("rm", "is_refused"), [(SERVICE, True), (f'<clone copies="all" primaries="1">{SERVICE}</clone>', False)]
)
def test_agent_that_needs_a_clone_must_be_in_one(tmp_path: Path, rm: str, is_refused: bool) -> None:
    conf = f"""<cluster name="c" config_version="1">
<clusternodes><clusternode name="localhost" nodeid="1"/></clusternodes><rm>{rm}</rm></cluster>"""
    paths = build_node_paths(str(tmp_path))
    facts = node_checks.inspect_node(paths, Inspect("localhost"), "localhost")
    result = _check_configuration(
        InspectTakeover("localhost", conf), paths, "localhost", facts, TakeoverFacts()
    )
    assert any("I131" in problem for problem in result.facts.problems) == is_refused
