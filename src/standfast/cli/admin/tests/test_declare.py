"""standfast config declare on a file."""

import io
import json
from pathlib import Path

import pytest

from standfast.command_line.dispatch import dispatch_command
from standfast.conf.syntax.parse import parse
from standfast.conf.syntax.write import render_canonical_xml

A, B, C = "127.0.0.1", "127.0.0.2", "127.0.0.3"
NODES = "".join(f'<clusternode name="{name}" nodeid="{name[-1]}"/>' for name in (A, B, C))
CONF = f'<cluster name="shop" config_version="1"><!-- ours --><clusternodes>{NODES}</clusternodes></cluster>'
WEB = {
    "name": "web",
    "resources": [
        {"agent": "ip", "settings": {"address": "192.0.2.1", "monitor_link": False}},
        {"agent": "systemd", "parent": "ip", "settings": {"monitor.interval": "20s"}},
    ],
    "constraints": [{"kind": "prefer", "targets": [B]}, {"kind": "after", "targets": ["db"]}],
}
DB = {"name": "db", "settings": {"copies": 2}, "resources": [{"agent": "systemd"}]}
CHECK = {
    "name": "proxy",
    "settings": {"script": "true", "fall": 3},
    "services": ["web"],
    "keep_running": True,
}
FULL = {
    "settings": {"token": 5000},
    "links": [{A: "127.0.1.1", B: "127.0.1.2", C: "127.0.1.3", "knet_link_priority": 5}],
    "fence_devices": [{"name": "person", "agent": "fence_manual"}],
    "services": [WEB, DB],
    "health_checks": [CHECK],
}


def create_file(directory: Path) -> Path:
    (directory / "cluster.conf").write_text(CONF)
    return directory / "cluster.conf"


def declare(file: Path, definition: object, *, fails: bool = False) -> str:
    out, argv = io.StringIO(), ["config", "declare", "-", "-f", str(file)]
    status = dispatch_command("standfast", argv, out, out, stdin=io.StringIO(json.dumps(definition)))
    assert bool(status) == fails, out.getvalue()
    return out.getvalue()


def test_lists_replace_their_items_and_leave_the_rest(tmp_path: Path) -> None:
    file = create_file(tmp_path)
    declare(file, FULL)
    text = render_canonical_xml(parse("cluster.conf", file.read_bytes()))
    removed = ('monitor_link="0"', 'interval="20s"', 'domain="web-nodes"', "<after ", "<altname ")
    assert [one for one in (*removed, 'config_version="2"') if one not in text] == []
    declare(file, {"services": [DB], "links": [], "domains": [{"name": "east", "nodes": [A]}]})
    kept = ("<!-- ours -->", 'token="5000"', '<device name="person"', 'copies="2"', 'name="east"')
    assert tuple(one for one in (*kept, *removed) if one in file.read_text()) == kept


def test_health_checks_replace_the_earlier_ones_together_with_their_constraints(tmp_path: Path) -> None:
    file = create_file(tmp_path)
    declare(file, FULL)
    assert '<prefer attribute="proxy" min="1"/>' in file.read_text()
    declare(file, {"health_checks": [{"name": "proxy", "settings": {"link": "lo"}}]})
    assert [text in file.read_text() for text in ("<prefer ", "fall=", 'link="lo"')] == [True, False, True]
    declare(file, {"health_checks": [{**CHECK, "keep_running": False}]})
    assert [text in file.read_text() for text in ("<prefer ", "<require ")] == [False, True]
    declare(file, {"health_checks": []})
    assert "proxy" not in file.read_text()


@pytest.mark.parametrize(
    "steps",
    [[FULL], [["services", "fence_devices"], ["links"]], [["services", "health_checks"], ["health_checks"]]],
)
def test_repeating_a_definition_changes_nothing(tmp_path: Path, steps) -> None:
    file = create_file(tmp_path)
    definitions = [{key: FULL[key] for key in keys} for keys in steps]
    for definition in definitions:
        declare(file, definition)
    for definition in definitions:
        assert "unchanged" in declare(file, definition)


@pytest.mark.parametrize(
    ("definition", "message"),
    [
        ([], "invalid definition"),
        ({"service": []}, "unknown field"),
        ({"settings": {"token@/etc/hostname": 1}}, "invalid definition"),
        ({"settings": {"token": 1.5}}, "float"),
        ({"services": [DB, DB]}, "declared twice"),
        ({"health_checks": [CHECK]}, '"web"'),
        ({"health_checks": [CHECK, CHECK]}, "declared twice"),
        ({"health_checks": [{"name": "up", "keep_running": True}]}, "keep_running needs services"),
        ({"health_checks": [{"name": "up", "settings": {"link": "lo", "rise": 0}}]}, "from 1 to 1000"),
        ({"services": [WEB]}, '"db"'),
        ({"domains": [{"name": "east", "nodes": [A]}]}, "together with services"),
        ({**FULL, "services": [{"name": "a", "resources": [{"agent": "sytemd"}]}]}, "did you mean"),
    ],
)
def test_invalid_definition_changes_nothing(tmp_path: Path, definition: object, message: str) -> None:
    file = create_file(tmp_path)
    assert message in declare(file, definition, fails=True)
    assert file.read_text() == CONF
