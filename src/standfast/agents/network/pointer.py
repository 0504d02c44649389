"""The pointer resource: keeps a DNS record or a provider's address pointing at the service's node.

A provider's error or a wrong target is reported as the resource's state, and never fails an operation: a restart would
not help. The monitor therefore repairs the target itself, but only if the daemon grants it the permission of a start.
A stop sends no request.
"""

import hashlib
import os
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.agents import contract
from standfast.agents.network.pointer_drivers import (
    EDIT_COMMAND,
    ProviderError,
    create_driver,
    get_number,
    require_target,
)
from standfast.decoding import UnreadableError, from_json
from standfast.linux.file_replacement import replace_file
from standfast.linux.waiting import wait_until
from standfast.resources.pointer import parse_targets
from standfast.wire.agent_calls import MAY_REPAIR_VARIABLE, MEMBERS_VARIABLE, NODE_VARIABLE
from standfast.wire.resource_state import LINE_BYTES_MAX, ResourceState

FIRST_DELAY_S = 4  # until the next query after a change or a new error; it doubles up to `interval`
HOLD_S = 60  # before the pointer is taken back from an absent node again; it doubles up to HOLD_S_MAX
HOLD_S_MAX = 300
_CONFIRM_PAUSE_S = 1.0


class _Progress(Struct, frozen=True, kw_only=True):
    """What one operation leaves for the next. Times are monotonic."""

    inputs: str = ""  # a digest of the parameters and the members
    is_confirmed: bool = False  # the provider's last answer named this node
    state: ResourceState = ResourceState()
    delay_s: int = 0
    due_s: float = 0.0
    hold_s: int = 0
    hold_until_s: float = 0.0


def _start(env: Mapping[str, str], out: TextIO) -> None:
    unknown = ProviderError("its update was interrupted", "it is retried; see: standfast status")
    progress = _add_error(env, _Progress(), unknown)
    _save_progress(env, progress)
    _save_and_report(env, out, _point_here(env, progress))


def _stop(env: Mapping[str, str], _out: TextIO) -> None:
    _locate_progress(env).unlink(missing_ok=True)


def _monitor(env: Mapping[str, str], out: TextIO) -> None:
    try:
        progress = from_json(_locate_progress(env).read_bytes(), _Progress, bytes_max=LINE_BYTES_MAX)
    except FileNotFoundError:
        raise contract.OperationError(contract.Exit.NOT_RUNNING, "the pointer is not started") from None
    except UnreadableError:
        progress = _Progress()
    if progress.inputs != _digest_inputs(env):
        progress = _Progress(is_confirmed=progress.is_confirmed, state=progress.state)
    if env.get(MAY_REPAIR_VARIABLE) and time.monotonic() >= progress.due_s:
        _save_and_report(env, out, _verify_target(env, out, progress))
    else:
        contract.report_state(out, progress.state)


def _verify_target(env: Mapping[str, str], out: TextIO, progress: _Progress) -> _Progress:
    """Read the target, and repair it.

    Without fencing, an absent node may run the service in another partition, or be dead after a late request. The
    pointer is taken back from it at once, and then at growing intervals, so that it rarely alternates.
    """
    try:
        wanted, current = require_target(env, _get_node(env)), create_driver(env).read_target()
    except ProviderError as error:
        return _add_error(env, progress, error)
    if current == wanted:
        return _confirm(env, progress)
    targets = parse_targets(contract.parameters(env))
    holder = next((node for node, target in targets.items() if target == current), "")
    is_contested = bool(holder) and holder not in env.get(MEMBERS_VARIABLE, "").split()
    if is_contested and time.monotonic() < progress.hold_until_s:
        state = ResourceState(
            problem=f"{_describe(env)} points at {holder}, which is unreachable and may run the service too",
            remedy=f"repair the cluster network, or power off {holder}; see: standfast status",
        )
        return replace(progress, state=state)
    repaired = _point_here(env, progress)
    if not (repaired.is_confirmed and progress.is_confirmed):
        return repaired
    if progress.inputs:  # otherwise, an edit or a merge explains it
        contract.warn(
            out,
            f"{_describe(env)} pointed at {holder or 'no cluster node'} and was corrected; "
            "if standfast report --events shows this repeatedly, stop the other program that changes it",
        )
    hold_s = min(max(HOLD_S, 2 * progress.hold_s), HOLD_S_MAX) if is_contested else 0
    return replace(repaired, hold_s=hold_s, hold_until_s=time.monotonic() + hold_s)


def _point_here(env: Mapping[str, str], progress: _Progress) -> _Progress:
    """Set the target, and wait until the provider reports it: an accepted request may still fail."""
    driver, progress = create_driver(env), replace(progress, is_confirmed=False)
    try:
        wanted = require_target(env, _get_node(env))
        driver.set_target(wanted)
        if wait_until(lambda: driver.read_target() == wanted, get_number(env, "deadline"), _CONFIRM_PAUSE_S):
            return _confirm(env, replace(progress, delay_s=0))
    except ProviderError as error:
        return _add_error(env, progress, error)
    cause = f"the change was accepted, but a query does not return {','.join(sorted(wanted))}"
    remedy = f"if this lasts, correct the pointer with: {EDIT_COMMAND}"
    return _add_error(env, progress, ProviderError(cause, remedy))


def _confirm(env: Mapping[str, str], progress: _Progress) -> _Progress:
    """Record that the pointer names this node, with a warning if some clients are still sent elsewhere."""
    state = ResourceState()
    with suppress(ProviderError):  # the next query tries again
        if addresses := create_driver(env).read_unmanaged_addresses():
            state = ResourceState(
                problem=f"{_describe(env)} also has the address {min(addresses)}, which does not follow the service",
                remedy=f"delete that record, or give the targets addresses of that IP version with: {EDIT_COMMAND}",
            )
    return replace(progress, is_confirmed=True, state=state)


def _add_error(env: Mapping[str, str], progress: _Progress, error: ProviderError) -> _Progress:
    effect = "cannot be checked" if progress.is_confirmed else f"may not point at {_get_node(env)}"
    state = ResourceState(
        problem=f"{_describe(env)} {effect}: {error}",
        remedy=error.remedy,
        is_outage=not progress.is_confirmed,
    )
    return replace(progress, state=state, delay_s=progress.delay_s if progress.state.problem else 0)


def _save_and_report(env: Mapping[str, str], out: TextIO, progress: _Progress) -> None:
    delay_s = min(max(FIRST_DELAY_S, 2 * progress.delay_s), get_number(env, "interval"))
    saved = replace(progress, inputs=_digest_inputs(env), delay_s=delay_s, due_s=time.monotonic() + delay_s)
    with suppress(OSError):  # a full disk must not fail the service
        _save_progress(env, saved)
    contract.report_state(out, progress.state)


def _digest_inputs(env: Mapping[str, str]) -> str:
    values = sorted(pair for pair in contract.parameters(env).items() if "_meta_" not in pair[0])
    return hashlib.sha256(ascii((values, env.get(MEMBERS_VARIABLE))).encode()).hexdigest()


def _save_progress(env: Mapping[str, str], progress: _Progress) -> None:
    """Write the progress to a private file, because it can quote the provider's program. Raises OSError."""
    _locate_progress(env).parent.mkdir(parents=True, exist_ok=True)
    replace_file(_locate_progress(env), json.encode(progress))


def _locate_progress(env: Mapping[str, str]) -> Path:
    """Return the file that exists while the pointer is started."""
    return contract.locate_resource_run_file(env, "pointers")


def _get_node(env: Mapping[str, str]) -> str:
    return env.get(NODE_VARIABLE) or os.uname().nodename


def _describe(env: Mapping[str, str]) -> str:
    return f'pointer "{contract.parameter(env, "name")}"'


main = contract.build_agent_entry_point("pointer", _start, _stop, _monitor, reconfig=_monitor)


if __name__ == "__main__":
    contract.run(main)
