"""A node of an earlier release and one of this release agree on the fingerprint of their state."""

import json

import msgspec
from msgspec.structs import replace

from standfast.cluster.entry import Joiner
from standfast.cluster.membership import admit
from standfast.cluster.releases import FIELDS_SINCE, KINDS_SINCE, encoded
from standfast.cluster.replica import checkpoint_for_all, fingerprinted
from standfast.cluster.state import PROTOCOL_VERSION, ClusterState, digest
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.log_records import RELEASED, log_records
from standfast.cluster.tests.test_late_entries import state_after

EARLIER = json.loads(RELEASED.read_text())
NOW = log_records()
LATER_FIELDS = frozenset().union(*FIELDS_SINCE.values())
LATER_KINDS = frozenset().union(*KINDS_SINCE.values())


class Old(msgspec.Struct, frozen=True):
    """A record as an earlier release has it."""

    name: str
    words: tuple[str, ...] = ()


class New(msgspec.Struct, frozen=True):
    """The same record with a field that came later."""

    name: str
    extent: int = 0
    words: tuple[str, ...] = ()


def test_records_have_what_they_had_in_the_same_order():
    kept = {name: [word for word in NOW[name] if word in words] for name, words in EARLIER.items()}
    assert kept == EARLIER


def test_each_later_field_and_word_is_listed():
    later = {f"{name}.{word}" for name, words in EARLIER.items() for word in NOW[name] if word not in words}
    listed = {entry for entry in later if entry in LATER_KINDS or entry.rpartition(".")[2] in LATER_FIELDS}
    assert later == listed, "list them in cluster/releases.py"


def test_each_later_record_is_listed():
    assert set(NOW) - set(EARLIER) <= LATER_KINDS, "list them in cluster/releases.py"


def test_no_earlier_record_has_a_field_of_a_later_name():
    assert not LATER_FIELDS & {word for words in EARLIER.values() for word in words}


def test_what_an_earlier_release_drops_is_not_in_its_encoding(monkeypatch):
    monkeypatch.setitem(FIELDS_SINCE, PROTOCOL_VERSION, frozenset({"extent"}))
    state = (New("web", 3, ("b", "a")), {"z": New("ftp"), "a": None})
    as_it_reads = (Old("web", ("b", "a")), {"z": Old("ftp"), "a": None})
    assert encoded(state, 1) == encoded(as_it_reads, PROTOCOL_VERSION)


def test_a_state_that_an_earlier_release_has_read_has_the_same_fingerprint(monkeypatch):
    monkeypatch.setitem(FIELDS_SINCE, PROTOCOL_VERSION, frozenset({"until_then_unknown"}))
    state = replace(state_after("ask -r web by=1 on=3", "dies 2"), protocol=1)
    read = msgspec.json.decode(msgspec.json.encode(state), type=ClusterState)
    assert digest(read) == digest(replace(state, protocol=1))
    assert msgspec.json.encode(state, order="deterministic") == encoded(state, 1)


def test_fingerprint_with_later_fields_is_not_sent_while_an_earlier_release_comes_in():
    story = ClusterStory()
    for command in ("nodes 1 2 3", "service web", "begin"):
        story.tell(command)
    session = story.world.machines[1].daemon.session
    session = fingerprinted(replace(session, checkpoints=((64, session.state),)))
    hellos = (*session.hellos[:-1], replace(session.hellos[-1], protocol=1))
    assert checkpoint_for_all(session).index == 64
    assert checkpoint_for_all(replace(session, hellos=hellos)) is None


def test_who_has_checked_a_file_is_forgotten_when_an_earlier_release_comes_in():
    state = state_after("stage 2 by hand", "update by=1 version=2 add=mail")
    state = replace(state, requests=(replace(state.requests[0], checked_by="0.2"),))
    joiner = Joiner(nodeid=3, incarnation="later", boot_id="later", protocol=1)
    assert admit(state, joiner, state.now_ms).requests[0].checked_by == ""
