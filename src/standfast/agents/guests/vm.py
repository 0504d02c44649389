"""The vm resource: a virtual machine of libvirt. Source: virsh(1)."""

import os
import shlex
import signal
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TextIO
from xml.etree import ElementTree

from msgspec.structs import replace

from standfast.agents.contract import (
    Exit,
    NotReadyError,
    OperationError,
    build_operations,
    get_check_depth,
    get_operation_timeout_s,
    get_probe_timeout_s,
    is_parameter_true,
    log_line,
    parameter,
    perform_operation,
    report_state,
    run,
    time_left_s,
)
from standfast.agents.guests.guest_definition import (
    UPDATE_REMEDY,
    describe_outdated_image,
    fetch_definition,
    parse_disks,
)
from standfast.agents.guests.libvirt_guest import (
    ARRIVING,
    ENDED,
    PACKAGE,
    RUNNING,
    GuestState,
    build_virsh_command,
    find_definition_file,
    find_qemu_pid,
    get_guest_name,
    locate_definition_file,
    prevent_resume_at_boot,
    read_guest_state,
    run_virsh,
)
from standfast.agents.program_stop import report_unkillable
from standfast.agents.programs import RUN_S_MAX, run_checked, run_program, summarize_failure
from standfast.agents.servers.server_process import (
    forget_main_process,
    has_main_process_ended,
    record_main_process,
)
from standfast.decoding import from_json
from standfast.linux.waiting import poll, repeat_until, wait_until
from standfast.wire.agent_calls import PACKET_BYTES_MAX, TARGET_VARIABLE
from standfast.wire.guest_disks import DISKS_VARIABLE, GuestDisks
from standfast.wire.resource_state import ResourceState

STOP_S_MAX = 60.0  # default shutdown timeout
SHUTDOWN_SHARE = 0.75  # share of the stop timeout; the rest is for forcing the guest off
SETTLE_S_MAX = 5.0  # how long a check waits for an incoming migration
ASK_AGAIN_S = 10.0  # interval between shutdown requests
KILL_S_MAX = 10.0  # how long a guest may take to vanish once it is switched off
PROGRAM_DEPTH = 10  # from this depth on, a status check runs status_program
_UNREACHABLE = ("to connect", "connect to", "resolve", "no route to host", "cannot recv data")
_POLL_S = 0.5
_NOT_CLEARED = " is already "  # active, or being removed: part of it is left there from an earlier migration
_NOT_FOR_SHUTDOWN = {"paused": "is paused", "crashed": "has crashed", ARRIVING: "is only partly migrated"}


def main(operation: str, env: Mapping[str, str], out: TextIO) -> int:
    """Run one operation of the vm resource and return its exit code."""
    if operation == "migrate":
        return _migrate(env, out)
    return perform_operation("vm", _OPERATIONS, operation, env, out)


def _start(env: Mapping[str, str], out: TextIO) -> None:
    name = get_guest_name(env)
    seen = _await_stable_state(env, time_left_s(env))
    if seen.state not in RUNNING:
        _boot_guest(env)
    record_main_process(env, find_qemu_pid(name) or 0)
    _report_guest(env, seen, out)
    log_line(out, f"guest {name} is running")


def _report_guest(env: Mapping[str, str], seen: GuestState, out: TextIO) -> None:
    """Report a running guest's disks, and an I/O error. Without libvirt, the last report remains valid."""
    if seen.libvirt_error:
        return
    state = ResourceState()
    if seen.has_io_error:
        name = get_guest_name(env)
        state = ResourceState(
            summary="paused (I/O error)",
            problem=f"guest {name} is paused by an I/O error",
            remedy=f"free or repair its storage, then run on its node: virsh resume {shlex.quote(name)}",
            is_outage=True,
        )
    with suppress(OperationError):
        state = replace(state, disks=parse_disks(fetch_definition(env, min(RUN_S_MAX, time_left_s(env) / 2))))
    report_state(out, state)


def _await_stable_state(env: Mapping[str, str], limit_s: float) -> GuestState:
    """Return the guest's state, waiting up to `limit_s` for a transition to finish.

    If the source of an incoming migration has failed, libvirt usually discards the guest after 30 s.
    """
    return repeat_until(
        lambda: read_guest_state(env),
        lambda seen: seen.state != ARRIVING and not _has_qemu_exited(env, seen),
        limit_s,
        _POLL_S,
    )


def _has_qemu_exited(env: Mapping[str, str], seen: GuestState) -> bool:
    """Return whether the guest's emulator has ended, which libvirt learns a moment after the daemon."""
    return (
        seen.state in RUNNING and has_main_process_ended(env) and find_qemu_pid(get_guest_name(env)) is None
    )


def _boot_guest(env: Mapping[str, str]) -> None:
    name, limit_s = get_guest_name(env), time_left_s(env)
    snapshot = Path(parameter(env, "snapshot"), name)
    if parameter(env, "snapshot") and snapshot.exists():
        run_checked(build_virsh_command(env, "restore", str(snapshot)), package=PACKAGE, limit_s=limit_s)
        snapshot.unlink()
        return
    file = find_definition_file(env)
    _refuse_outdated_images(env, file)
    if file:
        run_checked(build_virsh_command(env, "create", file), package=PACKAGE, limit_s=limit_s)
    else:
        # A local managed save no longer matches the disks once the guest has run on another node.
        run_checked(build_virsh_command(env, "start", "--force-boot", name), package=PACKAGE, limit_s=limit_s)


def _refuse_outdated_images(env: Mapping[str, str], file: str) -> None:
    """Raise OperationError if the definition in `file`, or else in libvirt, has an image that lacks writes."""
    known = from_json(env.get(DISKS_VARIABLE, "[]"), tuple[GuestDisks, ...], bytes_max=PACKET_BYTES_MAX)
    if any(disks.outdated for disks in known):
        domain = ElementTree.parse(file).getroot() if file else fetch_definition(env, time_left_s(env))
        if cause := describe_outdated_image(domain, known):
            override = (
                "if the image is valid again, disable the service, start the guest with virsh, and enable it"
            )
            raise OperationError(Exit.GENERIC, f"{cause}; {UPDATE_REMEDY}, or {override}")


def _run_status_program(env: Mapping[str, str], program: str) -> bool:
    words = shlex.split(program)
    return run_program(words, package="", limit_s=get_probe_timeout_s(env)).returncode == 0


def _get_timeout_s(env: Mapping[str, str]) -> float:
    return get_operation_timeout_s(env) or STOP_S_MAX


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    name = get_guest_name(env)
    seen = read_guest_state(env)
    state = seen.state
    if state in RUNNING:
        _report_guest(env, seen, out)
    if state not in ENDED and not _save_guest_memory(env, state, out):
        why = _NOT_FOR_SHUTDOWN.get(state) or _shut_down(env)
        if why and is_parameter_true(env, "no_kill") and state not in {"crashed", ARRIVING}:
            raise OperationError(Exit.GENERIC, f"guest {name} {why}, and no_kill prevents forcing it off")
        if why:
            log_line(out, f"guest {name} {why}; forcing it off")
            _force_off_guest(env, out)
    forget_main_process(env)
    prevent_resume_at_boot(env)


def _save_guest_memory(env: Mapping[str, str], state: str, out: TextIO) -> bool:
    """Save the guest's memory if `snapshot` is set. Return False if the guest is still running."""
    name = get_guest_name(env)
    if not parameter(env, "snapshot") or state in {"crashed", ARRIVING}:
        return False
    file = Path(parameter(env, "snapshot"), name)
    why = run_virsh(env, "save", name, str(file), limit_s=time_left_s(env) * SHUTDOWN_SHARE)
    if why:
        log_line(out, f"guest {name} cannot be saved, shutting it down instead: {why}")
        with suppress(OSError):
            file.unlink()  # a partial image must not be restored
    return not why


def _shut_down(env: Mapping[str, str]) -> str:
    """Shut down the guest and wait. Return the reason for a failure, or "".

    The request is repeated, because a guest that is booting or migrating does not receive it.
    """
    limit_s = min(_get_timeout_s(env), time_left_s(env) * SHUTDOWN_SHARE)
    give_up = time.monotonic() + limit_s
    refusal = ""
    while (left_s := give_up - time.monotonic()) > 0:
        refusal = run_virsh(env, "shutdown", get_guest_name(env), limit_s=left_s)
        wait_s = _POLL_S if refusal else min(ASK_AGAIN_S, give_up - time.monotonic())
        if wait_until(lambda: read_guest_state(env).state in ENDED, wait_s, _POLL_S):
            return ""
    return f"did not shut down within {limit_s:.0f} s{refusal and f' ({refusal})'}"


def _force_off_guest(env: Mapping[str, str], out: TextIO) -> None:
    name = get_guest_name(env)
    emulator = find_qemu_pid(name)  # one that hangs while it exits no longer has a command line
    # libvirt gives an emulator that hangs 10 s before it kills it.
    refusal = run_virsh(env, "destroy", name, limit_s=min(RUN_S_MAX, time_left_s(env) / 2))
    process = find_qemu_pid(name) if refusal else None
    if process is not None:
        with suppress(ProcessLookupError):
            os.kill(process, signal.SIGKILL)
    if not wait_until(
        lambda: read_guest_state(env).state in ENDED, min(KILL_S_MAX, time_left_s(env)), _POLL_S
    ):
        report_unkillable(out, () if emulator is None else (emulator,))
        raise OperationError(
            Exit.GENERIC,
            f"guest {name} is still running: {refusal or 'forcing it off had no effect'}; see: virsh list",
        )


def _status(env: Mapping[str, str], out: TextIO) -> None:
    name = get_guest_name(env)
    seen = _await_stable_state(env, SETTLE_S_MAX)  # during a migration, at least one node must see the guest
    if seen.state not in RUNNING:
        raise OperationError(Exit.NOT_RUNNING, f"guest {name} is {seen.state or 'not known to libvirt'}")
    if seen.libvirt_error:  # an update restarts libvirt, and leaves the guests running
        log_line(out, f"{seen.libvirt_error}; the guest is running")
    record_main_process(env, find_qemu_pid(name) or 0)
    _report_guest(env, seen, out)
    if seen.has_io_error:  # a restart would discard the writes that it still holds
        return
    program = parameter(env, "status_program")
    if program and get_check_depth(env) >= PROGRAM_DEPTH and not _run_status_program(env, program):
        raise NotReadyError(f"the guest is running, but {program} failed")


def _migrate(env: Mapping[str, str], out: TextIO) -> int:
    """Move the guest to another node while it runs."""
    try:
        name, target = get_guest_name(env), _resolve_migration_host(env)
        if (seen := read_guest_state(env)).state not in RUNNING:
            raise OperationError(Exit.NOT_CONFIGURED, f"guest {name} is not running here")
        uri = parameter(env, "migration_uri")
        scheme = "xen" if parameter(env, "hypervisor") == "xen" else "qemu"
        destination = f"{scheme}+ssh://{target}/system" if uri in {"", "auto"} else uri.replace("%s", target)
        live = ("--live",) if parameter(env, "migrate") in {"", "live"} else ()
        tunnel = ("--p2p", "--tunnelled") if is_parameter_true(env, "tunnelled") else ()
        options = (*live, *tunnel, *shlex.split(parameter(env, "migrate_options")))
        if not locate_definition_file(env) and "--persistent" not in options:
            options += ("--persistent",)  # or the next start there would use the target's old definition
        _report_guest(env, seen, out)
        refusal = _run_migration(env, *options, name, destination)
        if not refusal:
            forget_main_process(env)
            prevent_resume_at_boot(env)
            return Exit.SUCCESS
        if any(words in refusal.lower() for words in _UNREACHABLE):
            refusal += f"; make {target} reachable, or correct migration_uri or migration_mapping"
        log_line(out, f"vm:{name}: migration to {target} failed: {refusal}")
        return Exit.STILL_HERE if read_guest_state(env).state in RUNNING else Exit.GENERIC
    except ValueError as error:
        log_line(out, f"migrate_options cannot be read: {error}")
        return Exit.ARGUMENT
    except OperationError as failure:
        log_line(out, str(failure))
        return failure.status


def _run_migration(env: Mapping[str, str], *words: str) -> str:
    """Run the migration. Return the error message, or "" on success."""
    refusal = ""
    for _ in poll(SETTLE_S_MAX, _POLL_S):
        try:
            moved = run_program(
                build_virsh_command(env, "migrate", *words), package=PACKAGE, limit_s=time_left_s(env)
            )
        except OperationError as failure:  # timed out; libvirt would continue a tunnelled migration
            run_virsh(env, "domjobabort", get_guest_name(env))
            return str(failure)
        refusal = summarize_failure(moved) if moved.returncode != 0 else ""
        if _NOT_CLEARED not in refusal:
            break
    return refusal


def _resolve_migration_host(env: Mapping[str, str]) -> str:
    """Return the destination host: the target node, translated by migration_mapping."""
    target = env.get(TARGET_VARIABLE, "")
    if not target or target.startswith("-"):
        raise OperationError(Exit.ARGUMENT, "migrate needs the name of a node: vm migrate NODE")
    pairs = (pair.partition(":") for pair in parameter(env, "migration_mapping").split(","))
    return next((host for node, _, host in pairs if node.lower() == target.lower() and host), target)


def _ignore_reconfig(_env: Mapping[str, str], _out: TextIO) -> None:
    """Do nothing: no reconfigurable parameter affects the running guest."""


_OPERATIONS = build_operations(_start, _stop, _status, reconfig=_ignore_reconfig)


if __name__ == "__main__":
    run(main)
