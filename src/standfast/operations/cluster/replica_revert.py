"""Ends a restore or upgrade: returns to the old data, or deletes them."""

from msgspec import Struct
from msgspec.structs import replace

from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.operations.cluster import replacement
from standfast.operations.cluster.context import ClusterContext, ClusterPlan, ClusterResult
from standfast.operations.cluster.replacement import Database, ReplacementPlan
from standfast.wire.replacements import DataAction, ReplaceData, Replacement, ReplacementKind
from standfast.wire.replicas import get_base_identity, make_declared_identity


class RevertReplacement(Struct, frozen=True, kw_only=True):
    """Cancel an unfinished restore or upgrade, or declare the data that a finished one has moved aside."""

    service: ServiceName

    def plan(self, context: ClusterContext) -> ReplacementPlan:
        """Check that the old data are still there."""
        database = replacement.open_database(context, self.service)
        last, name = database.journal, database.name
        if last and last.kind is ReplacementKind.REVERT and not last.is_confirmed:
            if last.is_committed(database.clone):
                return replacement.plan_resumption(database, last)
            last = last.earlier
        if last and not last.is_committed(database.clone):
            changes = (f"cancel the unfinished {last.kind} of {name}, which has not changed the database",)
            return ReplacementPlan(summary="", changes=changes, database=database, journal=last)
        if not last or last.is_confirmed or last.kind is ReplacementKind.DECLARE:
            raise StandfastError(f"{name} has no unconfirmed restore or upgrade", code="request-failed")
        return _plan_return(context, database, last)

    def execute(self, context: ClusterContext, plan: ReplacementPlan) -> ClusterResult:
        """Put the old data back into service."""
        name = plan.database.name
        if plan.journal.kind is not ReplacementKind.REVERT:
            replacement.cancel_replacement(context, plan.database, plan.journal)
            return ClusterResult(f"The {plan.journal.kind} of {name} is canceled")
        replacement.carry_out(context, plan)
        return ClusterResult(
            f"{name} has its old data again. To delete the others, run: standfast replica confirm {name}"
        )


class ConfirmationPlan(ClusterPlan, frozen=True, kw_only=True):
    """The step that deletes the old data on each node."""

    database: Database
    step: ReplaceData


class ConfirmReplacement(Struct, frozen=True, kw_only=True):
    """Delete the data that restores, upgrades, declarations and reseeds have moved aside."""

    service: ServiceName

    def plan(self, context: ClusterContext) -> ConfirmationPlan:
        """List the old data. Raises StandfastError until every online node has the new data."""
        database = replacement.open_database(context, self.service)
        journal, clone = database.journal, database.clone
        if not clone.primary or (journal and not journal.is_finished):
            text = f"{database.name} does not run with its new data yet; see: standfast replica status"
            raise StandfastError(text, code="request-failed")
        if journal and journal.paths and database.absent_nodes:
            text = f"the old version's data must be deleted on all nodes; start {', '.join(database.absent_nodes)}"
            raise StandfastError(text, code="nodes-unfit")
        step = ReplaceData(
            action=DataAction.INSPECT,
            parameters=database.parameters,
            other_paths=journal.old_paths if journal else {},
            identity=clone.identity,
        )
        facts = replacement.run_on_nodes(context, database.nodes, step)
        if behind := [node for node, one in facts.items() if one.identity != clone.identity]:
            text = f"the copy on {', '.join(behind)} is not seeded yet; see: standfast replica status"
            raise StandfastError(text, code="nodes-unfit")
        for node in database.absent_nodes:
            context.reporter.warn(
                f"{node} is not online, and keeps its old data until you repeat this command"
            )
        changes = [f"delete {kept.path} on {node}" for node, one in facts.items() for kept in one.kept]
        return ConfirmationPlan(
            summary=f"{database.name} has no old data",
            changes=tuple(changes or ([f"close the {journal.kind} of {database.name}"] if journal else ())),
            consequence="cannot be undone",
            database=database,
            step=replace(step, action=DataAction.CONFIRM),
        )

    def execute(self, context: ClusterContext, plan: ConfirmationPlan) -> ClusterResult:
        """Delete the old data. The journal forbids a revert before the first file is gone."""
        database = plan.database
        if journal := database.journal:
            replacement.write_journal(context, database, replace(journal, is_confirmed=True))
        if plan.changes:
            replacement.run_on_nodes(context, database.nodes, plan.step)
        if journal:
            replacement.write_journal(context, database, None)
        return ClusterResult(plan.summary)


def _plan_return(context: ClusterContext, database: Database, last: Replacement) -> ReplacementPlan:
    node = replacement.choose_node(database, last.node)
    step = ReplaceData(action=DataAction.INSPECT, parameters=database.parameters | last.old_paths)
    facts = replacement.run_on_nodes(context, database.nodes, step)
    # The old data were moved aside, unless they have a directory of their own or the installation has not begun.
    kept = [one.identity for one in facts[node].kept if one.path.endswith(last.token)]
    if not last.old_identity or [*kept, facts[node].identity][0] != last.old_identity:
        text = f"{node} no longer has the data from before the {last.kind}; restore a backup, or declare another copy"
        raise StandfastError(text, code="nodes-unfit")
    if not last.had_primary:
        context.reporter.warn(
            f"{node} was not the primary before the {last.kind}, so its old data may lack writes"
        )
    if "directory" in last.paths:  # the new version has used further timelines
        facts = replacement.run_on_nodes(
            context, database.nodes, replace(step, parameters=database.parameters)
        )
    journal = replacement.begin_journal(database, ReplacementKind.REVERT, "", node, facts)
    changes = (
        f"stop all copies of {database.name}",
        *(f"set {name} back to {path or 'its default'}" for name, path in last.old_paths.items()),
        f"make the data from before the {last.kind} the primary on {node}, and keep its current data until you confirm",
        *replacement.describe_reseeds(database, node),
    )
    journal = replace(
        journal,
        source_identity=last.old_identity,
        identity=make_declared_identity(get_base_identity(last.old_identity), journal.token),
        timeline=max(journal.timeline, last.timeline),
        paths=last.old_paths,
        old_paths=last.paths,
    )
    consequence = f"discards every write since the {last.kind}"
    return ReplacementPlan(
        summary="", changes=changes, consequence=consequence, database=database, journal=journal
    )
