"""standfast fence device: adds, changes, removes and lists fence devices and their nodes."""

from msgspec.structs import replace

from standfast.cli.admin.arguments import (
    EDIT_OPTIONS,
    LIST_OPTIONS,
    SETTINGS,
    format_settings,
    parse_settings,
    print_listing,
    run_edit,
    run_removal,
)
from standfast.cli.admin.change import read_config
from standfast.cli.config.installed_agents import (
    list_fence_agent_names,
    query_agent_metadata,
    resolve_agent_name,
)
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.conf.build import build_cluster
from standfast.conf.edit import fence_edits
from standfast.conf.edit.element_paths import get_display_name
from standfast.conf.edit.fence_edits import FenceDeviceSpec
from standfast.conf.edit.named_edits import list_nodes
from standfast.conf.fencing.drill_result import can_be_drilled
from standfast.conf.fencing.fence_agent_quirks import is_fabric_fencing
from standfast.conf.redact import redact_document
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.values import read_integer
from standfast.errors import ConfError

PROGRAM = "standfast fence device"
_DEVICE = Argument("<device>", "The name of the device")


def _parse_level(text: str) -> int:
    if not (level := read_integer(text)) or level < 1:
        raise ValueError("expected a number of 1 or more")
    return level


_OPTIONS = (
    Option(
        "--node <node> [<setting>...]",
        "Fence this node, with its own settings such as plug or ip; repeatable",
    ),
    Option("--method <name>", "Join this fence method, all of whose devices must succeed", default=""),
    Option(
        "--level <number>", "Try its method at this position; 1 is the first", convert=_parse_level, default=0
    ),
    Option(
        "--unfence <on|off>",
        "Whether a node restores its access with this device when it starts (default: as the agent needs); "
        "unfence.KEY=VALUE after --node applies to that step only",
    ),
    *EDIT_OPTIONS,
)
_DESCRIPTION = """\
Without --node, the device fences all nodes. Without --method or --level, it is tried \
after a node's existing methods have failed. \
Without --method, a second PDU joins the method of the first, since it feeds another power supply. \
Prove the device with "standfast fence drill".

  standfast fence device add bmc fence_ipmilan username=admin password@- \\
      --node node1 ip=10.1.4.11 --node node2 ip=10.1.4.12"""

Command(PROGRAM)


@Command(
    f"{PROGRAM} add",
    _DEVICE,
    Argument("<agent>", "A fence agent, such as fence_ipmilan"),
    SETTINGS,
    *_OPTIONS,
    description=_DESCRIPTION,
)
def _add_device(args: Invocation, *_: object) -> int:
    spec = resolve_fence_agent(args, _parse_device(args), args.agent)
    edited: list[Document] = []

    def add(conf: Document) -> Document:
        edited.append(fence_edits.add_fence_device(conf, spec))
        return edited[-1]

    status = run_edit(args, add)
    is_active = status == 0 and not args.dry_run and args.conf_file is None
    if is_active and not args.json and (names := _list_nodes_to_drill(edited[-1], spec.name)):
        args.print_line(
            f"Only a drill proves this device. For each of {', '.join(names)}, put the node in standby, "
            "and run on another node: standfast fence drill NODE"
        )
    return status


def _list_nodes_to_drill(conf: Document, device: str) -> list[str]:
    """Return the nodes on which a drill can test this device."""
    nodes = build_cluster(conf.root).nodes
    return [
        node.name
        for node in (nodes if len(nodes) > 1 else ())
        if any(
            step.device == device
            for method in node.methods
            if can_be_drilled(method)
            for step in method.steps
        )
    ]


@Command(f"{PROGRAM} set", _DEVICE, SETTINGS, *_OPTIONS)
def _set_device(args: Invocation, *_: object) -> int:
    spec = _parse_device(args)
    if not spec.nodes and (spec.method or not (spec.settings or spec.level or args.unfence)):
        raise UsageError(
            "--method needs --node" if spec.method else "give a setting, --node, --level or --unfence"
        )
    return run_edit(args, lambda conf: update_fence_device(args, conf, spec))


@Command(
    f"{PROGRAM} remove", _DEVICE, Option("--node <node>...", "Only detach it from this node"), *EDIT_OPTIONS
)
def _remove_device(args: Invocation, *_: object) -> int:
    return run_removal(args, lambda conf: fence_edits.remove_fence_device(conf, args.device, args.node))


@Command(f"{PROGRAM} list", *LIST_OPTIONS)
def _list_devices(args: Invocation, *_: object) -> int:
    conf = redact_document(read_config(args))
    data, rows = [], []
    for device in fence_edits.list_fence_devices(conf):
        settings, steps = dict(device.element.attributes), []
        name, agent = settings.pop("name", ""), settings.pop("agent", "")
        rows.append((name, agent, format_settings(settings)))
        for node in list_nodes(conf):
            for step in fence_edits.list_node_steps(node, name):
                own = {key: value for key, value in step.element.attributes if key != "name"}
                node_name, method = get_display_name(node.element), step.parent.get("name")
                steps.append({"node": node_name, "method": method, "settings": own})
                rows.append(
                    (f"  {node_name}", f"method {method}" if method else "unfence", format_settings(own))
                )
        data.append({"name": name, "agent": agent, "settings": settings, "nodes": steps})
    return print_listing(args, data, rows, if_empty="No fence device is configured.")


def update_fence_device(args: Invocation, conf: Document, spec: FenceDeviceSpec) -> Document:
    """Change an existing device or attach nodes to it, with unfencing if its agent needs that."""
    device = fence_edits.require_fence_device(conf, spec.name).element
    agent = spec.settings.get("agent") or device.get("agent") or ""
    return fence_edits.set_fence_device(conf, _add_agent_details(args, spec, agent))


def resolve_fence_agent(args: Invocation, spec: FenceDeviceSpec, agent: str) -> FenceDeviceSpec:
    """Return a new device with its agent, which must be installed unless --force is given."""
    try:
        agent = resolve_agent_name(agent, list_fence_agent_names(args.environ))
    except ConfError:
        if not args.force and not agent.startswith("/"):
            raise
    if not {"name", "agent"}.isdisjoint(spec.settings):
        raise UsageError("give the name and the agent only as the first two arguments")
    return _add_agent_details(args, replace(spec, settings={"agent": agent, **spec.settings}), agent)


def _parse_device(args: Invocation) -> FenceDeviceSpec:
    settings = parse_settings(args, args.setting)
    nodes = {node.lower(): parse_settings(args, words) for node, words in args.node}
    if len(nodes) < len(args.node):
        raise UsageError(
            "a node is given twice; for a second outlet, add another device with the same --method"
        )
    return FenceDeviceSpec(
        name=args.device,
        settings=settings,
        nodes=nodes,
        method=args.method,
        level=args.level,
        unfence=None if args.unfence is None else args.unfence == "on",
    )


def _add_agent_details(args: Invocation, spec: FenceDeviceSpec, agent: str) -> FenceDeviceSpec:
    metadata = query_agent_metadata(agent, args.environ)
    if metadata is None:
        return spec
    renamed = {
        parameter.name: parameter.obsoletes for parameter in metadata.parameters if parameter.obsoletes
    }
    is_automatic = any(action.name == "on" and action.automatic for action in metadata.actions)
    return replace(
        spec,
        synonyms=renamed | {old: new for new, old in renamed.items()},
        needs_unfencing=is_fabric_fencing(
            {action.name for action in metadata.actions}, is_automatic=is_automatic
        ),
    )
