"""The mysql resource: MariaDB or MySQL.

Source: mariadbd(8); bind_address, log_error and --print-defaults in both manuals.

The names of the binary log and the relay log are kept the same on every node.
Unless they are configured, MySQL derives these names from the host name, and MariaDB from the PID file, which the agent
sets. Under another name the server begins a new log: crash recovery rolls back committed transactions, and replication
loses its position.
"""

import os
import re
import resource
import shlex
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from standfast.agents.contract import Exit, OperationError, get_instance_name, log_line, parameter, run, warn
from standfast.agents.programs import run_program
from standfast.agents.servers import server_agent
from standfast.agents.servers.default_sockets_and_pid_files import (
    SOCKET_BYTES_MAX,
    claim_default_path,
    link_default_path,
)
from standfast.agents.servers.listening import ProtocolProbe
from standfast.agents.servers.server_process import Command, find_main_pid
from standfast.agents.servers.unit_environment import build_rlimit_at_least, list_login_variables
from standfast.agents.servers.unit_forwarding import list_guarded_units
from standfast.linux.programs import try_program
from standfast.this_machine.mysql_handshake import build_login_packet
from standfast.wire.paths import quote_file_name

PACKAGE = "mariadb-server"
USER = "mysql"
DATA = "/var/lib/mysql"  # if the server does not name its own default
HELP_S_MAX = 10.0
SOCKET_OF_DEBIAN = "/run/mysqld/mysqld.sock"
SOCKET_OF_RED_HAT = "/var/lib/mysql/mysql.sock"
PID_FILE = Path("/run/mysqld/mysqld.pid")
SEVERAL_SINCE = {"MariaDB": (10, 11), "": (8, 0, 13)}  # versions that listen at more than one address
SEVERAL_X_SINCE = (8, 0, 21)  # the same for the X protocol of MySQL

_VERSION = re.compile(r"Ver (\d+)\.(\d+)\.(\d+)-?(MariaDB)?")

_GREETINGS = tuple(bytes([length]) for length in range(1, 256))  # first byte of the handshake
_BINARY_INDEX = re.compile(r"(?!.*-relay-bin)(.+-bin)\.index")
_RELAY_INDEX = re.compile(r"(.+-relay-bin)(-.+)?\.index")  # a replication channel appends its name


def _build_command(env: Mapping[str, str], out: TextIO) -> Command:
    config = server_agent.require_existing_file(env, "config_file", "/etc/my.cnf", "/etc/mysql/my.cnf")
    options = shlex.split(parameter(env, "mysqld_options"))
    addresses = parameter(env, "listen_address") or ",".join(server_agent.get_service_addresses(env))
    # The program obeys the first --user that it meets, and warns of any other.
    users = [option.removeprefix("--user=") for option in options if option.startswith("--user=")]
    user = users[-1] if users else USER
    server_agent.create_run_directory("/run/mysqld", user)
    program = server_agent.find_program(
        PACKAGE, "mariadbd", "mysqld", "/usr/libexec/mariadbd", "/usr/libexec/mysqld"
    )
    settings = _read_server_settings(program, config, options)
    settings["datadir"] = settings.get("datadir") or query_default_data_directory(program)
    try:
        log_names = build_log_name_options(Path(settings["datadir"]), settings)
    except OSError as error:
        raise OperationError(Exit.GENERIC, f"cannot read {error.filename}: {error.strerror}") from None
    own_socket = _choose_socket_option(env, program, settings, out)
    words = (
        program,
        f"--defaults-file={config}",
        f"--user={user}",
        f"--pid-file={_locate_pid_file(env) if own_socket else _choose_pid_file(env, settings)}",
        *(list_bind_options(program, addresses, settings, out) if addresses else ()),
        *(option for option in options if not option.startswith("--user=")),
        *log_names,
        *own_socket,
    )
    return Command(
        words=words,
        environment=list_login_variables(user),
        umask=0o007,
        limits=(build_rlimit_at_least(resource.RLIMIT_NOFILE, 32768),),
        package=PACKAGE,
        logs=_list_error_logs(settings),
    )


def query_default_data_directory(program: str) -> str:
    """Return the server's built-in data directory. It is asked as nobody, because `--help` creates a file there."""
    user = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups") if os.geteuid() == 0 else ()
    done = try_program(
        (*user, program, "--no-defaults", "--skip-grant-tables", "--help", "--verbose"), timeout_s=HELP_S_MAX
    )
    found = re.search(r"(?m)^datadir +(/.*?)/?$", done.stdout if done else "")
    return found[1] if found else DATA


def _read_server_settings(program: str, config: str, options: list[str]) -> dict[str, str]:
    """Return the server's effective settings from its files and `options`. The last value wins."""
    told = run_program((program, f"--defaults-file={config}", "--print-defaults"), package=PACKAGE).stdout
    words = [
        *f" {told.partition(':')[2].strip()}".split(" --"),
        *(word.removeprefix("--") for word in options),
    ]
    settings: dict[str, str] = {}
    for written, _, value in (word.strip().partition("=") for word in words):
        name = written.replace("_", "-").removeprefix("loose-")
        settings.pop(name, None)  # a repeated option moves to the end
        settings[name] = value
    return settings


def _choose_socket_option(
    env: Mapping[str, str], program: str, settings: Mapping[str, str], out: TextIO
) -> tuple[str, ...]:
    """Return the option for a private socket if the default is taken; otherwise link to the default."""
    built_in = SOCKET_OF_RED_HAT if program.startswith("/usr/libexec/") else SOCKET_OF_DEBIAN
    usual = Path(settings.get("socket") or built_in)
    own = usual.with_name(f"{quote_file_name(get_instance_name(env).replace(':', '-'))}.sock")
    if not usual.is_absolute() or len(bytes(own)) > SOCKET_BYTES_MAX:
        return ()
    if claim_default_path(env, usual):
        link_default_path(env, own, usual)
        return ()
    log_line(out, f"another server is using {usual}; this one listens on {own}")
    return (f"--socket={own}",)


def _list_error_logs(settings: Mapping[str, str]) -> tuple[str, ...]:
    """Return the error log, if one is configured. Its default extension is .err."""
    if "log-error" not in settings:
        return ()
    log = Path(
        settings["datadir"],
        settings["log-error"] or f"{os.uname().nodename.partition('.')[0]}.err",
    )
    return (str(log if log.suffix else log.with_suffix(".err")),)


def _locate_pid_file(env: Mapping[str, str]) -> Path:
    return Path(f"/run/mysqld/{quote_file_name(get_instance_name(env))}.pid")


def _choose_pid_file(env: Mapping[str, str], settings: Mapping[str, str]) -> Path:
    """Return the default PID file for the node's default server, since Ubuntu's AppArmor profile allows no other.

    The resource's own path is then a link to it.
    """
    configured = (settings.get("socket") or SOCKET_OF_DEBIAN, settings.get("pid-file") or "/")
    is_default = any(os.path.realpath(path) in {SOCKET_OF_DEBIAN, str(PID_FILE)} for path in configured)
    if not is_default or find_main_pid(env) is not None or not claim_default_path(env, PID_FILE):
        return _locate_pid_file(env)
    with suppress(OSError):
        PID_FILE.unlink()  # a stale one may belong to another user
    link_default_path(env, _locate_pid_file(env), PID_FILE)
    return PID_FILE


def list_bind_options(program: str, addresses: str, settings: Mapping[str, str], out: TextIO) -> list[str]:
    """Return the options that restrict the server to these comma-separated addresses."""
    first, comma, others = addresses.partition(",")
    may_be_mysql = not program.endswith("mariadbd")
    found = (
        _VERSION.search(run_program((program, "--version"), package=PACKAGE).stdout)
        if comma or may_be_mysql
        else None
    )
    if found is None:
        return [f"--bind-address={addresses}"]
    version, vendor = tuple(int(part) for part in found.groups()[:3]), found[4] or ""
    if comma and version < SEVERAL_SINCE[vendor]:
        text = f"this version of {program} supports only one listen address: using {first}, not {others}"
        warn(out, f"{text}; set listen_address to choose another")
        addresses = first
    options = [f"--bind-address={addresses}"]
    # A configured address stays: the X protocol must not become reachable where it was kept local.
    if not vendor and settings.get("mysqlx-bind-address", "*") in {"*", "0.0.0.0", "::"}:
        options.append(f"--loose-mysqlx-bind-address={addresses if version >= SEVERAL_X_SINCE else first}")
    return options


def _build_greeting_reply(greeting: bytes) -> bytes:
    """Return the packet that keeps MariaDB from logging a warning about the probe, or nothing for MySQL.

    MariaDB warns of a client that names no user, and of a denied login. The packet names the server's own locked account
    and no valid authentication plugin, so the connection ends before any password is checked.
    """
    return build_login_packet(b"mariadb.sys", b"none") if b"MariaDB" in greeting else b""


def build_server_definition(kind: str) -> server_agent.ServerDefinition:
    """Return what the agents `mysql` and `mariadb` have in common, which is all but their name."""
    return server_agent.ServerDefinition(
        type=kind,
        command=_build_command,
        # The server blocks any host but loopback after max_connect_errors unfinished logins.
        probe=ProtocolProbe(responses=_GREETINGS, reply=_build_greeting_reply, from_loopback=True),
        recovers=True,
        lock=_locate_pid_file,
        units=lambda env: list_guarded_units(env, kind),
    )


def build_log_name_options(data: Path, settings: Mapping[str, str]) -> list[str]:
    """Return the options that make the server continue the logs in its data directory. Raises OSError.

    `settings` are the server's options, in the order in which they take effect.
    """
    if settings.get("log-basename"):
        return []
    switches = [name for name in settings if name in {"log-bin", "skip-log-bin", "disable-log-bin"}]
    logs = {"relay-log": _RELAY_INDEX} | ({"log-bin": _BINARY_INDEX} if switches[-1:] == ["log-bin"] else {})
    options = []
    for option, pattern in logs.items():
        if not settings.get(option):
            index = settings.get(f"{option}-index")
            if (
                name := _read_last_log_basename(data / index)
                if index
                else _find_newest_log_basename(data, pattern)
            ):
                options.append(f"--{option}={name}")
    return options


def _find_newest_log_basename(data: Path, pattern: re.Pattern[str]) -> str:
    """Return the base name of the log that was used last: the server updates its index at every start."""
    found = (
        (index.stat().st_mtime_ns, match[1])
        for index in data.glob("*.index")
        if (match := pattern.fullmatch(index.name)) and index.stat().st_size
    )
    return max(found, default=(0, ""))[1]


def _read_last_log_basename(index: Path) -> str:
    try:
        files = (index if index.suffix else Path(f"{index}.index")).read_text(errors="replace").splitlines()
    except FileNotFoundError:
        return ""
    return Path(files[-1]).stem if files else ""


main = server_agent.build_server_agent(build_server_definition("mysql"))


if __name__ == "__main__":
    run(main)
