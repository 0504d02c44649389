"""Changes and shows the settings of a replicated PostgreSQL database."""

import time

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.edit.postgresql_edits import AGENT
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.operations.cluster import replacement
from standfast.operations.cluster.context import ClusterContext, ClusterPlan, ClusterResult
from standfast.operations.cluster.replacement import Database
from standfast.operations.services.replicas import fetch_replicated_clones
from standfast.wire.replica_agent import ReplicaState
from standfast.wire.steps.database_settings import SettingChange, Settings, merge_history
from standfast.wire.steps.replacements import DataAction, ReplaceData

SENDERS_MIN = 5  # as an adoption requires

_SYNCHRONOUS = frozenset(("on", "true", "yes", "1", "remote_apply"))


class SettingsPlan(ClusterPlan, frozen=True, kw_only=True):
    """The changes to make on the primary, and the secondaries that are to receive them."""

    database: Database
    primary: str
    secondaries: tuple[str, ...]
    edits: tuple[SettingChange, ...]
    history: tuple[SettingChange, ...]


class DatabaseSettings(Struct, frozen=True, kw_only=True):
    """The values in postgresql.auto.conf, the settings that wait for a restart on each node, and the latest changes."""

    values: dict[str, str] = {}
    pending_restart: dict[str, tuple[str, ...]] = {}
    history: tuple[SettingChange, ...] = ()


class ChangeSettings(Struct, frozen=True, kw_only=True):
    """Change settings on the primary, and wait until the secondaries have them. `service` defaults to the only database."""

    service: ServiceName | None
    settings: Settings
    user: str  # for the history

    def plan(self, context: ClusterContext) -> SettingsPlan:
        """Validate the settings on the primary and on each streaming secondary."""
        database = replacement.open_database(context, self.service or _find_database(context))
        primary, journal = database.clone.primary, database.journal
        if primary is None or primary not in database.nodes or (journal and not journal.is_finished):
            text = f"{database.name} has no primary, or its data are being replaced; see: standfast replica status"
            raise StandfastError(text, code="request-failed")
        _check_replication(self.settings, database)
        states = {copy.node: copy.report.state for copy in database.clone.copies if copy.report}
        secondaries = tuple(node for node in database.nodes if states.get(node) is ReplicaState.STREAMING)
        step = ReplaceData(
            action=DataAction.CHECK_SETTINGS, parameters=database.parameters, settings=self.settings
        )
        own = replacement.run_step(context, primary, step).settings
        checked = replacement.run_on_nodes(context, secondaries, step)
        facts = {primary: own} | {node: result.settings for node, result in checked.items()}
        for node, found in facts.items():
            for name, path in found.local_files.items():
                context.reporter.warn(
                    f"this overrides {name} in {path} on {node}; to undo it, run: standfast replica set --reset {name}"
                )
        for copy in database.clone.copies if own.changes else ():
            if copy.node not in (primary, *secondaries):
                context.reporter.warn(
                    f"{copy.node} was not checked, and gets the settings once its copy streams"
                )
        return SettingsPlan(
            summary=f"{database.name} has these settings",
            changes=tuple(map(describe_change, own.changes)),
            database=database,
            primary=primary,
            secondaries=secondaries,
            edits=own.changes,
            history=merge_history(*(change for setting in facts.values() for change in setting.history)),
        )

    def execute(self, context: ClusterContext, plan: SettingsPlan) -> ClusterResult:
        """Write and distribute the settings. Without changes, this completes a command that was interrupted."""
        name, now_ms = plan.database.name, int(time.time() * 1000)
        step = ReplaceData(
            action=DataAction.WRITE_SETTINGS,
            parameters=plan.database.parameters,
            settings=self.settings,
            history=(
                *plan.history,
                *(replace(change, time_ms=now_ms, user=self.user) for change in plan.edits),
            ),
        )
        replacement.run_step(context, plan.primary, step)
        if plan.secondaries:
            context.reporter.report(f"Waiting for the settings to reach {', '.join(plan.secondaries)}")
        facts = replacement.run_on_nodes(
            context, plan.secondaries, replace(step, action=DataAction.AWAIT_SETTINGS)
        )
        if behind := ", ".join(node for node, data_facts in facts.items() if data_facts.settings.changes):
            text = f"the primary has the settings, but they have not reached {behind}; see: standfast replica status"
            raise StandfastError(text, code="request-failed")
        if pending := ", ".join(change.name for change in plan.edits if change.needs_restart):
            return ClusterResult(f"{plan.summary}. To apply {pending}, run: standfast service restart {name}")
        return ClusterResult(plan.summary)


def fetch_settings(context: ClusterContext, service: ServiceName | None) -> DatabaseSettings:
    """Return the settings of the primary, or else of any copy, and the history of all. Raises StandfastError."""
    database = replacement.connect_database(context, service or _find_database(context))
    nodes = sorted(database.nodes, key=lambda node: node != database.clone.primary)
    step = ReplaceData(action=DataAction.READ_SETTINGS, parameters=database.parameters)
    facts = replacement.run_on_nodes(context, nodes, step)
    reports = {copy.node: copy.report for copy in database.clone.copies if copy.report}
    return DatabaseSettings(
        values=facts[nodes[0]].settings.values if nodes else {},
        pending_restart={
            node: report.pending_restart for node, report in reports.items() if report.pending_restart
        },
        history=merge_history(
            *(change for data_facts in facts.values() for change in data_facts.settings.history)
        ),
    )


def describe_change(change: SettingChange) -> str:
    """Return the line for a plan or the history."""
    text = f"reset {change.name}" if change.new is None else f"set {change.name} to '{change.new}'"
    text += "" if change.old is None else f" (was '{change.old}')"
    return f"{text}, which needs a restart" if change.needs_restart else text


def _find_database(context: ClusterContext) -> ServiceName:
    names = [
        replicas.service
        for replicas in fetch_replicated_clones(context.ask, None)
        if AGENT in replicas.agents
    ]
    if not names:
        text = "the cluster has no replicated PostgreSQL database; create one with: standfast replica adopt"
        raise StandfastError(text, code="request-failed")
    if len(names) > 1:
        text = (
            f"there are {len(names)} replicated PostgreSQL databases; name one from: standfast replica status"
        )
        raise StandfastError(text, code="request-failed")
    return ServiceName(names[0])


def _check_replication(settings: Settings, database: Database) -> None:
    """Raise StandfastError for a value that PostgreSQL accepts, but that would prevent a safe failover."""
    if (
        settings.get("synchronous_commit") or "on"
    ).lower() not in _SYNCHRONOUS and database.clone.policy != "async":
        text = "with this synchronous_commit, a failover could lose writes; choose on or remote_apply"
        raise StandfastError(text, code="request-failed")
    least = max(SENDERS_MIN, 3 * (len(database.clone.copies) - 1))
    for name in ("max_wal_senders", "max_replication_slots"):
        if (value := settings.get(name)) and not (value.isdecimal() and int(value) >= least):
            raise StandfastError(
                f"the secondaries need {name}; choose a number of {least} or more", code="request-failed"
            )
