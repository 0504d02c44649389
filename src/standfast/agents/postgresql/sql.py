"""Runs SQL on the local server and on other copies, and defines the role that copies log in with.

Source: psql(1); pg_rewind(1), "Notes"; the PostgreSQL documentation, "Connection Strings" and pg_authid; RFC 5802.
"""

import base64
import hashlib
import hmac
import os
import re
from collections.abc import Mapping
from typing import TypeVar

from standfast.agents.contract import Exit, OperationError, parameter
from standfast.agents.postgresql.instance import JSON_BYTES_MAX, Instance
from standfast.decoding import from_json

ROLE = "standfast_replication"
NAME_PREFIX = "standfast_"
QUERY_S_MAX = 3.0  # an election waits for the report of a copy whose server hangs

_SCRAM_ITERATIONS = 4096
_SESSION = (
    "-c search_path=pg_catalog -c statement_timeout=0 -c default_transaction_isolation=read\\ committed"
)
_Row = TypeVar("_Row")


def derive_standby_name(node: str) -> str:
    """Return the slot and application name of a node. It needs no quoting, and differs for similar node names."""
    readable = re.sub("[^a-z0-9]", "_", node.lower())[:40]
    return f"{NAME_PREFIX}{readable}_{hashlib.sha256(node.encode()).hexdigest()[:8]}"


def quote_value(value: object) -> str:
    """Quote a value for a connection string or for postgresql.conf."""
    return "'" + str(value).replace("\\", "\\\\").replace("'", "\\'") + "'"


def build_conninfo(instance: Instance, node: str, application: str = "standfast") -> str:
    """Return the connection string for another copy.

    With channel binding, the server proves that it knows the password, so its certificate needs no authority.
    """
    return (
        f"host={quote_value(node)} port={instance.port} user={ROLE} dbname=postgres application_name={application} "
        f"passfile={quote_value(instance.work / 'pgpass')} sslmode=require channel_binding=require gssencmode=disable "
        "connect_timeout=10 keepalives_idle=10 keepalives_interval=5 keepalives_count=4"
    )


def build_local_conninfo(instance: Instance) -> str:
    """Return the connection string for the local server's socket. Raises OperationError if it is not running."""
    if (server := instance.find_postmaster()) is None:
        raise OperationError(Exit.NOT_RUNNING, "PostgreSQL is not running")
    return f"host={quote_value(server.socket_directory)} port={quote_value(server.port)} dbname=postgres"


def build_psql_command(instance: Instance, conninfo: str) -> tuple[str, ...]:
    """Return a psql command that prints only values and ends at the first error."""
    return (
        instance.find_program("psql"),
        "-XAtqw",
        "-vON_ERROR_STOP=1",
        f"{conninfo} options={quote_value(_SESSION)}",
    )


def run_sql(instance: Instance, script: str, conninfo: str = "", limit_s: float = QUERY_S_MAX) -> str:
    """Run statements, by default on the local server, and return their output. Raises OperationError."""
    return instance.run(
        build_psql_command(instance, conninfo or build_local_conninfo(instance)), script, limit_s
    )


def query_row(
    instance: Instance, select: str, kind: type[_Row], conninfo: str = "", bytes_max: int = JSON_BYTES_MAX
) -> _Row:
    """Return the only row of a query as a record."""
    text = run_sql(instance, f"select to_jsonb(r) from ({select}) r", conninfo)
    return from_json(text, kind, bytes_max=bytes_max)


def build_role_script(instance: Instance) -> str:
    """Return the statements that create or update the replication role. They do not wait for a standby."""
    return f"""
        set synchronous_commit = local;
        begin read write;
        select 'create role {ROLE}' where to_regrole('{ROLE}') is null \\gexec
        alter role {ROLE} login replication password '{_hash_password(parameter(instance.env, "password"))}';
        grant pg_checkpoint, pg_read_all_stats to {ROLE};
        grant connect on database postgres to {ROLE};
        grant execute on function pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean),
            pg_read_binary_file(text), pg_read_binary_file(text, bigint, bigint, boolean) to {ROLE};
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


def build_advance_script(positions: Mapping[str, int]) -> str:
    """Return the statements that move a standby's slots forward to these positions, by node, as far as it has replayed."""
    return "".join(
        f"""select pg_replication_slot_advance(slot_name, target) from pg_replication_slots,
            least('0/0'::pg_lsn + {position}, pg_last_wal_replay_lsn()) target
        where slot_name = '{derive_standby_name(node)}' and not active and restart_lsn < target;"""
        for node, position in positions.items()
    )


def _hash_password(password: str) -> str:
    """Return a SCRAM verifier, so that the server's log never contains the password."""
    salt = os.urandom(16)
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), salt, _SCRAM_ITERATIONS)
    stored_key = hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
    parts = (salt, stored_key, hmac.digest(salted, b"Server Key", "sha256"))
    return "SCRAM-SHA-256${}:{}${}:{}".format(
        _SCRAM_ITERATIONS, *(base64.b64encode(one).decode() for one in parts)
    )
