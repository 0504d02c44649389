"""Upgrades a replicated PostgreSQL database to a later major version."""

import re
from collections.abc import Mapping
from hashlib import sha256

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.operations.cluster import replacement
from standfast.operations.cluster.context import ClusterContext, ClusterResult
from standfast.operations.cluster.replacement import Database, ReplacementPlan
from standfast.operations.config.change import ChangeConfig
from standfast.wire.postgresql_formats import describe_unsupported_version
from standfast.wire.steps.postgresql_losses import add_losses, describe_unlogged_loss, list_losses
from standfast.wire.steps.replacements import DataAction, DataFacts, ReplaceData, Replacement, ReplacementKind

_CONSUMER_NOTE = "pg_upgrade fails if their consumers lag, so stop the writes first"


class UpgradeDatabase(Struct, frozen=True, kw_only=True):
    """Run pg_upgrade on the primary, change the resource's paths, and seed the secondaries."""

    service: ServiceName
    bindir: str
    directory: str = (
        ""  # by default the current one, with the new version in its name if that keeps its volumes
    )
    jobs: int = 1
    clones_files: bool = False

    def plan(self, context: ClusterContext) -> ReplacementPlan:
        """Check all nodes, and run `pg_upgrade --check` on the primary."""
        database = replacement.open_database(context, self.service)
        # The other options do not affect the result, so a resumption may change them.
        goal = {"service": self.service, "bindir": self.bindir, "directory": self.directory}
        request = sha256(json.encode(goal)).hexdigest()[:16]
        if journal := replacement.find_resumable(database, ReplacementKind.UPGRADE, request):
            return replacement.plan_resumption(database, journal)
        if database.absent_nodes or not database.clone.primary:
            text = "an upgrade needs a running primary, and every copy's node online; see: standfast replica status"
            raise StandfastError(text, code="nodes-unfit")
        node, parameters = replacement.choose_node(database, database.clone.primary), database.parameters
        step = ReplaceData(
            action=DataAction.INSPECT_UPGRADE,
            parameters=parameters,
            other_paths={"bindir": self.bindir},
            identity=database.clone.identity,
            jobs=self.jobs,
            clones_files=self.clones_files,
        )
        facts = replacement.run_on_nodes(context, database.nodes, step)
        old, new = _check_versions(facts, node)
        bound = ", ".join(name for name, data_facts in facts.items() if data_facts.has_own_volumes)
        directory = self.directory or (parameters["directory"] if bound else "")
        paths = choose_paths(parameters, replace(self, directory=directory), old, new)
        if "directory" in paths and bound:
            context.reporter.warn(f"{directory} may not be on the volumes that the database has on {bound}")
        edit = replacement.build_path_edit(database.service, paths)
        change = ChangeConfig(edit=edit).validate(context, context.coordinator.read_config(for_edit=True))
        step = replace(
            step, action=DataAction.CHECK_UPGRADE, other_paths=paths, needed_files=facts[node].needed_files
        )
        replacement.run_on_nodes(context, database.nodes, step)
        journal = replacement.begin_journal(database, ReplacementKind.UPGRADE, request, node, facts)
        tables, subscriptions = facts[node].unlogged_tables, facts[node].subscriptions if old < 17 else ""
        disabling = f"disable the subscriptions {subscriptions}, which lose their tables and positions"
        verb = "clone" if self.clones_files else "copy"
        changes = (
            f"stop all copies of {database.name}",
            f"{verb} the data from PostgreSQL {old} to {new} with pg_upgrade on {node}, whose checks have passed",
            f"set {', '.join(f'{name} to {path}' for name, path in paths.items())}",
            f"start the primary on {node}, and keep its old data until you confirm",
            *(
                f"{line}, unless they are logical ones; {_CONSUMER_NOTE}" if old >= 17 else line
                for line in replacement.describe_lost_slots(database)
            ),
            *describe_unlogged_loss(tables),
            *([disabling] if subscriptions else ()),
            *replacement.describe_reseeds(database, node),
        )
        return ReplacementPlan(
            summary="",
            changes=changes,
            consequence=add_losses("stops the database while its files are copied", tables, subscriptions),
            losses=list_losses(database.service, tables, subscriptions),
            diff=change.diff,
            database=database,
            journal=replace(
                journal, paths=paths, old_paths={name: parameters.get(name, "") for name in paths}
            ),
        )

    def execute(self, context: ClusterContext, plan: ReplacementPlan) -> ClusterResult:
        """Upgrade the primary's data, and put them into service."""
        database, name = plan.database, plan.database.name
        replacement.carry_out(
            context, plan, while_stopped=lambda journal: _upgrade(context, self, database, journal)
        )
        return ClusterResult(
            f"{name} is upgraded. Run vacuumdb --all --analyze-in-stages, update the extensions, "
            f"and take a new backup. Then run one of:\n  standfast replica confirm {name}\n  standfast replica revert {name}"
        )


def choose_paths(
    parameters: Mapping[str, str], request: UpgradeDatabase, old: int, new: int
) -> dict[str, str]:
    """Return the parameters that change. A directory without the version in its path is kept. Raises StandfastError."""

    def rename(path: str) -> str:
        return re.sub(rf"(?<=/){old}(?=/|$)", str(new), path)

    current = parameters["directory"].rstrip("/")
    directory = request.directory.rstrip("/") or rename(current)
    if directory == current:
        return {"bindir": request.bindir}
    if f"{directory}/".startswith(f"{current}/") or current.startswith(f"{directory}/"):
        raise StandfastError(
            f"{directory} overlaps {current}; choose another --directory", code="request-failed"
        )
    paths = {"bindir": request.bindir, "directory": directory}
    config = parameters.get("config_file", "")
    if not config and (debian := re.fullmatch(r"/var/lib/postgresql/([0-9]+/[^/]+)", current)):
        config = f"/etc/postgresql/{debian[1]}/postgresql.conf"
    if config:
        is_inside = config.startswith(f"{current}/")
        paths["config_file"] = directory + config.removeprefix(current) if is_inside else rename(config)
    elif re.fullmatch(r"/var/lib/postgresql/[0-9]+/[^/]+", directory):  # the agent would look in /etc
        paths["config_file"] = f"{directory}/postgresql.conf"
    if wal := parameters.get("wal_directory"):
        if rename(wal) == wal:
            text = f"both versions would use the WAL directory {wal}; add --directory {current}"
            raise StandfastError(text, code="request-failed")
        paths["wal_directory"] = rename(wal)
    return paths


def _check_versions(facts: Mapping[str, DataFacts], primary: str) -> tuple[int, int]:
    """Return the old and the new version."""
    old, new = facts[primary].version, facts[primary].other_version
    if new <= old:
        text = f"the database has version {old}, and these programs {new}; choose the --bindir of a later version"
        raise StandfastError(text, code="request-failed")
    if problem := describe_unsupported_version(str(new)):
        raise StandfastError(problem, code="request-failed")
    if odd := next((node for node, data_facts in facts.items() if data_facts.other_version != new), None):
        text = f"{odd}: the programs have version {facts[odd].other_version}; install PostgreSQL {new} there"
        raise StandfastError(text, code="nodes-unfit")
    return old, new


def _upgrade(
    context: ClusterContext, request: UpgradeDatabase, database: Database, journal: Replacement
) -> str:
    context.reporter.report(f"Running pg_upgrade on {journal.node}")
    step = ReplaceData(
        action=DataAction.UPGRADE,
        parameters=database.parameters,
        other_paths=journal.paths,
        token=journal.token,
        identity=journal.old_identity,
        term=journal.term,
        jobs=request.jobs,
        clones_files=request.clones_files,
    )
    return replacement.run_step(context, journal.node, step).identity
