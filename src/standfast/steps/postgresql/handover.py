"""Takes a PostgreSQL server away from systemd and Patroni, or gives it back.

A record on disk precedes every change, so that an adoption can be resumed or undone after a crash. A server that no
unit of its own runs is left running, and the agent restarts it.
"""

import hashlib
import itertools
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.decoding import UnreadableError
from standfast.errors import RefusedError
from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.files import read_typed_json
from standfast.linux.systemd import find_systemd
from standfast.steps.postgresql import replication as postgresql_replication
from standfast.steps.postgresql import units as postgresql_units
from standfast.steps.postgresql.account import RUN_S_MAX, ServerAccount, build_refusal
from standfast.steps.postgresql.patroni import Patroni
from standfast.steps.postgresql.server import find_postmaster
from standfast.steps.postgresql.settings import edit_settings, revert_settings
from standfast.steps.postgresql.target import describe_existing_data
from standfast.steps.postgresql.volumes import has_entries
from standfast.wire.steps.postgresql_steps import NodeSetup, PostgresqlServer, SlotChanges


class _Record(Struct, frozen=True, kw_only=True):
    """The state of this node before the adoption."""

    server: PostgresqlServer
    is_primary: bool
    units: tuple[str, ...]
    enabled: tuple[str, ...]
    active: tuple[str, ...]
    start_conf: str | None  # the text of Debian's start.conf
    unused_directory: str  # where a standby's unused database goes
    patroni_units: tuple[str, ...] = ()
    active_patroni_units: tuple[str, ...] = ()


def prepare_server(state_dir: Path, server: PostgresqlServer, *, is_primary: bool) -> None:
    """Do what takes time but leaves the server in service: stop Patroni, and create the new slots. Idempotent."""
    account = ServerAccount(server.user)
    record = _store_record(state_dir, server, account, is_primary=is_primary)
    if postmaster := find_postmaster(server.directory):
        with suppress(RefusedError):  # it only shortens the outage
            postmaster.run_sql("checkpoint")
    if server.setup.patroni:
        Patroni(Path(server.directory), account).stop(record.patroni_units)
    if postmaster and server.slot_changes.created:
        postgresql_replication.create_slots(postmaster, server.slot_changes)


def release_server(state_dir: Path, server: PostgresqlServer, *, is_primary: bool) -> None:
    """End the server's old replication, and stop and block its units, or move an unused database aside. Idempotent."""
    account = ServerAccount(server.user)
    record = _store_record(state_dir, server, account, is_primary=is_primary)
    if server.setup.patroni:
        Patroni(Path(server.directory), account).require_absence()
    data, config = Path(server.directory), Path(server.config_file).parent
    account.run("mkdir", "-p", data.parent, *(() if config.is_relative_to(data) else (config,)))
    edit_settings(server, account)
    if server.setup.upstream and (postmaster := find_postmaster(server.directory)):
        postgresql_replication.wait_for_disconnection(postmaster)
    postgresql_replication.drop_slots(server.directory, account, server.slot_changes.dropped)
    if start_conf := _locate_start_conf(server):
        account.run("tee", start_conf, text="manual\n")
    if systemd := find_systemd():
        postgresql_units.block_units(systemd, record.units)
        for unit in record.enabled:
            systemd.disable(unit)
        systemd.stop(*record.units)
    # After an earlier adoption, the agent would remember this copy as a secondary, and reject what it has written since.
    account.run("rm", "-f", f"{data.resolve()}.standfast/state.json")
    if not (is_primary or server.setup.upstream) and has_entries(data, account):
        _move_unused_database(record, account)


def restore_server(state_dir: Path, directory: str) -> None:
    """Undo whatever `prepare_server` and `release_server` have done."""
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
    if revert_settings(record.server, account) and (postmaster := find_postmaster(directory)):
        postmaster.run_sql("select pg_reload_conf()")
    if systemd := find_systemd():
        postgresql_units.unblock_units(systemd, (*record.units, *record.patroni_units))
        for unit in record.enabled:
            systemd.enable(unit)
        for unit in record.active:
            systemd.start(unit)
    postgresql_replication.restore_slots(directory, account, _select_restorable(record.server))
    if systemd:
        for unit in record.active_patroni_units:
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


def find_detached_standby(state_dir: Path, server: PostgresqlServer) -> NodeSetup | None:
    """Return the setup that this node's standby of a server had before an interrupted adoption."""
    record = _read_record(_locate_record(state_dir, server.directory))
    if record is None or (record.server.identity, record.server.timeline) != (
        server.identity,
        server.timeline,
    ):
        return None
    return record.server.setup if record.server.setup.upstream else None


def _store_record(
    state_dir: Path, server: PostgresqlServer, account: ServerAccount, *, is_primary: bool
) -> _Record:
    """Record the present state. That from before an interrupted adoption is kept, and joined with the new plan."""
    file = _locate_record(state_dir, server.directory)
    stored = _read_record(file)
    if stored is None or stored.server.identity != server.identity:
        record = _build_record(server, account, is_primary=is_primary)
    else:
        old, new = stored.server.slot_changes, server.slot_changes
        changes = replace(
            new, created=tuple(sorted({*old.created, *new.created})), dropped=old.dropped | new.dropped
        )
        record = replace(stored, server=replace(server, slot_changes=changes), is_primary=is_primary)
    if server.setup.patroni:
        record = replace(
            record, patroni_units=tuple(sorted({*record.patroni_units, *server.setup.patroni.units}))
        )
    if record != stored:
        state_dir.mkdir(parents=True, exist_ok=True)
        replace_file_durably(file, json.encode(record), mode=0o600)
    return record


def _select_restorable(server: PostgresqlServer) -> SlotChanges:
    """Leave out a standby's copies of logical slots, which only Patroni can recreate."""
    logical = {slot.name for slot in server.setup.slots if slot.is_logical}
    changes = server.slot_changes
    return replace(changes, dropped={old: new for old, new in changes.dropped.items() if old not in logical})


def _build_record(server: PostgresqlServer, account: ServerAccount, *, is_primary: bool) -> _Record:
    units, enabled, active, active_patroni = list[str](), list[str](), list[str](), list[str]()
    if systemd := find_systemd():
        units = postgresql_units.list_server_units(systemd, server)
        patroni = server.setup.patroni.units if server.setup.patroni else ()
        active_patroni = list(filter(systemd.is_busy, patroni))
        candidates = (*units, *patroni, *postgresql_units.list_wrapper_units(server))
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
        active_patroni_units=tuple(active_patroni),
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
