"""Long entries are compressed where everybody can read that, and bounded where somebody cannot."""

import random
import zlib

import pytest
from msgspec.structs import replace

from standfast.cluster.entry import Barrier, Entry, Inventory, Open, encode
from standfast.cluster.replication import packed_entries
from standfast.cluster.replication.packed_entries import pack_entry, unpack_entry
from standfast.cluster.replication.replica import find_common_protocol, has_all_hellos
from standfast.cluster.state import PROTOCOL_VERSION
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.decoding import UnreadableError
from standfast.ids import Incarnation, NodeId, ServiceName
from standfast.wire.protocol_versions import PROTOCOL_VERSION_MIN

LONG = Inventory(
    incarnation=Incarnation("a"),
    running=tuple(ServiceName(f"service:customer{n:06}") for n in range(100_000)),
)


def barrier(packed: bytes) -> bytes:
    return encode(Barrier(number=0, incarnation=Incarnation(""), packed=packed))


def test_long_entry_becomes_short_and_is_read_as_it_was() -> None:
    message = pack_entry(LONG)
    assert message is not None
    assert len(message) < len(encode(LONG)) // 5
    assert unpack_entry(message) == LONG


@pytest.mark.parametrize(
    "entry", [Open(view_id=1, nodes=(NodeId(1),)), Barrier(number=3, incarnation=Incarnation("a"))]
)
def test_short_entry_goes_as_it_is(entry: Entry) -> None:
    message = pack_entry(entry)
    assert message == encode(entry)
    assert unpack_entry(message) == entry


def test_entry_that_is_too_long_after_compression_is_not_sent() -> None:
    noise = random.Random(1).randbytes(16 * 1024 * 1024).hex()
    assert pack_entry(replace(LONG, incarnation=Incarnation(noise))) is None


@pytest.mark.parametrize("packed", [b"no zlib", zlib.compress(encode(LONG))[:-9], zlib.compress(b"[]")])
def test_malformed_packed_data_is_unreadable(packed: bytes) -> None:
    with pytest.raises(UnreadableError):
        unpack_entry(barrier(packed))


def test_entry_that_unpacks_to_more_than_anybody_packs_is_unreadable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(packed_entries, "UNPACKED_BYTES_MAX", 1000)
    with pytest.raises(UnreadableError, match="longer than 1000 bytes"):
        unpack_entry(barrier(zlib.compress(encode(LONG))))


def test_common_protocol_is_the_floor_while_a_hello_is_missing() -> None:
    story = ClusterStory()
    for command in ("nodes 1 2", "service web", "begin"):
        story.narrator(command)
    daemon = story.world.machines[NodeId(1)].daemon
    assert daemon is not None
    session = daemon.session
    one, two = session.hellos
    assert find_common_protocol(session) == PROTOCOL_VERSION
    assert has_all_hellos(session)
    assert (
        find_common_protocol(replace(session, hellos=(one, replace(two, protocol=1)))) == PROTOCOL_VERSION_MIN
    )
    for incomplete in (replace(session, hellos=(one,)), replace(session, view=None)):
        assert (has_all_hellos(incomplete), find_common_protocol(incomplete)) == (False, PROTOCOL_VERSION_MIN)
