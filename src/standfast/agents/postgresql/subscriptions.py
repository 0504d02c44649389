"""Makes the commits of logical replication subscriptions wait for the synchronous standbys.

A subscription's workers ignore the server's synchronous_commit. They use an option of their own, whose default is off,
and confirm a transaction to the publisher once it is on the local disk. The publisher never sends it again, so a
failover would leave a permanent gap. With the option on, a worker confirms only what a standby has flushed.

The apply and table synchronization workers reread the option before each transaction, so none has to restart.
Source: the PostgreSQL documentation, "CREATE SUBSCRIPTION"; src/backend/replication/logical/worker.c.
"""

import fcntl
import subprocess
from contextlib import suppress

from msgspec import Struct

from standfast.agents.contract import OperationError
from standfast.agents.postgresql import sql
from standfast.agents.postgresql.instance import Instance, is_recent, read_text, update_file
from standfast.decoding import UnreadableError
from standfast.wire.replica_agent import ConditionKind, ReplicaCondition
from standfast.wire.steps.postgresql_losses import abbreviate_names

RETRY_S = 30  # after a failure in one database
DATABASES_MAX = 5  # changed at the same time
NAMES_MAX = 5  # in a message

# The catalog does not tell the default from an explicit off. Any other value was chosen, and is kept.
_HAS_DEFAULT = "subsynccommit = 'off'"
_IS_ASYNC = "subsynccommit !~* '^(on|true|yes|1|remote_apply)$'"
HAS_ASYNC_SUBSCRIPTIONS = f"exists(select from pg_subscription where {_IS_ASYNC})"
_LIST = f"""
    select array(select to_jsonb(s) from (
        select format('%I.%I', datname, subname) as name, datname as database, subdbid::bigint as database_oid,
            {_HAS_DEFAULT} as has_default
        from pg_subscription join pg_database d on d.oid = subdbid where {_IS_ASYNC} order by 1
    ) s) as subscriptions
"""
# The change itself waits for a standby. Once it is visible, the standby therefore has every earlier commit too.
_ALTER = f"""
    set synchronous_commit = on;
    set default_transaction_read_only = off;
    select format('alter subscription %I set (synchronous_commit = on)', subname)
    from pg_subscription join pg_database d on d.oid = subdbid
    where datname = current_database() and {_HAS_DEFAULT} \\gexec
"""
_SCRIPT = "subscriptions.sql"  # in the agent's directory
_ERRORS = "subscriptions-"  # likewise, followed by a database's OID: the error output of its change


class _Subscription(Struct, frozen=True):
    name: str  # with that of its database
    database: str
    database_oid: int
    has_default: bool


class _Subscriptions(Struct, frozen=True):
    subscriptions: tuple[_Subscription, ...]


def protect_subscriptions(instance: Instance) -> ReplicaCondition | None:
    """Begin to change the subscriptions that have the default, and describe all whose commits do not wait yet."""
    try:
        found = sql.query_row(instance, _LIST, _Subscriptions).subscriptions
    except (OperationError, UnreadableError) as error:
        return _build_condition("a subscription", str(error))
    if not found:
        return None
    databases = {each.database_oid: each.database for each in found if each.has_default}
    errors = {oid: read_text(instance.work / f"{_ERRORS}{oid}").strip() for oid in databases}
    due = [
        oid
        for oid in databases
        if not (errors[oid] and is_recent(instance.work / f"{_ERRORS}{oid}", RETRY_S))
    ]
    for oid in due[:DATABASES_MAX] if instance.order.is_primary else ():
        with suppress(OSError, OperationError):  # the condition remains, and the next call tries again
            _alter_in_background(instance, oid, databases[oid])
    names = abbreviate_names([each.name for each in found], NAMES_MAX)
    failure = next(filter(None, errors.values()), "")
    return _build_condition(f"the subscription{'s' * (len(found) > 1)} {names}", failure.partition("\n")[0])


def _build_condition(subject: str, error: str) -> ReplicaCondition:
    remedy = "to protect these writes, run: ALTER SUBSCRIPTION ... SET (synchronous_commit = on)"
    return ReplicaCondition(
        kind=ConditionKind.ASYNC_COMMITS,
        text=f"synchronous_commit is lowered for {subject}",
        remedy=f"the agent cannot change it ({error}); {remedy}" if error else remedy,
        is_advisory=not error,
    )


def _alter_in_background(instance: Instance, oid: int, database: str) -> None:
    """Change the subscriptions of one database, unless that is in progress. It can wait long for a standby or a lock."""
    update_file(instance.work / _SCRIPT, _ALTER)
    with (instance.work / f"{_ERRORS}{oid}").open("ab") as output:
        fcntl.flock(output, fcntl.LOCK_EX | fcntl.LOCK_NB)  # psql inherits the lock
        output.truncate(0)
        conninfo = f"{sql.build_local_conninfo(instance)} dbname={sql.quote_value(database)}"
        psql = sql.build_psql_command(instance, conninfo)
        instance.spawn((*psql, "-f", str(instance.work / _SCRIPT)), output, subprocess.STDOUT, detach=True)
