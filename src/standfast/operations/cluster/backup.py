"""Saves the cluster's files in an archive, and installs them on all nodes again."""

import time
from contextlib import suppress
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.edit.versions import set_config_version
from standfast.conf.load import load_cluster
from standfast.conf.syntax.parse import parse
from standfast.errors import StandfastError
from standfast.operations.cluster import preflight, provisioning, restored_state
from standfast.operations.cluster.backup_archive import BYTES_MAX, decode_backup, encode_backup
from standfast.operations.cluster.context import (
    ClusterContext,
    ClusterPlan,
    ClusterResult,
    describe_action,
)
from standfast.operations.cluster.start_stop import inspect_cluster
from standfast.operations.config.documents import render_redacted_diff
from standfast.this_machine.conf_file import read_file
from standfast.this_machine.new_file import check_destination, write_new_file
from standfast.wire.steps.node_steps import NodeFiles


class BackupPlan(ClusterPlan, frozen=True, kw_only=True):
    """The files to save."""

    files: NodeFiles


class RestorePlan(ClusterPlan, frozen=True, kw_only=True):
    """The files that the `outdated` nodes get, the other nodes to enable at boot, and the changes to their stores."""

    files: NodeFiles
    outdated: tuple[str, ...]
    disabled: tuple[str, ...]
    state: restored_state.StateRestore


class BackUpCluster(Struct, frozen=True):
    """Save the coordinator's configuration, key, site files and permanent decisions in a new archive."""

    path: Path

    def plan(self, context: ClusterContext) -> BackupPlan:
        """Read the files. An existing archive must already contain them."""
        path, cluster = self.path, context.coordinator.read_cluster()
        files = provisioning.export_files(context, context.coordinator.name)
        if not files.key:
            raise StandfastError(
                "this node has no cluster key; use another node, or run: standfast cluster keygen",
                code="key-missing",
            )
        summary = f"Version {cluster.config_version} of cluster {cluster.name} is saved in {path}"
        summary += ", with its key and passwords"
        with suppress(StandfastError, OSError):
            if path.is_file() and _read_backup(str(path)) == files:
                return BackupPlan(summary=summary, files=files)
        check_destination(path)
        changes = (
            f"save cluster.conf and the key in {path}",
            *(f"save /{file.path}" for file in files.site_files),
        )
        return BackupPlan(summary=summary, changes=changes, files=files)

    def execute(self, _context: ClusterContext, plan: BackupPlan, /) -> ClusterResult:
        """Write the archive."""
        if plan.changes:
            write_new_file(self.path, encode_backup(plan.files, int(time.time())))
        return ClusterResult(plan.summary)


class RestoreCluster(Struct, frozen=True, kw_only=True):
    """Install a backup on all its nodes except those of `without`. A failed installation is rolled back."""

    file: str
    without: tuple[str, ...] = ()

    def plan(self, context: ClusterContext) -> RestorePlan:
        """Verify the archive, and compare it with the nodes."""
        name = self.file
        files = _read_backup(name)
        cluster = load_cluster(f"{name}: cluster.conf", files.conf.encode())
        facts = inspect_cluster(context, cluster, self.without)
        preflight.refuse_diskless_nodes(
            facts, "put cluster.conf into /etc/cluster there, and run: standfast boot apply"
        )
        valid = {node: found for node, found in facts.items() if found.cluster}
        preflight.refuse_problems(preflight.list_foreign_nodes(valid, cluster.name))
        current = context.access.map(facts, lambda node: provisioning.export_files(context, node))

        # The highest version wins when nodes meet, so an older configuration needs a new number.
        version = max(cluster.config_version, *(found.last_version for found in facts.values()))
        document = set_config_version(parse(name, files.conf.encode()), version)
        newest = {current[node].conf for node, found in valid.items() if found.config_version == version}
        if newest - {document.text} or (not newest and version > cluster.config_version):
            version += 1
            document = set_config_version(document, version)
        files = replace(files, conf=document.text)

        outdated = [node for node in facts if not _contains_files(current[node], files)]
        disabled = [node for node, found in facts.items() if found.is_enabled is False]
        if outdated:
            preflight.refuse_problems(
                f'{node}: it is running; run "standfast cluster stop" first, or use "standfast config rollback" or '
                '"standfast node replace"'
                for node, found in facts.items()
                if found.is_running or found.has_corosync
            )
            preflight.run_preflight(context, facts, files.conf)
        for node in sorted({node.name for node in cluster.nodes} - facts.keys()):
            context.reporter.warn(f"{node} keeps its current files; do not start it with them")
        state = restored_state.StateRestore(store=files.decisions)
        if not any(found.is_running for found in facts.values()):
            state = restored_state.plan_state_restore(context, cluster.name, files, facts, current)
            files = replace(files, decisions=state.store)
        overwritten = ", ".join(node for node in outdated if facts[node].has_conf)
        plan = describe_action(f"install the backup as version {version} on", outdated)
        plan += [*state.plan, *describe_action("enable the cluster at boot on", disabled)]
        consequences = [f"replaces the configuration and key on {overwritten}"] if overwritten else []
        advice = "; start it with: standfast cluster start" if provisioning.list_stopped_nodes(facts) else ""
        return RestorePlan(
            summary=f"Cluster {cluster.name} is restored as version {version}{advice}",
            changes=tuple(plan),
            consequence=" and ".join(consequences + describe_action("removes", state.remove)),
            diff=render_redacted_diff(parse(name, min(newest).encode()), document) if newest else "",
            files=files,
            outdated=tuple(outdated),
            disabled=tuple(node for node in disabled if node not in outdated),
            state=state,
        )

    def execute(self, context: ClusterContext, plan: RestorePlan) -> ClusterResult:
        """Update the stores, install the files, and remove the nodes that the backup omits."""
        if plan.changes:
            restored_state.restore_state(context, plan.state)
            with provisioning.install_files(context, plan.outdated, plan.files, overwrite=True):
                provisioning.enable_nodes(context, plan.disabled)
            restored_state.remove_omitted_nodes(context, plan.state)
        return ClusterResult(plan.summary)


def _contains_files(current: NodeFiles, wanted: NodeFiles) -> bool:
    contents = {file.path: file.data for file in current.site_files}
    has_site_files = all(contents.get(file.path) == file.data for file in wanted.site_files)
    return has_site_files and (current.conf, current.key) == (wanted.conf, wanted.key)


def _read_backup(name: str) -> NodeFiles:
    try:
        return decode_backup(name, read_file(name, BYTES_MAX))
    except OSError as error:
        raise StandfastError(
            f"{name}: cannot read: {error.strerror}; check the path, and run as root", code="backup-invalid"
        ) from error
