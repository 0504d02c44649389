"""Lets a copy of a standby cluster follow another site.

The order names that site's hosts. Each `replicate` finds the primary among them, and makes it the order's `source`. The
copy is then seeded, attached and rewound like any other standby.

The copy keeps a slot on that primary only if max_slot_wal_keep_size is set there. By default it is not, and the slot
of a site that is gone would then fill the upstream's disk.

Source: the PostgreSQL documentation, "Replication Slots" and "Streaming Replication Protocol"; the Patroni documentation,
"Standby cluster".
"""

import copy
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.agents.contract import OperationError
from standfast.agents.postgresql import history_files, settings, sql
from standfast.agents.postgresql.conditions import NOT_STREAMING_S
from standfast.agents.postgresql.instance import DECLARATION_FILE, JSON_BYTES_MAX, Instance
from standfast.agents.postgresql.observation import (
    BUNDLE,
    LAG_SECONDS,
    locate_history_file,
    read_newest_history,
)
from standfast.agents.postgresql.timelines import parse_history, parse_lsn
from standfast.decoding import UnreadableError, from_json
from standfast.wire.control.replicas import make_declared_identity
from standfast.wire.postgresql_names import derive_site_name
from standfast.wire.replica_agent import (
    ORDER_VARIABLE,
    RESEED_COMMAND,
    ConditionKind,
    ReplicaCondition,
    ReplicaReport,
    UpstreamLink,
)
from standfast.wire.steps.replacements import DataFacts, ReplaceData
from standfast.wire.upstream_sites import HostFacts, HostRole, find_primary, is_outdated

SKIPPED_TIMELINES = 10  # how often a failed site may promote a copy of its own, and still return by a rewind

_HOST = f"""
    select to_jsonb(r) from (select pg_is_in_recovery() as is_standby,
        coalesce(current_setting('{settings.ROLE_SETTING}', true), '') as site_role,
        current_setting('server_version_num')::int / 10000 as version,
        encode(coalesce(pg_read_binary_file('{DECLARATION_FILE}', 0, 32, true), ''), 'escape') as token,
        coalesce(newest, '') as history_name,
        encode(coalesce(pg_read_binary_file('pg_wal/' || newest, 0, {JSON_BYTES_MAX}, true), ''), 'escape') as history_file,
        coalesce(date_trunc('second', pg_last_xact_replay_timestamp())::text, '') as last_commit,
        current_setting('max_slot_wal_keep_size') <> '-1' as limits_slots,
        pg_has_role('pg_checkpoint', 'usage') and pg_has_role('pg_read_all_stats', 'usage') as has_grants,
        coalesce((pg_stat_file('postgresql.conf', true)).size, (pg_stat_file('{BUNDLE}', true)).size, 0) > 0 as has_config,
        exists(select from pg_replication_slots
            where slot_name = :name and wal_status is distinct from 'lost') as has_slot,
        (select max({LAG_SECONDS}) from pg_stat_replication
            where application_name = :name and not pg_is_in_recovery()) as lag_s
    from (select max(f) as newest from pg_ls_dir('pg_wal', true, false) f where f ~ '^[0-9A-F]{{8}}[.]history$') h) r
"""
_DROP_SLOT = "select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = '{}' and not active"


class _HostRow(Struct, frozen=True):
    is_standby: bool
    site_role: str
    version: int
    token: str
    history_name: str  # of the newest timeline, which a standby may not have reached
    history_file: str
    last_commit: str
    limits_slots: bool
    has_grants: bool
    has_config: bool
    has_slot: bool
    lag_s: int | None


class Choice(Struct, frozen=True):
    """The host that a copy is to follow, if that has answered, and why the upstream has no usable primary."""

    source: HostFacts | None = None
    problem: str = ""


def choose_source(instance: Instance) -> Choice:
    """Complete an order that has an upstream with its `source`, also for the background processes. It changes no file.

    Without a primary, the copy fetches the last WAL from a complete copy of the upstream. Otherwise it stays attached,
    because a failed query does not show that the stream has ended.
    """
    order = instance.order
    if order.upstream is None:
        return Choice()
    instance.load_state()
    current = instance.state.source if instance.state.source in order.upstream.hosts else ""
    hosts = [inspect_host(instance, current)] if current else []
    if not _select_primary(instance, hosts).source:
        hosts += inspect_hosts(instance, [host for host in order.upstream.hosts if host != current])
    choice = _select_primary(instance, hosts)
    may_rebuild = choice.source is not None
    if choice.source is None:
        choice = replace(choice, source=_select_standby(instance, hosts, current))
    is_silent = bool(current) and hosts[0].role is HostRole.UNKNOWN
    source = choice.source.host if choice.source else current if is_silent else ""
    instance.order = replace(order, source=source, may_rebuild=may_rebuild)
    instance.env = {**instance.env, ORDER_VARIABLE: json.encode(instance.order).decode()}
    return choice


def apply_choice(instance: Instance, choice: Choice) -> None:
    """Provide the slot, and make the state and the server's settings match the order. No rebuild may be running."""
    order, state = instance.order, instance.state
    before = copy.copy(state)
    if state.upstream != order.upstream:  # the copy has another name there
        state.upstream, state.source, state.upstream_slot = order.upstream, "", ""
    if choice.source:
        state.upstream_slot = _provide_slot(instance, choice.source)
    state.is_complete = order.is_complete
    state.skips_timelines = order.upstream is not None or (state.skips_timelines and not order.may_rebuild)
    if state == before:
        return
    if instance.find_postmaster() and instance.has_recorded_lineage() and state.hba_file:
        if settings.write_settings(instance):
            settings.reload_settings(instance)
    else:
        instance.save_state()


def add_upstream(report: ReplicaReport, choice: Choice) -> ReplicaReport:
    """Return the report with the lag behind the upstream's primary, or with the reason why there is none."""
    if choice.problem:
        condition = ReplicaCondition(
            kind=ConditionKind.NOT_STREAMING,
            text=choice.problem,
            remedy="see: standfast replica status",
            grace_s=NOT_STREAMING_S,
        )
        return replace(
            report, problem=report.problem or choice.problem, conditions=(*report.conditions, condition)
        )
    if (source := choice.source) is None:
        return report
    lag_s = None if source.lag_s is None else min(max(0, source.lag_s), 2**31)
    return replace(
        report, upstream=UpstreamLink(source.host, max(0, source.position - report.position), lag_s)
    )


def skip_timelines(instance: Instance, timeline: int) -> None:
    """Make the promotion of a standby cluster leave the next timeline numbers to its upstream.

    A failed site promotes a copy when it starts again. pg_rewind cannot separate two timelines with the same number.
    """
    for skipped in (
        range(timeline + 1, timeline + 1 + SKIPPED_TIMELINES) if instance.state.skips_timelines else ()
    ):
        if not locate_history_file(instance, skipped).exists():
            history_files.write_history_file(instance, skipped, history_files.PLACEHOLDER)


def inspect_sites(instance: Instance, step: ReplaceData) -> DataFacts:
    """Query the hosts of a step. The copy need not exist, and none of its files changes."""
    with tempfile.TemporaryDirectory(prefix="standfast-") as directory:
        instance.work, instance.order = Path(directory), replace(instance.order, upstream=step.upstream)
        settings.write_password_file(instance)
        hosts = inspect_hosts(instance, (*(step.upstream.hosts if step.upstream else ()), *step.copies))
    has_config = not instance.config.is_relative_to(instance.data) and instance.config.exists()
    return DataFacts(hosts=tuple(hosts), has_config=has_config, is_done=True)


def inspect_hosts(instance: Instance, hosts: Sequence[str]) -> list[HostFacts]:
    """Query several servers at once, so that those which are down cost only one timeout."""
    if len(hosts) < 2:
        return [inspect_host(instance, host) for host in hosts]
    direct = copy.copy(instance)
    direct.run_query = lambda _: None  # the observer's client changes the user of all threads
    with ThreadPoolExecutor(len(hosts)) as pool:
        return list(pool.map(partial(inspect_host, direct), hosts))


def inspect_host(instance: Instance, host: str) -> HostFacts:
    """Query one server. Its position is read after its role, so that of a complete copy is final."""
    query = partial(sql.query, instance, conninfo=sql.build_conninfo(instance, host))
    try:
        text, system = query(
            _HOST.replace(":name", f"'{_derive_slot_name(instance)}'"), "IDENTIFY_SYSTEM"
        ).splitlines()
        row = from_json(text, _HostRow, bytes_max=2 * JSON_BYTES_MAX)
        identity, timeline, position, _ = system.split("|")
        history_file = row.history_file if int(timeline) > 1 else ""
        if int(timeline) > 1 and row.history_name != f"{int(timeline):08X}.history":
            history_file = query(f"TIMELINE_HISTORY {int(timeline)}").partition("|")[2]
        history, end = parse_history(int(timeline), history_file), parse_lsn(position)
    except (OperationError, OSError, UnreadableError, ValueError) as error:
        return HostFacts(host=host, error=str(error))
    is_marked = row.site_role in (HostRole.FOLLOWING, HostRole.COMPLETE)
    standby = HostRole(row.site_role) if is_marked else HostRole.STANDBY
    return HostFacts(
        host=host,
        role=standby if row.is_standby else HostRole.PRIMARY,
        identity=make_declared_identity(identity, "".join(filter(str.isalnum, row.token))),
        version=row.version,
        history=history,
        position=end,
        last_commit=row.last_commit,
        limits_slots=row.limits_slots,
        has_grants=row.has_grants,
        has_config=row.has_config,
        has_slot=row.has_slot,
        lag_s=row.lag_s,
    )


def _select_primary(instance: Instance, hosts: Sequence[HostFacts]) -> Choice:
    """Return the upstream's primary, unless following it would destroy data that are newer or of another database."""
    order = instance.order
    primary = find_primary(facts for facts in hosts if facts.identity == order.identity) or find_primary(
        hosts
    )
    if primary is None:
        if any(facts.role is not HostRole.UNKNOWN for facts in hosts):
            return Choice(problem="the upstream has no primary")
        return Choice(problem=f"the upstream does not answer: {hosts[0].error if hosts else ''}")
    if primary.identity != order.identity:
        text = f"{primary.host} holds another or a restored database ({primary.identity})"
        return Choice(problem=f"{text}; to accept a restore, run: standfast replica follow")
    is_discarded = bool(order.discard) and order.discard == instance.state.data_id
    if (
        instance.has_recorded_lineage()
        and is_outdated(primary, read_newest_history(instance))
        and not is_discarded
    ):
        text = f"{primary.host} is on an earlier timeline than this copy"
        return Choice(problem=f"{text}; to discard the later writes, run: {RESEED_COMMAND}")
    return Choice(primary)


def _select_standby(instance: Instance, hosts: Sequence[HostFacts], current: str) -> HostFacts | None:
    """Return the most advanced one of the complete copies and the present source, which wins a tie."""
    usable = (
        facts
        for facts in hosts
        if facts.identity == instance.order.identity and facts.role is not HostRole.PRIMARY
        if facts.role is HostRole.COMPLETE or facts.host == current
    )
    return max(usable, key=lambda facts: (facts.position, facts.host == current), default=None)


def _provide_slot(instance: Instance, source: HostFacts) -> str:
    """Create or drop this copy's slot on the upstream's primary. Return its name, or "" if the copy has none there."""
    name = _derive_slot_name(instance)
    if source.role is not HostRole.PRIMARY or source.has_slot == source.limits_slots:
        return name if source.has_slot else ""
    creation = [f"select pg_create_physical_replication_slot('{name}', true)"] if source.limits_slots else []
    with suppress(OperationError):  # if all slots are in use, the copy streams without one
        sql.query(
            instance, _DROP_SLOT.format(name), *creation, conninfo=sql.build_conninfo(instance, source.host)
        )
        return name if creation else ""
    return ""


def _derive_slot_name(instance: Instance) -> str:
    order = instance.order
    return derive_site_name(order.upstream.cluster if order.upstream else "", order.node)
