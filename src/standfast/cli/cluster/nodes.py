"""standfast node add, remove and replace: change the machines of a running cluster."""

from collections.abc import Collection

from msgspec import Struct
from msgspec.structs import replace

from standfast.cli.admin.arguments import parse_settings
from standfast.cli.admin.change import FILE_OPTION, change_config, make_change, read_config
from standfast.cli.admin.fence_devices import update_fence_device
from standfast.cli.cluster import preflight, provisioning
from standfast.cli.cluster.live_change import (
    apply_with_stack_restart,
    check_stack_restart,
    finish_interrupted_change,
)
from standfast.cli.cluster.operation import OPERATION_OPTIONS, Operation, describe_action, run_operation
from standfast.cli.cluster.remote import parse_node_name
from standfast.cli.services.attribute import write_attribute
from standfast.cli.services.wait import WAIT_OPTIONS
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.conf.document import Document
from standfast.conf.edit.fence_edits import FenceDeviceSpec
from standfast.conf.edit.node_edits import append_node, delete_node, find_node
from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.edit.versions import increment_config_version
from standfast.conf.load import load_cluster
from standfast.conf.spelling import did_you_mean
from standfast.errors import NotQuorateError, StandfastError
from standfast.operations.configuration.change import Edit
from standfast.operations.configuration.documents import render_redacted_diff
from standfast.operations.configuration.submission import describe_refusal
from standfast.operations.daemon_client import ANSWER_S_MAX, extract_status, make_daemon_client
from standfast.resources.data_attributes import is_data_attribute
from standfast.wire.attributes import AttributeKind, NodeAttribute
from standfast.wire.bans import BAN_PREFIX
from standfast.wire.config import Changes, GetChanges
from standfast.wire.control import GetStatus, NodeStatus, Status
from standfast.wire.node_steps import NodeFiles, RemoveFiles, compute_key_digest

_NODE = Argument("<node>", "The host name of the node", convert=parse_node_name)
_FILE = "cluster.conf"
_RESTART = "restart corosync and the daemon, while services keep running, on"


class _NodeListChange(Struct, frozen=True):
    """A validated configuration with a node more or less."""

    text: str
    needs_restart: bool


@Command(
    "standfast node add",
    _NODE,
    Argument(
        "[<name=value>...]", "The node's parameters for its fence device, such as plug=3", key="parameters"
    ),
    Option("--fence <device>", "Fence the node with this existing device"),
    Option("--link <address>...", "The node's address on each additional link", convert=parse_node_name),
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

    def edit(document: Document) -> Document:
        if find_node(document, args.node) is not None:
            return document
        links = max(
            (len(one.elements("altname")) for one in document.root.find_all("clusternodes", "clusternode")),
            default=0,
        )
        if len(args.link or ()) != links:
            raise make_edit_error(
                f"the cluster has {links} additional link(s); give one --link ADDRESS for each"
            )
        edited = append_node(document, args.node, links=args.link or ())
        if not args.fence:
            return edited
        spec = FenceDeviceSpec(name=args.fence, settings={}, nodes={args.node: settings})
        return update_fence_device(args, edited, spec)

    if args.conf_file is not None:
        return change_config(args, edit)
    return run_operation(args, lambda operation: _join_node(operation, edit))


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

    def require_node(document: Document) -> Document:
        if find_node(document, args.node) is None:
            hint = _suggest_node(document, args.node) or f"; add it with: standfast node add {args.node}"
            raise make_edit_error(f'there is no node "{args.node}"{hint}')
        return document

    return run_operation(args, lambda operation: _join_node(operation, require_node))


@Command(
    "standfast node remove",
    _NODE,
    *OPERATION_OPTIONS,
    *WAIT_OPTIONS,
    FILE_OPTION,
    description="Moves the node's services off, stops it, removes it from the configuration and its failover domains, "
    "and deletes its key. Run it on another node.",
)
def remove_node(args: Invocation) -> int:
    """Remove a node, or complete an earlier removal."""
    if args.conf_file is not None:
        return change_config(args, _make_removal(args.node))
    return run_operation(args, _remove_node)


def _join_node(operation: Operation, edit: Edit) -> str:
    name = operation.args.node
    status, document, files = _read_cluster(operation)
    change = _plan_change(operation, status, document, edit)
    operation.report(f"Connecting to {name}")
    facts = preflight.inspect_nodes(operation, [name])
    preflight.refuse_problems(
        preflight.list_foreign_nodes(facts, status.cluster, compute_key_digest(files.key))
    )
    members = _list_members(status, without=name)
    new = [] if facts[name].is_running else [name]
    if new:
        preflight.refuse_active_predecessor(status, name)
        if change is not None and change.needs_restart:
            operation.access.connect(members)
        unreachable = operation.access.try_connect(members)
        for error in unreachable.values():
            operation.warn(f"skipping the checks on {error}")
        checked = [node for node in (*members, name) if node not in unreachable]
        preflight.run_preflight(operation, checked, change.text if change else files.conf)
    elif change is not None:
        preflight.refuse_problems([f'{name}: its daemon is running; run "standfast down" there first'])
    plan = [] if change is None else [f"add {name} to the configuration"]
    stale = _list_stale_attributes(operation, status, document) if new and not facts[name].has_conf else []
    plan += describe_action(
        "delete the attributes that describe the old machine's data:", [a.name for a in stale]
    )
    plan += describe_action("install the configuration and key on", new)
    plan += describe_action(_RESTART, members if change and change.needs_restart else ())
    plan += [f"enable the cluster at boot on {name}"] if facts[name].is_enabled is False else []
    plan += describe_action("start", provisioning.list_stopped_nodes(facts))
    if change is not None and not operation.args.fence:
        operation.warn(
            f"{name} has no fence device, so its failure would block recovery; see: standfast fence device --help"
        )
    if operation.approve(plan):
        for attribute in stale:
            write_attribute(operation.args, replace(attribute, value=None))
        if change is None:
            _install_and_start(operation, facts, files)
        elif change.needs_restart:
            _add_with_restart(operation, facts, replace(files, conf=change.text))
        else:
            with operation.undo_on_failure(
                f"removing {name} from the configuration", lambda: _undo_addition(operation)
            ):
                make_change(operation.args, edit)
                _install_and_start(operation, facts, replace(files, conf=read_config(operation.args).text))
    provisioning.wait_for_services(operation, [name])
    known = preflight.find_node_status(status, name)
    advice = f"; end its standby with: standfast node unstandby {name}" if known and known.drained else ""
    return f"{name} is a member of cluster {status.cluster}{advice}"


def _list_stale_attributes(operation: Operation, status: Status, document: Document) -> list[NodeAttribute]:
    """Return the durable attributes that an empty machine must not inherit, and warn of the others that it does."""
    args, config = operation.args, load_cluster(_FILE, document.text.encode())
    if args.values.get("keep_attributes"):
        return []
    own = [
        one
        for one in status.attributes
        if one.node.lower() == args.node.lower()
        and one.kind is AttributeKind.DURABLE
        and not one.name.startswith(BAN_PREFIX)
    ]
    if kept := [one.name for one in own if not is_data_attribute(one.name, config)]:
        operation.warn(
            f"{args.node} keeps the attributes {', '.join(kept)}; if one describes the old machine, "
            f"run: standfast attribute delete NAME --node {args.node}"
        )
    return [one for one in own if one.name not in kept]


def _install_and_start(operation: Operation, facts: preflight.Facts, files: NodeFiles) -> None:
    ((name, found),) = facts.items()
    if found.is_running:
        provisioning.enable_nodes(operation, facts)
        provisioning.start_nodes(operation, facts)
        return
    with (
        provisioning.install_files(operation, facts, files, overwrite=found.has_conf),
        operation.undo_on_failure(f"stopping {name}", lambda: provisioning.stop_nodes(operation, facts)),
    ):
        provisioning.start_nodes(operation, facts)


def _undo_addition(operation: Operation) -> None:
    make_change(operation.args, _make_removal(operation.args.node))


def _add_with_restart(operation: Operation, facts: preflight.Facts, files: NodeFiles) -> None:
    """Add a node through a restart of the stack. Once the members have the new node list, it is not undone."""
    ((name, found),) = facts.items()
    with provisioning.install_files(operation, facts, files, overwrite=found.has_conf):
        try:
            apply_with_stack_restart(operation.args, operation.access, files.conf, f"adding {name}")
            return
        except (StandfastError, KeyboardInterrupt) as error:
            if not _is_configured(operation, name):
                raise
            failure = error
    raise failure


def _remove_node(operation: Operation) -> str:
    args, access, name = operation.args, operation.access, operation.args.node
    if access.is_local(name):
        raise make_edit_error(f"{name} is this machine; run the command on another node")
    status, document, files = _read_cluster(operation)
    change = _plan_change(operation, status, document, _make_removal(name))
    node, members = preflight.find_node_status(status, name), _list_members(status, without=name)
    operation.report(f"Connecting to {name}")
    error = access.try_connect([name]).get(name, "")
    found = {} if error else preflight.inspect_nodes(operation, [name])
    facts = {n: f for n, f in found.items() if f.has_conf and f.key_digest == compute_key_digest(files.key)}
    if node is None:
        # The name may be another address of a member.
        facts = {n: f for n, f in facts.items() if not f.is_running and n.lower() in map(str.lower, f.nodes)}
        is_resumed = operation.result.changed
        if error and not is_resumed and (hint := _suggest_node(document, name)):
            operation.warn(f'there is no node "{name}"{hint}')
    else:
        _check_removal(status, node, facts, error)
    if change is not None and change.needs_restart:
        access.connect(members)
    services = [one.name for one in status.services or () if node and one.owner == node.name]
    plan = describe_action("move or stop", services) + describe_action("stop", facts)
    plan += [] if change is None else [f"remove {name} from the configuration"]
    plan += describe_action(_RESTART, members if change and change.needs_restart else ())
    plan += describe_action("delete the configuration and key on", facts)
    if node is not None and not facts:
        operation.warn(f"{name} keeps its files; delete its /etc/cluster before it is connected again")
    if operation.approve(plan, f"interrupts {', '.join(services)}" if services else ""):
        with operation.undo_on_failure(
            f"checking that {name} runs as before", lambda: _undo_stop(operation, facts)
        ):
            operation.report("".join(describe_action("Stopping", facts)))
            provisioning.stop_nodes(operation, facts)
            if change is not None and change.needs_restart:
                removed = increment_config_version(_make_removal(name)(read_config(args, for_edit=True)))
                apply_with_stack_restart(args, access, removed.text, f"removing {name}")
            else:
                make_change(args, _make_removal(name))
        access.map(facts, lambda one: access.run_step(one, RemoveFiles()))
    provisioning.wait_for_services(operation, members)
    return f"{name} is not a node of cluster {status.cluster}"


def _check_removal(status: Status, node: NodeStatus, reachable: Collection[str], error: str) -> None:
    if status.maintenance is not None and node.online:
        raise StandfastError(
            f"{node.name} cannot hand over its services in maintenance mode; run first: standfast maintenance off",
            code="in-maintenance",
        )
    if node.online and not reachable:
        preflight.refuse_problems(
            filter(None, (error, f'{node.name}: it is online; run "standfast down" there first'))
        )
    if not node.online:
        preflight.refuse_active_predecessor(status, node.name)
    elif status.election and status.election.total_votes - node.membership.votes < status.election.quorum:
        text = f"the cluster would lose quorum without {node.name}; start or remove the offline nodes first"
        raise NotQuorateError(text, code="not-quorate")


def _undo_stop(operation: Operation, before: preflight.Facts) -> None:
    for name, found in before.items():
        if found.is_running and _is_configured(operation, name):
            operation.access.run(name, "up", "--no-wait")


def _read_cluster(operation: Operation) -> tuple[Status, Document, NodeFiles]:
    """Return the status, the active configuration and the files for a new node. Raises StandfastError."""
    args = operation.args
    provisioning.read_local_cluster(operation)
    if not args.dry_run:
        operation.result.changed = finish_interrupted_change(args, operation.access)
    status = extract_status(make_daemon_client(args.environ)(GetStatus(), timeout_s=ANSWER_S_MAX))
    if not status.quorate or not status.synced:
        text = "this node has no quorum or is still joining; start more nodes with: standfast cluster start"
        raise NotQuorateError(text, code="not-quorate")
    document = read_config(args, for_edit=True)
    files = provisioning.export_files(operation, next(node.name for node in status.nodes if node.local))
    return status, document, replace(files, conf=document.text, decisions=b"")


def _plan_change(
    operation: Operation, status: Status, document: Document, edit: Edit
) -> _NodeListChange | None:
    edited = edit(document)
    if edited.text == document.text:
        return None
    edited = increment_config_version(edited)
    text = edited.text
    cluster = load_cluster(_FILE, text.encode())
    answer = make_daemon_client(operation.args.environ)(GetChanges(text), timeout_s=ANSWER_S_MAX)
    if not isinstance(answer, Changes):
        raise make_edit_error("\n".join(describe_refusal(_FILE, answer)))
    if answer.stop:
        check_stack_restart(status, cluster)
    operation.result.diff = render_redacted_diff(document, edited)
    return _NodeListChange(text, bool(answer.stop))


def _make_removal(name: str) -> Edit:
    return lambda document: document if find_node(document, name) is None else delete_node(document, name)


def _is_configured(operation: Operation, name: str) -> bool:
    return any(node.name.lower() == name.lower() for node in provisioning.read_local_cluster(operation).nodes)


def _list_members(status: Status, *, without: str) -> list[str]:
    return [node.name for node in status.nodes if node.manager and node.name.lower() != without.lower()]


def _suggest_node(document: Document, name: str) -> str:
    return did_you_mean(
        name, [one.get("name") or "" for one in document.root.find_all("clusternodes", "clusternode")]
    )
