"""standfast quorum device add|remove: changes the quorum server while the services keep running."""

from msgspec.structs import replace

from standfast.cli.admin.change import (
    CHANGE_OPTIONS,
    change_config,
    prepare_change,
    read_config,
    report_change,
)
from standfast.cli.cluster import live_change
from standfast.cli.cluster.maintenance import fetch_status, print_progress
from standfast.cli.cluster.quorum_certificates import issue_certificate, start_quorum_server
from standfast.cli.cluster.remote import ACCESS_OPTIONS, NodeAccess, parse_node_name
from standfast.command_line.declaration import Argument, Command, Invocation, Option
from standfast.conf.edit.quorum_device_edits import add_quorum_device, remove_quorum_device
from standfast.conf.load import load_cluster
from standfast.conf.messaging import QuorumDevice, Tls
from standfast.conf.model import Cluster
from standfast.operations.configuration.change import Edit
from standfast.wire import node_steps
from standfast.wire.control import Status

VOTE_S_MAX = 90.0
_SETTINGS = ("port", "algorithm", "tls", "tie_breaker")

Command("standfast quorum")
Command(
    "standfast quorum device",
    *CHANGE_OPTIONS,
    *ACCESS_OPTIONS,
    description="corosync is restarted on all nodes in maintenance mode, and the services keep running. "
    "After an interruption, repeat the command on the same node.",
)


@Command(
    "standfast quorum device add",
    Argument(
        "<host>", "A machine outside the cluster with the package corosync-qnetd", convert=parse_node_name
    ),
    Option("--port <port>", "The server's TCP port (default: 5403)"),
    Option(
        "--algorithm <ffsplit|lms>",
        "ffsplit (default) for an even number of nodes; lms lets one node continue",
    ),
    Option("--tls <required|on|off>", "Whether to use TLS (default: required)"),
    Option("--tie-breaker <node-id>", "Which half wins a tie: lowest (default), highest or a node ID"),
    Option(
        "--keep-certificates", "Use the certificates that the nodes have, and do not log in to the server"
    ),
    description="Logs in to the server with ssh, starts corosync-qnetd, has it sign a certificate for the cluster, "
    "and installs that on all nodes. With --file, only the file is edited.",
)
def _add_device(args: Invocation) -> int:
    attributes = {"host": args.host} | {name: args.values[name] for name in _SETTINGS if args.values[name]}
    return _change_device(args, lambda old: add_quorum_device(old, attributes))


@Command("standfast quorum device remove")
def _remove_device(args: Invocation) -> int:
    return _change_device(args, remove_quorum_device)


def _change_device(args: Invocation, edit: Edit) -> int:
    if args.conf_file is not None:
        return change_config(args, edit)
    with NodeAccess(args) as access:
        is_resumed = live_change.finish_interrupted_change(args, access)
        text, result = prepare_change(args, read_config(args, for_edit=True), edit, ())
        cluster = load_cluster("cluster.conf", text.encode())
        nodes, device = [node.name for node in cluster.nodes], cluster.messaging.device
        if result.changed:
            live_change.check_stack_restart(fetch_status(args), cluster)
            access.connect(nodes)
            for line in (*result.changes, *(f"warning: {warning}" for warning in result.warnings)):
                print_progress(args, line)
        if result.changed and not args.dry_run:
            if device is not None:
                _prepare_nodes(args, access, cluster, device)
            live_change.apply_with_stack_restart(args, access, text, "changing the quorum device")
        if is_resumed and not result.changed:
            result = replace(result, changed=True, old=result.new - 1)
        if result.changed and not args.dry_run:
            if device is None:
                access.map(
                    nodes, lambda node: access.run_step(node, node_steps.InstallQuorumCertificates({}))
                )
            else:
                live_change.await_status(args, _describe_missing_vote, VOTE_S_MAX)
    return report_change(args, result)


def _prepare_nodes(args: Invocation, access: NodeAccess, cluster: Cluster, device: QuorumDevice) -> None:
    nodes = [node.name for node in cluster.nodes]
    uses_tls = device.tls is not Tls.OFF
    must_issue = uses_tls and not args.keep_certificates
    if must_issue:
        print_progress(args, f"Starting corosync-qnetd on {device.host}")
        start_quorum_server(access, device.host)
    check = node_steps.CheckQuorumServer(
        device.host, device.port, needs_certificates=uses_tls and not must_issue
    )
    access.map(nodes, lambda node: access.run_step(node, check))
    if must_issue:
        print_progress(args, f"Installing a certificate on {', '.join(nodes)}")
        install = node_steps.InstallQuorumCertificates(issue_certificate(access, device.host, cluster.name))
        access.map(nodes, lambda node: access.run_step(node, install))


def _describe_missing_vote(status: Status) -> str:
    if status.election is not None and status.election.device_votes:
        return ""
    return (
        "the quorum device is configured but gives no vote; see: journalctl -u corosync-qdevice, "
        "or undo this with: standfast quorum device remove"
    )
