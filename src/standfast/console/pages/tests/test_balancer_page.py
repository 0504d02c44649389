"""A load balancer's own state in the problems and on its page, and the actions for its real servers."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.console.pages.actions.balancer_actions import iter_balancer_actions
from standfast.console.pages.tests.example_clusters import ALL, NOW_MS, change_status
from standfast.console.pages.tests.visitor import Visitor
from standfast.resources.balancer_state import summarize_servers
from standfast.wire.health import ProblemKind, Severity
from standfast.wire.management.ricci import Right
from standfast.wire.resource_state import ResourcePart


@pytest.mark.parametrize(("first", "severity"), [("up", Severity.DANGER), ("drained", Severity.DOWN)])
def test_real_servers_are_shown_with_their_actions(tmp_path: Path, first: str, severity: Severity) -> None:
    parts = (
        ResourcePart("10.1.4.11:80", first),
        ResourcePart("[fd00::2]:80", "down", "<503>", has_failed=True),
    )
    cluster = next(one for one in ALL if one.id == "votus")
    row = replace(cluster.services[0], resources=(replace(summarize_servers(parts, None), resource="lvs:a"),))
    cluster = change_status(cluster, services=(row,))
    assert [one.severity for one in cluster.problems if one.kind == ProblemKind.RESOURCE_DEGRADED] == [
        severity
    ]
    visitor = Visitor(tmp_path, (cluster,), NOW_MS)
    _, page = visitor.get(f"/clusters/votus/services/{row.name}")
    assert "&lt;503&gt;" in page
    for action in iter_balancer_actions(row, {"server": "[fd00::2]:80", "weight": "2"}):
        assert action.allowed(frozenset({Right.CONFIG}))
        assert f"/do/{action.key}" in page
        assert 'name="server"' in visitor.get(f"/clusters/votus/do/{action.key}?name={row.name}")[1]
