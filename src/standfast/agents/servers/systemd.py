"""The systemd resource: any unit of this machine's systemd, started and stopped by the cluster alone.

A guard keeps it from starting on other nodes (linux/unit_guard.py). Some units run nothing, and only wrap others,
as Debian's postgresql.service does: then those are checked, and awaited. Source: systemctl(1); systemd.unit(5), PartOf=.

A unit gets the resource's stop timeout instead of systemd's default of 90 seconds, unless it sets TimeoutStopSec=.
SendSIGKILL=no acts as kill="no". A reload applies a new timeout to a running stop (systemd.kill(5); tested with 252).
A configured start timeout replaces systemd's default likewise. The sockets, timers and paths that trigger a unit stop
with it, since they would start it again on a node that no longer owns it. One that is a resource itself starts again
with the unit.

The parts of a unit are the units that systemd stops with it, but does not wait for. A stop is complete when the control
groups of the unit and of all its parts are empty, whatever their KillMode=.
"""

import math
import os
import re
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from graphlib import CycleError, TopologicalSorter
from pathlib import Path
from typing import Literal, TextIO

from standfast.agents import systemd_ordering
from standfast.agents.contract import (
    Exit,
    OperationError,
    build_agent_entry_point,
    is_false_value,
    log_line,
    parameter,
    read_integer_parameter,
    run,
    time_left_s,
    warn,
)
from standfast.agents.program_stop import FAILED_S, KILL_S_MAX, ProcessStopper, report_unkillable
from standfast.agents.programs import (
    ProgramTimeoutError,
    run_systemctl,
    run_systemctl_checked,
    summarize_failure,
)
from standfast.agents.servers import server_process
from standfast.agents.servers.control_group import list_unit_pids
from standfast.agents.servers.reloaded_workers import require_new_workers
from standfast.agents.servers.resource_processes import check_not_suspended, choose_stop_wait_s, is_suspended
from standfast.agents.servers.unit_permits import permit_unit, revoke_permit
from standfast.linux.package_locks import is_package_manager_running
from standfast.linux.process_table import ProcessToStop, read_process_name
from standfast.linux.systemd import split_property
from standfast.linux.unit_guard import Mark, has_mark
from standfast.linux.waiting import pause, poll, repeat_until
from standfast.resources.declaration import RELOAD_SERVER
from standfast.wire.agent_calls import UNIT_UP, normalize_unit_name

ANSWER_S_MAX = 20.0  # how long to retry while systemd is unresponsive
INSIST_S = 5.0  # how long to repeat a start or stop request that has no visible effect
QUICK_S = 0.5  # a unit that stops within this time needs no more than systemd gives it
RELOAD_S = 2.0  # how long a reloaded unit must stay up; an ExecReload= that sends a signal always succeeds
RESTART_S_MAX = (
    180.0  # how long a monitor waits for a restart; systemd's default timeouts for a stop and a start
)
SLOW_START_S = 2.0  # a start that takes longer is worth the reloads that lift systemd's timeout

_Job = Literal["Start", "Stop"]
_Units = dict[str, Mapping[str, str]]  # properties by unit name

_PAUSE_S = 0.2
_NOTHING = re.compile(r"\{ path=(/usr)?/bin/true ;")
_UNDER_WAY = frozenset(("activating", "deactivating"))
_DOWN = frozenset(("inactive", "failed"))
_SIGNALLED = frozenset(("stop-sigterm", "final-sigterm"))  # substates: waiting for processes to exit
_PROPERTIES = (
    "LoadState,ActiveState,SubState,Result,MainPID,UnitFileState,"
    "ExecStart,ConsistsOf,Wants,FragmentPath,TimeoutStartUSec,TimeoutStopUSec,SendSIGKILL,TriggeredBy,Job,"
    "BoundBy,PropagatesStopTo,Requires,BindsTo,RequiredBy,WantedBy,Before,StopWhenUnneeded,Type,ConditionResult,"
    "ControlGroup,CanReload,InvocationID"
)
_ENABLED = frozenset(("enabled", "enabled-runtime"))


def _get_unit_name(env: Mapping[str, str]) -> str:
    return normalize_unit_name(parameter(env, "unit"))


def _read_unit_properties(env: Mapping[str, str], unit: str) -> dict[str, str]:
    """Return a unit's properties. Raises OperationError if systemd stays unresponsive.

    `show` succeeds for every unit, so a failure means that systemd did not respond. This happens briefly whenever an
    upgrade re-executes it (systemctl(1), daemon-reexec; tested with 252).
    """
    ended = repeat_until(
        lambda: run_systemctl("show", f"--property={_PROPERTIES}", "--", unit),
        lambda ended: ended.returncode == 0 or not systemd_ordering.UNITS.is_dir(),
        min(ANSWER_S_MAX, time_left_s(env)),
        _PAUSE_S,
    )
    if ended.returncode == 0:
        return dict(line.split("=", 1) for line in ended.stdout.splitlines() if "=" in line)
    raise OperationError(Exit.GENERIC, f"systemd is not responding: {summarize_failure(ended)}")


def _change_unit_state(
    env: Mapping[str, str], verb: str, unit: str, reached: frozenset[str], limit_s: float = math.inf
) -> tuple[str, str]:
    """Start or stop a unit. Return its state and, unless that is in `reached`, systemctl's error.

    systemctl may lose its connection while it waits; the request is then repeated, which is harmless.
    """
    give_up = math.inf
    while True:
        ended = run_systemctl(verb, "--", unit, limit_s=min(limit_s, time_left_s(env)))
        state = _read_unit_properties(env, unit).get("ActiveState", "unknown")
        if state in reached or ended.returncode == 0:
            return state, ""
        give_up = min(give_up, time.monotonic() + INSIST_S)  # the first attempt alone can take that long
        if state not in _UNDER_WAY and (state == "failed" or time.monotonic() > give_up):
            return state, summarize_failure(ended)
        pause(_PAUSE_S)


def _start(env: Mapping[str, str], out: TextIO) -> None:
    unit = _get_unit_name(env)
    found = _read_unit_properties(env, unit)
    if found.get("LoadState") == "masked":
        raise OperationError(
            Exit.NOT_INSTALLED, f"{unit} is masked on this node; run: systemctl unmask {unit}"
        )
    if found.get("LoadState") != "loaded":
        raise OperationError(
            Exit.NOT_INSTALLED, f"{unit} is {found.get('LoadState', 'unknown')} on this node; install it"
        )
    permit_unit(env, unit)
    if found.get("ActiveState") != "active":
        # A socket cannot start after its service.
        for trigger in (
            *systemd_ordering.resume_trigger_orderings(unit),
            *_list_enabled_triggers(env, found),
        ):
            _change_unit_state(env, "start", trigger, UNIT_UP)
        over_at = time.monotonic() + time_left_s(env)
        try:
            trouble = _start_unit(env, unit, found)
        except OperationError:
            if time.monotonic() < over_at:
                raise
            text = f"{unit} did not start within the resource's start.timeout; see: journalctl -u {unit}"
            raise OperationError(Exit.GENERIC, text) from None
        if trouble:
            raise OperationError(Exit.GENERIC, _explain_failed_start(env, unit, found, trouble))
        found = _read_unit_properties(env, unit)
    systemd_ordering.add_shutdown_ordering(unit)  # only now: it takes systemd longer than most starts
    if _is_grouping_unit(found):
        for part in _list_wrapped_units(
            found
        ):  # one that has died is not started by a wrapper that is active
            systemd_ordering.add_shutdown_ordering(part)
            _start_unit(env, part, _read_unit_properties(env, part))
        found = _check_wrapped_units(env, unit, found, out)
    elif unit.endswith(".target"):
        for part, properties in _read_parts(env, unit, found, _list_started_parts).items():
            systemd_ordering.add_shutdown_ordering(part)
            if _should_keep_running(properties) or properties.get("Job"):
                _start_unit(env, part, properties)
        found = _check_target(env, unit, found, out)
    server_process.record_main_process(env, int(found.get("MainPID") or 0))


def _start_unit(env: Mapping[str, str], unit: str, found: Mapping[str, str]) -> str:
    """Start a unit, and return systemctl's error or "". `found` holds its previously read properties."""
    if not read_integer_parameter(env, "RGMANAGER_meta_timeout"):  # cluster.conf sets no start timeout
        return _change_unit_state(env, "start", unit, UNIT_UP)[1]
    slow_at = time.monotonic() + SLOW_START_S
    try:
        return _change_unit_state(env, "start", unit, UNIT_UP, SLOW_START_S)[1]
    except OperationError:
        if time.monotonic() < slow_at:
            raise
    if _has_default_timeout(found, "Start"):
        _lift_timeout(unit, "Start")
    try:
        now = _read_unit_properties(env, unit)
        if now.get("ActiveState") == "failed" and not now.get("Job"):  # a new request would repeat the start
            return "the unit has failed"
        return _change_unit_state(env, "start", unit, UNIT_UP)[1]  # joins the job that is under way
    finally:
        _restore_timeout(unit, "Start")


def _explain_failed_start(env: Mapping[str, str], unit: str, found: Mapping[str, str], trouble: str) -> str:
    if _read_unit_properties(env, unit).get("Result") != "timeout":
        return f"{unit} failed to start: {trouble}; see: journalctl -u {unit}"
    setting = "the resource's start.timeout" if _has_default_timeout(found, "Start") else "it in the unit"
    return (
        f"{unit} did not start within its TimeoutStartSec of {found.get('TimeoutStartUSec')}; raise {setting}"
    )


def _list_units(found: Mapping[str, str], name: str) -> list[str]:
    """Return the sorted units of a property."""
    return sorted(split_property(found.get(name, "")))


def _list_triggers(found: Mapping[str, str]) -> list[str]:
    """Return the sockets, timers and paths that can start a unit. systemd lists only those that are loaded."""
    return _list_units(found, "TriggeredBy")


def _list_enabled_triggers(env: Mapping[str, str], found: Mapping[str, str]) -> list[str]:
    return [
        trigger
        for trigger in _list_triggers(found)
        if _read_unit_properties(env, trigger).get("UnitFileState") in _ENABLED
    ]


def _is_grouping_unit(found: Mapping[str, str]) -> bool:
    """Return whether a unit only groups other units or the instances of a template."""
    if not _NOTHING.match(found.get("ExecStart", "")):
        return False
    template = found.get("FragmentPath", "").removesuffix(".service") + "@.service"
    return bool(found.get("ConsistsOf")) or Path(template).is_file()


def _list_wrapped_units(found: Mapping[str, str]) -> list[str]:
    return sorted(set(_list_units(found, "ConsistsOf")) & set(_list_units(found, "Wants")))


def _check_wrapped_units(
    env: Mapping[str, str], unit: str, found: Mapping[str, str], out: TextIO
) -> dict[str, str]:
    """Return the properties of a wrapper's running unit. Raises OperationError if one failed or none runs."""
    parts = {part: _read_unit_properties(env, part) for part in _list_units(found, "ConsistsOf")}
    running = [part for part, said_of in parts.items() if said_of.get("ActiveState") in UNIT_UP]
    wanted = _list_wrapped_units(found)
    meant = wanted or running or [*parts] or [unit.replace(".service", "@NAME.service")]
    advice = f'{unit} only wraps other units; specify the actual one: unit="{meant[0]}"'
    if len(meant) > 1:
        advice += f", or {', '.join(meant[1:])}"
    failed = [part for part in wanted if parts[part].get("ActiveState") == "failed"]
    if failed or not running:
        raise OperationError(Exit.NOT_RUNNING, f"{(failed or meant)[0]} is not running; {advice}")
    warn(out, advice)
    return parts[running[0]]


def _list_dependencies(found: Mapping[str, str]) -> set[str]:
    """Return the units that systemd starts with a unit."""
    return {unit for name in ("Wants", "Requires", "BindsTo") for unit in _list_units(found, name)}


def _list_parts(found: Mapping[str, str]) -> set[str]:
    """Return the units that systemd stops with a unit, except for its triggers and its mere clients."""
    parts = {
        unit for name in ("ConsistsOf", "BoundBy", "PropagatesStopTo") for unit in _list_units(found, name)
    }
    parts |= _list_dependencies(found).intersection(_list_units(found, "RequiredBy"))
    return parts.difference(_list_triggers(found))


def _list_started_parts(found: Mapping[str, str]) -> set[str]:
    return _list_parts(found) & _list_dependencies(found)


def _read_parts(
    env: Mapping[str, str],
    unit: str,
    found: Mapping[str, str],
    select: Callable[[Mapping[str, str]], set[str]],
) -> _Units:
    """Return the parts of a unit that `select` lists, recursively, and a target's services with StopWhenUnneeded=."""
    parts = {
        name: properties
        for name, properties in _read_exclusive_services(env, unit, found).items()
        if properties.get("StopWhenUnneeded") == "yes"
    }
    pending = [found, *parts.values()]
    while pending:
        for part in sorted(select(pending.pop()) - {unit, *parts}):
            parts[part] = _read_unit_properties(env, part)
            pending.append(parts[part])
    return parts


def list_logging_units(env: Mapping[str, str], unit: str) -> list[str]:
    """Return a unit, its parts, and the services that only it starts. Raises OperationError."""
    found = _read_unit_properties(env, unit)
    return [unit, *_read_parts(env, unit, found, _list_parts) | _read_exclusive_services(env, unit, found)]


def _read_exclusive_services(env: Mapping[str, str], unit: str, found: Mapping[str, str]) -> _Units:
    """Return the services that only this target starts, but that are not declared as its parts."""
    if not unit.endswith(".target"):
        return {}
    own = {unit, *_list_parts(found)}
    names = sorted(name for name in _list_dependencies(found) - own if name.endswith(".service"))
    services = {name: _read_unit_properties(env, name) for name in names}
    return {
        name: properties
        for name, properties in services.items()
        if {*_list_units(properties, "WantedBy"), *_list_units(properties, "RequiredBy")} <= {*own, *names}
    }


def _should_keep_running(found: Mapping[str, str]) -> bool:
    """Return whether a unit is a daemon, and not a single job, started on demand, or skipped by a condition."""
    return (
        bool(found.get("ExecStart"))
        and found.get("Type") != "oneshot"
        and not _list_triggers(found)
        and found.get("ConditionResult") != "no"
        and found.get("Result") != "exec-condition"
    )


def _describe_dead_part(unit: str, parts: _Units) -> str:
    """Return a message about the first part that should run and does not, or ""."""
    for part, found in parts.items():
        if _should_keep_running(found) and found.get("ActiveState") in _DOWN and not found.get("Job"):
            return f"{part}, a part of {unit}, is {found['ActiveState']}; see: journalctl -u {part}"
    return ""


def _check_target(env: Mapping[str, str], unit: str, found: Mapping[str, str], out: TextIO) -> dict[str, str]:
    """Return the properties of a target's first daemon, or else its own. Raises OperationError if a daemon is down."""
    parts = _read_parts(env, unit, found, _list_started_parts)
    if text := _describe_dead_part(unit, parts):
        raise OperationError(Exit.NOT_RUNNING, text)
    for name, properties in _read_exclusive_services(env, unit, found).items():
        if _should_keep_running(properties) and name not in _read_parts(env, unit, found, _list_parts):
            warn(out, f"{name} keeps running when {unit} stops; add PartOf={unit} to it")
    daemons = {name: properties for name, properties in parts.items() if _should_keep_running(properties)}
    for name, properties in daemons.items():
        check_not_suspended(env, int(properties.get("MainPID") or 0), name)
    return dict(next(iter(daemons.values()), found))


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    unit = _get_unit_name(env)
    revoke_permit(env, unit)
    found = _read_unit_properties(env, unit)
    if found.get("LoadState") == "not-found" and found.get("ActiveState") in _DOWN:
        raise OperationError(Exit.NOT_INSTALLED, f"{unit} is not installed on this node")
    units = {**_read_parts(env, unit, found, _list_parts), unit: found}
    if len(units) > 1:
        _begin_joint_stop(env, units)
    for name in _sort_for_stop(units):
        _stop_unit(env, out, name, units[name])
        _stop_leftover_processes(env, out, name, units[name])
    server_process.forget_main_process(env)


def _begin_joint_stop(env: Mapping[str, str], units: _Units) -> None:
    """Have systemd stop several units in one transaction, so in their order and otherwise in parallel."""
    if sum(map(systemd_ordering.delete_ordering_drop_in, units)):
        systemd_ordering.reload_units()
    try:
        run_systemctl("stop", "--", *units, limit_s=QUICK_S)
    except OperationError:
        _request_stop(env, *units)
        for name, found in units.items():  # systemd must not kill one while the agent waits for another
            if _read_unit_properties(env, name).get("ActiveState") not in _DOWN:
                _take_over_stop_timeout(env, name, found)


def _sort_for_stop(units: _Units) -> list[str]:
    """Return the units in the order in which systemd stops them."""
    later = {
        name: [unit for unit in _list_units(found, "Before") if unit in units]
        for name, found in units.items()
    }
    try:
        return list(TopologicalSorter(later).static_order())
    except CycleError:
        return list(units)


def _take_over_stop_timeout(env: Mapping[str, str], unit: str, found: Mapping[str, str]) -> None:
    if parameter(env, "shutdown_wait") or not may_kill(env, found) or _has_default_timeout(found, "Stop"):
        _lift_timeout(unit, "Stop")


def _stop_leftover_processes(
    env: Mapping[str, str], out: TextIO, unit: str, found: Mapping[str, str]
) -> None:
    """Stop the processes that a stopped service has left in its control group, as with KillMode=process."""
    group = found.get("ControlGroup", "")
    if not group.endswith(".service"):
        return

    def find_leftovers() -> tuple[ProcessToStop, ...]:
        return tuple(ProcessToStop(pid, read_process_name(pid)) for pid in list_unit_pids(group))

    usual_s = FAILED_S if found.get("ActiveState") in _DOWN and may_kill(env, found) else math.inf
    stopper = ProcessStopper(
        env if may_kill(env, found) else {**env, "OCF_RESKEY_kill": "no"},
        out,
        wait_s=read_integer_parameter(env, "shutdown_wait") or usual_s,
        because=f"{unit} has left it running",
    )
    while find_leftovers():
        stopper.signal_and_wait(find_leftovers)


def _stop_unit(env: Mapping[str, str], out: TextIO, unit: str, found: Mapping[str, str]) -> None:
    """Stop a unit under the common stop policy. `found` holds its previously read properties."""
    usual_s = choose_stop_wait_s(env)
    if usual_s < math.inf and not (may_kill(env, found) and _has_default_timeout(found, "Stop")):
        usual_s = math.inf
    wait_s = ProcessStopper(env, out, wait_s=read_integer_parameter(env, "shutdown_wait") or usual_s).wait_s
    begun_at = time.monotonic()
    if is_suspended(int(found.get("MainPID") or 0)):  # else its ExecStop= waits in vain
        run_systemctl("kill", "--signal=CONT", "--", unit)
    has_died = server_process.has_main_process_ended(env)
    if has_died:  # skip the slow reload: the service is down, and usually nothing is left to stop
        systemd_ordering.delete_ordering_drop_in(unit)
    else:
        systemd_ordering.remove_shutdown_ordering(unit)
    if triggers := _list_triggers(found):  # do not wait: they may be ordered to stop after the unit
        for trigger in triggers:
            systemd_ordering.suspend_trigger_ordering(trigger, unit)
        _request_stop(env, *triggers)
    ended = _stop_with_timeout(env, unit, min(QUICK_S, wait_s))
    if ended is None:
        # A busy systemd may have missed the request. Never kill a unit that was not asked to stop.
        _request_stop(env, unit)
        if has_died:
            systemd_ordering.reload_units()
            if may_kill(env, found) and _has_only_leftovers(_read_unit_properties(env, unit)):
                wait_s = min(wait_s, FAILED_S)
        _take_over_stop_timeout(env, unit, found)
        ended = _stop_with_timeout(env, unit, begun_at + wait_s - time.monotonic())
    lost = "and was killed; unwritten data is lost"
    if ended is None:
        if not may_kill(env, found):
            text = (
                f"{unit} did not exit within {wait_s:.0f} s and is still running because killing it is "
                "disabled"
            )
            raise OperationError(Exit.STILL_HERE, f"{text}; stop it, then disable and enable the service")
        warn(out, f"{unit} on {os.uname().nodename} did not exit within {wait_s:.0f} s {lost}")
        run_systemctl("kill", "--signal=KILL", "--", unit)
        try:
            ended = _change_unit_state(env, "stop", unit, _DOWN, KILL_S_MAX)
        except ProgramTimeoutError:
            group = found.get("ControlGroup", "")
            if group and report_unkillable(out, list_unit_pids(group)):
                text = f"{unit} did not exit after SIGKILL; see the kernel log: dmesg"
                raise OperationError(Exit.STILL_HERE, text) from None
            ended = _change_unit_state(env, "stop", unit, _DOWN)
    state, trouble = ended
    if state not in _DOWN:
        raise OperationError(Exit.GENERIC, f"{unit} failed to stop and is {state}: {trouble}")
    _restore_timeout(unit, "Stop")
    _restore_timeout(unit, "Start")  # left by a start that was killed
    if triggers:
        _await_stopped_triggers(env, unit, triggers)
    if (
        state == "failed"
        and found.get("ActiveState") not in _DOWN
        and _read_unit_properties(env, unit).get("Result") == "timeout"
    ):
        within = f"within its TimeoutStopSec of {found.get('TimeoutStopUSec')}"
        warn(out, f"{unit} on {os.uname().nodename} did not exit {within} {lost}")


def _has_only_leftovers(found: Mapping[str, str]) -> bool:
    """Return whether a unit without a main process waits for its other processes, and not for a stop command."""
    return found.get("MainPID") == "0" and found.get("SubState") in _SIGNALLED


def _request_stop(env: Mapping[str, str], *units: str) -> None:
    """Ask systemd to stop units, without waiting. Failures are ignored."""
    with suppress(OperationError):
        run_systemctl("stop", "--no-block", "--", *units, limit_s=time_left_s(env))


def _await_stopped_triggers(env: Mapping[str, str], unit: str, triggers: list[str]) -> None:
    """Stop the triggers of a stopped unit, then the unit, which one may have started again. Raises OperationError."""
    for unit_name in (*triggers, unit):
        if _read_unit_properties(env, unit_name).get("ActiveState") not in _DOWN:
            state, trouble = _change_unit_state(env, "stop", unit_name, _DOWN)
            if state not in _DOWN:
                raise OperationError(Exit.GENERIC, f"{unit_name} failed to stop and is {state}: {trouble}")


def _stop_with_timeout(env: Mapping[str, str], unit: str, limit_s: float) -> tuple[str, str] | None:
    """Stop a unit and return its state and error, or None on timeout; systemd then continues the stop."""
    over_at = time.monotonic() + limit_s
    try:
        return _change_unit_state(env, "stop", unit, _DOWN, max(0.0, limit_s))
    except OperationError:
        if time.monotonic() < over_at:
            raise
    state = _read_unit_properties(env, unit).get("ActiveState", "unknown")
    return (state, "") if state in _DOWN else None


def _await_restart(env: Mapping[str, str], unit: str) -> dict[str, str]:
    """Return a unit's properties once a restart by an operator or a package has ended, or the monitor's time is up.

    Some packages stop their unit before an upgrade, and start it afterwards. A crash leaves no job, and is not awaited.
    """

    def is_settled(found: Mapping[str, str]) -> bool:
        if found.get("ActiveState") in UNIT_UP or not has_mark(unit, Mark.STARTED):
            return True
        is_stopped = found.get("ActiveState") == "inactive" and found.get("Result") == "success"
        return not (found.get("Job") or (is_stopped and is_package_manager_running()))

    limit_s = min(RESTART_S_MAX, time_left_s(env))
    return repeat_until(lambda: _read_unit_properties(env, unit), is_settled, limit_s, _PAUSE_S)


def _status(env: Mapping[str, str], out: TextIO) -> None:
    unit = _get_unit_name(env)
    try:
        found = _await_restart(env, unit)
    except OperationError as failure:
        if server_process.find_main_pid(env) is None:
            raise
        log_line(out, f"{failure}; the main process of {unit} is still running")
        return
    state = found.get("ActiveState", "unknown")
    if state not in UNIT_UP:
        raise OperationError(
            Exit.NOT_RUNNING,
            f"{unit} is {state} ({found.get('SubState')}, {found.get('Result')}); see: journalctl -u {unit}",
        )
    if _is_grouping_unit(found):
        found = _check_wrapped_units(env, unit, found, out)
    elif unit.endswith(".target"):
        found = _check_target(env, unit, found, out)
    elif text := _describe_dead_part(unit, _read_parts(env, unit, found, _list_started_parts)):
        warn(out, text)  # the unit's own process still serves, and may not need that part
    pid = int(found.get("MainPID") or 0)
    server_process.record_main_process(env, pid)
    check_not_suspended(env, pid, unit)


def _reload(env: Mapping[str, str], _out: TextIO) -> None:
    """Reload the unit or, if it has no reload of its own, those of its running parts that have one."""
    unit = _get_unit_name(env)
    found = _read_unit_properties(env, unit)
    if found.get("ActiveState") not in UNIT_UP:
        raise OperationError(Exit.NOT_RUNNING, f"{unit} is not running")
    units = (
        {unit: found}
        if found.get("CanReload") == "yes"
        else _read_parts(env, unit, found, _list_started_parts)
    )
    names = [
        name
        for name, properties in units.items()
        if properties.get("CanReload") == "yes" and properties.get("ActiveState") in UNIT_UP
    ]
    if not names:
        raise OperationError(Exit.UNIMPLEMENTED, f"{unit} has no ExecReload=; use: standfast service restart")
    for name in names:
        with require_new_workers(int(units[name].get("MainPID") or 0)):
            if run_systemctl("reload", "--", name, limit_s=time_left_s(env)).returncode != 0:
                raise OperationError(Exit.GENERIC, f"{name} failed to reload; see: journalctl -u {name}")
    for _ in poll(RELOAD_S, _PAUSE_S):
        for name in names:
            now = _read_unit_properties(env, name)
            has_restarted = now.get("InvocationID") != units[name].get("InvocationID")
            if has_restarted or now.get("ActiveState") not in UNIT_UP:
                raise OperationError(
                    Exit.GENERIC, f"{name} exited during the reload; see: journalctl -u {name}"
                )


def may_kill(env: Mapping[str, str], found: Mapping[str, str]) -> bool:
    """Return whether the unit may be killed. `found` holds its properties."""
    return not is_false_value(parameter(env, "kill")) and found.get("SendSIGKILL") != "no"


def _has_default_timeout(found: Mapping[str, str], job: _Job) -> bool:
    """Return whether a unit has systemd's default timeout, and so presumably sets none of its own."""
    with suppress(OperationError):
        usual = run_systemctl_checked("show", f"--property=DefaultTimeout{job}USec", "--value")
        return found.get(f"Timeout{job}USec") == usual.strip()
    return False


def _locate_timeout_drop_in(unit: str, job: _Job) -> Path:
    return systemd_ordering.UNITS / f"{unit}.d" / f"zz-standfast-{job.lower()}.conf"


def _lift_timeout(unit: str, job: _Job) -> None:
    """Keep systemd from timing out a service's start or stop, also one that is under way."""
    if unit.endswith(".service"):
        file = _locate_timeout_drop_in(unit, job)
        with suppress(OSError):
            file.parent.mkdir(exist_ok=True)
            file.write_text(f"# The cluster enforces this timeout.\n[Service]\nTimeout{job}Sec=infinity\n")
            systemd_ordering.reload_units()


def _restore_timeout(unit: str, job: _Job) -> None:
    with suppress(OSError):
        _locate_timeout_drop_in(unit, job).unlink()
        systemd_ordering.reload_units()


main = build_agent_entry_point("systemd", _start, _stop, _status, **{RELOAD_SERVER: _reload})


if __name__ == "__main__":
    run(main)
