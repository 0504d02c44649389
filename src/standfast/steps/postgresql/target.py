"""Checks whether this machine can hold a standby of a PostgreSQL server.

Source: pg_controldata(1); the PostgreSQL documentation, "Database File Layout".
"""

import re
import socket
from collections.abc import Iterator
from pathlib import Path

from msgspec.structs import replace

from standfast.linux.systemd import find_systemd
from standfast.steps.postgresql.account import ServerAccount, build_refusal
from standfast.steps.postgresql.patroni import Patroni
from standfast.steps.postgresql.replication import describe_unfit_standby, inspect_setup
from standfast.steps.postgresql.repmgr import require_no_repmgrd
from standfast.steps.postgresql.server import Postmaster, find_postmaster
from standfast.steps.postgresql.units import find_server_unit, list_server_units, parse_debian_cluster
from standfast.steps.postgresql.volumes import can_create, check_seed, check_volumes, has_entries, is_movable
from standfast.wire.postgresql_names import is_user_data_file
from standfast.wire.steps.postgresql_steps import NodeSetup, PostgresqlServer

_SAME_DATABASE = "a copy of this database that the cluster did not make"


def check_target(server: PostgresqlServer, detached: NodeSetup | None) -> tuple[NodeSetup, bool]:
    """Return this node's setup, and whether it has an unused database. Raises RefusedError with every problem.

    `detached` is the setup that this node's standby had before an interrupted adoption.
    """
    account, data = ServerAccount(server.user), Path(server.directory)
    if problem := _check_version(server, account):
        raise build_refusal("it cannot hold a copy:", problem)
    require_no_repmgrd(data, account)
    patroni, postmaster = Patroni(data, account), find_postmaster(server.directory)
    setup, problems = NodeSetup(patroni=patroni.inspect()), list[str]()
    is_used = has_entries(data, account)
    content = describe_existing_data(server, account) if is_used else ""
    if content == _SAME_DATABASE:
        if not (problem := describe_unfit_standby(server, postmaster)) and postmaster:
            setup = inspect_setup(postmaster, patroni)
        elif detached and account.can_access(data / "standby.signal", "-f"):
            setup = replace(detached, is_detached=True, receivers=())
        else:
            problems.append(f"{data} holds a copy of this database, but {problem}")
    else:
        if content:
            debian = parse_debian_cluster(server)
            remedy = f", or delete it with: pg_dropcluster --stop {' '.join(debian)}" if debian else ""
            problems.append(
                f"{data} is not empty: it holds {content}; if you do not need it, move it away{remedy}"
            )
        elif is_used and not is_movable(data, account):
            problems.append(
                f"{data} holds an unused database, but cannot be renamed; stop its server and empty it"
            )
        problems += check_seed(server, account)
    problems += (*_check_directories(server, account), *_check_other_servers(server, postmaster))
    for file in server.needed_files:
        if file not in server.shared_files and not account.can_access(Path("/", file), "-r"):
            problems.append(f'{file} is missing, or "{account.name}" cannot read it; create or copy it')
    for file in server.libraries:
        if not account.can_access(Path("/", file), "-f"):
            problems.append(f"the library {file} is missing; install the package that provides it")
    if problems:
        raise build_refusal("it cannot hold a copy:", *problems)
    return setup, is_used and not content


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
        return _SAME_DATABASE
    # After a crash, and on a standby, the WAL may hold more than the files show.
    state = "in production" if find_postmaster(server.directory) else "shut down"
    if not _has_user_data(data, account):
        is_complete = control.get("Database cluster state") == state
        return "" if is_complete else "another database, which was not shut down cleanly"
    return f"another database (system identifier {identity}{server.identity and f', not {server.identity}'})"


def _has_user_data(data: Path, account: ServerAccount) -> bool:
    """Return whether there is a file for any database, table, tablespace or large object that initdb did not create."""
    directories = (data / name for name in ("base", "global", "pg_tblspc"))
    listing = account.run("find", "-H", *directories, "-maxdepth", "2", "-printf", "%f %s\\n")
    files = re.findall(r"^([0-9]+) ([0-9]+)$", listing, re.MULTILINE)
    return any(is_user_data_file(name, int(size)) for name, size in files)


def _check_version(server: PostgresqlServer, account: ServerAccount) -> str:
    program = Path(server.bindir, "postgres")
    version = account.run(program, "--version").strip() if program.exists() else "missing"
    if re.search(rf"\(PostgreSQL\) {server.version}(?![0-9])", version):
        return ""
    return f"{program} is {version}; install PostgreSQL {server.version}"


def _check_directories(server: PostgresqlServer, account: ServerAccount) -> Iterator[str]:
    yield from check_volumes(server, account)
    config = Path(server.config_file).parent
    if not config.is_relative_to(server.directory) and not can_create(config, account):
        yield f'"{account.name}" cannot write to {config}; run: install -d -o {account.name} {config}'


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
