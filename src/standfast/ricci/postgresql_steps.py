"""Inspects and prepares this machine for the adoption of a PostgreSQL server as a replicated clone.

Source: pg_createcluster(1), "Startup control"; the PostgreSQL documentation, "Log-Shipping Standby Servers".
"""

import os
import pwd
import re
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from standfast.decoding import collapse_to_line, from_json
from standfast.errors import RefusedError
from standfast.linux.process_table import scan_other_processes
from standfast.node.startstop.systemctl import find_systemd
from standfast.wire.node_steps import MESSAGE_BYTES_MAX, StepResult
from standfast.wire.postgresql_steps import (
    CheckPostgresqlTarget,
    InspectPostgresql,
    PostgresqlServer,
    ReleasePostgresql,
)

RUN_S_MAX = 150

_DEBIAN_CONFIG = re.compile(r"/etc/postgresql/([0-9]+)/([^/]+)/postgresql\.conf")
_PROBLEMS = """select problem from (values
    (current_setting('server_version_num')::int < 150000, 'it is older than PostgreSQL 15; upgrade it'),
    (pg_is_in_recovery(), 'it is a standby; run this command on the primary'),
    (current_setting('fsync') = 'off', 'fsync is off; set it to on'),
    (current_setting('full_page_writes') = 'off', 'full_page_writes is off; set it to on'),
    (current_setting('synchronous_commit') not in ('on', 'remote_apply'), 'synchronous_commit is too weak; set it to on'),
    (current_setting('wal_level') = 'minimal', 'wal_level is minimal; set it to replica'),
    (least(current_setting('max_wal_senders')::int, current_setting('max_replication_slots')::int) < 5,
        'max_wal_senders or max_replication_slots is below 5; set both to 10'),
    (current_setting('synchronous_standby_names') <> '', 'it already has synchronous standbys; remove them'),
    (exists(select from pg_tablespace where oid >= 16384), 'it has tablespaces, which are not supported'),
    (exists(select from pg_settings where source = 'command line' and name <> 'port'),
        'it has settings on its command line; move them to postgresql.conf'),
    (exists(select from pg_file_settings where error is not null)
        or exists(select from pg_hba_file_rules where error is not null),
        'its configuration has errors or needs a restart; see pg_file_settings and pg_hba_file_rules')
) checks (applies, problem) where applies"""
_FACTS = """select to_jsonb(r) from (select :'user' as "user", :'bindir' as bindir, :'unit' as unit,
    current_setting('data_directory') as directory, current_setting('config_file') as config_file,
    current_setting('server_version_num')::int / 10000 as version, current_setting('port')::int as port,
    (select sum(pg_database_size(oid)) from pg_database) as size,
    array(select file from (
        select setting from pg_settings where name ~ '^ssl_.*_file$' and current_setting('ssl') = 'on'
        union select sourcefile from pg_file_settings where sourcefile !~ '/conf[.]d/'
        union select current_setting('hba_file')
        except select current_setting('config_file')
        except select regexp_replace(current_setting('config_file'), '[^/]*$', 'pg_hba.conf')
    ) f (file) where file like '/%' and not starts_with(file, current_setting('data_directory') || '/')) as needed_files,
    array(select 'logical replication slots do not survive a failover' from pg_replication_slots where slot_type = 'logical'
        union select 'pg_hba.conf allows no remote clients; add a line for their network' where not exists(
            select from pg_hba_file_rules where auth_method <> 'reject' and address not in ('127.0.0.1', '::1', 'localhost'))
    ) as warnings) r"""


def run_step(step: InspectPostgresql | CheckPostgresqlTarget | ReleasePostgresql) -> StepResult:
    """Run one step. Raises RefusedError and OSError."""
    if isinstance(step, InspectPostgresql):
        return StepResult(postgresql=_inspect_server(step.directory))
    if isinstance(step, CheckPostgresqlTarget):
        _check_target(step.server)
        return StepResult()
    (_restore_server if step.undo else _release_server)(step.server)
    return StepResult(changed=True)


def _inspect_server(directory: str) -> PostgresqlServer:
    """Describe a running server. Raises RefusedError if it is not unique or cannot be replicated."""
    servers = {
        data: pid for data, pid in _list_servers() if not directory or data == Path(directory).resolve()
    }
    if not servers:
        raise _refuse(f"no PostgreSQL server is running{directory and f' in {directory}'}; start it first")
    if len(servers) > 1:
        raise _refuse(f"several servers are running; choose one with --data: {', '.join(map(str, servers))}")
    ((data, pid),) = servers.items()
    process = Path("/proc", str(pid))
    user, bindir = pwd.getpwuid(process.stat().st_uid).pw_name, (process / "exe").readlink().parent
    unit = re.search(r"/(postgres[^/\n]*\.service)$", (process / "cgroup").read_text(), re.MULTILINE)
    port, host = (data / "postmaster.pid").read_text().splitlines()[3:5]
    psql = (f"{bindir}/psql", "-XAtqw", "-vON_ERROR_STOP=1", f"-h{data / host}", f"-p{port}", "postgres")
    problems = [*_run(*psql, user=user, text=_PROBLEMS).splitlines(), *_check_directory(data, user)]
    if (data / "pg_wal").is_symlink():
        problems.append("pg_wal is a symbolic link, which is not supported")
    if b"\0OCF_RESOURCE_INSTANCE=" in (process / "environ").read_bytes():
        problems = ["a cluster service already runs it"]
    if problems:
        raise _refuse(f"the server in {data} cannot be replicated:", *problems)
    facts = _run(
        *psql,
        f"-vuser={user}",
        f"-vbindir={bindir}",
        f"-vunit={unit[1] if unit else ''}",
        user=user,
        text=_FACTS,
    )
    return from_json(facts, PostgresqlServer, bytes_max=MESSAGE_BYTES_MAX)


def _check_target(server: PostgresqlServer) -> None:
    """Raise RefusedError with every reason why this node cannot hold a copy."""
    if problems := list(_list_target_problems(server)):
        raise _refuse("it cannot hold a copy:", *problems)


def _release_server(server: PostgresqlServer) -> None:
    """Create the directories that a copy needs, and take the server away from systemd."""
    data, config = Path(server.directory), Path(server.config_file).parent
    account = _require_user(server.user)
    for directory in (data.parent, config):
        if not directory.is_relative_to(data) and not directory.exists():
            directory.mkdir(parents=True)
            os.lchown(directory, account.pw_uid, account.pw_gid)
    _write_start_mode(server, "manual")
    if (systemd := find_systemd()) and server.unit and systemd.is_installed(server.unit):
        systemd.disable(server.unit)  # this also reloads start.conf
        systemd.stop(server.unit)


def _restore_server(server: PostgresqlServer) -> None:
    """Give the server back to systemd."""
    _write_start_mode(server, "auto")
    if (systemd := find_systemd()) and server.unit:
        systemd.enable(server.unit)
        systemd.start(server.unit)


def _write_start_mode(server: PostgresqlServer, mode: str) -> None:
    """Write Debian's start.conf as the user who owns its directory."""
    if _DEBIAN_CONFIG.fullmatch(server.config_file):
        _run("tee", str(Path(server.config_file).with_name("start.conf")), user=server.user, text=f"{mode}\n")


def _list_servers() -> Iterator[tuple[Path, int]]:
    for process in scan_other_processes():
        with suppress(OSError):
            if process.name in {"postgres", "postmaster"}:
                data = Path(f"/proc/{process.pid}/cwd").readlink()
                if (data / "postmaster.pid").read_bytes().startswith(b"%d\n" % process.pid):
                    yield data, process.pid


def _list_target_problems(server: PostgresqlServer) -> Iterator[str]:
    program, data = Path(server.bindir, "postgres"), Path(server.directory)
    version = _run(str(program), "--version", user=server.user) if program.exists() else "missing"
    if not re.search(rf"\(PostgreSQL\) {server.version}(?![0-9])", version):
        yield f"{program} is {version}; install PostgreSQL {server.version}"
        return
    if data.exists() and any(data.iterdir()):
        debian = _DEBIAN_CONFIG.fullmatch(server.config_file)
        remedy = (
            f"delete it with: pg_dropcluster --stop {debian[1]} {debian[2]}" if debian else "move it away"
        )
        yield f"{data} is not empty; if you do not need it, {remedy}"
    yield from _check_directory(data, server.user)
    free, needed = shutil.disk_usage(next(filter(Path.exists, data.parents))).free, server.size * 5 // 4
    if free < needed:
        yield f"{data.parent} has {free >> 20} MiB free, but the copy needs {needed >> 20} MiB; free some space"
    try:
        socket.create_server(("", server.port)).close()
    except OSError:
        yield f"port {server.port} is in use; stop the program that listens on it"
    yield from (
        f"{file} is missing; create or copy it" for file in server.needed_files if not Path(file).exists()
    )


def _check_directory(data: Path, user: str) -> Iterator[str]:
    parent = data.resolve().parent
    if data.is_mount():
        yield f"{data} is a mount point; mount the file system at {parent} instead"
    if parent.exists() and parent.stat().st_uid != _require_user(user).pw_uid:
        yield f'{parent} must belong to "{user}", because a seed replaces the data directory'


def _require_user(user: str) -> pwd.struct_passwd:
    try:
        return pwd.getpwnam(user)
    except KeyError:
        raise _refuse(f'there is no user "{user}"; create it') from None


def _run(*words: str, user: str, text: str = "") -> str:
    account = _require_user(user)
    try:
        result = subprocess.run(
            words,
            input=text,
            capture_output=True,
            check=False,
            errors="replace",
            timeout=RUN_S_MAX,
            cwd="/",
            env={"PATH": os.defpath, "HOME": account.pw_dir, "PGOPTIONS": "-c search_path=pg_catalog"},
            user=account.pw_uid,
            group=account.pw_gid,
            extra_groups=(),
        )
    except subprocess.TimeoutExpired:
        raise _refuse(f"{words[0]} timed out after {RUN_S_MAX} s") from None
    if result.returncode:
        raise _refuse(f'{words[0]} failed as user "{user}": {collapse_to_line(result.stderr, 400)}')
    return result.stdout.strip()


def _refuse(*lines: str) -> RefusedError:
    return RefusedError("\n  ".join(lines), code="nodes-unfit")
