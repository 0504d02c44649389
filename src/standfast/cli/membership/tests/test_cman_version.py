"""cman_tool version: what it shows, and how a file becomes the configuration of the cluster."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.cli.membership.tests.cman_world import CONF, DENIED, LATE, World, always, in_turn
from standfast.cli.tests.daemon_double import STATUS
from standfast.errors import UnreachableError
from standfast.wire.control.config import UpdateConfig, Updated, UpdateRejected
from standfast.wire.control.protocol import Answer, Failure, GetStatus, Progress


@pytest.mark.parametrize("wanted", ["0", "6"])
def test_version_proposes_the_file_and_is_silent(conf: Path, wanted: str) -> None:
    world = World(in_turn(STATUS, Updated(old=5, new=6)), str(conf))
    assert world.run("version", "-r", wanted) == 0
    assert world.calls == [GetStatus(), UpdateConfig(CONF % 6)]
    assert world.said == ("", "")


def test_version_passes_on_what_is_reported_beforehand(conf: Path) -> None:
    said = Progress(
        "node vapp4 is added: applied without a restart, quorum 2 of 3 becomes 3 of 4 immediately"
    )
    rounds: list[list[Answer | UnreachableError]] = [[STATUS], [said, Updated(old=5, new=6)]]
    world = World(lambda _call: rounds.pop(0), str(conf))
    assert world.run("version", "-r0") == 0
    assert world.said == (f"{said.text}\n", "")


def test_version_that_is_not_the_file_s_is_refused(conf: Path) -> None:
    world = World(always(STATUS), str(conf))
    assert world.run("version", "-r", "7") == 1
    assert world.said == ("", "cman_tool: configuration file has version 6, not 7\n")


def test_version_that_runs_already_is_not_proposed(conf: Path) -> None:
    world = World(always(replace(STATUS, config_version=6)), str(conf))
    assert world.run("version", "-r", "6") == 0
    assert world.calls == [GetStatus()]


def test_version_says_why_the_cluster_did_not_take_it(conf: Path) -> None:
    rejected = UpdateRejected(reason="invalid", findings=("cluster.conf: it removes a member [I67]",))
    world = World(in_turn(STATUS, rejected), str(conf))
    assert world.run("version", "-r0") == 1
    assert world.said == (
        "",
        "cluster.conf: it removes a member [I67]\ncman_tool: can't set version: Invalid argument (invalid)\n",
    )


@pytest.mark.parametrize(
    ("failure", "status", "complaint"),
    [
        (LATE, 2, "Timed-out waiting for cluster\n"),
        (DENIED, 1, "cman_tool: Cannot open connection to cman, permission denied.\n"),
        (
            Failure(code="not-quorate", text="no quorum; start more nodes"),
            1,
            "cman_tool: can't set version: no quorum; start more nodes\n",
        ),
    ],
)
def test_version_says_why_the_daemon_did_not_take_it(
    conf: Path, failure: Answer | UnreachableError, status: int, complaint: str
) -> None:
    world = World(in_turn(STATUS, failure), str(conf))
    assert world.run("version", "-r0", "-t", "9") == status
    assert world.said == ("", complaint)


@pytest.mark.parametrize("check", [[], ["-Dwarn"], ["-Dnone"]])
def test_version_does_not_propose_a_file_that_is_not_valid(conf: Path, check: list[str]) -> None:
    conf.write_text((CONF % 6).replace('nodeid="2"', 'nodeid="1"'))
    world = World(always(STATUS), str(conf))
    assert world.run("version", "-r0", *check) == 1
    assert world.calls == [GetStatus()]
    assert "nodeid" in world.said[1]
    assert world.said[1].endswith("cman_tool: Not reloading, configuration is not valid\n")


def test_version_without_a_file_reports_it(tmp_path: Path) -> None:
    world = World(always(STATUS), str(tmp_path / "cluster.conf"))
    assert world.run("version", "-r0") == 1
    assert world.said[1].startswith(f"{tmp_path}/cluster.conf: No such file or directory\n")
