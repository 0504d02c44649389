"""The recording of a daemon's input events and clock readings, which can be replayed on any machine.

A recording is a sequence of lines. Replay can start at any Beginning, so earlier lines may be missing.
"""

from collections.abc import Iterable, Iterator
from typing import assert_never

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.cluster import participant as core
from standfast.cluster.participant import Participant
from standfast.cluster.participant_effects import Effect
from standfast.cluster.participant_events import EntryDelivered, Event
from standfast.cluster.replication.ledger_sharing_entries import LedgerPage
from standfast.cluster.replication.packed_entries import UNPACKED_BYTES_MAX
from standfast.cluster.replication.query_entries import PeerAnswered, PeerAsked, SupportPage
from standfast.cluster.state import digest
from standfast.decoding import UnreadableError, from_json
from standfast.wire.control.readiness import CheckProposedServices
from standfast.wire.control.service_logs import NodeLogs
from standfast.wire.reason_encoding import decode_reason_hook, encode_exact_reason

FORMAT = 1  # line format version; raise it if an earlier release would misread the lines
# A Beginning holds several copies of the state, each of which fits into one entry.
LINE_BYTES_MAX = 4 * UNPACKED_BYTES_MAX
_CHECKPOINTS_KEPT = 2  # per Beginning; older checkpoints are never compared


class RecordedSnapshot(Struct, frozen=True, kw_only=True, tag="Beginning"):
    """A snapshot of the whole node just before the next event, taken at `wall_ms` by the given `release`."""

    format: int
    release: str
    wall_ms: int
    node: Participant


class RecordedEvent(Struct, frozen=True, kw_only=True, tag="Moment"):
    """One recorded input event. `local_ms` is the daemon's monotonic clock, and `wall_ms` is Unix time."""

    event: Event
    local_ms: int
    wall_ms: int


class RecordedDigest(Struct, frozen=True, tag="Fingerprint"):
    """The digest of the replicated state after the preceding event, or "" if the node had no state."""

    state: str


Line = RecordedSnapshot | RecordedEvent | RecordedDigest


class ReplayStep(Struct, frozen=True, kw_only=True):
    """The result of replaying one line. `before` is None for the first Beginning.

    `is_other` is True if the replayed state differs from the recorded one, or if a Beginning does not continue the
    preceding lines.
    """

    line: Line
    before: Participant | None
    after: Participant
    effects: tuple[Effect, ...] = ()
    is_other: bool = False


class _Header(Struct, frozen=True):
    """The fields of a Beginning that every release can read."""

    type: str
    format: int = 0
    release: str = ""


_decoder: json.Decoder[Line] = json.Decoder(Line, dec_hook=decode_reason_hook)
_header_decoder: json.Decoder[_Header] = json.Decoder(_Header)
_encoder = json.Encoder(enc_hook=encode_exact_reason)


def create_recorded_snapshot(node: Participant, release: str, wall_ms: int) -> RecordedSnapshot:
    """Return a snapshot line from which replay of this node can start."""
    node = _strip_caches(node)
    checkpoints = node.session.checkpoints[-_CHECKPOINTS_KEPT:]
    node = replace(node, session=replace(node.session, checkpoints=checkpoints))
    return RecordedSnapshot(format=FORMAT, release=release, wall_ms=wall_ms, node=node)


def create_recorded_digest(node: Participant) -> RecordedDigest:
    """Return the digest line against which a replay is verified."""
    state = node.session.state
    return RecordedDigest("" if state is None else digest(state))


def strip_bulk_payload(event: Event) -> Event:
    """Strip the payloads that do not affect the state, and whose passwords a support bundle could not mask."""
    match event:
        case EntryDelivered(entry=LedgerPage() as page):
            return replace(event, entry=replace(page, packed=""))
        case EntryDelivered(entry=SupportPage() as page):
            return replace(event, entry=replace(page, piece="", trouble=""))
        case EntryDelivered(entry=PeerAnswered(answer=NodeLogs()) as answered):
            return replace(event, entry=replace(answered, answer=NodeLogs()))
        case EntryDelivered(entry=PeerAsked(question=CheckProposedServices()) as asked):
            return replace(event, entry=replace(asked, question=CheckProposedServices(services=())))
        case _:
            return event


def is_noop_step(before: Participant, after: Participant, effects: tuple[Effect, ...]) -> bool:
    """Return True if a step changed nothing and can be omitted from the recording."""
    return not effects and _strip_caches(before) == _strip_caches(after)


def encode(line: Line) -> bytes:
    """Encode a line for a recording file, without the trailing newline."""
    return _encoder.encode(line)


def decode(text: bytes) -> Line:
    """Decode a line. Raises UnreadableError, which names the recording release if the format is too new."""
    try:
        return from_json(text, _decoder, bytes_max=LINE_BYTES_MAX)
    except UnreadableError:
        header = from_json(text, _header_decoder, bytes_max=LINE_BYTES_MAX)
        if header.type == RecordedSnapshot.__struct_config__.tag and header.format > FORMAT:
            raise UnreadableError(
                f"it was recorded by release {header.release}, which this one cannot read"
            ) from None
        raise


def replay_lines(lines: Iterable[Line]) -> Iterator[ReplayStep]:
    """Replay a recording line by line, skipping events before the first Beginning."""
    node: Participant | None = None
    for line in lines:
        before = node
        match line:
            case RecordedSnapshot():
                node = line.node
                is_other = before is not None and not _snapshot_matches_replay(before, node)
                yield ReplayStep(line=line, before=before, after=node, is_other=is_other)
            case RecordedEvent() if before is not None:
                node, effects = core.step(before, line.event, line.local_ms, line.wall_ms // 1000)
                yield ReplayStep(line=line, before=before, after=node, effects=effects)
            case RecordedDigest() if before is not None:
                yield ReplayStep(
                    line=line, before=before, after=before, is_other=create_recorded_digest(before) != line
                )
            case RecordedEvent() | RecordedDigest():
                pass
            case _:
                assert_never(line)


def _strip_caches(node: Participant) -> Participant:
    """Return the participant without its caches, which do not affect its behaviour."""
    return replace(node, services=None, session=replace(node.session, services=None, fingerprint=None))


def _snapshot_matches_replay(before: Participant, node: Participant) -> bool:
    return create_recorded_snapshot(before, "", 0).node == node
