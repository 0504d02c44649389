"""standfast balancer on a file: what each command changes, what it restarts, and what it refuses."""

from pathlib import Path

import pytest

from standfast.cli.admin.tests.test_editing_commands import CONF, run
from standfast.conf.load import load_cluster
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.delta import compare_trees
from standfast.resources.order import start_order
from standfast.resources.resource import ResourceNode
from standfast.resources.tree import build_trees

CREATE = (
    "balancer create front address=192.0.2.50/24 port=80 'servers=192.0.2.11*2 192.0.2.12' sync_interface=eth0 "
    "check_url=http://{server}/health gateway=198.51.100.1"
)


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "cluster.conf"
    path.write_text(CONF)
    run(path, CREATE)
    return path


def read_tree(file: Path) -> ResourceNode:
    trees = build_trees(load_cluster("f", file.read_bytes()).rm, BUILTIN_AGENTS).trees
    return next(one.root for one in trees if one.root and one.service == "service:front")


def test_virtual_server_starts_before_its_addresses(file: Path) -> None:
    assert [one.type for one in start_order(read_tree(file))] == ["service", "lvs", "ip", "ip"]
    assert "unchanged" in run(file, CREATE)


@pytest.mark.parametrize(
    ("lines", "servers", "drained"),
    [
        (["add front 192.0.2.13:81*4"], "192.0.2.11*2 192.0.2.12 192.0.2.13:81*4", None),
        (["weight front 192.0.2.12:80 5"], "192.0.2.11*2 192.0.2.12*5", None),
        (["drain front 192.0.2.11"], "192.0.2.11*2 192.0.2.12", "192.0.2.11"),
        (["drain front 192.0.2.11", "undrain front 192.0.2.11"], "192.0.2.11*2 192.0.2.12", None),
        (["drain front 192.0.2.11", "remove front 192.0.2.11"], "192.0.2.12", None),
    ],
)
def test_change_restarts_nothing(file: Path, lines: list[str], servers: str, drained: str | None) -> None:
    before = read_tree(file)
    for line in lines:
        run(file, f"balancer {line}")
    after = read_tree(file)
    values = dict(after.children[0].parameters)
    assert (values["servers"], values.get("drained"), compare_trees(before, after).stop) == (
        servers,
        drained,
        (),
    )


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("balancer drain front 192.0.2.99", "choose one of 192.0.2.11:80, 192.0.2.12:80"),
        ("balancer remove front 192.0.2.11:81", "has no real server"),
        ("balancer drain front 192.0.2.11 192.0.2.12", "add --force"),
        ("balancer remove front 192.0.2.11 192.0.2.12", "needs a real server"),
        ("balancer weight front 192.0.2.11 many", "not a number"),
        ("balancer add front there", "is invalid"),
        ("balancer add front fd00::1", "IP version"),
        ("balancer add web 192.0.2.11", "has no virtual server"),
        ("balancer create other port=80", "needs address"),
        ("resource set front lvs servers=fd00::1", "IP version"),
        ("resource set front lvs drained=192.0.2.99", "unknown real server"),
        ("resource set front lvs fallback=192.0.2.11", "not in servers"),
        ("resource set front lvs check_url=http://192.0.2.11/", "does not name the real server"),
        ("resource set front lvs check_tcp={host}:81", "exclude each other"),
        ("resource set front lvs check_status=fine", "HTTP statuses"),
    ],
)
def test_mistake_changes_nothing(file: Path, line: str, error: str) -> None:
    before = file.read_text()
    assert error in run(file, line, fails=True)
    assert file.read_text() == before
