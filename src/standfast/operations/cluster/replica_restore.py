"""Restores a replicated PostgreSQL database from a backup, or declares data that the operator has put in place."""

import time
from datetime import datetime
from hashlib import sha256

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.operations.cluster import replacement
from standfast.operations.cluster.context import ClusterContext, ClusterResult
from standfast.operations.cluster.replacement import Database, ReplacementPlan
from standfast.wire.control.replicas import get_base_identity, make_declared_identity
from standfast.wire.steps.postgresql_losses import add_losses, describe_setback
from standfast.wire.steps.replacements import (
    TABLESPACE_STAGE,
    DataAction,
    DataFacts,
    Recovery,
    ReplaceData,
    Replacement,
    ReplacementKind,
)

_GOALS = {
    "": "the command's target, or the end of the archive",
    "time": "{}",
    "name": 'the restore point "{}"',
    "lsn": "the WAL position {}",
}


class RestoreDatabase(Struct, frozen=True, kw_only=True):
    """Recover a backup beside the running database, then replace all copies with it. `node` defaults to the primary's."""

    service: ServiceName
    node: str = ""
    recovery: Recovery

    def plan(self, context: ClusterContext) -> ReplacementPlan:
        """Check the nodes. The backup and the target are checked by the recovery, before anything stops."""
        database = replacement.open_database(context, self.service)
        request = sha256(json.encode(self)).hexdigest()[:16]
        if journal := replacement.find_resumable(database, ReplacementKind.RESTORE, request):
            return replacement.plan_resumption(database, journal)
        node, facts = self._choose_node(database), _inspect_nodes(context, database, self.recovery)
        if problems := [
            f"{name}: {data_facts.obstacle}" for name, data_facts in facts.items() if data_facts.obstacle
        ]:
            raise StandfastError("\n".join(problems), code="nodes-unfit")
        if facts[node].has_tablespaces and not self.recovery.spares_tablespaces():
            text = (
                "the command would overwrite the tablespaces in place; "
                f"add %t to pgBackRest's options, or restore each into LOCATION/{TABLESPACE_STAGE}"
            )
            raise StandfastError(text, code="request-failed")
        kind, target = self.recovery.target or ("", "")
        if kind == "time":
            self._check_time(target, facts[node])
        journal = replacement.begin_journal(database, ReplacementKind.RESTORE, request, node, facts)
        goal = _GOALS[kind].format(target)
        tables, subscriptions = facts[node].unlogged_tables, facts[node].subscriptions
        changes = (
            f"restore a backup into a staging directory on {node}, and recover it to {goal}",
            f"stop all copies of {database.name}",
            f"make the recovered data the primary on {node}, and keep its old data until you confirm",
            *replacement.describe_lost_slots(database),
            *([f"empty the unlogged tables {tables}, whose rows are in no backup"] if tables else ()),
            *describe_setback(subscriptions),
            *replacement.describe_reseeds(database, node),
        )
        consequence = add_losses("discards every write after the target", tables, subscriptions)
        return ReplacementPlan(
            summary="", changes=changes, consequence=consequence, database=database, journal=journal
        )

    def execute(self, context: ClusterContext, plan: ReplacementPlan) -> ClusterResult:
        """Recover the backup, and put it into service."""
        database = plan.database

        def recover(journal: Replacement) -> str:
            context.reporter.report(f"Restoring the backup on {journal.node}")
            # The newest timeline in the archive may be that of a test restore.
            timeline = self.recovery.timeline or _find_live_timeline(database) or journal.timeline
            return _recover(context, database, journal, replace(self.recovery, timeline=timeline))

        replacement.carry_out(context, plan, while_running=recover)
        name = database.name
        return ClusterResult(
            f"{name} is restored, and has left timeline {plan.journal.timeline}. "
            "Check the data and take a new backup, then run one of:\n"
            f"  standfast replica confirm {name}\n  standfast replica revert {name}"
        )

    def _check_time(self, target: str, facts: DataFacts) -> None:
        target_s = datetime.fromisoformat(target).timestamp()
        if target_s > time.time():
            raise StandfastError(
                f"{target} is in the future; choose an earlier target", code="request-failed"
            )
        for period in () if self.recovery.timeline else facts.discarded:
            if period.start_s < target_s < period.end_s:
                text = (
                    f"an earlier restore or revert has discarded the writes at {target}; "
                    f"to recover them, add --target-timeline {period.timeline}"
                    if period.timeline
                    else f"the writes at {target} belong to a reverted upgrade; choose a time before that upgrade"
                )
                raise StandfastError(text, code="request-failed")

    def _choose_node(self, database: Database) -> str:
        clone = database.clone
        if not (
            name := self.node
            or clone.primary
            or "".join(promotion.node for promotion in clone.promotions[-1:])
        ):
            raise StandfastError(
                f"{database.name} has never had a primary; add --node", code="request-failed"
            )
        node = replacement.choose_node(database, name)
        if clone.primary not in (None, node):
            text = f"a restore runs on the primary's node; first run: standfast service move {database.name} {node}"
            raise StandfastError(text, code="request-failed")
        return node


class DeclareData(Struct, frozen=True, kw_only=True):
    """Make the data directory on `node` the database, whatever it holds. The clone must be disabled."""

    service: ServiceName
    node: str

    def plan(self, context: ClusterContext) -> ReplacementPlan:
        """Check that the node has data that its programs can run."""
        database = replacement.open_database(context, self.service)
        node, name = replacement.choose_node(database, self.node), database.name
        last = database.journal
        is_same = last is not None and (last.kind, last.node) == (ReplacementKind.DECLARE, node)
        if last and is_same and not last.is_finished and last.is_committed(database.clone):
            return replacement.plan_resumption(database, last)
        if database.is_enabled:
            text = f"{name} is enabled; before you change its data, run: standfast service disable {name}"
            raise StandfastError(text, code="request-failed")
        facts = _inspect_nodes(context, database, Recovery())
        if problem := _describe_unusable_data(database, node, facts):
            raise StandfastError(problem, code="nodes-unfit")
        replacement.warn_of_obstacles(context, facts, node)
        own = facts[node]
        journal = replacement.begin_journal(database, ReplacementKind.DECLARE, "", node, facts)
        if last and last.is_committed(database.clone):  # `confirm` still deletes the other version's data
            journal = replace(journal, old_paths=last.old_paths)
        identity = make_declared_identity(get_base_identity(own.identity), journal.token)
        changes = (
            *([f"finish the recovery of the data on {node}"] if own.needs_recovery else ()),
            f"make the data on {node} (system identifier {get_base_identity(identity)}) the primary, and enable {name}",
            *replacement.describe_reseeds(database, node),
        )
        return ReplacementPlan(
            summary="",
            changes=changes,
            consequence=f"discards every write that {node} lacks",
            database=database,
            journal=journal
            if own.needs_recovery
            else replace(journal, source_identity=own.identity, identity=identity),
        )

    def execute(self, context: ClusterContext, plan: ReplacementPlan) -> ClusterResult:
        """Record the data, and put them into service."""
        database = plan.database
        replacement.carry_out(
            context,
            plan,
            while_stopped=lambda planned: (
                planned.identity or _recover(context, database, planned, Recovery())
            ),
        )
        return ClusterResult(
            f"{database.name} has the data of {plan.journal.node}. "
            f"To delete the old data of the other nodes, run: standfast replica confirm {database.name}"
        )


def _inspect_nodes(context: ClusterContext, database: Database, recovery: Recovery) -> dict[str, DataFacts]:
    step = ReplaceData(action=DataAction.INSPECT, parameters=database.parameters, recovery=recovery)
    return replacement.run_on_nodes(context, database.nodes, step)


def _describe_unusable_data(database: Database, node: str, facts: dict[str, DataFacts]) -> str:
    own, directory = facts[node], database.parameters.get("directory")
    if not own.identity:
        return f"{node}: {directory} holds no database; restore one there, or choose another node"
    for name, data_facts in facts.items():
        if data_facts.is_running:
            return f"{name}: a server runs in {directory}; stop it"
    if own.version != own.programs_version:
        return (
            f"{node}: the data are of PostgreSQL {own.version}, but the programs of {own.programs_version}; "
            f"run: standfast resource set {database.name} postgresql-replica bindir=DIRECTORY"
        )
    return ""


def _find_live_timeline(database: Database) -> int:
    histories = (copy.report.history for copy in database.clone.copies if copy.is_primary and copy.report)
    return next(
        (int(history[-1].name) for history in histories if history and history[-1].name.isdecimal()), 0
    )


def _recover(context: ClusterContext, database: Database, journal: Replacement, recovery: Recovery) -> str:
    step = ReplaceData(
        action=DataAction.RECOVER,
        parameters=database.parameters,
        token=journal.token,
        identity=journal.old_identity,
        term=journal.term,
        timeline=journal.timeline,
        recovery=recovery,
    )
    if not recovery.command:
        copies = _inspect_nodes(context, database, recovery)
        known = (copy.discarded for copy in copies.values() if copy.identity == journal.old_identity)
        step = replace(step, discarded=max(known, key=len, default=()))
    return replacement.run_step(context, journal.node, step).identity
