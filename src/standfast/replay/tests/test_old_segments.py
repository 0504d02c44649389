"""standfast replay lists a recording of a protocol that this release no longer speaks, and never replays it."""

import gzip
import io
import shutil
from pathlib import Path

import pytest
from msgspec import json

from standfast.command_line.dispatch import dispatch_command

OLD = Path(__file__).with_name("protocol-2.jsonl.gz")
CURRENT = Path(__file__).resolve().parents[4] / "tests" / "records" / "node-lost.jsonl.gz"
OLD_TIME = "2026-12-23T00:40:07+00:00"


def replay(*arguments: object) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    status = dispatch_command("standfast replay", [str(word) for word in arguments], out, err, {})
    return status, out.getvalue(), err.getvalue()


@pytest.fixture
def upgraded(tmp_path: Path) -> Path:
    """The recording directory of a node that has been upgraded."""
    directory = tmp_path / "record"
    directory.mkdir()
    shutil.copy(OLD, directory / "00000001.jsonl.gz")
    shutil.copy(CURRENT, directory / "00000002.jsonl.gz")
    return directory


def test_old_recording_lists_only_what_it_contains() -> None:
    status, out, err = replay(OLD, "--json")

    lines = [json.decode(line) for line in out.splitlines()]
    assert status == 0
    assert {line["event"] for line in lines} == {"daemon.started", "view", "asked", "decided"}
    texts = [(line["text"], line["because"]) for line in lines]
    assert ("relocate service:web to vapp2, requested on vapp1", "") in texts
    assert ("stop it", "an operator asked to relocate it") in texts
    assert ("members: vapp1, vapp3; vapp2 is gone (node down)", "") in texts
    assert ("fence it from vapp1", "its machine does not answer") in texts
    assert err.endswith(
        "(release 0.1.20261223.3912.629) is too old to be replayed; only its views, requests and decisions are listed\n"
    )
    assert len(err.splitlines()) == 1


def test_old_recording_is_listed_for_a_period() -> None:
    _, out, _ = replay(OLD, "--since", "2026-12-23T00:40:04.3+00:00", "--until", "2026-12-23T00:40:06+00:00")

    assert [line.split()[2] for line in out.splitlines()] == ["asked", "decided"]


@pytest.mark.parametrize(
    "option", [("--check",), ("--at", OLD_TIME), ("--conf", "{}/cluster.conf"), ("--share", "{}/copy")]
)
def test_option_that_needs_a_replay_is_refused(option: tuple[str, ...], tmp_path: Path) -> None:
    status, out, err = replay(OLD, *(word.format(tmp_path) for word in option))

    assert (status, out) == (1, "")
    assert "is too old to be replayed; use this option with the release that recorded it" in err
    assert list(tmp_path.iterdir()) == []


def test_upgraded_node_shows_both_parts(upgraded: Path) -> None:
    status, out, _ = replay(upgraded)

    assert (status, out) == (0, replay(OLD)[1] + replay(CURRENT)[1])


def test_upgraded_node_checks_and_shares_the_recent_part(upgraded: Path, tmp_path: Path) -> None:
    status, out, err = replay(upgraded, "--check")
    replay(upgraded, "--share", tmp_path / "copy")

    assert (status, out) == (0, replay(CURRENT, "--check")[1])
    assert err.endswith("is too old to be replayed; it was left out\n")
    assert replay(tmp_path / "copy") == replay(CURRENT)


def test_upgraded_node_shows_a_state_only_for_the_recent_part(upgraded: Path) -> None:
    late = "2099-01-01T00:00:00+00:00"

    assert replay(upgraded, "--at", OLD_TIME)[:2] == (1, "")
    assert replay(upgraded, "--at", late)[:2] == replay(CURRENT, "--at", late)[:2]


def test_segment_is_listed_from_its_start_if_an_old_node_joins_later(tmp_path: Path) -> None:
    old, current = (gzip.decompress(path.read_bytes()).splitlines(keepends=True) for path in (OLD, CURRENT))
    view = next(line for line in current if b'"Viewed"' in line)
    old_hello = next(line for line in old if b'"Hello"' in line)
    (tmp_path / "mixed").write_bytes(current[0] + view + old_hello)

    status, out, err = replay(tmp_path / "mixed")

    assert status == 0
    assert [line.split()[2] for line in out.splitlines()] == ["daemon.started", "view"]
    assert "is too old to be replayed" in err
