"""Takes a PostgreSQL server away from systemd, or gives it back.

A record on disk precedes every change, so that an adoption can be resumed or undone after a crash.
"""

import hashlib
import itertools
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from msgspec import Struct, json

from standfast.decoding import UnreadableError
from standfast.errors import RefusedError
from standfast.node.files.files import read_typed_json, replace_file_durably
from standfast.node.startstop.systemctl import find_systemd
from standfast.ricci import postgresql_units
from standfast.ricci.postgresql_account import RUN_S_MAX, ServerAccount, build_refusal
from standfast.ricci.postgresql_server import find_postmaster
from standfast.ricci.postgresql_target import describe_existing_data, has_entries
from standfast.wire.postgresql_steps import PostgresqlServer


class _Record(Struct, frozen=True, kw_only=True):
    """The state of this node before the adoption."""

    server: PostgresqlServer
    is_primary: bool
    units: tuple[str, ...]
    enabled: tuple[str, ...]
    active: tuple[str, ...]
    start_conf: str | None  # the text of Debian's start.conf
    unused_directory: str  # where a standby's unused database goes


def release_server(state_dir: Path, server: PostgresqlServer, *, is_primary: bool) -> None:
    """Stop and block the server's units. On a standby, also move an unused database aside. Idempotent."""
    account, file = ServerAccount(server.user), _locate_record(state_dir, server.directory)
    if (record := _read_record(file)) is None or record.server.identity != server.identity:
        record = _build_record(server, account, is_primary=is_primary)
        state_dir.mkdir(parents=True, exist_ok=True)
        replace_file_durably(file, json.encode(record))
    data, config = Path(server.directory), Path(server.config_file).parent
    account.run("mkdir", "-p", data.parent, *(() if config.is_relative_to(data) else (config,)))
    if is_primary and (postmaster := find_postmaster(server.directory)):
        with suppress(RefusedError):  # it only shortens the outage
            postmaster.run_sql("checkpoint")
    if start_conf := _locate_start_conf(server):
        account.run("tee", start_conf, text="manual\n")
    if systemd := find_systemd():
        postgresql_units.block_units(systemd, record.units)
        for unit in record.enabled:
            systemd.disable(unit)
        systemd.stop(*record.units)
    if not is_primary and has_entries(data, account):
        _move_unused_database(record, account)


def restore_server(state_dir: Path, directory: str) -> None:
    """Undo whatever `release_server` has done."""
    if (record := _read_record(_locate_record(state_dir, directory))) is None:
        return
    account, unused = ServerAccount(record.server.user), Path(record.unused_directory)
    if unused.exists() and not has_entries(Path(directory), account):
        account.run("mv", "-T", unused, directory)
    if start_conf := _locate_start_conf(record.server):
        if record.start_conf is None:
            account.run("rm", "-f", start_conf)
        else:
            account.run("tee", start_conf, text=record.start_conf)
    if systemd := find_systemd():
        postgresql_units.unblock_units(systemd, record.units)
        for unit in record.enabled:
            systemd.enable(unit)
        for unit in record.active:
            systemd.start(unit)
    delete_record(state_dir, directory)


def delete_record(state_dir: Path, directory: str) -> None:
    """Forget the earlier state of a server."""
    _locate_record(state_dir, directory).unlink(missing_ok=True)


def list_interrupted_servers(state_dir: Path) -> Iterator[PostgresqlServer]:
    """Yield the servers that an adoption has released, and that the cluster has never started."""
    for record in map(_read_record, sorted(state_dir.glob("postgresql-adoption-*.json"))):
        if record and record.is_primary and not Path(record.server.directory, "standby.signal").exists():
            yield record.server


def _build_record(server: PostgresqlServer, account: ServerAccount, *, is_primary: bool) -> _Record:
    units, enabled, active = list[str](), list[str](), list[str]()
    if systemd := find_systemd():
        units = postgresql_units.list_server_units(systemd, server)
        candidates = (*units, *postgresql_units.list_wrapper_units(server))
        enabled = [unit for unit in candidates if systemd.read_property(unit, "UnitFileState") == "enabled"]
        active = list(filter(systemd.is_busy, units))
    names = (f"{server.directory}.unused{number or ''}" for number in itertools.count())
    start_conf = _locate_start_conf(server)
    return _Record(
        server=server,
        is_primary=is_primary,
        units=tuple(units),
        enabled=tuple(enabled),
        active=tuple(active),
        start_conf=account.read_file(start_conf) if start_conf else None,
        unused_directory=next(name for name in names if not Path(name).exists()),
    )


def _move_unused_database(record: _Record, account: ServerAccount) -> None:
    server = record.server
    if find_postmaster(server.directory) and not describe_existing_data(server, account):
        account.run(f"{server.bindir}/pg_ctl", "stop", "-mfast", f"-t{RUN_S_MAX}", "-D", server.directory)
    if content := describe_existing_data(server, account):
        raise build_refusal(f"{server.directory} now holds {content}; move it away")
    account.run("mv", "-T", server.directory, record.unused_directory)


def _locate_start_conf(server: PostgresqlServer) -> Path | None:
    is_debian = postgresql_units.parse_debian_cluster(server)
    return Path(server.config_file).with_name("start.conf") if is_debian else None


def _locate_record(state_dir: Path, directory: str) -> Path:
    return state_dir / f"postgresql-adoption-{hashlib.sha256(directory.encode()).hexdigest()[:16]}.json"


def _read_record(file: Path) -> _Record | None:
    try:
        return read_typed_json(file, _Record)
    except FileNotFoundError:
        return None
    except UnreadableError as error:
        raise build_refusal(f"{file} is damaged ({error}); delete it") from error
