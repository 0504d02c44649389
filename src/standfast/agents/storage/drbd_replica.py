"""The drbd-replica resource: one of the two copies of a DRBD resource, in a clone with replication.

The cluster chooses the primary. The agent passes on to the fence-peer handler whether it may write without its peer,
and resumes I/O itself if the handler has failed.
Source: docs/dev/decisions/drbd-replication.md.
"""

from collections.abc import Callable, Mapping
from typing import TextIO

from msgspec import json
from msgspec.structs import replace

from standfast.agents import contract
from standfast.agents.contract import Exit, OperationError
from standfast.agents.programs import REPORT_BYTES_MAX, run_checked
from standfast.agents.storage import drbd, drbd_report, drbd_state
from standfast.agents.storage.drbd_copy import CopyMode, DrbdCopy
from standfast.agents.storage.drbd_state import UP_TO_DATE, DrbdState
from standfast.decoding import from_json
from standfast.linux.block_device import DiskError, read_signatures
from standfast.wire.replica_agent import (
    ORDER_VARIABLE,
    REPORT_PREFIX,
    RESEED_COMMAND,
    ReplicaOrder,
    ReplicaReport,
    ReplicaState,
)

DEAD_PEER_S_MAX = 30.0  # DRBD's largest ping-timeout

_RETRY_S = 0.2
_Action = Callable[[DrbdCopy, Mapping[str, str], TextIO], None]


def _build_operation(action: _Action) -> contract.Operation:
    def operate(env: Mapping[str, str], out: TextIO) -> None:
        try:
            action(DrbdCopy(env, drbd.get_resource_name(env)), env, out)
        except OSError as error:
            raise OperationError(Exit.GENERIC, str(error)) from error

    return operate


def _read_order(env: Mapping[str, str]) -> ReplicaOrder:
    if not (text := env.get(ORDER_VARIABLE)):
        raise OperationError(
            Exit.NOT_CONFIGURED, 'it must be in a <clone primaries="1" replication="degrade">'
        )
    return from_json(text, ReplicaOrder, bytes_max=REPORT_BYTES_MAX)


def _run_drbdadm(env: Mapping[str, str], *words: str) -> None:
    run_checked(("drbdadm", *words), package=drbd_state.PACKAGE, limit_s=contract.time_left_s(env))


def _require_state(copy: DrbdCopy) -> DrbdState:
    """Return DRBD's state. Raises OperationError if the resource is not up."""
    try:
        state = drbd_state.read_state(copy.name)
    except OperationError as error:
        if error.status not in (Exit.NOT_CONFIGURED, Exit.NOT_INSTALLED) or copy.read_mode():
            raise
        state = None  # this node is not one of the resource's hosts
    if state is None:
        raise OperationError(Exit.NOT_RUNNING, f"{copy.name} is not up")
    return state


def _validate(copy: DrbdCopy, _env: Mapping[str, str], _out: TextIO) -> None:
    if problem := drbd_state.read_config(copy.name).describe_unsafe_settings():
        raise OperationError(Exit.NOT_CONFIGURED, f"{copy.name}: {problem}")


def _start(copy: DrbdCopy, env: Mapping[str, str], out: TextIO) -> None:
    _read_order(env)
    _validate(copy, env, out)
    drbd.demote_resource(env, copy.name)
    if not _bring_up(copy, env):
        contract.warn(out, _describe_missing_metadata(copy))


def _bring_up(copy: DrbdCopy, env: Mapping[str, str]) -> bool:
    """Attach the disks and connect. Return False if a disk has no metadata."""
    generations = drbd_state.read_generations(copy.name)
    if generations is None:
        copy.set_mode(CopyMode.DOWN)
        return False
    if any(generation.is_new for generation in generations):
        copy.renew_data_id()  # before the peer can fill the disk with data that may be older
    _run_drbdadm(env, "adjust", copy.name)
    copy.set_mode(CopyMode.MIRRORED)
    return True


def _describe_missing_metadata(copy: DrbdCopy) -> str:
    return (
        _describe_foreign_data(copy)
        or f"a disk of {copy.name} has no DRBD metadata; overwrite it with: {RESEED_COMMAND}"
    )


def _describe_foreign_data(copy: DrbdCopy) -> str:
    """Return why a disk without metadata must not be overwritten, or "". Its path in the resource file may be wrong."""
    for disk in drbd_state.list_disks_with_internal_metadata(copy.name):
        try:
            signatures = read_signatures(disk)
        except DiskError as error:
            return str(error)
        if signatures and all(signature.kind != "drbd" for signature in signatures):
            return (
                f"{disk} contains {signatures[0].describe()} and cannot be reseeded; "
                "correct its path in /etc/drbd.d, or erase it first"
            )
    return ""


def _stop(copy: DrbdCopy, env: Mapping[str, str], _out: TextIO) -> None:
    try:
        drbd.demote_resource(env, copy.name)
    except OperationError as error:
        if error.status in (Exit.NOT_CONFIGURED, Exit.NOT_INSTALLED) and not copy.read_mode():
            return  # this node is not one of the resource's hosts
        raise
    if copy.read_mode() or drbd_state.read_role(copy.name):
        _run_drbdadm(env, "down", copy.name)
    copy.set_mode(None)


def _check_status(copy: DrbdCopy, _env: Mapping[str, str], _out: TextIO) -> None:
    if copy.read_mode() is CopyMode.DOWN:
        return
    try:
        state = _require_state(copy)
        disks = {volume.disk for volume in state.volumes}
        if disks & drbd_state.FAILED_DISKS or (state.is_primary and disks != {UP_TO_DATE}):
            raise OperationError(Exit.GENERIC, f"{copy.name} is {state.describe_disks()}; see: dmesg")
    except OperationError:
        if copy.read_mode() is CopyMode.DOWN:  # a reseed has begun meanwhile
            return
        raise
    if state.is_primary:
        raise OperationError(Exit.RUNNING_PRIMARY, f"{copy.name} is primary")


def _promote(copy: DrbdCopy, env: Mapping[str, str], _out: TextIO) -> None:
    order, state = _read_order(env), _require_state(copy)
    disks = {volume.disk for volume in state.volumes}
    is_forced = copy.read_mode() is CopyMode.FORCED and disks <= drbd_state.INTACT_DISKS
    if not order.is_primary:
        problem = "the replication record names another primary"
    elif disks != {UP_TO_DATE} and not is_forced:
        problem = f"it is {state.describe_disks()}"
    else:
        problem = drbd_state.describe_unsafe_settings(copy.name)
    if problem:
        raise OperationError(Exit.GENERIC, f"{copy.name} is not promoted: {problem}")
    if not is_forced:
        # No barrier precedes a promotion, so the record cannot come to rely on the peer while this runs.
        copy.set_mode(CopyMode.MIRRORED if order.is_relied_on else CopyMode.PROMOTING)
    # DRBD may not have noticed yet that its primary was fenced. An attempt makes it check, and a live primary refuses.
    limit_s = min(DEAD_PEER_S_MAX, contract.time_left_s(env) / 2) if state.has_primary_peer else 0
    words = ("primary", *(("--force",) if is_forced else ()), copy.name)
    try:
        contract.retry_generic_errors(lambda: _run_drbdadm(env, *words), limit_s, _RETRY_S)
    finally:
        copy.set_mode(_choose_primary_mode(order))


def _choose_primary_mode(order: ReplicaOrder) -> CopyMode:
    """`is_relied_on` is not enough here: the report of a barrier may be on its way to the record."""
    return CopyMode.MIRRORED if order.wait_count else CopyMode.ALONE


def _demote(copy: DrbdCopy, env: Mapping[str, str], _out: TextIO) -> None:
    if copy.read_mode() is not CopyMode.DOWN:
        _require_state(copy)
        drbd.demote_resource(env, copy.name)
        copy.set_mode(CopyMode.MIRRORED)


def _replicate(copy: DrbdCopy, env: Mapping[str, str], out: TextIO) -> None:
    order = _read_order(env)
    try:
        report = (_converge_primary if order.is_primary else _converge_secondary)(copy, env, order)
    except OperationError as error:
        report = ReplicaReport(problem=str(error))
    report = replace(report, identity=copy.name, data_id=copy.load_data_id())
    contract.log_line(out, REPORT_PREFIX + json.encode(report).decode())


def _converge_primary(copy: DrbdCopy, env: Mapping[str, str], order: ReplicaOrder) -> ReplicaReport:
    was_alone = copy.read_mode() is CopyMode.ALONE  # then the fence-peer handler has had its turn
    copy.set_mode(_choose_primary_mode(order))  # before the state is read, which makes that a barrier
    state = _require_state(copy)
    if not state.is_primary:
        return ReplicaReport(problem="DRBD is secondary")
    if was_alone and _waits_only_for_handler(state) and copy.read_mode() is CopyMode.ALONE:
        _run_drbdadm(env, "resume-io", copy.name)
        state = _require_state(copy)
    if not state.is_connected and drbd_state.is_standalone(copy.name):
        _run_drbdadm(env, "connect", copy.name)  # after a split-brain, DRBD refuses the peer again
    return drbd_report.report_primary(copy.name, state, order)


def _waits_only_for_handler(state: DrbdState) -> bool:
    """Return whether a successful fence-peer handler would resume I/O. DRBD does not call it again after a failure.

    `drbdadm resume-io` also ends a suspension by an operator, or for lack of data or quorum, so those must be absent.
    """
    is_current = all(volume.disk == UP_TO_DATE for volume in state.volumes)
    return is_current and not state.is_connected and state.suspended_by == {drbd_state.FENCING}


def _converge_secondary(copy: DrbdCopy, env: Mapping[str, str], order: ReplicaOrder) -> ReplicaReport:
    if order.may_rebuild and order.discard == copy.load_data_id():
        copy.set_mode(CopyMode.DOWN)
        _run_drbdadm(env, "down", copy.name)
        if drbd_state.read_generations(copy.name) is None and _describe_foreign_data(copy):
            copy.renew_data_id()  # cancels the reseed, which could otherwise start while the disk is being erased
        else:
            _run_drbdadm(env, "create-md", "--force", copy.name)
    if copy.read_mode() is CopyMode.DOWN and not _bring_up(copy, env):
        return ReplicaReport(state=ReplicaState.EMPTY, problem=_describe_missing_metadata(copy))
    is_forced = order.force == copy.load_data_id()
    copy.set_mode(CopyMode.FORCED if is_forced else CopyMode.MIRRORED)
    state = _require_state(copy)
    if state.is_primary:
        return ReplicaReport(problem="DRBD is primary")
    return drbd_report.report_secondary(copy.name, state, order, is_forced=is_forced)


main = contract.build_agent_entry_point(
    "drbd-replica",
    *map(_build_operation, (_start, _stop, _check_status, _validate)),
    promote=_build_operation(_promote),
    demote=_build_operation(_demote),
    replicate=_build_operation(_replicate),
)


if __name__ == "__main__":
    contract.run(main)
