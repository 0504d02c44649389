"""standfast node add, remove and replace: change the machines of a running cluster."""

from standfast.cli.admin.arguments import parse_settings
from standfast.cli.admin.change import FILE_OPTION, change_config
from standfast.cli.admin.fence_devices import update_fence_device
from standfast.cli.cluster.operation import OPERATION_OPTIONS, CommandRun, run_command
from standfast.cli.services.operation_runner import FORCE
from standfast.cli.services.wait import WAIT_OPTIONS
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.conf.edit.fence_edits import FenceDeviceSpec
from standfast.conf.syntax.document import Document
from standfast.operations.cluster.add_node import AddNode, ReplaceNode
from standfast.operations.cluster.context import ClusterOperation, ClusterPlan
from standfast.operations.cluster.node_list import make_removal
from standfast.operations.cluster.remove_node import RemoveNode
from standfast.operations.cluster.shell_transport import parse_node_name

_NODE = Argument("<node>", "The host name of the node", convert=parse_node_name)
_FULL_STOP = Option("--full-stop", "Stop all services if the change is impossible otherwise, as with GFS2")


@Command(
    "standfast node add",
    _NODE,
    Argument(
        "[<name=value>...]", "The node's parameters for its fence device, such as plug=3", key="parameters"
    ),
    Option("--fence <device>", "Fence the node with this existing device"),
    Option("--link <address>...", "The node's address on each additional link", convert=parse_node_name),
    _FULL_STOP,
    *OPERATION_OPTIONS,
    *WAIT_OPTIONS,
    FILE_OPTION,
    description="Checks the machine, adds it to the configuration, copies the cluster's files to it, starts it and "
    "enables it at boot.",
)
def add_node(args: Invocation) -> int:
    """Add a node, or complete an earlier addition."""
    if args.parameters and not args.fence:
        raise UsageError("add one node at a time; fence parameters require --fence")
    settings = parse_settings(args, args.parameters)

    def add_fencing(document: Document) -> Document:
        spec = FenceDeviceSpec(name=args.fence, settings={}, nodes={args.node: settings})
        return update_fence_device(args, document, spec)

    operation = AddNode(
        node=args.node,
        links=tuple(args.link or ()),
        add_fencing=add_fencing if args.fence else None,
        may_stop=bool(args.full_stop),
    )
    return _change_nodes(args, operation) if args.conf_file is None else change_config(args, operation.edit)


@Command(
    "standfast node replace",
    _NODE,
    Option("--keep-attributes", "Keep the promotion scores, because the new machine has the old one's data"),
    *OPERATION_OPTIONS,
    *WAIT_OPTIONS,
    description="Sets up a new or reinstalled machine with the name and addresses of a node that has left or was fenced.",
)
def replace_node(args: Invocation) -> int:
    """Install the cluster's files on a machine that takes the place of a node."""
    return _change_nodes(args, ReplaceNode(node=args.node, keeps_attributes=bool(args.keep_attributes)))


@Command(
    "standfast node remove",
    _NODE,
    _FULL_STOP,
    *OPERATION_OPTIONS,
    *WAIT_OPTIONS,
    FILE_OPTION,
    FORCE,
    description="Moves the node's services off, stops it, removes it from the configuration and its failover domains, "
    "and deletes its key. Run it on another node.",
)
def remove_node(args: Invocation) -> int:
    """Remove a node, or complete an earlier removal."""
    if args.conf_file is not None:
        return change_config(args, make_removal(args.node))
    return _change_nodes(args, RemoveNode(node=args.node, may_stop=bool(args.full_stop)))


def _change_nodes[Plan: ClusterPlan](args: Invocation, operation: ClusterOperation[Plan]) -> int:
    def work(run: CommandRun) -> str:
        run.finish_interrupted_change()
        return run.perform(operation)

    return run_command(args, work)
