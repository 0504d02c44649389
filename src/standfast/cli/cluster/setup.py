"""standfast cluster setup: turns machines with the package into a running cluster."""

import secrets
from pathlib import Path

from msgspec.structs import replace

from standfast.cli.admin.change import read_config
from standfast.cli.cluster import preflight, provisioning
from standfast.cli.cluster.operation import OPERATION_OPTIONS, Operation, describe_action, run_operation
from standfast.cli.cluster.remote import parse_node_name
from standfast.cli.services.wait import WAIT_OPTIONS
from standfast.cli.support.archive import check_destination, write_new_file
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.conf.edit.node_edits import render_initial_conf
from standfast.conf.load import load_cluster
from standfast.conf.model import Cluster
from standfast.wire.node_steps import KEY_BYTES, NODES_MAX, NodeFiles, compute_key_digest


@Command(
    "standfast cluster setup",
    Argument("<name>", "The name of the cluster"),
    Argument("<node>...", "The host name of each node", convert=parse_node_name),
    Option("-f, --file <file>", "Only write the configuration to this new file", key="conf_file"),
    *OPERATION_OPTIONS,
    *WAIT_OPTIONS,
    description="Checks names, ports, clocks and versions on all nodes, installs a new key and configuration, starts "
    "the nodes and enables them at boot. A failure is rolled back, and the command can be repeated.",
)
def main(args: Invocation) -> int:
    """Set up a cluster, or complete an earlier setup."""
    if len(args.node) > NODES_MAX:
        raise UsageError(f"a cluster has at most {NODES_MAX} nodes")
    if len({node.lower() for node in args.node}) < len(args.node):
        raise UsageError("name each node only once")
    return run_operation(args, _set_up_cluster if args.conf_file is None else _write_conf_file)


def _set_up_cluster(operation: Operation) -> str:
    name, nodes = operation.args.name, operation.args.node
    files = NodeFiles(conf=_render_conf(operation), key=secrets.token_bytes(KEY_BYTES))
    operation.report(f"Connecting to {', '.join(nodes)}")
    facts = preflight.inspect_nodes(operation, nodes)
    preflight.refuse_problems(preflight.list_foreign_nodes(facts, name))
    new = [node for node in nodes if not facts[node].has_conf]
    if configured := [node for node in nodes if node not in new]:
        source = max(configured, key=lambda node: (facts[node].is_running, facts[node].config_version))
        files, operation.result.diff = (
            replace(provisioning.export_files(operation, source), decisions=b""),
            "",
        )
        preflight.refuse_problems(preflight.list_foreign_nodes(facts, name, compute_key_digest(files.key)))
        _require_same_cluster(operation, source, load_cluster(source, files.conf.encode()))
        if status := facts[source].status:
            for node in new:
                preflight.refuse_active_predecessor(status, node)
    stopped = provisioning.list_stopped_nodes(facts)
    disabled = [node for node in nodes if facts[node].is_enabled is False]
    if stopped:
        preflight.run_preflight(operation, nodes, files.conf, is_new_cluster=not configured)
    plan = describe_action("install the configuration and key on", new)
    plan += describe_action("enable the cluster at boot on", disabled) + describe_action("start", stopped)
    operation.approve(plan)
    if not operation.args.dry_run:
        with (
            provisioning.install_files(operation, new, files),
            operation.undo_on_failure(
                "stopping the new nodes", lambda: provisioning.stop_nodes(operation, new)
            ),
        ):
            provisioning.enable_nodes(operation, [node for node in disabled if node not in new])
            provisioning.start_nodes(operation, facts)
    provisioning.wait_for_services(operation, nodes)
    advice = (
        ""
        if configured
        else "\nServices cannot fail over without fencing. Next: standfast fence device add --help"
    )
    return f"Cluster {name} is running on {', '.join(nodes)}{advice}"


def _write_conf_file(operation: Operation) -> str:
    path, conf = Path(operation.args.conf_file), _render_conf(operation)
    if path.is_file():
        cluster = load_cluster(str(path), read_config(operation.args).text.encode())
        _require_same_cluster(operation, str(path), cluster)
        operation.result.diff = ""
    else:
        check_destination(path)
        if operation.approve([f"write {path}"]):
            write_new_file(path, conf.encode())
    return f"The configuration is in {path}"


def _render_conf(operation: Operation) -> str:
    conf = render_initial_conf(operation.args.name, operation.args.node)
    load_cluster("cluster.conf", conf.encode())
    operation.result.diff = "".join(f"+{line}\n" for line in conf.splitlines())
    return conf


def _require_same_cluster(operation: Operation, where: str, cluster: Cluster) -> None:
    names = [node.name.lower() for node in cluster.nodes]
    if cluster.name != operation.args.name or set(names) != {node.lower() for node in operation.args.node}:
        problem = f'{where}: the cluster "{cluster.name}" already exists with the nodes {", ".join(names)}'
        preflight.refuse_problems(
            [f'{problem}; change it with "standfast node add" or "standfast node remove"']
        )
