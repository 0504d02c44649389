"""Finds the PostgreSQL servers of this machine, and checks whether one can be replicated.

Source: the PostgreSQL documentation, "Database File Layout" and "Log-Shipping Standby Servers".
"""

import pwd
import re
import stat
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from standfast.decoding import from_json
from standfast.errors import RefusedError
from standfast.linux.process_table import read_proc_file, scan_other_processes
from standfast.steps.postgresql.account import ServerAccount, build_refusal
from standfast.steps.postgresql.units import find_server_unit
from standfast.steps.postgresql.volumes import check_layout
from standfast.wire.postgresql_formats import describe_unsupported_version
from standfast.wire.steps.node_steps import MESSAGE_BYTES_MAX
from standfast.wire.steps.postgresql_losses import UNLOGGED_QUERY, abbreviate_names
from standfast.wire.steps.postgresql_steps import PostgresqlServer

DATABASES_MAX = 500  # whose extensions and tables are checked; each takes a connection

_VERSIONS = (
    "select current_setting('server_version_num')::int / 10000, pg_control_version from pg_control_system()"
)
_PROBLEMS = """select problem from (values
    (pg_is_in_recovery(), 'it is a standby; run this command on the primary'),
    (current_setting('fsync') = 'off', 'fsync is off; set it to on'),
    (current_setting('full_page_writes') = 'off', 'full_page_writes is off; set it to on'),
    (current_setting('synchronous_commit') not in ('on', 'remote_apply'), 'synchronous_commit is too weak; set it to on'),
    (current_setting('wal_level') = 'minimal', 'wal_level is minimal; set it to replica'),
    (least(current_setting('max_wal_senders')::int, current_setting('max_replication_slots')::int) < 5,
        'max_wal_senders or max_replication_slots is below 5; set both to 10'),
    (exists(select from pg_file_settings f where error is not null and not exists(select from pg_settings s
            where lower(s.name) = lower(f.name) and source in ('command line', 'override')))
        or exists(select from pg_hba_file_rules where error is not null),
        'its configuration has errors or needs a restart; see pg_file_settings and pg_hba_file_rules')
) checks (applies, problem) where applies"""
_FACTS = """select to_jsonb(r) from (select current_setting('config_file') as config_file,
    (select system_identifier::text from pg_control_system()) as identity,
    current_setting('server_version_num')::int / 10000 as version, current_setting('port')::int as port,
    (select sum(pg_database_size(oid)) from pg_database) as size,
    ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int as timeline,
    (select coalesce(substring(lower(names) from '^ *(?:any|first)? *([0-9]+) *[(]')::int, (names <> '')::int)
        from current_setting('synchronous_standby_names') names) as sync_standbys,
    current_setting('max_replication_slots')::int as slots_max,
    (select coalesce(jsonb_object_agg(pg_tablespace_location(oid), pg_tablespace_size(oid)), '{}')
        from pg_tablespace where pg_tablespace_location(oid) like '/%') as tablespaces,
    array(select distinct sourcefile from pg_file_settings where sourcefile !~ '[.]local[.]conf$'
        and starts_with(sourcefile, regexp_replace(current_setting('config_file'), '[^/]*$', ''))) as shared_files,
    array(select file from (
        select setting from pg_settings where name ~ '^ssl_.*_file$' and current_setting('ssl') = 'on'
        union select sourcefile from pg_file_settings where sourcefile !~ '/conf[.]d/'
        union select current_setting('hba_file')
        except select current_setting('config_file')
        except select regexp_replace(current_setting('config_file'), '[^/]*$', 'pg_hba.conf')
    ) f (file) where file like '/%' and not starts_with(file, current_setting('data_directory') || '/')) as needed_files,
    array(select datname from pg_database where datallowconn order by oid) as databases,
    array(select format('the logical replication slot %s will not survive a failover; %s', slot_name,
            case when to_jsonb(s) ? 'failover' then 'turn on the option failover of the slot or its subscription'
            else 'that needs PostgreSQL 17 or later' end)
        from pg_replication_slots s
        where slot_type = 'logical' and not temporary and (to_jsonb(s)->>'failover' = 'true') is not true
        union select 'pg_hba.conf allows no remote clients; add a line for their network, '
            || 'and after the adoption run: standfast service reload SERVICE' where not exists(
            select from pg_hba_file_rules where auth_method <> 'reject' and address not in ('127.0.0.1', '::1', 'localhost'))
    ) as warnings) r"""
# The server looks for a library under its name, and then with the platform's suffix.
_LIBRARIES = """select file from (
        select probin from pg_proc where oid >= 16384
        union select plugin from pg_replication_slots
        union select btrim(unnest(string_to_array(setting, ',')), ' "') from pg_settings
            where name in ('shared_preload_libraries', 'session_preload_libraries', 'archive_library')
    ) libraries (library), pg_config, unnest(array['', '.so']) suffix,
    concat(case when library !~ '^/' then setting || '/' end, regexp_replace(library, '^[$]libdir/', ''), suffix) file
    where name = 'PKGLIBDIR' and library <> '' and not (pg_stat_file(file, true)).isdir"""


class Postmaster(Struct, frozen=True, kw_only=True):
    """The main process of a server. The kernel vouches for all fields except `port` and `socket_directory`."""

    pid: int
    account: ServerAccount
    program: Path
    data: Path
    port: str
    socket_directory: Path

    def run_sql(self, script: str, database: str = "postgres") -> str:
        """Run a script as the server's user, and return the rows. Raises RefusedError."""
        options = ("-XAtqw", "-vON_ERROR_STOP=1", f"-h{self.socket_directory}", f"-p{self.port}")
        name = re.sub(r"['\\]", r"\\\g<0>", database)  # psql would take some names for connection strings
        return self.account.run(self.program.with_name("psql"), *options, f"dbname='{name}'", text=script)

    def is_ready(self) -> bool:
        """Return whether the server has started to accept connections."""
        return (self.account.read_file(self.data / "postmaster.pid") or "").split()[-1:] == ["ready"]


class _Facts(Struct, frozen=True):
    config_file: str
    identity: str
    version: int
    port: int
    size: int
    timeline: int
    sync_standbys: int
    slots_max: int
    tablespaces: dict[str, int]
    shared_files: tuple[str, ...]
    needed_files: tuple[str, ...]
    databases: tuple[str, ...]
    warnings: tuple[str, ...]


def list_postmasters() -> Iterator[Postmaster]:
    """Yield the servers whose program and data directory are in this machine's file system, not a container's."""
    for process in scan_other_processes():
        if process.name in {"postgres", "postmaster"}:
            with suppress(OSError, KeyError, ValueError, RefusedError):
                if postmaster := _verify_postmaster(process.pid):
                    yield postmaster


def find_postmaster(directory: str) -> Postmaster | None:
    """Return the server that runs in a data directory."""
    return next(
        (postmaster for postmaster in list_postmasters() if postmaster.data == Path(directory).resolve()),
        None,
    )


def is_installed_by_root(program: Path) -> bool:
    """Return whether only root can have put a program at this path."""
    entries = (path.lstat() for path in (program, *program.parents))
    return all(entry.st_uid == 0 and not entry.st_mode & stat.S_IWOTH for entry in entries)


def inspect_server(postmaster: Postmaster) -> PostgresqlServer:
    """Describe a running server. Raises RefusedError if it cannot be replicated."""
    data, account = postmaster.data, postmaster.account
    wal_directory = str((data / "pg_wal").resolve()) if (data / "pg_wal").is_symlink() else ""
    version, _, control_version = postmaster.run_sql(_VERSIONS).partition("|")
    unsupported = describe_unsupported_version(version, int(control_version))
    problems = [unsupported] if unsupported else postmaster.run_sql(_PROBLEMS).splitlines()
    if b"\0OCF_RESOURCE_INSTANCE=" in b"\0" + read_proc_file(postmaster.pid, "environ"):
        problems = ["a cluster service already runs it"]
    heading = f"the server in {data} cannot be replicated:"
    if problems:
        raise build_refusal(heading, *problems)
    facts = from_json(postmaster.run_sql(_FACTS), _Facts, bytes_max=MESSAGE_BYTES_MAX)
    if problems := list(check_layout(data, filter(None, (wal_directory, *facts.tablespaces)))):
        raise build_refusal(heading, *problems)
    libraries = _query_databases(postmaster, facts.databases[:DATABASES_MAX], _LIBRARIES)
    unlogged, warnings = _query_databases(postmaster, libraries, UNLOGGED_QUERY), list(facts.warnings)
    if unknown := abbreviate_names([name for name in facts.databases if name not in unlogged]):
        warnings.append(
            f"the databases {unknown} were not inspected; any unlogged tables in them will be emptied"
        )
    with suppress(OSError):  # the kernel has no security module
        warnings += describe_lost_confinement(
            read_proc_file(postmaster.pid, "attr/current").decode(errors="replace")
        )
    return PostgresqlServer(
        user=account.name,
        bindir=str(postmaster.program.parent),
        unit=find_server_unit(postmaster.pid),
        directory=str(data),
        config_file=str(Path("/", facts.config_file)),
        identity=facts.identity,
        version=facts.version,
        port=facts.port,
        size=facts.size,
        needed_files=facts.needed_files,
        warnings=tuple(warnings),
        timeline=facts.timeline,
        sync_standbys=facts.sync_standbys,
        slots_max=facts.slots_max,
        wal_directory=wal_directory,
        tablespaces=facts.tablespaces,
        shared_files=facts.shared_files,
        libraries=tuple(sorted({file for files in libraries.values() for file in files})),
        unlogged_tables=abbreviate_names([name for names in unlogged.values() for name in names]),
    )


def describe_lost_confinement(label: str) -> list[str]:
    """Return the warning for a server whose process has this security label, if SELinux confines it."""
    warning = (
        "SELinux will no longer confine the server, so confined clients such as httpd cannot use its socket; "
        "connect them to the virtual IP"
    )
    return [warning] if ":postgresql_t:" in label else []


def _query_databases(postmaster: Postmaster, databases: Iterable[str], query: str) -> dict[str, list[str]]:
    """Return the rows of a query in each database that pg_hba.conf admits the server's user to."""
    rows = {}
    for database in databases:
        with suppress(RefusedError):
            rows[database] = postmaster.run_sql(query, database).splitlines()
    return rows


def _verify_postmaster(pid: int) -> Postmaster | None:
    """Return None unless the process runs a program named postgres, and owns and has locked its working directory."""
    process = Path("/proc", str(pid))
    data, target = (process / "cwd").readlink(), str((process / "exe").readlink())
    program = Path(target.removesuffix(" (deleted)"))  # a minor upgrade replaces the file
    uid = int(re.findall(rb"^Uid:\s+([0-9]+)", read_proc_file(pid, "status"), re.MULTILINE)[0])
    if not (program.name == "postgres" and program.is_file() and program.stat().st_uid in {0, uid}):
        return None
    if not (data.samefile(process / "cwd") and data.stat().st_uid == uid):
        return None
    account = ServerAccount(pwd.getpwuid(uid).pw_name)
    owner, _, _, port, sockets = (account.read_file(data / "postmaster.pid") or "").split("\n")[:5]
    if int(owner) != pid:
        return None
    return Postmaster(
        pid=pid, account=account, program=program, data=data, port=port, socket_directory=data / sockets
    )
