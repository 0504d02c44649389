"""The common interface of the built-in resource agents: exit codes, parameters, errors and the entry point.

Every agent keeps this contract, which tests/contract/agents/conformance checks:
- Started means that the deepest monitor has passed once. `perform_operation` runs that monitor after the start, and
  repeats it while it raises NotReadyError.
- A probe gets the monitor's configured timeout: see `get_probe_timeout_s`.
- Stopped means that no process or mount remains: see `program_stop`. A stop needs neither a failed disk nor a stopped
  daemon, so whatever it can do without goes through `try_briefly`.
"""

import contextlib
import io
import os
import sys
import threading
import time
from collections.abc import Callable, Mapping
from enum import IntEnum
from functools import partial
from pathlib import Path
from typing import NoReturn, TextIO

from standfast.linux.file_replacement import replace_file, sync_directory
from standfast.linux.waiting import retry
from standfast.resources.builtin import BUILTIN_AGENTS, render_metadata
from standfast.resources.declaration import HANG_S
from standfast.resources.value_rules import ParameterRole
from standfast.this_machine.dlm_state import DlmFiles
from standfast.this_machine.parameter_rules import find_invalid_values
from standfast.wire.agent_calls import (
    ADDRESS_IN_USE,
    DEADLINE_VARIABLE,
    PRECAUTION_VARIABLE,
    SHORT,
    SHORTAGES,
    START_DEPTH_VARIABLE,
    TARGET_VARIABLE,
    WARNING,
)
from standfast.wire.paths import PREFIX_VARIABLE, paths_under, quote_file_name
from standfast.wire.program_exit import ProgramExit, format_program_exit
from standfast.wire.resource_state import ResourceState, format_resource_state

PROGRAM_PATH = "/sbin:/usr/sbin:/bin:/usr/bin"  # used if the environment has no PATH
MANUAL_RUN_S_MAX = 600.0  # longest run of an agent that the daemon did not start
SPARE_S_MAX = 10.0  # reserved from the timeout to stop the program and report the cause
PROBE_S_MIN = 5.0  # the least time that a probe waits for an answer

_READY_PAUSE_S = 0.25  # between the monitors of a resource that is still starting
_KILL_DELAY_S = 2.0  # how long after its deadline the daemon may kill an agent
# Their starts include the monitor: `script` waits for its status, and `lvs` checks its real servers before it adds them.
# The monitors of `hook` and `pointer` would repeat a failed command, and so hold up the start.
_WITHOUT_START_MONITOR = frozenset(("hook", "pointer", "script", "lvs"))
_KEY = "OCF_RESKEY_"


class Exit(IntEnum):
    """Exit codes of a resource agent."""

    SUCCESS = 0
    GENERIC = 1
    ARGUMENT = 2
    UNIMPLEMENTED = 3
    PRIVILEGE = 4
    NOT_INSTALLED = 5
    NOT_CONFIGURED = 6
    NOT_RUNNING = 7
    RUNNING_PRIMARY = 8
    SHORT = SHORT  # inconclusive: a temporary shortage of memory, processes or descriptors
    ADDRESS_IN_USE = ADDRESS_IN_USE
    STILL_HERE = (
        150  # of a stop or migration: the resource is certainly on this node, and must not start on another
    )


class OperationError(Exception):
    """A failed operation, with its exit code and message."""

    def __init__(self, status: Exit, text: str) -> None:
        super().__init__(text)
        self.status = status


class NotReadyError(OperationError):
    """A monitor has found the resource running, but not serving. A start waits for that to end."""

    def __init__(self, text: str) -> None:
        super().__init__(Exit.GENERIC, text)


class ProgramExitedError(OperationError):
    """The resource's main process has ended."""

    def __init__(self, ended: ProgramExit) -> None:
        super().__init__(Exit.NOT_RUNNING, ended.describe())
        self.ended = ended


Operation = Callable[[Mapping[str, str], TextIO], None]
Main = Callable[[str, Mapping[str, str], TextIO], int]


def log_line(out: TextIO, text: str) -> None:
    """Write one line for the daemon's log, ignoring a closed pipe."""
    with contextlib.suppress(OSError):
        out.write(text + "\n")
        out.flush()


def warn(out: TextIO, text: str) -> None:
    """Report a warning to the operator without failing the operation."""
    log_line(out, f"{WARNING}{text}")


def report_state(out: TextIO, state: ResourceState) -> None:
    """Report the resource's own state. It holds until the next report, a failed operation or the stop."""
    log_line(out, format_resource_state(state))


def is_precautionary_stop(env: Mapping[str, str]) -> bool:
    """Return whether this is the stop of a resource that the cluster has not started, or tried to start, on this node."""
    return env.get(PRECAUTION_VARIABLE) == "1"


def report_removed_by_stop(env: Mapping[str, str], out: TextIO, text: str) -> None:
    """Report what a stop has removed: as a warning, which goes into the history, if the stop is precautionary."""
    if is_precautionary_stop(env):
        warn(out, f"{text} on {os.uname().nodename} as a precaution: the cluster had not started it there")
    else:
        log_line(out, text)


def fail_precautionary_stop(reason: str) -> NoReturn:
    """Fail a precautionary stop that has found the machine's own configuration, so that no other node starts it."""
    raise OperationError(
        Exit.STILL_HERE,
        f"{reason} on {os.uname().nodename}, and was left alone; correct the resource in cluster.conf, or release it "
        "there manually, then disable and enable the service",
    )


def perform_operation(
    agent: str, operations: Mapping[str, Operation], operation: str, env: Mapping[str, str], out: TextIO
) -> int:
    """Run one operation of an agent and return the exit code. A failure is reported on `out`."""
    if operation == "meta-data":
        log_line(out, render_metadata(BUILTIN_AGENTS[agent]).rstrip("\n"))
        return Exit.SUCCESS
    chosen = operations.get(operation)
    if chosen is None:
        log_line(out, f'operation "{operation}" is not one of: {" ".join(operations)} meta-data')
        return Exit.UNIMPLEMENTED
    try:
        if (checked := _drop_invalid_parameters(agent, operation, env, out)) is not None:
            if operation == "start" and agent != "clusterfs":  # which mounts the file system itself
                _require_cluster_file_systems(checked)
            chosen(checked, out)
            if operation == "start" and agent not in _WITHOUT_START_MONITOR:
                _await_deep_monitor(agent, operations["status"], checked)
    except OperationError as error:
        return report_failure(env, out, error)
    return Exit.SUCCESS


def _require_cluster_file_systems(env: Mapping[str, str]) -> None:
    """Raise OperationError if a parameter names a path on a GFS2 that is not mounted, and so would be a local path."""
    if point := DlmFiles(env.get(PREFIX_VARIABLE, "")).find_missing_mount(parameters(env).values()):
        raise OperationError(
            Exit.GENERIC, f"{point} is not mounted on this node; see: standfast storage status"
        )


def report_failure(env: Mapping[str, str], out: TextIO, error: OperationError) -> int:
    """Write the message of a failed operation, and return its exit code."""
    if isinstance(error, ProgramExitedError):
        log_line(out, format_program_exit(error.ended))
    log_line(out, f"{get_instance_name(env)}: {error}")
    return Exit.SHORT if _is_resource_shortage(error) else error.status


def get_start_depth(agent: str, env: Mapping[str, str]) -> int:
    """Return the depth of the deepest enabled monitor, which a start must pass, or -1 if there is none."""
    declared = max(
        (action.depth for action in BUILTIN_AGENTS[agent].actions if action.name == "status"), default=-1
    )
    return min(declared, int(env.get(START_DEPTH_VARIABLE) or declared))


def _await_deep_monitor(agent: str, monitor: Operation, env: Mapping[str, str]) -> None:
    """Run the deepest enabled monitor of a resource that has just started. Raises OperationError unless it passes.

    Only NotReadyError is waited out, because any other failure should lead to a failover at once.
    """
    depth = get_start_depth(agent, env)
    if depth < 0:
        return
    limit_s = time_left_s(env)
    # The earlier deadline leaves time to report a probe that hangs.
    deadline = time.monotonic() + limit_s - _KILL_DELAY_S
    deep = {**env, "OCF_CHECK_LEVEL": str(depth), DEADLINE_VARIABLE: str(deadline)}
    try:
        retry(
            lambda: monitor(deep, io.StringIO()),  # the periodic monitors report their own warnings
            lambda error: isinstance(error, NotReadyError),
            limit_s,
            _READY_PAUSE_S,
        )
    except NotReadyError as error:
        raise OperationError(Exit.GENERIC, f"not ready within its start.timeout: {error}") from error
    except OperationError as error:
        if error.status is Exit.NOT_RUNNING:
            raise OperationError(Exit.GENERIC, str(error)) from error
        if error.status is not Exit.RUNNING_PRIMARY:
            raise


def _drop_invalid_parameters(
    agent: str, operation: str, env: Mapping[str, str], out: TextIO
) -> Mapping[str, str] | None:
    """Return the environment without the invalid parameters that the operation can do without.

    Returns None for the stop of a resource that cannot have started. Raises OperationError for an invalid parameter that
    the operation needs, which is never the case for a stop.
    """
    invalid = find_invalid_values(agent, parameters(env))
    if operation not in {"start", "validate-all"}:  # other operations do not require start parameters
        invalid = [
            value for value in invalid if value.role is not ParameterRole.START or parameter(env, value.name)
        ]
    for value in invalid:
        if operation != "stop" and (value.role is not ParameterRole.TUNING or operation == "validate-all"):
            raise OperationError(Exit.ARGUMENT, value.text)
        if value.role is ParameterRole.IDENTITY:
            log_line(
                out,
                f"{get_instance_name(env)} cannot have started, so there is nothing to stop: {value.text}",
            )
            return None
    for value in invalid:
        if value.role is ParameterRole.TUNING:
            warn(out, f"{get_instance_name(env)} ignores an invalid value: {value.text}")
    return {**env, **{f"{_KEY}{value.name}": "" for value in invalid}}


def validate_noop(_env: Mapping[str, str], _out: TextIO) -> None:
    """Implement validate-all for an agent that needs no check beyond the rules that `perform_operation` has applied."""


def build_operations(
    start: Operation,
    stop: Operation,
    status: Operation,
    validate: Operation = validate_noop,
    **others: Operation,
) -> dict[str, Operation]:
    """Return an agent's operations by action name, for `perform_operation`."""
    return {
        "start": start,
        "stop": stop,
        "status": status,
        "monitor": status,
        **others,
        "validate-all": validate,
    }


def build_agent_entry_point(agent: str, *standard: Operation, **others: Operation) -> Main:
    """Return the entry point of a resource type. The operations are those of `build_operations`."""
    return partial(perform_operation, agent, build_operations(*standard, **others))


def get_run_directory(env: Mapping[str, str]) -> Path:
    """Return this node's run directory."""
    return Path(paths_under(env.get(PREFIX_VARIABLE, "")).run_dir)


def locate_process_record(env: Mapping[str, str]) -> Path:
    """Return the file that names the resource's main processes, which the daemon watches."""
    return Path(paths_under(env.get(PREFIX_VARIABLE, "")).get_resource_pid_file(get_instance_name(env)))


def locate_resource_run_file(env: Mapping[str, str], category: str) -> Path:
    """Return the resource's file in a subdirectory of the run directory."""
    return Path(get_run_directory(env), category, quote_file_name(get_instance_name(env)))


def write_file_atomically(path: Path, data: bytes, *, durable: bool = False) -> None:
    """Replace a file atomically, creating its directory if needed. `durable` also fsyncs both. Raises OSError."""
    path.parent.mkdir(parents=True, exist_ok=True)
    replace_file(path, data, mode=0o644, sync=durable)
    if durable:
        sync_directory(path.parent)
        sync_directory(path.parent.parent)


def build_helper_environment(env: Mapping[str, str], helper: str) -> dict[str, str]:
    """Return the environment that identifies one of the resource's helper processes."""
    return {**env, "OCF_RESOURCE_INSTANCE": f"{get_instance_name(env)}/{helper}"}


def get_instance_name(env: Mapping[str, str]) -> str:
    """Return the resource's name for messages, `type:value`."""
    return env.get("OCF_RESOURCE_INSTANCE") or env.get("OCF_RESOURCE_TYPE") or "resource"


def parameter(env: Mapping[str, str], name: str) -> str:
    """Return a parameter without surrounding whitespace, or "" if it is not set."""
    return env.get(f"{_KEY}{name}", "").strip()


def parameters(env: Mapping[str, str]) -> dict[str, str]:
    """Return all parameters by name, without surrounding whitespace."""
    return {key.removeprefix(_KEY): text.strip() for key, text in env.items() if key.startswith(_KEY)}


def is_false_value(text: str) -> bool:
    """Return whether the text is 0, no, false or off, ignoring case."""
    return text.lower() in {"0", "no", "false", "off"}


def is_parameter_true(env: Mapping[str, str], name: str) -> bool:
    """Return whether a parameter is set to 1, yes, true or on, ignoring case."""
    return parameter(env, name).lower() in {"1", "yes", "true", "on"}


def read_integer_parameter(env: Mapping[str, str], name: str) -> int:
    """Return a parameter that its rule declares as a number, or 0 if it is not given."""
    return int(parameter(env, name) or 0)


def require_parameter(env: Mapping[str, str], name: str, example: str) -> str:
    """Return a required parameter. Raises OperationError with an example if it is not set."""
    text = parameter(env, name)
    if not text:
        kind = env.get("OCF_RESOURCE_TYPE") or "the resource"
        raise OperationError(Exit.ARGUMENT, f'{kind} has no {name}; add it, such as {name}="{example}"')
    return text


def require_absolute_path(env: Mapping[str, str], name: str, example: str) -> str:
    """Return a required parameter that its rule declares as an absolute path, without a trailing slash."""
    return require_parameter(env, name, example).rstrip("/") or "/"


def get_operation_timeout_s(env: Mapping[str, str]) -> int:
    """Return the operation's declared or configured timeout, or 0 if it has none."""
    text = parameter(env, "RGMANAGER_meta_timeout")
    return int(text) if text.isascii() and text.isdigit() else 0


def time_left_s(env: Mapping[str, str]) -> float:
    """Return the time left for a child program, with a margin before the daemon kills the agent."""
    text = env.get(DEADLINE_VARIABLE, "")
    left_s = max(0.0, float(text) - time.monotonic()) if text else MANUAL_RUN_S_MAX
    return left_s - min(SPARE_S_MAX, left_s / 10)


def get_probe_timeout_s(env: Mapping[str, str]) -> float:
    """Return how long a monitor waits for an answer: until the daemon times the monitor out, and so repeats it once."""
    text = env.get(DEADLINE_VARIABLE, "")
    return max(PROBE_S_MIN, float(text) + _KILL_DELAY_S - time.monotonic()) if text else MANUAL_RUN_S_MAX


def get_hang_timeout_s(env: Mapping[str, str], default_s: float = HANG_S) -> float:
    """Return how long a monitor waits for a hung program: its whole timeout if that is exact, else `default_s`."""
    # Unless the timeout is exact, the daemon allows far more time than the agent declares.
    is_exact = time_left_s(env) <= get_operation_timeout_s(env)
    return get_probe_timeout_s(env) if is_exact else min(default_s, get_probe_timeout_s(env))


def try_briefly[Result](call: Callable[[], Result], limit_s: float) -> Result | None:
    """Return the result of a call that may hang on a failed disk, or None if it fails or exceeds `limit_s`."""
    results: list[Result] = []

    def store_result() -> None:
        with contextlib.suppress(OSError, OperationError):
            results.append(call())

    thread = threading.Thread(target=store_result, daemon=True)
    with contextlib.suppress(RuntimeError):  # the node is short of processes
        thread.start()
        thread.join(limit_s)
    return results[0] if results else None


def retry_generic_errors[Result](call: Callable[[], Result], limit_s: float, pause_s: float) -> Result:
    """Repeat a call while it fails with Exit.GENERIC. After `limit_s`, raise its last OperationError."""
    return retry(
        call,
        lambda error: isinstance(error, OperationError) and error.status is Exit.GENERIC,
        limit_s,
        pause_s,
    )


def get_check_depth(env: Mapping[str, str]) -> int:
    """Return the depth of a status check, or 0 if it is missing or invalid."""
    text = env.get("OCF_CHECK_LEVEL", "")
    return int(text) if text.isascii() and text.isdigit() else 0


def run_catching_errors(call: Callable[[], int]) -> int:
    """Return what `call` returns; a defect of an agent becomes exit code 1 and one line on standard error."""
    try:
        return call()
    except Exception as defect:  # noqa: BLE001 - the process ends here; its daemon takes 1 for a failed operation
        log_line(
            sys.stderr,
            f"the agent failed unexpectedly: {type(defect).__name__}: {' '.join(str(defect).split())}",
        )
        return Exit.SHORT if _is_resource_shortage(defect) else Exit.GENERIC


def _is_resource_shortage(failure: BaseException | None) -> bool:
    """Return whether a failure is caused by a possibly temporary shortage of a system resource."""
    while failure is not None:
        if isinstance(failure, MemoryError) or (isinstance(failure, OSError) and failure.errno in SHORTAGES):
            return True
        failure = failure.__cause__ or failure.__context__
    return False


def run(main: Main) -> None:
    """Start `main` as a program: the operation is the first argument, the parameters are in the environment."""
    if len(sys.argv) < 2:
        log_line(
            sys.stdout,
            f"usage: {sys.argv[0]} OPERATION, with parameters as OCF_RESKEY_NAME in the environment",
        )
        sys.exit(Exit.ARGUMENT)
    target = {TARGET_VARIABLE: sys.argv[2]} if len(sys.argv) > 2 else {}
    sys.exit(run_catching_errors(lambda: main(sys.argv[1], {**os.environ, **target}, sys.stdout)))
