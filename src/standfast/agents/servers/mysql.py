"""The mysql resource: MariaDB or MySQL.

Source: mariadbd(8); bind_address, log_error and --print-defaults in both manuals.
"""

import os
import re
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import TextIO

from standfast.agents.contract import Exit, OperationError, instance, parameter, run, say, warn
from standfast.agents.programs import call
from standfast.agents.servers.default_sockets_and_pid_files import SOCKET_BYTES_MAX, link, take
from standfast.agents.servers.listening import Exchange
from standfast.agents.servers.mysql_logs import pin_log_names
from standfast.agents.servers.server_agent import (
    Application,
    agent_of,
    existing_file,
    find_program,
    run_folder,
    service_addresses,
)
from standfast.agents.servers.server_process import Command
from standfast.wire.paths import quoted

PACKAGE = "mariadb-server"
USER = "mysql"
DATA = "/var/lib/mysql"
SOCKET_OF_DEBIAN = "/run/mysqld/mysqld.sock"
SOCKET_OF_RED_HAT = "/var/lib/mysql/mysql.sock"
SEVERAL_SINCE = {"MariaDB": (10, 11), "": (8, 0, 13)}  # versions that listen at more than one address

_VERSION = re.compile(r"Ver (\d+)\.(\d+)\.(\d+)-?(MariaDB)?")

_GREETINGS = tuple(
    bytes([length]) for length in range(1, 256)
)  # a packet in which the server says what it is


def _command(env: Mapping[str, str], out: TextIO) -> Command:
    config = existing_file(env, "config_file", "/etc/my.cnf", "/etc/mysql/my.cnf")
    options = shlex.split(parameter(env, "mysqld_options"))
    addresses = parameter(env, "listen_address") or ",".join(service_addresses(env))
    # The program obeys the first --user that it meets, and warns of any other.
    users = [option.removeprefix("--user=") for option in options if option.startswith("--user=")]
    user = users[-1] if users else USER
    run_folder("/run/mysqld", user)
    program = find_program(PACKAGE, "mariadbd", "mysqld", "/usr/libexec/mariadbd", "/usr/libexec/mysqld")
    first, comma, others = addresses.partition(",")
    if comma and not _takes_several(program):
        text = f"this version of {program} listens at one address only, {first} and not {others}"
        warn(out, f"{text}; listen_address chooses another")
        addresses = first
    settings = _settings(program, config, options)
    try:
        log_names = pin_log_names(Path(settings.get("datadir") or DATA), settings)
    except OSError as error:
        raise OperationError(Exit.GENERIC, f"cannot read {error.filename}: {error.strerror}") from None
    words = (
        program,
        f"--defaults-file={config}",
        f"--user={user}",
        f"--pid-file={_lock(env)}",
        *((f"--bind-address={addresses}",) if addresses else ()),
        *(option for option in options if not option.startswith("--user=")),
        *log_names,
        *_socket(env, program, settings, out),
    )
    return Command(words=words, package=PACKAGE, logs=_logs(settings))


def _settings(program: str, config: str, options: list[str]) -> dict[str, str]:
    """Ask the program what its files say, with all that they include; the last word counts, and that is the options'."""
    told = call((program, f"--defaults-file={config}", "--print-defaults"), package=PACKAGE).stdout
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


def _socket(
    env: Mapping[str, str], program: str, settings: Mapping[str, str], out: TextIO
) -> tuple[str, ...]:
    """Return the option for a socket of its own, where another server has the usual one; else its own leads there."""
    built_in = SOCKET_OF_RED_HAT if program.startswith("/usr/libexec/") else SOCKET_OF_DEBIAN
    usual = Path(settings.get("socket") or built_in)
    own = usual.with_name(f"{quoted(instance(env).replace(':', '-'))}.sock")
    if not usual.is_absolute() or len(bytes(own)) > SOCKET_BYTES_MAX:
        return ()
    if take(env, usual):
        link(env, own, usual)
        return ()
    say(out, f"another server has {usual}; this one is at {own}")
    return (f"--socket={own}",)


def _logs(settings: Mapping[str, str]) -> tuple[str, ...]:
    """Return the file with its errors, where it does not print them: without an ending, that is .err."""
    if "log-error" not in settings:
        return ()
    log = Path(
        settings.get("datadir") or DATA,
        settings["log-error"] or f"{os.uname().nodename.partition('.')[0]}.err",
    )
    return (str(log if log.suffix else log.with_suffix(".err")),)


def _lock(env: Mapping[str, str]) -> Path:
    return Path(f"/run/mysqld/{quoted(instance(env))}.pid")


def _takes_several(program: str) -> bool:
    found = _VERSION.search(call((program, "--version"), package=PACKAGE).stdout)
    return found is None or tuple(int(part) for part in found.groups()[:3]) >= SEVERAL_SINCE[found[4] or ""]


def application(kind: str) -> Application:
    """Return what the agents `mysql` and `mariadb` have in common, which is all but their name."""
    return Application(
        type=kind,
        command=_command,
        exchange=Exchange(answers=_GREETINGS),
        recovers=True,
        lock=_lock,
    )


main = agent_of(application("mysql"))


if __name__ == "__main__":
    run(main)
