"""standfast attribute: lists, reads, sets and deletes node attributes."""

from msgspec import json
from msgspec.structs import replace

from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option, UsageError
from standfast.conf.attribute_syntax import describe_invalid_attribute
from standfast.errors import StandfastError
from standfast.operations.daemon_client import (
    describe_unexpected_response,
    extract_status,
    make_daemon_client,
)
from standfast.text import describe_unknown_node, match_node_name, replace_unprintable
from standfast.wire.attributes import CLUSTER, AttributeKind, NodeAttribute, SetAttribute
from standfast.wire.control import Acknowledged, GetStatus

PROGRAM = "standfast attribute"
ANSWER_S_MAX = 30.0
_NAME = Argument("<name>", "The attribute's name")
_NODE = Option("-m, --node <node>", "The node; by default this one")
_CLUSTER = Option("--cluster", "Select cluster-wide attributes instead of a node's")

Command(
    PROGRAM,
    description="A transient value overrides a durable one, which overrides the static value in cluster.conf.",
    exit_status="0 on success, 1 on failure or if get finds no value, 2 for a usage error.",
)


@Command(f"{PROGRAM} list", Option("-m, --node <node>", "List only this node's attributes"), _CLUSTER, JSON)
def _list_attributes(args: Invocation) -> int:
    node, attributes = _fetch_attributes(args)
    shown = [a for a in attributes if a.node == node or not (args.node or args.cluster)]
    shown.sort(key=lambda a: (a.node, a.name))
    if args.json:
        args.print_line(json.encode(shown).decode())
        return 0
    in_effect = {(a.node, a.name): a for a in shown if a.kind is not AttributeKind.PRIVATE}
    rows = [("Node", "Attribute", "Kind", "Value")]
    for one in shown:
        note = "" if one.damped_value is None else f" (damped: placement still uses {one.damped_value})"
        if one.kind is not AttributeKind.PRIVATE and in_effect[one.node, one.name] is not one:
            note = " (overridden)"
        rows.append((one.node or "(cluster)", one.name, one.kind, f"{one.value}{note}"))
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    lines = (replace_unprintable("  ".join(map(str.ljust, row, widths)).rstrip()) for row in rows)
    args.print_line("\n".join(lines) if shown else "No attributes are set.")
    return 0


@Command(f"{PROGRAM} get", _NAME, _NODE, _CLUSTER, JSON)
def _get_attribute(args: Invocation) -> int:
    node, found = _fetch_attribute(args)
    if not found:
        args.print_error(f"{args.name} is not set for {node or 'the cluster'}; see: {PROGRAM} list")
        return 1
    args.print_line(json.encode(found[-1]).decode() if args.json else found[-1].value or "")
    return 0


@Command(
    f"{PROGRAM} set",
    _NAME,
    Argument("<value>", "Any text; write -- before a value that begins with -"),
    _NODE,
    _CLUSTER,
    Option("--transient", "Keep the value only until the node leaves, is fenced or reboots"),
)
def _set_attribute(args: Invocation) -> int:
    node, found = _fetch_attribute(args)
    kind = AttributeKind.TRANSIENT if args.transient else AttributeKind.DURABLE
    write_attribute(args, NodeAttribute(node, args.name, args.value, kind))
    if found and found[-1].kind is AttributeKind.TRANSIENT and not args.transient:
        args.print_error(f"the value is stored, but the transient value {found[-1].value!r} overrides it")
    return 0


@Command(f"{PROGRAM} delete", _NAME, _NODE, _CLUSTER, Option("--transient", "Keep the durable value"))
def _delete_attribute(args: Invocation) -> int:
    _, found = _fetch_attribute(args)
    if [one.kind for one in found] == [AttributeKind.STATIC] and not args.transient:
        args.print_error(f"{args.name} is a static attribute; remove it from cluster.conf")
        return 1
    for one in found:
        if one.kind is not AttributeKind.STATIC and not (
            args.transient and one.kind is AttributeKind.DURABLE
        ):
            write_attribute(args, replace(one, value=None))
    return 0


def _fetch_attributes(args: Invocation) -> tuple[str, tuple[NodeAttribute, ...]]:
    """Return the selected node and the attributes of all nodes. Raises StandfastError."""
    if args.cluster and (args.node is not None or args.values.get("transient")):
        raise UsageError("--cluster cannot be combined with --node or --transient")
    status = extract_status(make_daemon_client(args.environ)(GetStatus(), timeout_s=ANSWER_S_MAX))
    if status.services is None:
        raise StandfastError(
            f"cannot read the attributes: {status.unavailable}; see: standfast status", code="request-failed"
        )
    if args.node is None:
        return CLUSTER if args.cluster else next(n.name for n in status.nodes if n.local), status.attributes
    names = [node.name for node in status.nodes]
    removed = [a.node for a in status.attributes if a.node]  # an earlier release keeps their durable values
    if name := match_node_name(args.node, (*names, *removed)):
        return name, status.attributes
    raise StandfastError(describe_unknown_node(args.node, names), code="node-unknown")


def _fetch_attribute(args: Invocation) -> tuple[str, list[NodeAttribute]]:
    """Return the selected node and its values of the named attribute, with the overriding one last."""
    if text := describe_invalid_attribute(args.name, args.values.get("value")):
        raise UsageError(text)
    node, attributes = _fetch_attributes(args)
    return node, [a for a in attributes if (a.node, a.name) == (node, args.name)]


def write_attribute(args: Invocation, attribute: NodeAttribute) -> None:
    """Set or delete an attribute, and wait for the confirmation. Raises StandfastError."""
    answer = make_daemon_client(args.environ)(SetAttribute(attribute), timeout_s=ANSWER_S_MAX)
    if not isinstance(answer, Acknowledged):
        raise StandfastError(describe_unexpected_response(answer), code="request-failed")
