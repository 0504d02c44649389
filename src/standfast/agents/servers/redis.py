"""The redis resource: Redis or Valkey, which keeps every acknowledged write unless it is declared a cache.

A durable server syncs each write to its append-only file (AOF) before it replies, so it may be killed. Any other
server has some writes only in memory, so a stop waits until it has saved them, unless it is a cache that hangs.

Source: Redis's documentation, "Redis persistence", "Redis signal handling" and SHUTDOWN; redis.conf of 7.0.
"""

import re
import resource
import shlex
import shutil
import signal
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TextIO

from msgspec.structs import replace

from standfast.agents.contract import (
    PROBE_S_MIN,
    Exit,
    OperationError,
    get_instance_name,
    is_false_value,
    locate_resource_run_file,
    log_line,
    parameter,
    report_state,
    require_parameter,
    run,
    time_left_s,
    try_briefly,
    warn,
    write_file_atomically,
)
from standfast.agents.programs import run_program
from standfast.agents.servers import server_agent
from standfast.agents.servers.listening import ProtocolProbe, is_responding, list_endpoints
from standfast.agents.servers.redis_persistence import AofAccess, Persistence, find_aof_access, parse_options
from standfast.agents.servers.server_process import Command, find_main_pid, has_main_process_ended
from standfast.agents.servers.unit_environment import build_rlimit_at_least
from standfast.linux.file_replacement import remove_file
from standfast.resources.default_parameters import COPIED_PATHS, HAS_APPLICATION
from standfast.wire.agent_calls import CHECKS
from standfast.wire.paths import quote_file_name
from standfast.wire.resource_state import ResourceState

PACKAGE = "redis-server"
USUAL = "/etc/redis/redis.conf"  # only this default has fallbacks

_VERSION = re.compile(r" v=(\d+)\.")
_RECORD_S_MAX = 20.0  # how long a stop waits for the data disk before it signals the server
_YEAR_S = 31_536_000
_FULL_BYTES = 1024 * 1024  # with less free space, a restarted server would exit again at once
_DURABLE_SETTINGS = {"appendonly": "yes", "appendfsync": "always", "no-appendfsync-on-rewrite": "no"}
_SNAPSHOT_SETTINGS = {"appendonly": "no", "save": "60 1"}  # a save point also makes a stop save
# Five bytes, which a TLS port reads before closing. Any reply counts, even an authentication error.
_PING = b"PING\n"


def _find_config_file(env: Mapping[str, str]) -> str:
    require_parameter(env, "config_file", USUAL)
    return server_agent.require_existing_file(
        env, "config_file", USUAL, "/etc/valkey/valkey.conf", "/etc/redis.conf"
    )


def _detect_redis_or_valkey(config: str) -> str:
    """Return the variant, Redis or Valkey, of a configuration file; it names the program, user and directories."""
    return "valkey" if "valkey" in config else "redis"


def _list_options(env: Mapping[str, str]) -> tuple[str, ...]:
    return tuple(shlex.split(parameter(env, "redis_options")))


def _choose_settings(env: Mapping[str, str]) -> dict[str, str]:
    """Return the persistence settings that override the configuration file. `redis_options` takes precedence."""
    given = parse_options(_list_options(env))
    explicit = {name: given[name].lower() for name in _DURABLE_SETTINGS if name in given}
    if _is_in_copied_directory(env):  # an AOF that is copied while it grows would arrive torn
        return _SNAPSHOT_SETTINGS | explicit
    return explicit if is_false_value(parameter(env, "durable")) else _DURABLE_SETTINGS | explicit


def _is_in_copied_directory(env: Mapping[str, str]) -> bool:
    """Return whether a directory resource of the service copies the server's data. Raises OSError."""
    paths = parameter(env, COPIED_PATHS).splitlines()
    return any(
        _read_persistence(env).directory.resolve().is_relative_to(Path(path).resolve()) for path in paths
    )


def _choose_addresses(env: Mapping[str, str]) -> tuple[str, ...]:
    """Return the addresses that replace the configured `bind`. An application's own cache keeps that. Raises OSError."""
    if parameter(env, HAS_APPLICATION) and (
        _read_persistence(env).refuses_remote_clients or _is_in_copied_directory(env)
    ):
        return ()
    return server_agent.get_service_addresses(env)


def _build_command(env: Mapping[str, str], _out: TextIO) -> Command:
    config = _find_config_file(env)
    make = _detect_redis_or_valkey(config)
    given = parameter(env, "program")
    usual = (f"{make}-server", "redis-server", "valkey-server")
    program = server_agent.find_program(f"{make}-server", *((given,) if given else usual))
    user, data = parameter(env, "user") or make, parameter(env, "directory")
    if data and not Path(data).is_dir():
        raise OperationError(
            Exit.NOT_INSTALLED, f'directory "{data}" does not exist on this node; is its file system mounted?'
        )
    try:
        logs, addresses = _read_persistence(env).logs, _choose_addresses(env)
    except OSError as error:
        raise OperationError(Exit.GENERIC, f"cannot read {error.filename}: {error.strerror}") from None
    server_agent.create_run_directory(str(_locate_pid_file(env).parent), user)
    words = (
        *(
            program,
            config,
            "--daemonize",
            "no",
            "--supervised",
            "no",
            "--pidfile",
            str(_locate_pid_file(env)),
        ),
        *(("--bind", *addresses) if addresses else ()),
        *(("--dir", data) if data else ()),
        *_build_save_on_shutdown_options(program),
        *_list_options(env),
    )
    return Command(
        words=words,
        user=user,
        package=f"{make}-server",
        output="".join(logs),
        logs=logs,
        umask=0o007,
        limits=(build_rlimit_at_least(resource.RLIMIT_NOFILE, 65535),),
    )


def _prepare_start(env: Mapping[str, str], out: TextIO) -> Command:
    """Return the command of a start, with its persistence settings, after preparing the data for them."""
    command, settings = _build_command(env, out), _choose_settings(env)
    if find_main_pid(env) is None:
        try:
            settings = _prepare_data(env, settings, out)
        except OSError as error:
            where = error.filename or "its data directory"
            raise OperationError(Exit.GENERIC, f"cannot use {where}: {error.strerror}") from None
    options = (word for name, value in settings.items() for word in (f"--{name}", *value.split()))
    return replace(command, words=(*command.words, *options))


def _prepare_data(env: Mapping[str, str], settings: dict[str, str], out: TextIO) -> dict[str, str]:
    """Prepare the data, and return the settings with which the server loads the current ones. Raises OSError."""
    persistence = _read_persistence(env)
    is_aof_wanted = (
        settings["appendonly"] == "yes" if "appendonly" in settings else persistence.is_aof_configured
    )
    if not is_aof_wanted and persistence.needs_aof():
        log_line(out, "appendonly stays on until the next start, because the snapshot is outdated")
        settings, is_aof_wanted = settings | {"appendonly": "yes"}, True
    if not is_aof_wanted:
        persistence.prepare_start_without_aof()
    elif conversion := persistence.prepare_start_with_aof():
        log_line(out, conversion)
    if settings == _DURABLE_SETTINGS:
        write_file_atomically(_locate_durable_record(env), persistence.aof_name.encode())
    else:
        remove_file(_locate_durable_record(env))
    return settings


def _read_persistence(env: Mapping[str, str], pid: int | None = None) -> Persistence:
    data = parameter(env, "directory")
    return Persistence(_find_config_file(env), (*(("--dir", data) if data else ()), *_list_options(env)), pid)


def _locate_durable_record(env: Mapping[str, str]) -> Path:
    """Return the file that exists if the server was started as a durable one. It contains the name of the AOF."""
    return locate_resource_run_file(env, "redis-durable")


def _locate_outage_record(env: Mapping[str, str]) -> Path:
    """Return the file that exists while the agent reports an outage, so that it also reports the end."""
    return locate_resource_run_file(env, "redis-outage")


def _is_running_durably(env: Mapping[str, str]) -> bool:
    """Return whether the server was started as a durable one, and has not turned its AOF off. Reads no disk."""
    if (pid := find_main_pid(env)) is None:
        return _locate_durable_record(env).exists()
    with suppress(OSError):
        return find_aof_access(pid, _locate_durable_record(env).read_text()) is not AofAccess.NONE
    return False


def _record_aof_mode(env: Mapping[str, str], out: TextIO) -> tuple[Persistence, bool] | None:
    """Record whether the running server writes an AOF, and return its files and that fact, or None if it is unknown.

    A failure does not fail the operation.
    """
    if (pid := find_main_pid(env)) is None:
        return None
    try:
        persistence = _read_persistence(env, pid)
        access = find_aof_access(pid, persistence.aof_name)
        # A server that is still starting, or already exiting, has no AOF open in either mode.
        if access is AofAccess.NONE:
            if not _replies_to_ping_with(env, b""):
                return None
            access = find_aof_access(pid, persistence.aof_name)
        if access is AofAccess.LOADING:
            return None
        is_appending = access is AofAccess.APPENDING
        persistence.record_running_mode(is_appending=is_appending)
    except (OSError, ValueError, OperationError) as error:
        if find_main_pid(env) is not None:
            warn(out, f"{get_instance_name(env)}: cannot record its appendonly mode: {error}")
        return None
    return persistence, is_appending


def _build_save_on_shutdown_options(program: str) -> tuple[str, ...]:
    """Return the options that force a save at shutdown. Before version 7, any save point does that.

    If the save fails, SIGTERM leaves the server running, and SIGINT does not.
    """
    version = _VERSION.search(run_program((program, "--version"), package=PACKAGE).stdout)
    if version is not None and int(version[1]) < 7:
        return ("--save", str(_YEAR_S), "1")
    return ("--shutdown-on-sigterm", "save", "--shutdown-on-sigint", "save", "force")


def _locate_pid_file(env: Mapping[str, str]) -> Path:
    return Path(
        f"/run/{_detect_redis_or_valkey(_find_config_file(env))}/{quote_file_name(get_instance_name(env))}.pid"
    )


def _replies_to_ping_with(env: Mapping[str, str], answer: bytes) -> bool:
    pid = find_main_pid(env)
    return pid is not None and is_responding(
        list_endpoints(pid), ProtocolProbe(request=_PING, responses=(answer,))
    )


def _is_dataset_loaded(env: Mapping[str, str]) -> bool:
    """Return whether the data is loaded. A server that requires a password always appears ready."""
    return _replies_to_ping_with(env, b"") and not _replies_to_ping_with(env, b"-LOADING")


def _is_hung_cache(env: Mapping[str, str]) -> bool:
    """Return whether the server is declared a cache, and does not respond."""
    return is_false_value(parameter(env, "durable")) and not _replies_to_ping_with(env, b"")


def _is_refusing_writes(env: Mapping[str, str]) -> bool:
    """Return whether the server refuses writes after a disk error, which it tells only an authenticated client."""
    if (pid := find_main_pid(env)) is None:
        return False
    password = _read_persistence(env, pid).password.encode()
    login = b"*2\r\n$4\r\nAUTH\r\n$%d\r\n%b\r\n" % (len(password), password) if password else b""
    probe = ProtocolProbe(request=login + _PING, responses=(b"-MISCONF", b"+OK\r\n-MISCONF"))
    return is_responding(list_endpoints(pid), probe)


def _find_full_disk_after_exit(env: Mapping[str, str]) -> Path | None:
    """Return the data directory if a durable server has exited and its disk is full.

    Such a server exits whenever it cannot write its AOF, so a restart is useless until there is space.
    """
    if not (has_main_process_ended(env) and _is_running_durably(env)):
        return None
    directory = _read_persistence(env).directory
    return directory if shutil.disk_usage(directory).free < _FULL_BYTES else None


_SERVER = server_agent.ServerDefinition(
    type="redis",
    command=_build_command,
    probe=ProtocolProbe(request=_PING, responses=(b"",)),
    is_ready=_is_dataset_loaded,
    recovers=True,
    lock=_locate_pid_file,
    repeats_signal=True,
)
_run_server_agent = server_agent.build_server_agent(_SERVER)
_run_starting_agent = server_agent.build_server_agent(replace(_SERVER, command=_prepare_start))
# A second SIGINT would make the server exit without saving.
_run_durable_agent = server_agent.build_server_agent(
    replace(_SERVER, signals=(signal.SIGINT, 0), repeats_signal=False)
)


def _start(env: Mapping[str, str], out: TextIO) -> int:
    status = _run_starting_agent("start", env, out)
    if status == Exit.SUCCESS:
        _record_aof_mode(env, out)
    return status


def _stop(env: Mapping[str, str], out: TextIO) -> int:
    limit_s = min(_RECORD_S_MAX, time_left_s(env) / 4)

    def prepare_final_record() -> Callable[[], None] | None:
        """Record the mode, and return the function that records the outcome of the stop."""
        if (recorded := _record_aof_mode(env, out)) is None:
            return None
        persistence, was_appending = recorded
        return partial(_record_final_save, env, persistence, persistence.identify_snapshot(), was_appending)

    record_outcome = try_briefly(prepare_final_record, limit_s)
    is_durable = _is_running_durably(env)
    kill = parameter(env, "kill") or ("yes" if is_durable or _is_hung_cache(env) else "no")
    run_agent = _run_durable_agent if is_durable else _run_server_agent
    status = run_agent("stop", {**env, "OCF_RESKEY_kill": kill}, out)
    if status == Exit.SUCCESS:
        remove_file(_locate_durable_record(env))
        remove_file(_locate_outage_record(env))
        if record_outcome is not None:
            try_briefly(record_outcome, min(limit_s, time_left_s(env)))
    elif status == Exit.STILL_HERE and is_false_value(kill) and not is_durable:
        log_line(
            out,
            f"{get_instance_name(env)}: the server has not saved its data and was not killed; see its log "
            "for the cause (a full disk, or an unfinished first AOF write); fix that, then disable and "
            "enable the service",
        )
    return status


def _record_final_save(
    env: Mapping[str, str], persistence: Persistence, earlier: tuple[int, int] | None, was_appending: bool
) -> None:
    """Record that the snapshot is current, if the server has replaced the `earlier` one and exited cleanly."""
    if not _locate_pid_file(env).exists() and persistence.identify_snapshot() not in {earlier, None}:
        persistence.record_final_save(was_appending=was_appending)


def _monitor(operation: str, env: Mapping[str, str], out: TextIO) -> int:
    begun_at = time.monotonic()
    if directory := try_briefly(lambda: _find_full_disk_after_exit(env), PROBE_S_MIN):
        problem = f"Redis has exited because {directory} is full"
        remedy = "free space there, or enlarge the file system; the cluster then restarts Redis"
        _report_outage(env, out, problem, remedy)
        return Exit.SUCCESS
    status = _run_server_agent(operation, env, out)
    if status != Exit.SUCCESS or time.monotonic() - begun_at > PROBE_S_MIN:
        return status  # further requests to a slow server would make the monitor time out
    _record_aof_mode(env, out)
    if _replies_to_ping_with(env, b"-DENIED"):
        warn(
            out,
            f"{get_instance_name(env)} refuses all clients because it has no password; set requirepass in "
            "its configuration",
        )
        return status
    is_refusing = try_briefly(lambda: _is_refusing_writes(env), PROBE_S_MIN)
    if is_refusing:
        problem = "Redis refuses writes because it cannot save its data"
        service = shlex.quote(parameter(env, "service_name") or "SERVICE")
        remedy = f"free space in its data directory, or fix the error in its log; see: standfast service logs {service}"
        _report_outage(env, out, problem, remedy)
    elif is_refusing is not None and _locate_outage_record(env).exists():
        report_state(out, ResourceState())
        remove_file(_locate_outage_record(env))
    return status


def _report_outage(env: Mapping[str, str], out: TextIO, problem: str, remedy: str) -> None:
    """Report that clients are not served, for a cause that no restart removes."""
    with suppress(OSError):
        write_file_atomically(_locate_outage_record(env), b"")
    report_state(out, ResourceState(summary="no writes", problem=problem, remedy=remedy, is_outage=True))


def main(operation: str, env: Mapping[str, str], out: TextIO) -> int:
    """Run one operation of the redis resource and return its exit code."""
    if operation == "start":
        return _start(env, out)
    if operation == "stop":
        return _stop(env, out)
    if operation in CHECKS:
        return _monitor(operation, env, out)
    return _run_server_agent(operation, env, out)


if __name__ == "__main__":
    run(main)
