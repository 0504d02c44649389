"""Runs SQL on the local server and on other copies, and defines the roles that the agent logs in with.

Clients can use up max_connections, but a replication connection counts against max_wal_senders and runs SQL as well.
Queries on other copies always use one, and local queries use one if an ordinary connection is refused.

Source: psql(1); pg_rewind(1), "Notes"; the PostgreSQL documentation, "Connection Strings" and pg_authid; RFC 5802.
"""

import base64
import hashlib
import hmac
import os
import re
import time
from collections.abc import Callable
from contextlib import suppress

from standfast.agents.contract import Exit, OperationError, parameter
from standfast.agents.postgresql.instance import JSON_BYTES_MAX, Instance, read_text, update_file
from standfast.agents.postgresql.observer_socket import Query, QueryResult
from standfast.decoding import from_json
from standfast.wire.postgresql_names import NAME_PREFIX, derive_standby_name

ROLE = "standfast_replication"
AGENT_ROLE = "standfast_agent"  # a superuser without a password, for the local socket only
PASSWORD_FILE = "agent.pgpass"  # in the agent's directory
QUERY_S_MAX = 3.0  # an election waits for the report of a copy whose server hangs
FALLBACK_LOGIN_S = 60.0  # after this time, the agent tries its own role and an ordinary connection again

_LOGIN = "login"  # in the agent's directory: the login that works, if the preferred one does not
_REPLICATION = "replication=database"
_NO_FILE = "/dev/null/none"
_AGENT_ROLE_SCRIPT = f"""
    select 'create role {AGENT_ROLE}' where to_regrole('{AGENT_ROLE}') is null \\gexec
    select 'alter role {AGENT_ROLE} login superuser replication' from pg_roles
        where rolname = '{AGENT_ROLE}' and not (rolcanlogin and rolsuper and rolreplication) \\gexec
    select 'grant pg_use_reserved_connections to {ROLE}'
        where not pg_has_role(to_regrole('{ROLE}'), to_regrole('pg_use_reserved_connections'), 'usage') \\gexec
"""
_FILE_FUNCTIONS = (
    "pg_ls_dir(text, boolean, boolean)",
    "pg_stat_file(text, boolean)",
    "pg_read_binary_file(text)",
    "pg_read_binary_file(text, bigint, bigint, boolean)",
)
# An SQL expression. A function or role that this version lacks yields null, which bool_and ignores.
HAS_GRANTS = f"""exists(select from pg_roles own where rolname = '{ROLE}'
    and has_database_privilege(own.oid, 'postgres', 'connect')
    and (select bool_and(has_function_privilege(own.oid, to_regprocedure(f), 'execute'))
        from unnest(array{[*_FILE_FUNCTIONS, "pg_log_standby_snapshot()"]}) f)
    and (select bool_and(pg_has_role(own.oid, to_regrole(g), 'member'))
        from unnest(array['pg_checkpoint', 'pg_read_all_stats', 'pg_use_reserved_connections']) g))"""
_INTACT_VERIFIER = f"""
    select rolpassword from pg_authid where rolname = '{ROLE}' and rolcanlogin and rolreplication and {HAS_GRANTS}
        and exists(select from pg_roles where rolname = '{AGENT_ROLE}' and rolcanlogin and rolsuper and rolreplication)
"""
_SCRAM_ITERATIONS = 4096
_SESSION = (
    "-c search_path=pg_catalog -c statement_timeout=0 -c default_transaction_isolation=read\\ committed"
    " -c idle_session_timeout=0 -c idle_in_transaction_session_timeout=0"
    # Otherwise a query that waits for a lock would keep its connection slot after the agent has given up.
    " -c client_connection_check_interval=1s"
)
# For the local queries, which are repeated every second. Only a superuser may set these.
_UNLOGGED = (
    " -c log_statement=none -c log_duration=off -c log_min_duration_statement=-1"
    " -c log_replication_commands=off -c log_disconnections=off"
)


def quote_value(value: object) -> str:
    """Quote a value for a connection string or for postgresql.conf."""
    return "'" + str(value).replace("\\", "\\\\").replace("'", "\\'") + "'"


def build_conninfo(
    instance: Instance, node: str, application: str = "standfast", passfile: str = PASSWORD_FILE
) -> str:
    """Return the connection string for another copy, or for a host of the upstream.

    With channel binding, the server proves that it knows the password, so its certificate needs no authority. libpq
    would verify it, and send a client certificate, if it found the files of these names in ~/.postgresql.
    """
    upstream = instance.order.upstream or instance.state.upstream
    port = (upstream.port if upstream and node in upstream.hosts else 0) or instance.port
    return (
        f"host={quote_value(node)} port={port} user={ROLE} dbname=postgres application_name={application} "
        f"passfile={quote_value(instance.work / passfile)} sslmode=require channel_binding=require gssencmode=disable "
        f"sslrootcert={_NO_FILE} sslcert={_NO_FILE} "
        "connect_timeout=10 keepalives_idle=10 keepalives_interval=5 keepalives_count=4"
    )


def build_local_conninfo(instance: Instance) -> str:
    """Return the connection string for the local server's socket. Raises OperationError if it is not running."""
    return f"{_build_local_address(instance)} {_list_logins(instance)[0]}"


def build_psql_command(instance: Instance, conninfo: str) -> tuple[str, ...]:
    """Return a psql command that prints only values and ends at the first error."""
    return instance.find_program("psql"), "-XAtqw", "-vON_ERROR_STOP=1", _add_session_options(conninfo)


def run_sql(instance: Instance, script: str, conninfo: str = "", limit_s: float = QUERY_S_MAX) -> str:
    """Run a psql script once, by default on the local server, and return its output. Raises OperationError."""
    return _try_logins(instance, conninfo, lambda attempt: _run_psql(instance, script, attempt, limit_s))


def query(instance: Instance, *statements: str, conninfo: str = "", limit_s: float = QUERY_S_MAX) -> str:
    """Run statements through the observer, or else with psql, and return their output. Raises OperationError.

    They must leave the session as it was, and be safe to repeat, because the observer can die before it answers.
    """

    def run_statements(attempt: str) -> QueryResult:
        request = Query(_add_session_options(attempt), statements, limit_s, is_local=not _is_remote(attempt))
        return instance.run_query(request) or _run_psql(instance, ";\n".join(statements), attempt, limit_s)

    return _try_logins(instance, conninfo, run_statements)


def _is_remote(conninfo: str) -> bool:
    return f" user={ROLE} " in conninfo


def _add_session_options(conninfo: str) -> str:
    if _is_remote(conninfo):
        return f"{_REPLICATION} {conninfo} options={quote_value(_SESSION)}"
    return f"application_name=standfast {conninfo} options={quote_value(_SESSION + _UNLOGGED)}"


def _run_psql(instance: Instance, script: str, conninfo: str, limit_s: float) -> QueryResult:
    command = build_psql_command(instance, conninfo)
    try:
        return QueryResult(instance.run(command, script, limit_s))
    except OperationError as error:
        return QueryResult(error=str(error), is_refused="connection to server on socket" in str(error))


def _try_logins(instance: Instance, conninfo: str, run: Callable[[str], QueryResult]) -> str:
    """Call `run` with a connection string, and with other logins while the local server refuses the connection."""
    server, conninfo = instance.find_postmaster(), conninfo or build_local_conninfo(instance)
    attempts = {"": conninfo}
    if server and server.status == "ready" and conninfo.startswith(local := build_local_conninfo(instance)):
        address, rest = _build_local_address(instance), conninfo.removeprefix(local)
        attempts = {login: f"{address} {login}{rest}" for login in _list_logins(instance)}
    refusals = []
    for login, attempt in attempts.items():
        result = run(attempt)
        if result.is_refused:
            refusals.append(result.error)
            continue
        if result.error:
            raise OperationError(Exit.GENERIC, result.error)
        if refusals:
            with suppress(OSError):
                update_file(instance.work / _LOGIN, login)
        return result.output
    raise OperationError(Exit.GENERIC, refusals[0])


def accepts_ordinary_connection(instance: Instance, node: str) -> bool:
    """Return whether another copy accepts the kind of connection that pg_rewind needs."""
    with suppress(OperationError):
        return bool(
            query(instance, "select 1", conninfo=f"{build_conninfo(instance, node)} replication=false")
        )
    return False


def expire_fallback_login(instance: Instance) -> None:
    """Return to the preferred login if another one has been in use for FALLBACK_LOGIN_S."""
    file = instance.work / _LOGIN
    if file.exists() and not 0 <= time.time() - file.stat().st_mtime < FALLBACK_LOGIN_S:
        file.unlink()


def repair_agent_role(instance: Instance) -> None:
    """Create or restore the agent's role on a primary, if the agent has had to log in without it."""
    if not _list_logins(instance)[0].startswith(f"user={AGENT_ROLE}"):
        run_sql(instance, f"set synchronous_commit = local; begin read write; {_AGENT_ROLE_SCRIPT} commit;")
        (instance.work / _LOGIN).unlink(missing_ok=True)


def query_row[Row](
    instance: Instance, select: str, kind: type[Row], conninfo: str = "", bytes_max: int = JSON_BYTES_MAX
) -> Row:
    """Return the only row of a query as a record."""
    text = query(instance, f"select to_jsonb(r) from ({select}) r", conninfo=conninfo)
    return from_json(text, kind, bytes_max=bytes_max)


def update_roles(instance: Instance, limit_s: float = QUERY_S_MAX) -> None:
    """Restore the agent's roles on a primary if their attributes, grants or password differ. Raises OperationError."""
    verifier = query(instance, _INTACT_VERIFIER, limit_s=limit_s)
    salt, password = re.search(r":([A-Za-z0-9+/]{22}==)\$", verifier), parameter(instance.env, "password")
    if salt is None or verifier != _hash_password(password, base64.b64decode(salt[1])):
        run_sql(instance, build_role_script(instance), limit_s=limit_s)


def build_role_script(instance: Instance) -> str:
    """Return the statements that create or update the agent's two roles. They do not wait for a standby."""
    verifier = _hash_password(parameter(instance.env, "password"), os.urandom(16))
    return f"""
        set synchronous_commit = local;
        begin read write;
        select 'create role {ROLE}' where to_regrole('{ROLE}') is null \\gexec
        alter role {ROLE} login replication password '{verifier}';
        grant pg_checkpoint, pg_read_all_stats to {ROLE};
        grant connect on database postgres to {ROLE};
        grant execute on function {", ".join(_FILE_FUNCTIONS)} to {ROLE};
        select 'grant execute on function pg_log_standby_snapshot() to {ROLE}'
            where to_regproc('pg_log_standby_snapshot') is not null \\gexec
        {_AGENT_ROLE_SCRIPT}
        commit;
    """


def build_slot_script(nodes: tuple[str, ...]) -> str:
    """Return the statements that leave a valid slot for each of these nodes, and drop the agent's other slots.

    A former primary's slots may have an xmin, which would keep the new primary from removing dead rows.
    """
    names = f"'{{{','.join(map(derive_standby_name, nodes))}}}'::name[]"
    return f"""
        select pg_drop_replication_slot(slot_name) from pg_replication_slots
        where starts_with(slot_name, '{NAME_PREFIX}') and slot_type = 'physical' and not active
            and (wal_status = 'lost' or slot_name <> all({names})
                or (pg_is_in_recovery() and coalesce(xmin, catalog_xmin) is not null));
        select pg_create_physical_replication_slot(wanted, true) from unnest({names}) wanted
        where wanted not in (select slot_name from pg_replication_slots);
    """


def _build_local_address(instance: Instance) -> str:
    if (server := instance.find_postmaster()) is None:
        raise OperationError(Exit.NOT_RUNNING, "PostgreSQL is not running")
    return f"host={quote_value(server.socket_directory)} port={quote_value(server.port)} dbname=postgres"


def _list_logins(instance: Instance) -> list[str]:
    """Return the ways to log in locally, beginning with the one that worked last.

    The agent's role is missing until a primary of this release has created it.
    """
    users = (AGENT_ROLE, quote_value(instance.account.pw_name))
    logins = [f"user={user}{kind}" for user in users for kind in ("", f" {_REPLICATION}")]
    last = read_text(instance.work / _LOGIN)
    return sorted(logins, key=lambda login: login != last)


def _hash_password(password: str, salt: bytes) -> str:
    """Return a SCRAM verifier, so that the server's log never contains the password."""
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), salt, _SCRAM_ITERATIONS)
    stored_key = hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
    parts = (salt, stored_key, hmac.digest(salted, b"Server Key", "sha256"))
    return "SCRAM-SHA-256${}:{}${}:{}".format(
        _SCRAM_ITERATIONS, *(base64.b64encode(part).decode() for part in parts)
    )
