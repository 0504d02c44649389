"""Describes the state of qdiskd: for the storage report and the log, and as the status file of RHCS."""

import time
from collections.abc import Iterable

from standfast.conf.messaging import QuorumDisk
from standfast.node.quorum_disk.heuristics import compute_score
from standfast.node.quorum_disk.run_files import State
from standfast.wire.health import decode_fields
from standfast.wire.quorum_disk import Claim
from standfast.wire.storage import Condition, StorageItem, StorageKind


def build_storage_item(disk: QuorumDisk, state: State) -> StorageItem:
    """Return this node's view of the quorum disk. `votes` counts only a lease of its own."""
    condition, detail, remedy = _diagnose(state)
    return StorageItem(
        kind=StorageKind.QUORUM_DISK,
        name=disk.name,
        condition=condition,
        detail=detail,
        remedy=remedy,
        devices=(state.path,) if state.path else (),
        identity=state.identity,
        votes=disk.votes if state.election.own.claim is Claim.LEASE else 0,
        is_master=state.election.own.is_master,
        timeout_ms=disk.timeout_ms,
    )


def _diagnose(state: State) -> tuple[Condition, str, str]:
    """Return the condition, the detail and the remedy."""
    election, disk = state.election, state.election.disk
    has_lease = election.own.claim is Claim.LEASE
    severity = Condition.DEGRADED if has_lease else Condition.FAILED
    is_slow = (
        state.updated_ms - election.cycle_started_ms > disk.lease_ms // 2 and election.written is not None
    )
    if state.error:
        error = decode_fields(state.error, state.error_fields)
        return severity, error.problem, error.remedy
    if is_slow or 0 < election.valid_until_ms <= state.updated_ms:
        return severity, "the disk does not respond in time", "check its connection and the kernel log: dmesg"
    if election.other_disk_users:
        return (
            severity,
            f"node ID {_join_numbers(election.other_disk_users)} uses a different disk",
            "compare on all nodes: standfast storage quorum-disk list",
        )
    if failing := [number for number, passes in enumerate(state.passing, 1) if passes is False]:
        score = f"score {compute_score(disk, state.passing)} of {disk.max_score}, {disk.min_score} required"
        return (
            Condition.DEGRADED if state.is_fit else Condition.FAILED,
            f"heuristic {_join_numbers(failing)} fails ({score})",
            "run it on this node, as listed by: standfast config show",
        )
    if has_lease:
        return Condition.OK, "master" if election.own.is_master else "", ""
    rivals = election.rivals.keys() - election.own.members
    if rivals and election.own.claim:
        return Condition.INACTIVE, f"waiting for the claim of node ID {_join_numbers(rivals)} to end", ""
    if rivals:
        return (
            Condition.BLOCKED,
            f"its votes are claimed by node ID {_join_numbers(rivals)}, which this node cannot reach",
            "check the cluster network",
        )
    if state.is_fit and not election.is_eligible:
        return Condition.INACTIVE, "its votes would not give this partition quorum", ""
    return Condition.INACTIVE, "starting", ""


def render_status_file(state: State) -> str:
    """Return the contents of `status_file`."""
    election, disk = state.election, state.election.disk
    claims = election.claims | ({election.nodeid: election.own} if election.own.claim else {})
    lines = [
        f"Time Stamp: {time.ctime()}",
        f"Node ID: {election.nodeid}",
        f"Score: {compute_score(disk, state.passing)}/{disk.max_score} (Minimum required = {disk.min_score})",
        f"Current state: {election.own.state_name}",
        f"Initializing Set: {_format_set(n for n in claims if claims[n].claim is Claim.BID)}",
        f"Visible Set: {_format_set(claims)}",
        f"Master Node ID: {election.master or '(none)'}",
    ]
    if election.master:
        lines.append(f"Quorate Set: {_format_set(n for n in claims if claims[n].claim is Claim.LEASE)}")
    return "\n".join(lines) + "\n\n"


def _join_numbers(numbers: Iterable[int]) -> str:
    return ", ".join(map(str, sorted(numbers)))


def _format_set(nodeids: Iterable[int]) -> str:
    return " ".join(("{", *map(str, sorted(nodeids)), "}"))
