"""The postgres-8 resource: PostgreSQL, of version 8 or any later one.

Source: the PostgreSQL documentation, "Shutting Down the Server" and postmaster.pid; postgres(1), -C; pg_ctlcluster(1).
"""

import os
import pwd
import re
import shlex
import signal
import stat
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TextIO

from standfast.agents.contract import Exit, OperationError, log_line, parameter, run, warn
from standfast.agents.programs import run_checked, run_program
from standfast.agents.servers import server_agent
from standfast.agents.servers.default_sockets_and_pid_files import SOCKET_BYTES_MAX, claim_default_path
from standfast.agents.servers.listening import ProtocolProbe
from standfast.agents.servers.server_process import Command, find_main_pid
from standfast.agents.servers.unit_environment import Variables, parse_nul_separated_env
from standfast.linux.process_table import scan_other_processes
from standfast.wire.paths import quote_file_name

_DATA_DIRECTORY = re.compile(r"^\s*data_directory\s*=?\s*'([^']+)'", re.MULTILINE | re.IGNORECASE)
_ASK_FOR_TLS = bytes.fromhex("0000000804d2162f")  # SSLRequest, answered before authentication
_USUAL_OPTIONS = "-D /var/lib/pgsql/data"
_OF_DEBIAN = re.compile(r"/etc/postgresql/([^/]+)/([^/]+)/postgresql\.conf")
_PROGRAMS = ("/usr/lib/postgresql/{}/bin/postgres", "/usr/pgsql-{}/bin/postgres")
_ACCEPTS = frozenset(("ready", "standby"))
_LIBRARY = Path("/usr/share/perl5/PgCommon.pm")
# The 1 skips an included file that cannot be opened, as pg_ctlcluster does. Debian 12's parser always skips it.
_PRINT_VARIABLES = r'%v = PgCommon::read_conf_file($ARGV[0], 1); print "$_=$v{$_}\0" for keys %v'


def _split_options(env: Mapping[str, str]) -> list[str]:
    return shlex.split(parameter(env, "postmaster_options"))


def _find_data_directory(env: Mapping[str, str], config: str) -> Path:
    """Return the data directory as PostgreSQL resolves it. Versions before 9.2 cannot be queried."""
    likely = _guess_data_directory(env, config)
    named = _query_setting(env, _find_any_postgres_binary(config, likely), config, likely, "data_directory")
    return Path(named) if named else likely


def _query_setting(env: Mapping[str, str], program: str, config: str, data: Path, name: str) -> str | None:
    """Query a setting, or return None. With -C first, postgres starts nothing and may be run as root."""
    directory = data if data.is_dir() else Path(config).parent
    words = (program, "-C", name, *_build_arguments(env, directory, config))
    with suppress(OperationError):
        told = run_program(words, package="postgresql")
        if told.returncode == 0:
            return told.stdout.strip()
    return None


def _find_any_postgres_binary(config: str, likely: Path) -> str:
    """Return a program that can read the configuration, before the version of the data is known."""
    versions = [found[1]] if (found := _OF_DEBIAN.fullmatch(config)) else []
    with suppress(OSError):
        versions.append((likely / "PG_VERSION").read_text().strip())
    places = (pattern.format(version) for version in versions for pattern in _PROGRAMS)
    installed = (
        str(path)
        for pattern in _PROGRAMS
        for path in sorted(Path("/").glob(pattern.format("*")[1:]), reverse=True)
    )
    return next((path for path in places if Path(path).exists()), None) or (
        "postgres" if versions else next(installed, "postgres")
    )


def _guess_data_directory(env: Mapping[str, str], config: str) -> Path:
    """Guess the data directory from the configuration, from -D, or else from the configuration's location.

    A configuration inside a data directory does not refer to the distribution's directory, the default of -D.
    """
    named = _DATA_DIRECTORY.search(Path(config).read_text(errors="replace"))
    if named:
        return Path(named[1])
    beside = Path(config).parent
    if parameter(env, "postmaster_options") == _USUAL_OPTIONS and (beside / "PG_VERSION").is_file():
        return beside
    options = _split_options(env)
    for at, option in enumerate(options):
        if option.startswith("-D"):
            directory = Path(option[2:] or "".join(options[at + 1 : at + 2]))
            if directory.is_dir():
                return directory
    return beside


def _build_command(env: Mapping[str, str], out: TextIO) -> Command:
    config = server_agent.require_existing_file(env, "config_file")
    data = _find_data_directory(env, config)
    try:
        version = (data / "PG_VERSION").read_text().strip()
    except OSError:
        raise OperationError(
            Exit.NOT_CONFIGURED,
            f"{data} has no PostgreSQL data; mount its file system, or run initdb",
        ) from None
    program = server_agent.find_program(
        f"postgresql-{version}", *(place.format(version) for place in _PROGRAMS), "postgres"
    )
    user = parameter(env, "postmaster_user") or "postgres"
    server_agent.create_run_directory("/run/postgresql", user)
    remove_stale_lock(data, out)
    addresses = server_agent.get_service_addresses(env)
    listen = ("-c", f"listen_addresses={','.join(addresses)}") if addresses else ()
    setting = partial(_query_setting, env, program, config, data)
    places = (
        () if find_main_pid(env) is not None else _choose_socket_and_pid_settings(env, setting, user, out)
    )
    words = (program, *_build_arguments(env, data, config, *listen))
    debian = _OF_DEBIAN.fullmatch(config)
    language = setting("lc_messages") if debian else None
    return Command(
        words=(*words, *(word for place in places for word in ("-c", place))),
        user=user,
        directory=str(data),
        environment=(
            # backends give up the postmaster's protection
            ("PG_OOM_ADJUST_FILE", "/proc/self/oom_score_adj"),
            *((("LANG", language),) if language else ()),
            *read_pg_environment_file(config, user, out),
        ),
        oom_score_adjust=-900,
        package=f"postgresql-{version}",
        output=locate_debian_log(config),
        logs=(str(data / (setting("log_directory") or "pg_log")),),
    )


def _check_config(env: Mapping[str, str]) -> None:
    """Have postgres parse its settings. It checks pg_hba.conf only when it reloads, and then keeps the last valid rules."""
    config = server_agent.require_existing_file(env, "config_file")
    data = Path(f"/proc/{find_main_pid(env)}/cwd").resolve()
    words = (_find_any_postgres_binary(config, data), "-C", "port", *_build_arguments(env, data, config))
    server_agent.run_syntax_check(config, words, "postgresql")


def locate_debian_log(config: str) -> str:
    """Return the log file that Debian uses for a configuration file, or "" for another layout."""
    debian = _OF_DEBIAN.fullmatch(config)
    return f"/var/log/postgresql/postgresql-{debian[1]}-{debian[2]}.log" if debian else ""


def _choose_socket_and_pid_settings(
    env: Mapping[str, str], setting: Callable[[str], str | None], user: str, out: TextIO
) -> Iterator[str]:
    """Yield the settings for a private socket, and for the default socket and PID file if they are free.

    The private directory is inside the first default one, so the same access restrictions apply.
    """
    directories = [word.strip().strip('"') for word in (setting("unix_socket_directories") or "").split(",")]
    if not all(directory.startswith("/") and Path(directory).is_dir() for directory in directories):
        return
    name = f".s.PGSQL.{setting('port')}"
    own = Path(directories[0], quote_file_name(parameter(env, "name") or "one"))
    if len(bytes(own / name)) > SOCKET_BYTES_MAX or not _create_user_owned_directory(own, user):
        return
    free = [directory for directory in directories if claim_default_path(env, Path(directory, name))]
    if free != directories:
        log_line(out, f"another server is using the default socket; connect to this one with: psql -h {own}")
    yield "unix_socket_directories=" + ",".join(f'"{directory}"' for directory in (*free, own))
    pid_file = setting("external_pid_file") or ""
    if pid_file.startswith("/") and not claim_default_path(env, Path(pid_file)):
        yield f"external_pid_file={own}/pid"


def _create_user_owned_directory(directory: Path, user: str) -> bool:
    """Create a directory for the user in a shared location. Return False if another user has taken the path."""
    with suppress(OSError, LookupError):
        uid = pwd.getpwnam(user).pw_uid
        with suppress(FileExistsError):
            directory.mkdir(mode=0o755)
            os.lchown(directory, uid, -1)
        found = directory.lstat()
        return stat.S_ISDIR(found.st_mode) and found.st_uid == uid
    return False


def _build_arguments(env: Mapping[str, str], data: Path, config: str, *defaults: str) -> list[str]:
    """Return the arguments of postgres: its files, `defaults`, then postmaster_options without their -D."""
    kept = ["-D", str(data), "-c", f"config_file={config}", *defaults]
    words = iter(_split_options(env))
    for word in words:
        if word == "-D":
            next(words, None)
        elif not word.startswith("-D"):
            kept.append(word)
    return kept


def remove_stale_lock(data: Path, out: TextIO) -> None:
    """Remove the lock file of a server that died on another node, since any local process may have its PID.

    The cluster guarantees that no other node uses the data. A server running here in the data directory keeps its
    lock.
    """
    if find_orphaned_backends(data):  # the lock makes postgres detect them and refuse to start
        return
    lock = data / "postmaster.pid"
    with suppress(OSError, ValueError, IndexError):
        pid = int(lock.read_text().splitlines()[0])
        with suppress(OSError):
            if os.path.realpath(f"/proc/{pid}/cwd") == os.path.realpath(data):
                return
        lock.unlink()
        log_line(out, f"removed the stale lock file {lock}")


def find_orphaned_backends(data: Path) -> list[int]:
    """Return the processes that work on the data without a main process.

    They outlive it while they have a query to finish, and write their title over the environment that would tell whose
    they are.
    """
    parents = {}
    for process in scan_other_processes():
        with suppress(OSError):  # the same directory, not the same path: a container has paths of its own
            if process.name == "postgres" and Path(f"/proc/{process.pid}/cwd").samefile(data):
                parents[process.pid] = process.parent
    main = set(parents.values())
    with suppress(OSError, ValueError, IndexError):
        main.add(abs(int((data / "postmaster.pid").read_text().splitlines()[0])))
    return [] if main & parents.keys() else list(parents)


def _is_ready(env: Mapping[str, str]) -> bool:
    """Return whether postmaster.pid reports that recovery is complete. Always True before version 10."""
    with suppress(OSError, ValueError, IndexError):
        data = Path(f"/proc/{find_main_pid(env)}/cwd")  # the data directory
        if float((data / "PG_VERSION").read_text()) < 10:
            return True
        lines = (data / "postmaster.pid").read_text().splitlines()
        return lines[7].strip() in _ACCEPTS
    return False


def read_pg_environment_file(config: str, user: str, out: TextIO) -> Variables:
    """Return the variables of the file `environment` next to postgresql.conf; warn if it cannot be read.

    Debian's own parser reads it, as the server's user: that user owns the file, and could include one of root's in it.
    """
    file = Path(config).with_name("environment")
    if not (file.is_file() and _LIBRARY.is_file()):
        return ()
    try:
        as_user = ("setpriv", f"--reuid={user}", f"--regid={pwd.getpwnam(user).pw_gid}", "--init-groups")
        words = (*as_user, "/usr/bin/perl", "-MPgCommon", "-e", _PRINT_VARIABLES, str(file))
        return parse_nul_separated_env(run_checked(words, package="postgresql-common"))
    except KeyError:
        return ()  # the start reports the missing user
    except OperationError:  # its text quotes the line, which may contain a password
        warn(out, f"cannot read {file}, so its variables are not set; write each line as NAME = 'value'")
        return ()


main = server_agent.build_server_agent(
    server_agent.ServerDefinition(
        type="postgres-8",
        command=_build_command,
        probe=ProtocolProbe(request=_ASK_FOR_TLS, responses=(b"S", b"N")),
        is_ready=_is_ready,
        recovers=True,
        lock=lambda env: (
            _find_data_directory(env, server_agent.require_existing_file(env, "config_file"))
            / "postmaster.pid"
        ),
        signals=(signal.SIGINT, signal.SIGQUIT),
        reload_signal=signal.SIGHUP,
        check_config=_check_config,
    )
)


if __name__ == "__main__":
    run(main)
