"""Common code of the server agents, which start a program in the foreground, wait until it responds, and stop it."""

import math
import os
import pwd
import shutil
import signal
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TextIO

from msgspec import Struct

from standfast.agents.contract import (
    PROBE_S_MIN,
    Exit,
    Main,
    NotReadyError,
    Operation,
    OperationError,
    build_operations,
    get_check_depth,
    get_operation_timeout_s,
    get_probe_timeout_s,
    parameter,
    perform_operation,
    read_integer_parameter,
    require_parameter,
    time_left_s,
    try_briefly,
)
from standfast.agents.program_stop import FAILED_S
from standfast.agents.programs import run_program, summarize_failure
from standfast.agents.servers import server_process, unit_forwarding
from standfast.agents.servers.default_sockets_and_pid_files import release_default_paths
from standfast.agents.servers.listening import ProtocolProbe, is_responding, list_endpoints
from standfast.agents.servers.reloaded_workers import require_new_workers
from standfast.agents.servers.resource_processes import resume_processes
from standfast.linux.distribution import suggest_install
from standfast.linux.waiting import poll, wait_until
from standfast.resources.declaration import RELOAD_SERVER
from standfast.wire.agent_calls import ADDRESSES_VARIABLE, DEADLINE_VARIABLE
from standfast.wire.paths import PREFIX_VARIABLE, paths_under, quote_file_name

ANSWER_DEPTH = 10  # from this depth on, a status check talks to the server
INCLUDE_DEPTH_MAX = 20  # limit on nested includes in a configuration
READY_S_MAX = 1.0  # how long a stop asks whether a server is ready
REFUSAL_S = 5.0  # how long a server may refuse or reset connections, as during a reload
RELOAD_S = 0.5  # how long a reload watches for a server that exits on its new configuration
RELOAD_ANSWER_S_MAX = 15.0  # how long a reloaded server may take to respond again
RETURN_S = 2.0  # longest gap between stop and start in a manual restart; pg_ctl polls at least every second


class IncludeDepthError(Exception):
    """The includes are circular or nested too deeply."""


class ServerDefinition(Struct, frozen=True, kw_only=True):
    """The definition of one kind of server.

    Fields:
    - `command` validates the parameters and returns the command to run.
    - `probe` is the health probe; `by_port` overrides it for ports with another protocol.
    - `is_ready` is an optional additional check at start and stop.
    - `signals` are the stop signal and, optionally, the signal for a faster shutdown.
    - `recovers`: the server performs crash recovery before it responds, and gets as much time as it needs.
    - `lock` is the file that a clean shutdown removes, for a server that runs alone in its data directory.
    - `reload_signal` makes the server reload its configuration and reopen its logs.
    - `check_config` validates the files before a reload, if `command` does not.
    - `units` are the distribution's units for this configuration, one of which forwards reloads, or else stops and starts.
    - `orphans_s` is the time that workers get to exit after their master has died.
    - `repeats_signal`: the server may cancel its shutdown, so the stop signal is repeated.
    """

    type: str
    command: Callable[[Mapping[str, str], TextIO], server_process.Command]
    probe: ProtocolProbe
    by_port: Callable[[Mapping[str, str]], Mapping[int, ProtocolProbe]] = lambda _env: {}
    is_ready: Callable[[Mapping[str, str]], bool] = lambda _env: True
    startup_wait_s: int = 90  # systemd's default for the same server
    signals: tuple[int, int] = (signal.SIGTERM, 0)
    recovers: bool = False
    lock: Callable[[Mapping[str, str]], Path] | None = None
    reload_signal: int = 0
    check_config: Callable[[Mapping[str, str]], object] | None = None
    units: Callable[[Mapping[str, str]], tuple[str, ...]] = lambda _env: ()
    orphans_s: float = FAILED_S
    repeats_signal: bool = False


def build_server_agent(application: ServerDefinition) -> Main:
    """Return the agent of a kind of server."""

    def is_server_responding(env: Mapping[str, str], limit_s: float = PROBE_S_MIN) -> bool:
        pid = server_process.find_main_pid(env)
        return pid is not None and is_responding(
            list_endpoints(pid), application.probe, application.by_port(env), limit_s
        )

    def was_stopped_manually(env: Mapping[str, str]) -> bool:
        """Return whether the server was shut down cleanly outside the cluster."""
        if (lock := application.lock) is None or not server_process.has_main_process_ended(env):
            return False
        return bool(try_briefly(lambda: not lock(env).exists(), PROBE_S_MIN))

    forwarded = "reload" if application.reload_signal else unit_forwarding.UNIT_JOB

    def start(env: Mapping[str, str], out: TextIO) -> None:
        unit_forwarding.await_package_upgrade(env)
        unit_forwarding.stop_replaced_units(env, application.type)
        launch(env, out)
        unit_forwarding.enable_forwarding(env, application.units(env), forwarded)

    def launch(env: Mapping[str, str], out: TextIO) -> None:
        command = application.command(env, out)
        within_s = math.inf
        if not application.recovers:
            within_s = max(application.startup_wait_s, get_operation_timeout_s(env), 1)
        begun_at = time.monotonic()

        def is_ready() -> bool:
            # Early probes are short, because the server may not have opened its main socket yet.
            limit_s = max(PROBE_S_MIN, min(time.monotonic() - begun_at, time_left_s(env) / 2))
            return application.is_ready(env) and is_server_responding(env, limit_s)

        server_process.start_server(env, command, out, is_ready, within_s)

    def stop(env: Mapping[str, str], out: TextIO) -> None:
        # Differs from rgmanager: an invalid configuration does not prevent a stop. Legacy files and Red Hat's
        # examples have shutdown_wait="0", which never meant to kill immediately.
        wait_s = read_integer_parameter(env, "shutdown_wait")
        usual_s = math.inf
        unit_forwarding.cancel_forwarded_jobs(env)
        if server_process.find_main_pid(env) is None:
            may_return = was_stopped_manually(env)
        else:
            resume_processes(env)  # a suspended server then responds and gets the full timeout
            is_heard = is_server_responding(env)
            usual_s = math.inf if is_heard else FAILED_S
            # An unresponsive server may be shutting down as part of a manual restart.
            may_return = application.lock is not None and not (
                is_heard and try_briefly(lambda: application.is_ready(env), READY_S_MAX)
            )
        number, hurry = application.signals
        server_process.stop_server(
            env,
            out,
            wait_s=wait_s or usual_s,
            number=number,
            hurry=hurry,
            repeats=application.repeats_signal,
            owns_directory=application.lock is not None,
            returns_s=RETURN_S if may_return else 0,
            orphans_s=application.orphans_s,
        )
        unit_forwarding.disable_forwarding(env)
        unit_forwarding.stop_replaced_units(env, application.type)

    def status(env: Mapping[str, str], _out: TextIO) -> None:
        server_process.check_main_process_running(env, application.type)
        if not unit_forwarding.is_paused(env):
            unit_forwarding.start_forwarder_if_stopped(env)
        if get_check_depth(env) < ANSWER_DEPTH:
            return
        for _ in poll(min(REFUSAL_S, time_left_s(env) / 2), REFUSAL_S / 10):
            if is_server_responding(env, get_probe_timeout_s(env)):
                return
            server_process.check_main_process_running(env, application.type)
        raise NotReadyError(f"{application.type} is running but not responding")

    def validate(env: Mapping[str, str], out: TextIO) -> None:
        application.command(env, out)
        if server_process.find_main_pid(env) is None:
            release_default_paths(env)

    operations = build_operations(start, stop, partial(_check_unless_paused, status), validate)
    if application.reload_signal:
        operations[RELOAD_SERVER] = operations[forwarded] = partial(
            _reload, application, is_server_responding
        )
    else:
        operations[forwarded] = partial(_run_unit_job, application, launch)
    return lambda operation, env, out: perform_operation(application.type, operations, operation, env, out)


def _check_unless_paused(status: Operation, env: Mapping[str, str], out: TextIO) -> None:
    if not unit_forwarding.excuse_pause(env, out):
        try:
            status(env, out)
        except OperationError:
            if not unit_forwarding.excuse_pause(env, out):  # it may have begun during the check
                raise


def _run_unit_job(
    application: ServerDefinition, launch: Operation, env: Mapping[str, str], out: TextIO
) -> None:
    """Stop the server, or start it again, on behalf of its unit. Only the cluster's own stop kills a server."""
    if env.get(unit_forwarding.JOB_VARIABLE) == "stop":
        if unit_forwarding.begin_pause(env) and (pid := server_process.find_main_pid(env)) is not None:
            resume_processes(env)
            with suppress(ProcessLookupError):
                os.kill(pid, application.signals[0])
            wait_until(lambda: server_process.find_main_pid(env) != pid, math.inf, 0.05)
    elif unit_forwarding.is_paused(env):
        deadline = time.monotonic() + (get_operation_timeout_s(env) or time_left_s(env))
        try:
            launch({**env, DEADLINE_VARIABLE: str(deadline)}, out)
        finally:
            unit_forwarding.end_pause(env)


def _reload(
    application: ServerDefinition,
    responds: Callable[[Mapping[str, str], float], bool],
    env: Mapping[str, str],
    out: TextIO,
) -> None:
    """Regenerate the server's configuration, send the reload signal if it is valid, and wait until the server responds."""

    def has_exited() -> bool:
        return server_process.find_main_pid(env) is None

    server_process.check_main_process_running(env, application.type)
    with require_new_workers(server_process.find_main_pid(env) or 0):
        if application.check_config is None:
            application.command(env, out)
        else:
            application.check_config(env)
        if (pid := server_process.find_main_pid(env)) is not None:
            with suppress(ProcessLookupError):
                os.kill(pid, application.reload_signal)
    wait_until(has_exited, RELOAD_S, RELOAD_S / 10)
    is_settled = wait_until(
        lambda: has_exited() or responds(env, RELOAD_ANSWER_S_MAX), RELOAD_ANSWER_S_MAX, RELOAD_S
    )
    if has_exited() or not is_settled:
        what = "exited during" if has_exited() else "does not respond after"
        raise OperationError(
            Exit.GENERIC, f"{application.type} {what} the reload; see: standfast service logs"
        )


def run_syntax_check(
    config: str | Path, words: Sequence[str], package: str, environment: Mapping[str, str] | None = None
) -> str:
    """Run a server's own check of its configuration, and return the output. Raises OperationError if it fails."""
    checked = run_program(words, package=package, environment=environment)
    if checked.returncode != 0:
        raise OperationError(Exit.NOT_CONFIGURED, f"{config} is not valid: {summarize_failure(checked)}")
    return checked.stdout


def get_service_addresses(env: Mapping[str, str]) -> tuple[str, ...]:
    """Return the addresses of the service's ip resources; none: the program listens as its own configuration says.

    Differs from rgmanager, where a service without an address did not start.
    """
    return tuple(env.get(ADDRESSES_VARIABLE, "").split())


def require_existing_file(env: Mapping[str, str], name: str, usual: str = "", *elsewhere: str) -> str:
    """Return the file that a parameter names. The default may be found `elsewhere`, as distributions differ.

    An explicitly configured file must exist, because with another one the server would serve different data.
    """
    given = require_parameter(env, name, usual or f"/etc/{name}")
    for path in (given, *(elsewhere if given == usual else ())):
        if Path(path).is_file():
            return path
    raise OperationError(
        Exit.NOT_INSTALLED, f'{name} "{given}" does not exist on this node; set {name} to an existing file'
    )


def find_program(package: str, *names: str) -> str:
    """Return the path of the first of these programs that is installed."""
    for name in names:
        found = name if name.startswith("/") and Path(name).exists() else shutil.which(name)
        if found:
            # Resolve /sbin to /usr/sbin: logrotate identifies Apache by the path that started it.
            return str(Path(found).parent.resolve() / Path(found).name)
    raise OperationError(
        Exit.NOT_INSTALLED,
        f'the program "{names[0]}" is not installed; {suggest_install(package, "install it with: ")}',
    )


def create_run_directory(path: str, user: str) -> None:
    """Create a directory that a program expects below /run, which is empty after each boot."""
    if not Path(path).is_dir():
        with suppress(OSError, LookupError):  # the program reports a missing directory
            Path(path).resolve().mkdir(parents=True, exist_ok=True)
            shutil.chown(path, user)


def create_config_directory(env: Mapping[str, str], kind: str) -> Path:
    """Return the directory for the files that an agent generates for its program at each start."""
    return _create_instance_directory(env, paths_under(env.get(PREFIX_VARIABLE, "")).run_dir, kind)


def create_work_directory(env: Mapping[str, str], kind: str) -> Path:
    """Return an on-disk directory for a program's own files. If they filled /run, no service could start."""
    return _create_instance_directory(env, paths_under(env.get(PREFIX_VARIABLE, "")).state_dir, kind)


def _create_instance_directory(env: Mapping[str, str], below: str, kind: str) -> Path:
    directory = Path(below, "applications", f"{kind}.{quote_file_name(parameter(env, 'name') or 'one')}")
    try:
        directory.mkdir(mode=0o755, parents=True, exist_ok=True)
    except OSError as error:
        raise OperationError(Exit.GENERIC, f"cannot create {directory}: {error.strerror}") from None
    return directory


def write_validated_config(path: Path, text: str, check: Callable[[Path], None], user: str = "") -> None:
    """Install a configuration only if `check` accepts it; an invalid one would kill a reloading server."""
    new = path.with_name(f"new-{path.name}")
    write_private_file(new, text, user)
    check(new)
    new.replace(path)


def write_private_file(path: Path, text: str | bytes, user: str = "") -> None:
    """Write a file that may hold passwords, readable only by root and the group of `user`. Raises OperationError."""
    try:
        path.unlink(missing_ok=True)
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with os.fdopen(descriptor, "wb") as file:
            file.write(text if isinstance(text, bytes) else os.fsencode(text))
            if user:
                with suppress(LookupError):  # the program will say that there is no such user
                    os.fchown(descriptor, -1, pwd.getpwnam(user).pw_gid)
                    os.fchmod(descriptor, 0o640)
    except OSError as error:
        raise OperationError(Exit.GENERIC, f"{path} cannot be written: {error.strerror}") from None
