"""Upgrades a copy to another major version. `old` and `new` are the copy with the paths of each version.

pg_upgrade copies or clones the files, so the old data stay usable. Source: pg_upgrade(1), initdb(1), pg_createcluster(1).
"""

import fcntl
import os
import re
import shlex
import shutil
import stat
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from msgspec import Struct, json, structs

from standfast.agents.contract import Exit, OperationError, parameter
from standfast.agents.postgresql import (
    archive,
    layout,
    offline_server,
    processes,
    rebuild,
    setting_changes,
    sql,
    staging,
    wal_spool,
)
from standfast.agents.postgresql.declared_data import (
    copy_settings,
    create_work_directory,
    describe_obstacle,
    discard_preparation,
    mark_data,
)
from standfast.agents.postgresql.file_settings import AUTOMATIC
from standfast.agents.postgresql.instance import (
    JSON_BYTES_MAX,
    Instance,
    find_wal_volume,
    is_mount_point,
    list_contents,
    read_text,
    update_file,
)
from standfast.agents.postgresql.offline_server import LOG, STAGE
from standfast.decoding import UnreadableError, from_json
from standfast.linux.waiting import wait_until
from standfast.wire.postgresql_formats import describe_unsupported_version
from standfast.wire.steps.postgresql_losses import SUBSCRIPTIONS_QUERY, UNLOGGED_QUERY, abbreviate_names
from standfast.wire.steps.replacements import DataFacts, ReplaceData

QUERY_S_MAX = 60.0
ARCHIVE_S_MAX = 300.0

_BACKLOG = "WAL is waiting for the archive; see: standfast replica status"
_FICLONE = 0x40049409  # ioctl_ficlone(2)
_CHECK_STAGE = "upgrade-check"
_PROGRAMS = """initdb pg_basebackup pg_config pg_controldata pg_ctl pg_dump pg_dumpall pg_resetwal pg_restore pg_rewind
    pg_upgrade psql vacuumdb"""
_NEEDED_FILES = """
    select extname || '.control' from pg_extension
    union select probin from pg_proc join pg_language l on l.oid = prolang where lanname = 'c' and pg_proc.oid >= 16384
    union select btrim(unnest(string_to_array(setting, ',')), ' "') from pg_settings
        where name in ('shared_preload_libraries', 'session_preload_libraries', 'archive_library')
"""
_CLUSTER = """
    select (select rolname from pg_roles where oid = 10) as superuser, to_jsonb(d) - 'oid' - 'datacl' as template,
        pg_encoding_to_char(encoding) as encoding,
        array(select datname from pg_database where datallowconn) as databases
    from pg_database d where datname = 'template0'
"""
_INITDB_OPTIONS = "initdb.json"  # in the agent's directory; the stopped server cannot be asked


class _Cluster(Struct, frozen=True):
    """What the new database cluster must have in common with the old one."""

    superuser: str
    encoding: str
    template: dict[str, str | int | bool | None]
    databases: tuple[str, ...]


def add_requirements(old: Instance, new: Instance, facts: DataFacts) -> DataFacts:
    """Return the facts with the version of the new programs and, on the primary, the files that its databases need."""
    program = Path(new.find_program("postgres"))
    for path in (program, program.parent) if program.exists() else ():
        if path.stat().st_uid not in {0, old.account.pw_uid} or path.stat().st_mode & stat.S_IWOTH:
            raise OperationError(
                Exit.GENERIC, f"another user can change {path}; install the programs as root"
            )
    files = set[str]()
    if old.find_postmaster() and not old.is_standby():
        files.update(_query_databases(old, _NEEDED_FILES))
        facts = inspect_losses(old, facts)
    version = offline_server.read_programs_version(new)
    return structs.replace(
        facts,
        other_version=version,
        needed_files=tuple(sorted(files - {""})),
        has_own_volumes=_has_own_volumes(old),
    )


def inspect_losses(instance: Instance, facts: DataFacts) -> DataFacts:
    """Return the facts with what a replacement of a running server's data would lose. Raises OperationError."""
    subscriptions = sql.run_sql(instance, SUBSCRIPTIONS_QUERY, limit_s=QUERY_S_MAX).splitlines()
    return structs.replace(
        facts,
        unlogged_tables=abbreviate_names(list(_query_databases(instance, UNLOGGED_QUERY))),
        subscriptions=abbreviate_names(subscriptions),
    )


def check_node(old: Instance, new: Instance, step: ReplaceData) -> None:
    """Raise OperationError with every reason why this node cannot run the new version. A primary also runs pg_upgrade."""
    if problems := list(filter(None, _list_problems(old, new, step.needed_files))):
        raise OperationError(Exit.GENERIC, "\n  ".join(("it cannot be upgraded:", *problems)))
    is_primary = old.find_postmaster() and not old.is_standby()
    # Only the primary archives its remaining WAL after the stop.
    has_spool = not is_primary and wal_spool.list_status(wal_spool.locate_spool(old), "ready")
    if has_spool or archive.count_backlog(old) > archive.NORMAL_BACKLOG:
        raise OperationError(Exit.GENERIC, _BACKLOG)
    if is_primary:
        if step.clones_files:
            _check_cloning(old, new)
        update_file(old.work / _INITDB_OPTIONS, json.encode(_list_initdb_options(old)).decode())
        update_file(old.work / LOG, "")
        try:
            trial = _create_cluster(old, new, old, _CHECK_STAGE)
            if problem := describe_unsupported_version(
                trial.read_version(), trial.read_control_file().format_version
            ):
                raise OperationError(Exit.NOT_INSTALLED, problem)
            _run_pg_upgrade(old, trial, "--check", *_list_options(step))
        finally:
            staging.discard_stage(old, _CHECK_STAGE)


def upgrade_data(old: Instance, new: Instance, step: ReplaceData) -> DataFacts:
    """Prepare the upgraded data in a stage of the new directory. Raises OperationError."""
    if old.read_control_file().identity != step.identity:
        raise OperationError(Exit.GENERIC, f"{old.data} no longer holds the cluster's database")
    _archive_remaining_wal(old)
    discard_preparation(old, new)
    offline_server.run_single_user(old, {})  # pg_upgrade refuses data that were shut down as a secondary
    try:
        create_work_directory(new)
        staged = _create_cluster(old, new, new, STAGE)
        # After a power loss, the stage's version tells which directories in the tablespaces to delete.
        staging.sync_volumes(old, staged.data)
        _run_pg_upgrade(old, staged, *_list_options(step))
    finally:
        update_file(old.data / "standby.signal", "")
    # Nothing can recover this WAL, and a second attempt would archive other files with the same names.
    for name in filter(wal_spool.SEGMENT.fullmatch, (path.name for path in staged.data.glob("pg_wal/*"))):
        (staged.data / f"pg_wal/archive_status/{name}.done").touch(0o600)
    for path in staged.data.glob("*.conf"):  # those of initdb, which trust every local user
        path.unlink()
    copy_settings(old, staged)
    _rewrite_paths(old, new, staged.data)
    staging.prepare_activation(new, STAGE)
    mark_data(staged, step.token)
    return DataFacts(identity=staged.read_control_file().identity)


def migrate_settings(old: Instance, new: Instance) -> None:
    """Give the new version's directories this node's settings."""
    if new.data != old.data:
        create_work_directory(new)
    rebuild.save_local_includes(old)
    for saved in (*old.work.glob("local-*"), *old.work.glob(setting_changes.HISTORY)):
        update_file(new.work / saved.name, read_text(saved))
    if _has_new_config_directory(old, new):
        shutil.copytree(old.config.parent, new.config.parent, dirs_exist_ok=True)
        _rewrite_paths(old, new, new.config.parent)
        if new.config.is_relative_to("/etc/postgresql"):  # Debian would start the server at boot
            update_file(new.config.with_name("start.conf"), "# Standfast runs this server.\nmanual\n")
        os.sync()


def _list_options(step: ReplaceData) -> list[str]:
    return [f"--jobs={step.jobs}", *(["--clone"] if step.clones_files else ())]


def _check_cloning(old: Instance, new: Instance) -> None:
    """Raise OperationError unless every volume has reflinks. `pg_upgrade --check` tests only the old directory's."""
    target = next(filter(Path.exists, (new.data, *new.data.parents)))
    places = [
        (old.data, target),
        *((tablespace, tablespace) for tablespace in layout.list_tablespaces(old.data).values()),
    ]
    for source, destination in places:
        with tempfile.TemporaryFile(dir=source) as original, tempfile.TemporaryFile(dir=destination) as clone:
            try:
                fcntl.ioctl(clone, _FICLONE, original.fileno())
            except OSError as error:
                text = f"files cannot be cloned into {destination} ({error.strerror}); omit --clone"
                raise OperationError(Exit.GENERIC, text) from None


def _query_databases(instance: Instance, query: str) -> Iterator[str]:
    """Yield the rows of a query in each database."""
    for name in sql.query_row(instance, _CLUSTER, _Cluster).databases:
        conninfo = f"{sql.build_local_conninfo(instance)} dbname={sql.quote_value(name)}"
        yield from sql.run_sql(instance, query, conninfo, QUERY_S_MAX).splitlines()


def _archive_remaining_wal(old: Instance) -> None:
    """Archive what the stopped server has left. The new version's archive may not accept it."""
    if archive.count_backlog(old):
        processes.start_worker(old, "archiver", sys.stdout)
        wait_until(lambda: not processes.is_worker_running(old, "archiver"), ARCHIVE_S_MAX, 0.1)
        processes.stop_worker(old, "archiver", sys.stdout)
    if wal_spool.list_status(wal_spool.locate_spool(old), "ready"):
        raise OperationError(Exit.GENERIC, _BACKLOG)


def _has_own_volumes(old: Instance) -> bool:
    """Return whether the data or their WAL would move to another file system if the version in their paths changed."""

    def is_bound(path: Path) -> bool:
        versioned = [ancestor for ancestor in (path, *path.parents) if ancestor.name == old.read_version()]
        if not path.exists():
            return False
        base = versioned[-1].parent if versioned else path
        return is_mount_point(path.resolve()) or path.stat().st_dev != base.stat().st_dev

    wal = parameter(old.env, "wal_directory")
    has_bound_wal = is_bound(Path(wal)) if wal else find_wal_volume(old.data) is not None
    return has_bound_wal or is_bound(Path(parameter(old.env, "directory")))


def _has_new_config_directory(old: Instance, new: Instance) -> bool:
    return new.config.parent != old.config.parent and not new.config.is_relative_to(new.data)


def _list_problems(old: Instance, new: Instance, needed_files: Sequence[str]) -> Iterator[str]:
    if missing := [path for path in map(new.find_program, _PROGRAMS.split()) if not Path(path).is_file()]:
        yield f"{', '.join(missing)} must be installed"
        return
    libraries, shared = old.run((new.find_program("pg_config"), "--pkglibdir", "--sharedir")).splitlines()
    for name in needed_files:
        path = Path(
            f"{shared}/extension" if name.endswith(".control") else libraries, name.removeprefix("$libdir/")
        )
        if not path.exists() and not Path(f"{path}.so").exists():
            yield f"{path} is missing; install the extension for the new version, or drop it"
    try:
        options = (
            "-D",
            str(old.data),
            f"--config_file={old.config}",
            "--log_line_prefix=",
            "--lc_messages=C",
        )
        old.run((new.find_program("postgres"), "-C", "port", *options))
    except OperationError as error:
        yield f"the new version rejects the settings ({error}); correct them on the primary"
    directories = [new.data, layout.choose_wal_volume(new)] if new.data != old.data else []
    for directory in filter(
        None, (*directories, new.config.parent if _has_new_config_directory(old, new) else None)
    ):
        parent = next(filter(Path.exists, (directory, *directory.parents)))
        if parent == directory and list_contents(directory):
            yield f"{directory} is not empty; if you do not need it, move it away"
        elif not os.access(parent, os.W_OK, effective_ids=True):
            yield f'"{old.account.pw_name}" cannot write to {parent}; run: install -d -o {old.account.pw_name} {directory}'
    yield describe_obstacle(old, new)


def _list_initdb_options(old: Instance) -> list[str]:
    cluster, control = sql.query_row(old, _CLUSTER, _Cluster), old.read_control_data()
    template = cluster.template
    provider = {"i": "icu", "b": "builtin"}.get(str(template["datlocprovider"]), "")
    locale = template.get("datlocale") or template.get("daticulocale")  # renamed in 17
    return [
        f"--username={cluster.superuser}",
        f"--encoding={cluster.encoding}",
        f"--lc-collate={template['datcollate']}",
        f"--lc-ctype={template['datctype']}",
        *([f"--locale-provider={provider}", f"--{provider}-locale={locale}"] if provider else ()),
        f"--wal-segsize={int(control['Bytes per WAL segment']) >> 20}",
        *(["--data-checksums"] if control["Data page checksum version"] != "0" else ()),
    ]


def _read_initdb_options(old: Instance) -> list[str]:
    try:
        return from_json(read_text(old.work / _INITDB_OPTIONS), list[str], bytes_max=JSON_BYTES_MAX)
    except UnreadableError:
        raise OperationError(Exit.GENERIC, "the result of the checks is lost; repeat the command") from None


def _create_cluster(old: Instance, new: Instance, place: Instance, name: str) -> Instance:
    """Run the new version's initdb for a stage of `place`, and return that stage."""
    staging.discard_stage(place, name)
    staged, options = new.relocate(staging.create_stage(place, name)), _read_initdb_options(old)
    if "--data-checksums" not in options and offline_server.read_programs_version(new) >= 18:
        options.append("--no-data-checksums")
    staged.work = old.work  # for the log
    _run_checked(
        old, "initdb", (new.find_program("initdb"), "--no-sync", "--auth=trust", *options, str(staged.data))
    )
    update_file(staged.data / AUTOMATIC, read_text(old.data / AUTOMATIC))  # it may preload libraries
    return staged


def _run_pg_upgrade(old: Instance, staged: Instance, *options: str) -> None:
    """Run pg_upgrade. Its servers use the current settings, and listen only in a private directory."""
    server = old.find_postmaster()
    with tempfile.TemporaryDirectory(prefix="standfast-", dir="/tmp") as directory:
        update_file(hba := Path(directory, "pg_hba.conf"), "local all all trust\n")
        common = (
            *(
                f"config_file={old.config}",
                f"hba_file={hba}",
                f"external_pid_file={directory}/pid",
                "ssl=off",
            ),
            *("synchronous_standby_names=", "logging_collector=off", "max_logical_replication_workers=0"),
        )
        own = (f"data_directory={staged.data}", "archive_mode=off", "shared_buffers=128MB", "huge_pages=off")
        words = (
            *("env", f"--chdir={old.work}", staged.find_program("pg_upgrade"), *options),
            *(f"--old-bindir={Path(old.find_program('postgres')).parent}", f"--old-datadir={old.data}"),
            *(f"--new-datadir={staged.data}", f"--socketdir={directory}", _read_initdb_options(old)[0]),
            *(
                [f"--old-port={server.port}", f"--new-port={50432 + (server.port == '50432')}"]
                if server
                else ()
            ),
            f"--old-options={shlex.join(f'--{setting}' for setting in (*common, f'data_directory={old.data}'))}",
            f"--new-options={shlex.join(f'--{setting}' for setting in (*common, *own))}",
        )
        try:
            _run_checked(old, "pg_upgrade", words)
        except OperationError as error:  # its reports are in the stage, which is deleted
            shutil.rmtree(reports := old.work / "pg_upgrade_output.d", ignore_errors=True)
            if (staged.data / reports.name).exists():
                shutil.copytree(staged.data / reports.name, reports)
            raise OperationError(Exit.GENERIC, str(error).replace(str(staged.data), str(old.work))) from None


def _run_checked(instance: Instance, name: str, words: Sequence[str]) -> None:
    status, output = offline_server.run_logged(instance, words)
    if status:
        cause = re.split(r" ok\n", output)[-1].replace("Failure, exiting", "")
        raise OperationError(Exit.GENERIC, f"{name} failed: {' '.join(cause.split())[:900]}")


def _rewrite_paths(old: Instance, new: Instance, directory: Path) -> None:
    """Make the configuration files below a directory name the new version's directories, and Debian's cluster."""
    names = {str(old.data): str(new.data), str(old.config.parent): str(new.config.parent)}
    if _has_new_config_directory(old, new):
        before, after = (instance.config.parent.parts[-2:] for instance in (old, new))
        names |= {
            f"/{'-'.join(before)}.pid": f"/{'-'.join(after)}.pid",
            f"'{'/'.join(before)}": f"'{'/'.join(after)}",
        }
    pattern = re.compile(f"(?:{'|'.join(map(re.escape, names))})(?![\\w.-])")
    for path in (*directory.glob("*.conf"), *directory.glob("*/*.conf")):
        if not path.is_symlink():
            update_file(path, pattern.sub(lambda found: names[found[0]], read_text(path)))
