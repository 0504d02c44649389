"""Inspects the replication that a server has before its adoption, and replaces its slots.

Source: the PostgreSQL documentation, "Replication Slots", "Replication Management Functions" and pg_settings.
"""

import re
from collections.abc import Iterable
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from standfast.decoding import from_json
from standfast.linux.process_table import read_proc_file
from standfast.linux.waiting import wait_until
from standfast.steps.postgresql.account import ServerAccount, build_refusal
from standfast.steps.postgresql.patroni import Patroni
from standfast.steps.postgresql.server import Postmaster, find_postmaster
from standfast.wire.steps.node_steps import MESSAGE_BYTES_MAX
from standfast.wire.steps.postgresql_steps import (
    ExistingSlot,
    NodeSetup,
    PostgresqlServer,
    SlotChanges,
)

WAIT_S_MAX = 60

_POLL_S = 0.1
_SLOT_NAME = re.compile(r"[a-z0-9_]{1,63}")
# The agent passes these to the server itself.
_ENFORCED = "'port', 'listen_addresses', 'config_file', 'data_directory', 'synchronous_standby_names'"
# From version 17 on, a standby copies logical slots itself, and refuses to drop them.
_IS_SYNCHRONIZED = "(pg_is_in_recovery() and (to_jsonb(s)->>'synced' = 'true') is true)"
_SETUP = f"""select to_jsonb(r) from (select
    (select jsonb_build_object('slot', coalesce(slot_name, ''), 'name', coalesce(
        nullif(btrim(substring(conninfo from '(?:^| )application_name=(''[^'']*''|[^ ]*)'), ''''), ''),
        nullif(current_setting('cluster_name'), ''), 'walreceiver')::name) from pg_stat_wal_receiver) as upstream,
    array(select jsonb_build_object('name', application_name, 'slot', coalesce(slot_name, ''),
            'address', coalesce(host(client_addr), 'this machine'), 'is_synchronous', sync_priority > 0)
        from pg_stat_replication left join pg_replication_slots on active_pid = pid
        where state not in ('startup', 'backup') and slot_type is distinct from 'logical') as receivers,
    array(select jsonb_build_object('name', slot_name, 'is_active', active, 'is_logical', slot_type = 'logical')
        from pg_replication_slots s where not temporary and not {_IS_SYNCHRONIZED} order by slot_name) as slots,
    (select coalesce(jsonb_object_agg(name, left(encode(sha256(textsend(reset_val)), 'hex'), 16)), '{{}}') from pg_settings
        where source in ('configuration file', 'command line') and reset_val is distinct from boot_val) as settings,
    (select coalesce(jsonb_object_agg(name, current_setting(name)), '{{}}') from pg_settings s
        where (source = 'command line' or name = any(:'files')) and name not in ({_ENFORCED})
        and current_setting(name) is distinct from
            (select setting from pg_file_settings f where lower(f.name) = lower(s.name) order by seqno desc limit 1)
    ) as command_line) r"""
_STANDBY = """select to_jsonb(r) from (select pg_is_in_recovery() as is_in_recovery,
    current_setting('config_file') as config_file,
    coalesce((select received_tli from pg_stat_wal_receiver where status = 'streaming'), 0) as timeline,
    current_setting('recovery_min_apply_delay') <> '0' as is_delayed,
    case when pg_is_in_recovery() then pg_is_wal_replay_paused() else false end as is_paused,
    exists(select from pg_settings where name = 'primary_conninfo' and source = 'command line') as is_pinned) r"""


class _StandbyState(Struct, frozen=True):
    is_in_recovery: bool
    config_file: str
    timeline: int  # 0 unless it is streaming
    is_delayed: bool
    is_paused: bool
    is_pinned: bool


def inspect_setup(postmaster: Postmaster, patroni: Patroni) -> NodeSetup:
    """Describe a running server's replication and settings, and its Patroni. Raises RefusedError."""
    manager, dynamic = patroni.inspect(), patroni.active_config
    if manager and "citus" in postmaster.run_sql("show shared_preload_libraries"):
        raise build_refusal("Patroni manages a Citus cluster, which is not supported")
    # The server shows no source for these two.
    words = read_proc_file(postmaster.pid, "cmdline").decode(errors="replace")
    files = ",".join(f"{kind}_file" for kind in ("hba", "ident") if re.search(f"{kind}[_-]file=", words))
    row = postmaster.run_sql(f"\\set files '{{{files}}}'\n{_SETUP}")
    setup = from_json(row, NodeSetup, bytes_max=MESSAGE_BYTES_MAX)

    def mark_owner(slot: ExistingSlot) -> ExistingSlot:
        is_primary = setup.upstream is None
        return replace(slot, is_patroni=bool(dynamic and dynamic.owns_slot(slot, is_primary=is_primary)))

    return replace(setup, slots=tuple(map(mark_owner, setup.slots)), patroni=manager)


def describe_unfit_standby(server: PostgresqlServer, postmaster: Postmaster | None) -> str:
    """Return why a copy of the server's database cannot keep its data, or "" if it is a streaming standby."""
    if postmaster is None:
        return "it is not running; start it as a standby, or move it away to have it copied again"
    state = from_json(postmaster.run_sql(_STANDBY), _StandbyState, bytes_max=MESSAGE_BYTES_MAX)
    checks = (
        (not state.is_in_recovery, "it runs as a primary; stop it, and move it away to have it copied again"),
        (state.timeline != server.timeline, "it is not streaming from the primary; see its log"),
        (state.config_file != server.config_file, f"it reads {state.config_file}; use {server.config_file}"),
        (
            state.is_delayed,
            "it has a recovery_min_apply_delay; remove that, or leave the node out of --replicas",
        ),
        (state.is_paused, "its replay is paused; call pg_wal_replay_resume() there"),
        (state.is_pinned, "primary_conninfo is on its command line; move that to postgresql.conf"),
    )
    return next((problem for applies, problem in checks if applies), "")


def wait_for_disconnection(postmaster: Postmaster) -> None:
    """Make a standby load its emptied primary_conninfo, and wait until it receives no more WAL."""
    postmaster.run_sql("select pg_reload_conf()")
    _wait_until(
        postmaster,
        "current_setting('primary_conninfo') = '' and not exists(select from pg_stat_wal_receiver)",
        "the standby does not reload its settings; see its log",
    )


def create_slots(postmaster: Postmaster, changes: SlotChanges) -> None:
    """Create the new slots, and wait until they cover all the WAL that the standbys still need."""
    names = _format_array(changes.created)
    postmaster.run_sql(
        f"""select pg_create_physical_replication_slot(wanted, true) from unnest({names}) wanted
        where wanted not in (select slot_name from pg_replication_slots)"""
    )
    _wait_until(
        postmaster,
        f"""not exists(select from pg_stat_replication, pg_replication_slots
        where application_name = any({_format_array(changes.awaited)}) and slot_name = any({names})
            and flush_lsn < restart_lsn)""",
        f"a standby is more than {WAIT_S_MAX} s behind; repeat the command when it has caught up",
    )


def drop_slots(directory: str, account: ServerAccount, slots: Iterable[str]) -> None:
    """Drop those of the slots that exist, whether or not the server is running."""
    if not (names := list(filter(_SLOT_NAME.fullmatch, slots))):
        return
    if (postmaster := find_postmaster(directory)) is None:
        for path in (Path(directory, "pg_replslot", name) for name in names):
            if account.can_access(path, "-d"):  # the server deletes such a directory at its start
                account.run("mv", "-T", path, f"{path}.tmp")
                account.run("sync", path.parent)
        return
    selected = f"from pg_replication_slots where slot_name = any({_format_array(names)})"
    _wait_until(
        postmaster,
        f"not exists(select {selected} and active)",
        f"one of the slots {', '.join(names)} is still in use; repeat the command to see a new plan",
    )
    postmaster.run_sql(f"select pg_drop_replication_slot(slot_name) {selected}")


def restore_slots(directory: str, account: ServerAccount, changes: SlotChanges) -> None:
    """Recreate the dropped slots, at the position of their replacement if they have one, and drop the new ones."""
    if changes.dropped and (postmaster := find_postmaster(directory)):
        _wait_until(postmaster, "true", "the server does not accept connections; see its log")
        postmaster.run_sql(
            f"""select case when replacement in (select slot_name from pg_replication_slots)
                then pg_copy_physical_replication_slot(replacement, original)
                else pg_create_physical_replication_slot(original, true) end
            from unnest({_format_array(changes.dropped)}, {_format_array(changes.dropped.values())})
                pairs (original, replacement)
            where original not in (select slot_name from pg_replication_slots)"""
        )
    drop_slots(directory, account, changes.created)


def _format_array(names: Iterable[str]) -> str:
    literals = ("E'" + re.sub(r"['\\]", r"\\\g<0>", name) + "'" for name in names)
    return f"array[{', '.join(literals)}]::name[]"


def _wait_until(postmaster: Postmaster, condition: str, problem: str) -> None:
    """Wait until an SQL expression is true. The server may still be starting."""

    def holds() -> bool:
        return postmaster.is_ready() and postmaster.run_sql(f"select {condition}").strip() == "t"

    if not wait_until(holds, WAIT_S_MAX, _POLL_S):
        raise build_refusal(problem)
