"""Finds the program of a `process` resource or of a built-in server on a node where the cluster has not started it.

Such a node has no record of the resource's processes, so they are recognized by the resource's parameters alone: by the
command, or by the server's program together with its configuration file or data directory.

Source: proc_pid_cmdline(5), namespaces(7), and each server's manual page for its options.
"""

import os
import pwd
import shlex
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from standfast.agents.contract import parameter
from standfast.agents.servers.redis_persistence import Persistence
from standfast.linux.process_table import (
    list_other_pids,
    read_proc_file,
    read_process_name,
    read_process_stat,
)
from standfast.linux.unit_guard import read_local_config
from standfast.resources.managed_units import list_replaced_units
from standfast.wire.paths import PREFIX_VARIABLE

SERVER_AGE_S_MIN = 2.0  # a younger process may only be testing the configuration, or signalling a server

_TEST_OPTIONS = frozenset(("-t", "-T", "-C", "--help"))
_MYSQL_DATA = "/var/lib/mysql"


class RunningProgram(Struct, frozen=True):
    """A process and its command line."""

    pid: int
    words: tuple[str, ...]

    @property
    def name(self) -> str:
        """The program's name, also if the process has replaced its command line with a title."""
        return self.words[0].partition(" ")[0].rpartition("/")[2].removesuffix(":")


class SecondInstance(Struct, frozen=True):
    """The main process of a second instance. It `is_certain` unless its user or working directory differs."""

    pid: int
    name: str
    is_certain: bool = True


class _Server(Struct, frozen=True):
    """How to recognize a server. Without one of the `options`, it reads its distribution's file among `default_files`."""

    programs: tuple[str, ...]
    options: tuple[str, ...] = ()
    default_files: tuple[str, ...] = ()
    directory_parameter: str = ""


_MYSQL = _Server(("mariadbd", "mysqld"), ("--defaults", "--datadir"), ("/etc/my.cnf", "/etc/mysql/my.cnf"))
_TOMCAT = _Server(("java",), directory_parameter="catalina_base")
_SERVERS = {
    "apache": _Server(
        ("apache2", "httpd"), ("-f", "-d"), ("/etc/httpd/conf/httpd.conf", "/etc/apache2/apache2.conf")
    ),
    "mariadb": _MYSQL,
    "mysql": _MYSQL,
    "named": _Server(("named",), ("-c", "-t"), ("/etc/named.conf", "/etc/bind/named.conf")),
    "nginx": _Server(("nginx",), ("-c", "-p"), ("/etc/nginx/nginx.conf",)),
    "openldap": _Server(("slapd",)),
    "postgres-8": _Server(("postgres", "postmaster")),
    "redis": _Server(("redis-server",), directory_parameter="directory"),
    "samba": _Server(("smbd",), ("-s", "--configfile"), ("/etc/samba/smb.conf",)),
    "tomcat": _TOMCAT,
    "tomcat-5": _TOMCAT,
    "tomcat-6": _TOMCAT,
}

RECOGNIZED_TYPES = frozenset(("process", *_SERVERS))


def list_running_programs() -> tuple[RunningProgram, ...]:
    """Return all other processes that have a command line."""
    found = []
    for pid in list_other_pids():
        with suppress(OSError):
            if line := read_proc_file(pid, "cmdline").rstrip(b"\0 "):
                found.append(RunningProgram(pid, tuple(os.fsdecode(line).split("\0"))))
    return tuple(found)


def find_second_instances(env: Mapping[str, str], programs: Iterable[RunningProgram]) -> list[SecondInstance]:
    """Return the instances of a resource among `programs`, whoever has started them.

    Containers have their own instances, and nodes below a prefix share the machine's processes. Neither counts.
    """
    kind = env.get("OCF_RESOURCE_TYPE", "").lower()
    if kind not in RECOGNIZED_TYPES or env.get(PREFIX_VARIABLE):
        return []
    found = (
        _find_commands(env, programs) if kind == "process" else _find_servers(env, _SERVERS[kind], programs)
    )
    return [instance for instance in found if _shares_namespaces(instance.pid)]


def _find_commands(env: Mapping[str, str], programs: Iterable[RunningProgram]) -> Iterator[SecondInstance]:
    try:
        command, *arguments = shlex.split(parameter(env, "command"))
    except ValueError:
        return
    name, directory = Path(command).name, parameter(env, "directory")
    count = len(arguments)
    matching = [
        program
        for program in programs
        if len(program.words) > count
        and list(program.words[len(program.words) - count :]) == arguments
        and _runs_file(program.pid, program.words[: len(program.words) - count], command)
    ]
    for program in _select_main_processes(matching):
        is_certain = _runs_as(program.pid, parameter(env, "user") or "root") and (
            not directory or _has_working_directory(program.pid, directory)
        )
        yield SecondInstance(program.pid, name, is_certain)


def _runs_file(pid: int, words: tuple[str, ...], command: str) -> bool:
    """Return whether the words before a process's arguments run this program, or this script with its interpreter."""
    if words[-1].rpartition("/")[2] != command.rpartition("/")[2]:
        return False
    if len(words) > 1:  # not an editor or a pager that has the script open, nor sudo
        name = read_process_name(pid)
        is_executed = name == words[-1].rpartition("/")[2][:15]  # the kernel names a process after its script
        if not is_executed and words[0].rpartition("/")[2] not in _list_interpreter_names(command):
            return False
    if "/" not in command or "/" not in words[-1]:
        return True
    return os.path.realpath(Path(f"/proc/{pid}/cwd", words[-1])) == os.path.realpath(command)


def _list_interpreter_names(script: str) -> list[str]:
    with suppress(OSError), Path(script).open("rb") as file:
        if (line := os.fsdecode(file.readline(256))).startswith("#!"):
            return [word.rpartition("/")[2] for word in line.split()]
    return []


def _find_servers(
    env: Mapping[str, str], server: _Server, programs: Iterable[RunningProgram]
) -> Iterator[SecondInstance]:
    config = Path(parameter(env, "server_root") or "/", parameter(env, "config_file"))
    directory = parameter(env, server.directory_parameter) if server.directory_parameter else ""
    if "postgres" in server.programs and config.name == "postgresql.conf":
        directory = str(config.parent)
    given = {name.removeprefix("OCF_RESKEY_"): env[name] for name in env if name.startswith("OCF_RESKEY_")}
    is_usual = bool(list_replaced_units(env["OCF_RESOURCE_TYPE"].lower(), given, read_local_config))
    if (
        is_usual and not directory and "redis-server" in server.programs
    ):  # its title hides the configuration file
        with suppress(OSError):
            directory = str(Persistence(str(config), ()).directory).rstrip("/")
    paths = {os.path.normpath(path) for path in (str(config), directory) if path.strip("/")}
    for program in _select_main_processes([found for found in programs if found.name in server.programs]):
        words = " ".join(program.words).split()[1:]
        if not _TEST_OPTIONS.isdisjoint(words) or _read_age_s(program.pid) < SERVER_AGE_S_MIN:
            continue
        if is_usual:  # mariadbd-safe passes the default explicitly
            words = [word for word in words if word.rstrip("/") != f"--datadir={_MYSQL_DATA}"]
        is_named = any(os.path.normpath(word.rpartition("=")[2]) in paths for word in words)
        is_default = str(config) in server.default_files and not any(
            word.startswith(server.options) for word in words
        )
        if is_named or is_default or (directory and _has_working_directory(program.pid, directory)):
            yield SecondInstance(program.pid, program.name)


def _select_main_processes(programs: list[RunningProgram]) -> Iterator[RunningProgram]:
    """Yield the processes that are not the workers of another one."""
    pids = {program.pid for program in programs}
    for program in programs:
        if (stat := read_process_stat(program.pid)) is not None and stat.is_alive and stat.parent not in pids:
            yield program


def _read_age_s(pid: int) -> float:
    if (stat := read_process_stat(pid)) is None:
        return 0.0
    return time.clock_gettime(time.CLOCK_BOOTTIME) - int(stat.start_time) / os.sysconf("SC_CLK_TCK")


def _runs_as(pid: int, user: str) -> bool:
    with suppress(OSError, KeyError):
        uid = read_proc_file(pid, "status").partition(b"\nUid:")[2].split()[0]
        return int(uid) == pwd.getpwnam(user).pw_uid
    return False


def _has_working_directory(pid: int, directory: str) -> bool:
    return _read_link(pid, "cwd") in (os.path.normpath(directory), os.path.realpath(directory))


def _shares_namespaces(pid: int) -> bool:
    return all(_read_link(pid, name) == _read_link(os.getpid(), name) for name in ("ns/pid", "ns/net"))


def _read_link(pid: int, name: str) -> str:
    try:
        return str(Path(f"/proc/{pid}/{name}").readlink())
    except OSError:
        return ""
