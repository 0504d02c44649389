"""Checks whether this machine can hold a standby of a PostgreSQL server.

Source: pg_controldata(1); the PostgreSQL documentation, "Database File Layout".
"""

import re
import shutil
import socket
from collections.abc import Iterator
from pathlib import Path

from standfast.node.startstop.systemctl import find_systemd
from standfast.ricci.postgresql_account import ServerAccount, build_refusal
from standfast.ricci.postgresql_server import Postmaster, check_data_location, find_postmaster
from standfast.ricci.postgresql_units import find_server_unit, list_server_units, parse_debian_cluster
from standfast.wire.postgresql_steps import PostgresqlServer

_FIRST_USER_OID = 16384  # initdb assigns only lower object identifiers
_LARGE_OBJECTS_OID = 2613  # pg_largeobject


def check_target(server: PostgresqlServer) -> bool:
    """Return whether the data directory holds an unused database. Raises RefusedError with every problem."""
    account = ServerAccount(server.user)
    if problems := list(_list_problems(server, account)):
        raise build_refusal("it cannot hold a copy:", *problems)
    return has_entries(Path(server.directory), account)


def has_entries(directory: Path, account: ServerAccount) -> bool:
    """Return whether a directory exists and is not empty. Raises RefusedError if the user cannot read it."""
    return directory.exists() and bool(
        account.run("find", "-H", directory, "-mindepth", "1", "-print", "-quit")
    )


def describe_existing_data(server: PostgresqlServer, account: ServerAccount) -> str:
    """Return what a non-empty data directory holds, or "" for an unused database, which has no tables."""
    data = Path(server.directory)
    version = (account.read_file(data / "PG_VERSION") or "").strip()
    if not (version and account.can_access(data / "global/pg_control", "-f")):
        return "unknown files"
    if version != str(server.version):
        return f"a database of PostgreSQL {version[:10]}"
    report = account.run(f"{server.bindir}/pg_controldata", "-D", server.directory)
    control = dict(re.findall(r"^([^:\n]+): +(.*)$", report, re.MULTILINE))
    identity = control.get("Database system identifier", "unknown")
    if identity == server.identity:
        return "a copy of this database that the cluster did not make"
    # After a crash, and on a standby, the WAL may hold more than the files show.
    state = "in production" if find_postmaster(server.directory) else "shut down"
    if not _has_user_data(data, account):
        is_complete = control.get("Database cluster state") == state
        return "" if is_complete else "another database, which was not shut down cleanly"
    return f"another database (system identifier {identity}, not {server.identity})"


def _has_user_data(data: Path, account: ServerAccount) -> bool:
    """Return whether there is a file for any database, table, tablespace or large object that initdb did not create."""
    directories = (data / name for name in ("base", "global", "pg_tblspc"))
    listing = account.run("find", "-H", *directories, "-maxdepth", "2", "-printf", "%f %s\\n")
    return any(
        int(number) >= _FIRST_USER_OID or (int(number) == _LARGE_OBJECTS_OID and size != "0")
        for number, size in re.findall(r"^([0-9]+) ([0-9]+)$", listing, re.MULTILINE)
    )


def _list_problems(server: PostgresqlServer, account: ServerAccount) -> Iterator[str]:
    program, data = Path(server.bindir, "postgres"), Path(server.directory)
    version = account.run(program, "--version").strip() if program.exists() else "missing"
    if not re.search(rf"\(PostgreSQL\) {server.version}(?![0-9])", version):
        yield f"{program} is {version}; install PostgreSQL {server.version}"
        return
    if has_entries(data, account) and (content := describe_existing_data(server, account)):
        debian = parse_debian_cluster(server)
        remedy = f", or delete it with: pg_dropcluster --stop {' '.join(debian)}" if debian else ""
        yield f"{data} is not empty: it holds {content}; if you do not need it, move it away{remedy}"
    yield from _check_directories(server, account)
    yield from _check_other_servers(server, find_postmaster(server.directory))
    for file in server.needed_files:
        if not account.can_access(Path("/", file), "-r"):
            yield f'{file} is missing, or "{account.name}" cannot read it; create or copy it'


def _check_directories(server: PostgresqlServer, account: ServerAccount) -> Iterator[str]:
    data, config = Path(server.directory), Path(server.config_file).parent
    yield from check_data_location(data, account)
    for directory in dict.fromkeys((data.parent, config)):
        if directory.is_relative_to(data) or (directory == data.parent and directory.exists()):
            continue
        if not account.can_access(_find_existing_directory(directory), "-w"):
            yield f'"{account.name}" cannot write to {directory}; run: install -d -o {account.name} {directory}'
    free, needed = shutil.disk_usage(_find_existing_directory(data.parent)).free, server.size * 5 // 4
    if free < needed:
        yield f"{data.parent} has {free >> 20} MiB free, but the copy needs {needed >> 20} MiB; free some space"


def _find_existing_directory(path: Path) -> Path:
    return next(filter(Path.exists, (path, *path.parents)))


def _check_other_servers(server: PostgresqlServer, own: Postmaster | None) -> Iterator[str]:
    """Yield the conflicts with servers other than `own`, which runs in the data directory."""
    if systemd := find_systemd():
        own_unit = find_server_unit(own.pid) if own else ""
        for unit in list_server_units(systemd, server):
            if unit != own_unit and systemd.read_property(unit, "MainPID") != "0":
                yield f"{unit} runs a server in another data directory; stop it"
    if own is None or own.port != str(server.port):
        try:
            socket.create_server(("", server.port)).close()
        except OSError:
            yield f"port {server.port} is in use; stop the program that listens on it"
