"""Runs the steps of `standfast cluster restore` that concern the durable store."""

from typing import assert_never

from standfast.cluster.store.durable_store import decode_store
from standfast.cluster.store.restored_store import compare_stores
from standfast.conf.load import load_cluster
from standfast.decoding import UnreadableError
from standfast.errors import RefusedError
from standfast.node.files.node_paths import NodePaths
from standfast.node.files.store_files import export_disk_store
from standfast.steps.node_files import merge_store
from standfast.wire.steps.node_steps import StepResult
from standfast.wire.steps.restore_steps import CompareStores, ExportStore, MergeStore, RestoreStep


def run_step(step: RestoreStep, paths: NodePaths) -> StepResult:
    """Run a step. Raises StandfastError, OSError, UnreadableError."""
    match step:
        case ExportStore():
            return StepResult(store=export_disk_store(paths))
        case CompareStores():
            try:
                decode_store(step.backup_store)
            except UnreadableError as error:
                text = f"the decisions in the backup are damaged ({error}); nothing was changed, use another copy"
                raise RefusedError(text, code="backup-invalid") from error
            current = load_cluster("cluster.conf", step.conf.encode()) if step.conf else None
            backup = load_cluster("cluster.conf", step.backup_conf.encode())
            return StepResult(comparison=compare_stores(step, backup, current))
        case MergeStore():
            return StepResult(changed=merge_store(paths, decode_store(step.store)))
        case _:
            assert_never(step)
