"""standfast replay, asked of records of a real cluster: a service moved, its node lost its power, a daemon began anew."""

import gzip
import io
import re
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from msgspec import json

from standfast.cluster import recording
from standfast.cluster.participant_events import EntryDelivered
from standfast.cluster.recording import RecordedEvent
from standfast.command_line.dispatch import dispatch_command
from standfast.node.files.record_reader import RecordReader

RECORDS = Path(__file__).resolve().parents[4] / "tests" / "records"
LOST = RECORDS / "node-lost.jsonl.gz"
OTHER_NODE = RECORDS / "daemon-restarted.jsonl.gz"


def replay(*arguments: object, prefix: str = "") -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    status = dispatch_command(
        "standfast replay", [str(a) for a in arguments], out, err, {"STANDFAST_PREFIX": prefix}
    )
    return status, out.getvalue(), err.getvalue()


def find_time(event: str, text: str) -> str:
    """Return the time of the first line of LOST's timeline that has this event and contains the text."""
    lines = map(json.decode, replay(LOST, "--json")[1].splitlines())
    at_ms = next(line["at_ms"] for line in lines if line["event"] == event and text in line["text"])
    return (datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=at_ms)).isoformat(timespec="milliseconds")


@pytest.fixture
def conf(tmp_path: Path) -> Path:
    """The cluster.conf that was in force."""
    node = next(p.after for p in recording.replay_lines(RecordReader(LOST).iter_lines()))
    path = tmp_path / "other.conf"
    path.write_text(node.session.document)
    return path


def edit(path: Path, old: str, new: str) -> Path:
    text = path.read_text()
    assert old in text
    path.write_text(text.replace(old, new))
    return path


def test_each_moment_says_what_was_decided_and_why() -> None:
    status, out, err = replay(LOST)

    assert (status, err) == (0, "")
    assert "fence it from vapp1, because: its machine does not answer" in out
    assert "vapp2 is gone (node down)" in out


def test_part_of_the_time_can_be_asked_for() -> None:
    _, whole, _ = replay(LOST)
    since, until = find_time("asked", "relocate"), find_time("service.stopping", "on vapp1")
    _, out, _ = replay(LOST, "--since", since, "--until", until)

    assert out in whole
    assert out.splitlines()[0].endswith("relocate service:web to vapp2, requested on vapp1")
    assert out.splitlines()[-1].endswith("on vapp1: an operator asked to relocate it")


def test_state_at_a_time_looks_as_status_showed_it() -> None:
    status, out, _ = replay(LOST, "--at", find_time("service.started", "on vapp2"))

    assert status == 0
    assert "service:web" in out
    assert out.split("service:web")[1].split()[:2] == ["vapp2", "started"]


def test_time_outside_of_the_record_is_reported_and_the_nearest_state_shown() -> None:
    status, out, err = replay(LOST, "--at", "2031-01-01T00:00:00+00:00")

    assert status == 0
    assert "is outside the recording, which covers 20" in err
    assert out.split("service:web")[1].split()[:2] == ["vapp1", "started"]


def test_programs_get_an_object_a_line() -> None:
    _, out, _ = replay(LOST, "--json")
    lines = [json.decode(line) for line in out.splitlines()]

    (fencing,) = (line for line in lines if line["event"] == "decided" and line["subject"] == "vapp2")
    assert fencing["because"] == "its machine does not answer"


@pytest.mark.parametrize("record", [LOST, OTHER_NODE])
def test_same_configuration_decides_the_same(record: Path, conf: Path) -> None:
    status, out, err = replay(record, "--conf", conf)

    assert (status, err) == (0, "")
    assert out.startswith("no decision differs with other.conf\n")


@pytest.mark.parametrize("record", [LOST, OTHER_NODE])
def test_another_preference_is_seen_at_the_first_start_on_every_node(record: Path, conf: Path) -> None:
    edit(conf, 'name="vapp1" priority="1"', 'name="vapp1" priority="3"')

    status, out, _ = replay(record, "--conf", conf)

    assert status == 0
    recorded, other = out.split("with other.conf:")
    assert "service:web: start it on vapp1, because" in recorded
    assert "service:web: start it on vapp2, because" in other


def test_longer_delay_is_seen_when_the_node_is_lost(conf: Path) -> None:
    edit(conf, "<clusternodes>", '<fence_daemon post_fail_delay="20"/><clusternodes>')

    _, out, _ = replay(LOST, "--conf", conf, "--json")

    found = json.decode(out)["difference"]
    assert [p["subject"] for p in found["recorded"]] == ["vapp2"]
    assert found["other"] == []
    assert found["again_ms"] - found["at_ms"] == 20_000


def test_other_votes_are_seen_when_their_node_is_lost(conf: Path) -> None:
    edit(conf, 'name="vapp2" votes="1"', 'name="vapp2" votes="3"')

    _, out, _ = replay(LOST, "--conf", conf)
    _, line, _ = replay(OTHER_NODE, "--conf", conf, "--json")

    assert "as recorded: quorum (vapp1, vapp3)\n" in out
    assert "with other.conf: no quorum, so services stop (vapp1, vapp3)\n" in out
    assert json.decode(line)["difference"]["quorum"] == {
        "part": ["vapp1", "vapp3"],
        "recorded": True,
        "other": False,
    }


def test_quorum_device_is_not_reckoned_and_that_is_reported(conf: Path) -> None:
    edit(conf, "<cman/>", '<cman/><quorumd model="net" host="10.1.4.9"/>')

    _, out, _ = replay(LOST, "--conf", conf)

    assert out.startswith("no decision differs")
    assert (
        "- one of the configurations uses a quorum device or tie-breaker, so quorum is left unchanged\n"
        in out
    )


def test_omissions_from_the_comparison_are_reported(conf: Path) -> None:
    edit(conf, "<service ", '<service name="new"/><service ')

    _, out, _ = replay(LOST, "--conf", conf)

    assert "- service:new is not in the recording and is ignored\n" in out


def test_configuration_with_errors_is_named(conf: Path) -> None:
    edit(conf, ' nodeid="2"', "")

    status, out, err = replay(LOST, "--conf", conf)

    assert (status, out) == (1, "")
    assert "no node id for vapp2" in err
    assert "\ncannot compare: " in err
    assert err.endswith("other.conf has errors\n")


def test_copy_has_no_password_and_tells_the_same(tmp_path: Path) -> None:
    secret = "open sesame"
    text = (
        gzip.decompress(LOST.read_bytes())
        .replace(b"****", secret.encode())
        .replace(b"hidden1", secret.encode())
    )
    assert text.count(secret.encode()) > 4
    (tmp_path / "record").write_bytes(text)

    status, out, err = replay(tmp_path / "record", "--share", tmp_path / "copy")

    assert (status, out) == (1, "")  # these fingerprints are those without the password
    assert "the state differs from the recording" in err
    assert secret.encode() not in gzip.decompress((tmp_path / "copy").read_bytes())
    assert replay(tmp_path / "copy", "--check")[0] == 0
    assert replay(tmp_path / "copy")[1] == replay(LOST)[1]
    assert (tmp_path / "copy").stat().st_mode & 0o777 == 0o600


def test_copy_of_a_copy_is_the_same(tmp_path: Path) -> None:
    copy, again = tmp_path / "copy", tmp_path / "again"
    assert replay(LOST, "--share", copy)[0] == 0
    assert replay(copy, "--share", again)[0] == 0

    assert gzip.decompress(again.read_bytes()) == gzip.decompress(copy.read_bytes())


def test_copy_has_no_word_that_somebody_wants_hidden(tmp_path: Path) -> None:
    (tmp_path / "words").write_text("Powered\n")
    assert b"Success: Powered ON" in gzip.decompress(LOST.read_bytes())

    replay(LOST, "--share", tmp_path / "copy", "--hide", tmp_path / "words")

    assert b"Powered" not in gzip.decompress((tmp_path / "copy").read_bytes())
    assert replay(tmp_path / "copy", "--check")[0] == 0
    _, _, err = replay(LOST, "--share", tmp_path / "other", "--hide", tmp_path / "none")
    assert err.startswith(f"standfast replay: {tmp_path}/none: No such file or directory; no copy was made\n")


def test_copy_never_replaces_a_file(tmp_path: Path) -> None:
    (tmp_path / "copy").write_text("mine")

    status, _, err = replay(LOST, "--share", tmp_path / "copy")

    assert status == 1
    assert err.endswith("File exists; no copy was made\n")
    assert (tmp_path / "copy").read_text() == "mine"


def test_record_that_leads_to_another_state_is_reported(tmp_path: Path) -> None:
    lines = gzip.decompress(LOST.read_bytes()).splitlines(keepends=True)
    gone = next(
        n
        for n, line in enumerate(lines)
        if isinstance(moment := recording.decode(line), RecordedEvent)
        and isinstance(moment.event, EntryDelivered)
        and b"BeginFencing" in line
    )
    (tmp_path / "record").write_bytes(b"".join(lines[:gone] + lines[gone + 1 :]))

    status, out, err = replay("--check", tmp_path / "record")

    assert (status, out) == (1, "")
    assert "the state differs from the recording" in err


def test_lines_of_a_later_release_are_named_and_the_rest_is_replayed(tmp_path: Path) -> None:
    head, _, tail = gzip.decompress(LOST.read_bytes()).rpartition(b'"type":"Delivered"')
    (tmp_path / "record").write_bytes(head + b'"type":"Levitated"' + tail)

    status, out, err = replay(tmp_path / "record")

    assert status == 1
    assert "start it on vapp1" in out
    assert "(recorded by release 0." in err
    assert "skipping the rest of the file" in err


def test_defect_that_ended_a_daemon_is_shown(tmp_path: Path) -> None:
    lines = gzip.decompress(LOST.read_bytes()).splitlines(keepends=True)
    message = next(line for line in lines if b'"Delivered"' in line)
    (tmp_path / "record").write_bytes(lines[0] + message)  # no engine delivers anything before the first view

    status, _, err = replay(tmp_path / "record")

    assert status == 1
    assert re.search(r"internal error after [-\d]+ [:.\d]+: AssertionError", err)


@pytest.mark.parametrize("option", [("--at", "25:00"), ("--since", "lately"), ("--until", "")])
def test_invalid_time_is_named(option: tuple[str, str]) -> None:
    status, out, err = replay(LOST, *option)

    assert (status, out) == (2, "")
    assert f'"{option[1]}" is not a valid time; use 20:31:07' in err


def test_machine_without_a_record_and_a_missing_file_are_reported(tmp_path: Path) -> None:
    for arguments in ((), (tmp_path / "none",)):
        status, out, err = replay(*arguments, prefix=str(tmp_path))
        assert (status, out) == (1, "")
        assert err.endswith("No such file or directory; specify a recording or its directory\n")


def test_file_that_is_no_record_is_reported(tmp_path: Path) -> None:
    (tmp_path / "notes").write_text("Monday: it rained\n")

    status, out, err = replay(tmp_path / "notes")

    assert (status, out) == (1, "")
    assert "nothing to replay" in err
    assert len(err.splitlines()) == 2
