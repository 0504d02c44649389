"""Queries the replication state of the local server and of a source.

Source: the PostgreSQL documentation, "The Cumulative Statistics System" and "Streaming Replication Protocol".
"""

import re
from functools import partial
from pathlib import Path

from msgspec import Struct

from standfast.agents.contract import Exit, OperationError
from standfast.agents.postgresql import sql
from standfast.agents.postgresql.instance import JSON_BYTES_MAX, Instance, read_text
from standfast.agents.postgresql.slots import ALL_SLOTS, Slot
from standfast.agents.postgresql.subscriptions import HAS_ASYNC_SUBSCRIPTIONS
from standfast.agents.postgresql.timelines import History, parse_history, parse_lsn
from standfast.decoding import from_json
from standfast.wire.control.replicas import get_base_identity
from standfast.wire.postgresql_names import NAME_PREFIX

BUNDLE = "standfast_config.json"  # in the data directory; see shared_config.py

_TIMELINE_HEX = "left(pg_walfile_name(pg_current_wal_lsn()), 8)"
TIMELINE = f"('x' || {_TIMELINE_HEX})::bit(32)::int as timeline"
# In pg_stat_replication, which keeps the last measurement for a while after a standby has caught up.
LAG_SECONDS = """case when replay_lsn < pg_current_wal_flush_lsn()
    then greatest(0, floor(extract(epoch from replay_lag)))::int else 0 end"""
_CONFIG_STATE = "array(select name from pg_settings where pending_restart) as pending_restart"
_OWN_SLOTS = (
    f"from pg_replication_slots where starts_with(slot_name, '{NAME_PREFIX}') and slot_type = 'physical'"
)
_VALID_SLOTS = f"array(select slot_name {_OWN_SLOTS} and wal_status is distinct from 'lost') as slots"
# The value for other sessions. That of this one may come from its own database or role.
_SYNCHRONOUS_COMMIT = """(select case when source not in ('database', 'user', 'database user') then setting
    else coalesce((select regexp_replace(lower(setting), '^(true|yes|1)$', 'on') from pg_file_settings
        where lower(name) = 'synchronous_commit' order by seqno desc limit 1), 'on') end
    from pg_settings where name = 'synchronous_commit')"""
# The first databases and roles whose own default lets a commit return before a standby has flushed it.
_ASYNC_DEFAULTS = """array(select coalesce(nullif(concat_ws(' in ',
        'role ' || quote_ident(rolname), 'database ' || quote_ident(datname)), ''), 'all roles')
    from pg_db_role_setting cross join unnest(setconfig) as entry
        left join pg_roles on pg_roles.oid = setrole left join pg_database on pg_database.oid = setdatabase
    where entry ~* '^synchronous_commit=' and entry !~* '=(on|true|yes|1|remote_apply)$' order by 1 limit 5)"""
_PRIMARY = f"""
    select {TIMELINE}, {_CONFIG_STATE},
        pg_current_wal_flush_lsn() - '0/0' as position,
        current_setting('synchronous_standby_names') as standby_names,
        {_SYNCHRONOUS_COMMIT} as synchronous_commit,
        {_ASYNC_DEFAULTS} as async_defaults,
        {HAS_ASYNC_SUBSCRIPTIONS} as has_async_subscriptions,
        extract(epoch from pg_conf_load_time()) as loaded_at,
        {_VALID_SLOTS},
        {ALL_SLOTS} as all_slots,
        {sql.HAS_GRANTS} as has_grants,
        coalesce((select backend_xid::text from pg_stat_get_activity(null) where wait_event = 'SyncRep'
            order by xact_start limit 1), '') as waiting_commit,
        array(select to_jsonb(s) from (
            select pid, application_name as name, coalesce(flush_lsn - '0/0', 0) as flushed,
                coalesce(replay_lsn - '0/0', 0) as replayed,
                (usename = '{sql.ROLE}') is true as has_role, (slot_name = application_name) is true as has_slot,
                state = 'streaming' as is_streaming, sync_priority > 0 as is_synchronous, {LAG_SECONDS} as lag_s
            from pg_stat_replication left join pg_replication_slots on active_pid = pid where state <> 'startup'
        ) s) as senders
"""
_STANDBY = f"""
    select to_jsonb(r) from (select {_CONFIG_STATE},
        current_setting('primary_conninfo') as conninfo, {_VALID_SLOTS},
        (select max(pid) from pg_stat_activity where backend_type = 'walreceiver') as receiver_pid,
        exists(select from pg_stat_activity where backend_type = 'startup'
            and wait_event = 'RecoveryRetrieveRetryInterval') as is_wal_exhausted,
        exists(select from pg_stat_activity where backend_type = 'startup'
            and (wait_event_type in ('Lock', 'BufferPin')
                or wait_event ~ '^(RecoveryConflict|BufferCleanup)')) as is_blocked,
        pg_is_wal_replay_paused() as is_paused,
        pg_size_bytes(current_setting('wal_segment_size')) as segment_bytes,
        coalesce((select sender_host from pg_stat_wal_receiver where status = 'streaming'), '') as sender,
        pg_last_wal_receive_lsn() - '0/0' as received
    ) r
"""
_SOURCE = f"""
    select {TIMELINE},
        (select system_identifier::text from pg_control_system()) as identity,
        current_setting('server_version_num')::int / 10000 as version,
        encode(coalesce(pg_read_binary_file('pg_wal/' || {_TIMELINE_HEX} || '.history', 0, {JSON_BYTES_MAX}, true), ''),
            'escape') as history_file,
        (select min(('x' || substr(f, 9, 8))::bit(32)::bigint * 4294967296
                + ('x' || substr(f, 17))::bit(32)::bigint * pg_size_bytes(current_setting('wal_segment_size')))
            from pg_ls_dir('pg_wal', true, false) f where f ~ '^[0-9A-F]{{24}}$') as oldest_wal
"""
_UPDATES = f"""
    select encode(coalesce(pg_read_binary_file('{BUNDLE}', 0, {JSON_BYTES_MAX}, true), ''), 'hex') as bundle_hex,
        {ALL_SLOTS} as slots
"""


class Sender(Struct, frozen=True):
    """A WAL sender of the primary."""

    pid: int
    name: str
    flushed: int
    replayed: int
    has_role: bool
    has_slot: bool
    is_streaming: bool
    is_synchronous: bool
    lag_s: int

    @property
    def is_link(self) -> bool:
        """Whether it streams to a standby of the cluster, through that standby's own slot."""
        return self.has_role and self.has_slot and self.is_streaming


class PrimaryView(Struct, frozen=True):
    """The state of the local primary."""

    timeline: int
    position: int
    standby_names: str
    synchronous_commit: str
    async_defaults: tuple[str, ...]  # such as "database shop"
    has_async_subscriptions: bool
    loaded_at: float
    slots: frozenset[str]
    all_slots: tuple[Slot, ...]
    has_grants: bool
    waiting_commit: str  # the oldest transaction that waits for a standby, or ""
    senders: tuple[Sender, ...]
    pending_restart: tuple[str, ...]


class StandbyView(Struct):
    """The state of the local standby."""

    conninfo: str
    slots: frozenset[str]
    receiver_pid: int | None  # also while it connects, when pg_stat_wal_receiver is still empty
    is_wal_exhausted: bool
    is_blocked: bool  # the replay waits for a session
    is_paused: bool
    segment_bytes: int
    sender: str  # the node that it streams from
    received: int | None
    pending_restart: tuple[str, ...]
    replayed: int = 0
    timeline: int = 0
    position: int = 0  # the greater of replayed and received, on `timeline`
    is_from_files: bool = False  # the server answers no query; see standby_files.py

    @property
    def is_end_known(self) -> bool:
        """Whether `position` covers all local WAL. The server only starts to receive after it has replayed that."""
        return self.is_wal_exhausted or (self.received is not None and self.received <= self.position)


class SourceView(Struct, frozen=True):
    """The state of the primary, as a standby sees it."""

    identity: str
    version: int
    timeline: int
    history_file: str
    oldest_wal: int

    @property
    def history(self) -> History:
        """The primary's timeline and its ancestors."""
        return parse_history(self.timeline, self.history_file)


class SourceUpdates(Struct, frozen=True):
    """What a streaming standby copies from the primary besides WAL."""

    bundle_hex: str
    slots: tuple[Slot, ...]


def observe_primary(instance: Instance) -> PrimaryView:
    """Query the local primary."""
    return sql.query_row(instance, _PRIMARY, PrimaryView)


def observe_standby(instance: Instance) -> StandbyView:
    """Query the local standby. Only the replication protocol reveals the timeline that it replays."""
    conninfo = f"{sql.build_local_conninfo(instance)} replication=database"
    # The positions are read last, so they are final if the first statement says so.
    statements = (_STANDBY, "select pg_last_wal_replay_lsn()", "IDENTIFY_SYSTEM")
    row, replayed, system = sql.query(instance, *statements, conninfo=conninfo).splitlines()
    view = from_json(row, StandbyView, bytes_max=JSON_BYTES_MAX)
    _, timeline, position, _ = system.split("|")
    view.replayed, view.timeline, view.position = parse_lsn(replayed), int(timeline), parse_lsn(position)
    return view


def observe_source(instance: Instance) -> SourceView:
    """Query the order's source. Raises OperationError unless it is a primary with the cluster's data."""
    order = instance.order
    view = sql.query_row(instance, _SOURCE, SourceView, sql.build_conninfo(instance, order.source))
    if view.identity != get_base_identity(order.identity):
        raise OperationError(
            Exit.GENERIC, f"{order.source} has system identifier {view.identity}, not {order.identity}"
        )
    return view


def fetch_updates(instance: Instance) -> SourceUpdates:
    """Query the published configuration and the slots of the order's source."""
    conninfo = sql.build_conninfo(instance, instance.order.source)
    return sql.query_row(instance, _UPDATES, SourceUpdates, conninfo, 3 * JSON_BYTES_MAX)


def has_source_wal(instance: Instance, position: int, content: bytes) -> bool:
    """Return whether the WAL of the order's source has these bytes at a position. They must be within one segment.

    Any timeline's file will do, because a promotion copies the segment in which it occurs.
    """
    segment_bytes = instance.read_segment_bytes()
    high, low = divmod(position, 2**32)
    select = f"""
        select exists(select from pg_ls_dir('pg_wal', true, false) f
            where case when f ~ '^[0-9A-F]{{8}}{high:08X}{low // segment_bytes:08X}$' then
                pg_read_binary_file('pg_wal/' || f, {low % segment_bytes}, {len(content)}, true)
            end = decode('{content.hex()}', 'hex'))
    """
    return sql.query(instance, select, conninfo=sql.build_conninfo(instance, instance.order.source)) == "t"


def read_source_history(instance: Instance, own: StandbyView) -> History:
    """Return the history of the order's source, which may be a standby, or () if its WAL ends before this copy's."""
    query = partial(sql.query, instance, conninfo=sql.build_conninfo(instance, instance.order.source))
    # Until its promotion, the source is usually on the same timeline, and one connection is enough.
    likely = [f"TIMELINE_HISTORY {own.timeline}"] if own.timeline > 1 else []
    system, _, row = query("IDENTIFY_SYSTEM", *likely).partition("\n")
    identity, timeline, end, _ = system.split("|")
    if identity != get_base_identity(instance.read_control_file().identity) or parse_lsn(end) < own.position:
        return ()
    if int(timeline) != own.timeline:
        row = query(f"TIMELINE_HISTORY {int(timeline)}") if int(timeline) > 1 else ""
    return parse_history(int(timeline), row.partition("|")[2])


def read_peer_history(instance: Instance, node: str) -> History:
    """Return the history of another node's server, or () if it has another database. Raises OperationError."""
    query = partial(sql.query, instance, conninfo=sql.build_conninfo(instance, node))
    identity, timeline, *_ = query("IDENTIFY_SYSTEM").split("|")
    if identity != get_base_identity(instance.read_control_file().identity):
        return ()
    row = query(f"TIMELINE_HISTORY {int(timeline)}") if int(timeline) > 1 else ""
    return parse_history(int(timeline), row.partition("|")[2])


def read_history(instance: Instance, timeline: int) -> History:
    """Return the history of a local timeline."""
    return parse_history(timeline, read_text(locate_history_file(instance, timeline)))


def read_newest_history(instance: Instance) -> History:
    """Return the history of the highest timeline that the copy knows of."""
    names = (path.stem for path in instance.data.glob("pg_wal/*.history"))
    return read_history(
        instance, max((int(name, 16) for name in names if re.fullmatch("[0-9A-F]{8}", name)), default=1)
    )


def locate_history_file(instance: Instance, timeline: int) -> Path:
    """Return the history file of a timeline. PostgreSQL does not create one for the first."""
    return instance.data / f"pg_wal/{timeline:08X}.history"
