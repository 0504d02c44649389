"""standfast cluster backup and restore: save the cluster's files, and install them on all nodes again."""

import time
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from standfast.cli.admin.change import DRY_RUN
from standfast.cli.cluster import preflight, provisioning, restored_state
from standfast.cli.cluster.backup_archive import BYTES_MAX, decode_backup, encode_backup
from standfast.cli.cluster.operation import OPERATION_OPTIONS, Operation, describe_action, run_operation
from standfast.cli.cluster.start_stop import WITHOUT, inspect_cluster
from standfast.cli.support.archive import check_destination, write_new_file
from standfast.command_line.declaration import JSON, YES, Argument, Command, Invocation
from standfast.conf.edit.versions import set_config_version
from standfast.conf.load import load_cluster
from standfast.conf.parse import parse
from standfast.errors import StandfastError
from standfast.operations.configuration.documents import render_redacted_diff
from standfast.this_machine.conf_file import read_file
from standfast.this_machine.node_settings import find_node_name
from standfast.wire.node_steps import NodeFiles


@Command(
    "standfast cluster backup",
    Argument("<file>", "The archive to create, such as shop.tar.gz"),
    DRY_RUN,
    YES,
    JSON,
    description="Saves this node's configuration, key, other files in /etc/cluster and permanent decisions, such as "
    "disabled services. The archive contains secrets and no application data.",
)
def back_up_cluster(args: Invocation) -> int:
    """Write a backup."""
    return run_operation(args, _back_up_cluster)


@Command(
    "standfast cluster restore",
    Argument("<file>", 'An archive from "standfast cluster backup"'),
    WITHOUT,
    *OPERATION_OPTIONS,
    description='Installs a backup on all its nodes, which must be stopped or new. Then run "standfast cluster start".',
)
def restore_cluster(args: Invocation) -> int:
    """Restore a backup."""
    return run_operation(args, _restore_cluster)


def _back_up_cluster(operation: Operation) -> str:
    path, cluster = Path(operation.args.file), provisioning.read_local_cluster(operation)
    files = provisioning.export_files(operation, find_node_name(operation.args.environ))
    if not files.key:
        raise StandfastError(
            "this node has no cluster key; use another node, or run: standfast keygen", code="key-missing"
        )
    summary = f"Version {cluster.config_version} of cluster {cluster.name} is saved in {path}, with its key and passwords"
    with suppress(StandfastError, OSError):
        if path.is_file() and _read_backup(str(path)) == files:
            return summary
    check_destination(path)
    if operation.approve(
        [f"save cluster.conf and the key in {path}", *(f"save /{one.path}" for one in files.site_files)]
    ):
        write_new_file(path, encode_backup(files, int(time.time())))
    return summary


def _restore_cluster(operation: Operation) -> str:
    name = operation.args.file
    files = _read_backup(name)
    cluster = load_cluster(f"{name}: cluster.conf", files.conf.encode())
    facts = inspect_cluster(operation, cluster)
    valid = {node: found for node, found in facts.items() if found.cluster}
    preflight.refuse_problems(preflight.list_foreign_nodes(valid, cluster.name))
    current = operation.access.map(facts, lambda node: provisioning.export_files(operation, node))

    # The highest version wins when nodes meet, so an older configuration needs a new number.
    version = max(cluster.config_version, *(found.last_version for found in facts.values()))
    document = set_config_version(parse(name, files.conf.encode()), version)
    newest = {current[node].conf for node, found in valid.items() if found.config_version == version}
    if newest - {document.text} or (not newest and version > cluster.config_version):
        version += 1
        document = set_config_version(document, version)
    files = replace(files, conf=document.text)
    if newest:
        operation.result.diff = render_redacted_diff(parse(name, min(newest).encode()), document)

    outdated = [node for node in facts if not _contains_files(current[node], files)]
    disabled = [node for node, found in facts.items() if found.is_enabled is False]
    if outdated:
        preflight.refuse_problems(
            f'{node}: it is running; run "standfast cluster stop" first, or use "standfast config rollback" or '
            '"standfast node replace"'
            for node, found in facts.items()
            if found.is_running or found.has_corosync
        )
        preflight.run_preflight(operation, facts, files.conf)
    for node in sorted({node.name for node in cluster.nodes} - facts.keys()):
        operation.warn(f"{node} keeps its current files; do not start it with them")
    state = restored_state.StateRestore(store=files.decisions)
    if not any(found.is_running for found in facts.values()):
        state = restored_state.plan_state_restore(operation, cluster.name, files, facts, current)
        files = replace(files, decisions=state.store)
    overwritten = ", ".join(node for node in outdated if facts[node].has_conf)
    plan = describe_action(f"install the backup as version {version} on", outdated)
    plan += [*state.plan, *describe_action("enable the cluster at boot on", disabled)]
    consequences = [f"replaces the configuration and key on {overwritten}"] if overwritten else []
    if operation.approve(plan, " and ".join(consequences + describe_action("removes", state.remove))):
        restored_state.restore_state(operation, state)
        with provisioning.install_files(operation, outdated, files, overwrite=True):
            provisioning.enable_nodes(operation, [node for node in disabled if node not in outdated])
        restored_state.remove_omitted_nodes(operation, state)
    advice = "; start it with: standfast cluster start" if provisioning.list_stopped_nodes(facts) else ""
    return f"Cluster {cluster.name} is restored as version {version}{advice}"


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
