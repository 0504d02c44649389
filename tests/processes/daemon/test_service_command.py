"""`standfast service`, and the guard of `rg_test`, against real daemons."""

import io
import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.processes.daemon.rig import Node, Rig, rig

from standfast.command_line.dispatch import dispatch_command
from standfast.node import rg_test

pytestmark = pytest.mark.lab


@pytest.fixture(name="cluster", scope="module")
def _cluster() -> Iterator[Rig]:
    with rig() as cluster:
        services = "".join(map(cluster.service, ("web", "db", "mail", "ftp")))
        cluster.start(cluster.conf(services + cluster.service("batch", attributes='autostart="0"')))
        for name in ("web", "db", "mail", "ftp"):
            cluster.owner(name)
        yield cluster


def run_service(node: Node, line: str) -> tuple[int, str]:
    out = io.StringIO()
    return dispatch_command(
        "standfast service", line.split(), out, out, environ=node.environment
    ), out.getvalue()


def run_rg_test(node: Node, file: Path, line: str) -> tuple[int, str]:
    out = io.StringIO()
    return rg_test.main(["test", str(file), *line.split()], node.environment, out, out), out.getvalue()


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("disable", "missing argument <service>"),
        ("disable web dbb", 'there is no service "dbb"'),
        ("disable webb", 'did you mean "web"'),
        ("disable webb --json", '"code":"service-unknown"'),
        ("disable web -m vapp1", 'unknown option "-m"'),
        ("enable web --node vapp9", "choose one of: vapp1, vapp2"),
    ],
)
def test_bad_input_is_refused(cluster: Rig, line: str, message: str) -> None:
    status, text = run_service(cluster.nodes[0], line)
    assert (status, message in text) == (1, True), text
    assert cluster.owner("web").runs("web")


def test_unknown_subcommand_is_a_usage_error(cluster: Rig) -> None:
    status, text = run_service(cluster.nodes[0], "disabel web")
    assert (status, 'did you mean "disable"' in text) == (2, True), text


def test_dry_run_changes_nothing(cluster: Rig) -> None:
    status, text = run_service(cluster.nodes[0], "disable web --dry-run --json")
    assert (status, [move["service"] for move in json.loads(text)["moves"]]) == (0, ["service:web"])
    assert cluster.owner("web").runs("web")


def test_rg_test_starts_no_second_copy(cluster: Rig, tmp_path: Path) -> None:
    owner = cluster.owner("ftp")
    other = cluster.other(owner)
    renamed = tmp_path / "renamed.conf"
    renamed.write_text(other.conf.read_text().replace('name="ftp"', 'name="copy"'))
    assert run_service(owner, "freeze ftp")[0] == 0
    for file, resource in (
        (other.conf, "service ftp"),
        (other.conf, "script ftp"),
        (renamed, "service copy"),
    ):
        status, text = run_rg_test(other, file, f"start {resource}")
        assert (status, f"service:ftp is started on {owner.name}" in text) == (1, True), text
    assert not other.runs("ftp")
    assert run_rg_test(owner, owner.conf, "start service ftp")[0] == 0
    assert run_rg_test(owner, owner.conf, f"migrate service ftp {other.name}")[0] == 1
    assert [run_service(other, line)[0] for line in ("unfreeze ftp", "disable ftp")] == [0, 0]
    assert (run_rg_test(other, other.conf, "start service ftp")[0], other.runs("ftp")) == (0, True)


def test_rg_test_needs_force_on_a_node_without_a_daemon() -> None:
    with rig() as stopped:
        node = stopped.nodes[0]
        node.conf.write_text(stopped.conf(stopped.service("web")))
        status, text = run_rg_test(node, node.conf, "start service web")
        assert (status, "may be running on another node" in text, node.runs("web")) == (1, True, False)
        assert (run_rg_test(node, node.conf, "start service web --force")[0], node.runs("web")) == (0, True)


def test_decisions_can_be_repeated_and_survive_a_power_loss(cluster: Rig) -> None:
    first = cluster.nodes[0]
    for line, result in (
        ("disable db", "service:db is disabled permanently"),
        ("enable batch -m VAPP2", "service:batch is enabled permanently and runs on vapp2"),
        ("freeze mail", "service:mail is frozen permanently"),
        ("freeze web", "service:web is frozen permanently"),
        ("unfreeze web", "service:web is unfrozen"),
    ):
        assert [run_service(first, line) for _ in range(2)] == [(0, f"{result}\n")] * 2
    for node in cluster.nodes:
        node.freeze()
    for node in cluster.nodes:
        node.power_off()
        node.boot_id += "-again"
    cluster.start(first.conf.read_text())
    assert all(cluster.owner(name).runs(name) for name in ("web", "batch"))
    assert (first.service("db").state, first.service("mail").frozen) == ("disabled", True)
    assert not any(node.runs(name) for node in cluster.nodes for name in ("db", "mail"))
