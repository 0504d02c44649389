"""Creates a copy of a recording that has no passwords and can still be replayed.

Masking passwords changes values derived from the configuration, such as fingerprints. The copy is therefore
replayed alongside the original to compute its own values.
"""

import os
import zlib
from collections.abc import Iterable, Iterator
from pathlib import Path

from msgspec import json
from msgspec.structs import replace

from standfast.cluster import participant as core
from standfast.cluster import recording
from standfast.cluster.config.plan_staleness import compute_plan_fingerprint
from standfast.cluster.entry import Request
from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import EntryDelivered, Event, RequestSubmitted, ViewChanged
from standfast.cluster.recording import Line, RecordedDigest, RecordedEvent, RecordedSnapshot, ReplayStep
from standfast.cluster.replication.log import CHECKPOINT_ENTRIES
from standfast.cluster.state import ClusterState, ConfigRequest, digest
from standfast.linux.file_replacement import remove_file
from standfast.replay.password_masks import PasswordMasker
from standfast.wire.reason_encoding import encode_reason


def redact_recording(steps: Iterable[ReplayStep], secrets: Iterable[str] = ()) -> Iterator[Line]:
    """Yield the lines of a recording during replay, with its passwords and the additional `secrets` masked."""
    masks = PasswordMasker(secrets)
    copy: Participant | None = None
    now_ms = 0
    for played in steps:
        line = played.line
        match line:
            case RecordedSnapshot():
                copy = _redact_node_state(line, masks)
                yield recording.create_recorded_snapshot(copy, line.release, line.wall_ms)
            case RecordedEvent() if copy is not None and played.before is not None:
                _map_plan_fingerprint(masks, line.event, played.before, copy)
                bare = replace(line, event=recording.strip_bulk_payload(line.event))
                hidden = recording.decode(masks.mask_line(recording.encode(bare)))
                assert isinstance(hidden, RecordedEvent)
                copy, _ = core.step(copy, hidden.event, hidden.local_ms, hidden.wall_ms // 1000)
                now_ms = hidden.wall_ms
                yield hidden
                _map_checkpoint_digest(masks, line.event, played.after.session.state, copy.session.state)
            case RecordedDigest() if copy is not None:
                if not _copy_matches_original(played.after.session.state, copy.session.state, masks):
                    anew = recording.create_recorded_snapshot(played.after, "", now_ms)
                    copy = _redact_node_state(anew, masks)
                    yield recording.create_recorded_snapshot(copy, "", now_ms)
                yield recording.create_recorded_digest(copy)
            case _:
                pass


def write_redacted_copy(steps: Iterable[ReplayStep], path: Path, secrets: Iterable[str] = ()) -> None:
    """Write a redacted copy to a new file that only its owner can access. Raises OSError, also if the file exists."""
    packer = zlib.compressobj(9, zlib.DEFLATED, zlib.MAX_WBITS | 16)
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    try:
        with open(descriptor, "wb") as file:  # noqa: PTH123 - it has to be new
            file.writelines(
                packer.compress(recording.encode(line) + b"\n") for line in redact_recording(steps, secrets)
            )
            file.write(packer.flush())
    except BaseException:
        remove_file(path)
        raise


def _copy_matches_original(
    state: ClusterState | None, copy: ClusterState | None, masks: PasswordMasker
) -> bool:
    """Return True if the copy matches the original. If not, a decision depended on a password and the copy restarts."""
    return masks.mask_line(json.encode(state, enc_hook=encode_reason)) == json.encode(
        copy, enc_hook=encode_reason
    )


def _redact_node_state(line: RecordedSnapshot, masks: PasswordMasker) -> Participant:
    """Return the node with passwords masked, and map the fingerprints of its states to the masked ones."""
    hidden = recording.decode(masks.mask_line(recording.encode(line)))
    assert isinstance(hidden, RecordedSnapshot)
    for (_, state), (_, other) in zip(
        line.node.session.checkpoints, hidden.node.session.checkpoints, strict=True
    ):
        masks.renamed[digest(state)] = digest(other)
    _record_redacted_state_digest(masks, line.node.session.state, hidden.node.session.state)
    return hidden.node


def _map_checkpoint_digest(
    masks: PasswordMasker, event: Event, state: ClusterState | None, other: ClusterState | None
) -> None:
    """Map a state's fingerprint to the copy's. Nodes exchange these at the start of a view and periodically."""
    if isinstance(event, ViewChanged) or (state is not None and state.index % CHECKPOINT_ENTRIES == 0):
        _record_redacted_state_digest(masks, state, other)


def _record_redacted_state_digest(
    masks: PasswordMasker, state: ClusterState | None, other: ClusterState | None
) -> None:
    if state is not None and other is not None:
        masks.renamed[digest(state)] = digest(other)


def _map_plan_fingerprint(masks: PasswordMasker, event: Event, node: Participant, copy: Participant) -> None:
    """Map the fingerprint that binds a plan to the cluster state to the copy's fingerprint."""
    request = event.request if isinstance(event, RequestSubmitted) else None
    if isinstance(event, EntryDelivered) and isinstance(event.entry, Request):
        request = event.entry.request
    state, other = node.session.state, copy.session.state
    if isinstance(request, ConfigRequest) and request.plan and state is not None and other is not None:
        masks.renamed[compute_plan_fingerprint(state)] = compute_plan_fingerprint(other)
