"""standfast node attribute: lists, reads, sets and deletes node attributes."""

import shlex

from msgspec import json

from standfast.cli.services.operation_runner import FORCE, NEVER_ASKS, run_operation
from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option, UsageError
from standfast.command_line.operation_plan import render_moves
from standfast.conf.syntax.attribute_syntax import describe_invalid_attribute
from standfast.errors import StandfastError
from standfast.operations.daemon_client import (
    ANSWER_S_MAX,
    extract_status,
    make_daemon_client,
)
from standfast.operations.services.attributes import AttributePlan, ChangeAttribute, fetch_attributes
from standfast.text import align_columns, match_node_name, replace_unprintable
from standfast.wire.attributes import CLUSTER, AttributeKind
from standfast.wire.control.protocol import GetStatus

PROGRAM = "standfast node attribute"
_NAME = Argument("<name>", "The attribute's name")
_NODE = Option("-m, --node <node>", "The node; by default this one")
_DRY_RUN = Option("-n, --dry-run", "Show which services would move, and change nothing")
_CLUSTER = Option("--cluster", "Select cluster-wide attributes instead of a node's")

Command(
    PROGRAM,
    description="A transient value overrides a durable one, which overrides the static value in cluster.conf.",
    exit_status="0 on success, 1 on failure or if get finds no value, 2 for a usage error.",
)


@Command(f"{PROGRAM} list", Option("-m, --node <node>", "List only this node's attributes"), _CLUSTER, JSON)
def _list_attributes(args: Invocation) -> int:
    node, attributes = fetch_attributes(make_daemon_client(args.environ), _read_node(args))
    shown = [a for a in attributes if a.node == node or not (args.node or args.cluster)]
    shown.sort(key=lambda a: (a.node, a.name))
    if args.json:
        args.print_line(json.encode(shown).decode())
        return 0
    in_effect = {(a.node, a.name): a for a in shown if a.kind is not AttributeKind.PRIVATE}
    rows = [("Node", "Attribute", "Kind", "Value")]
    for attribute in shown:
        note = (
            ""
            if attribute.damped_value is None
            else f" (damped: placement still uses {attribute.damped_value})"
        )
        if (
            attribute.kind is not AttributeKind.PRIVATE
            and in_effect[attribute.node, attribute.name] is not attribute
        ):
            note = " (overridden)"
        rows.append(
            (attribute.node or "(cluster)", attribute.name, attribute.kind, f"{attribute.value}{note}")
        )
    lines = map(replace_unprintable, align_columns(rows))
    args.print_line("\n".join(lines) if shown else "No attributes are set.")
    return 0


@Command(f"{PROGRAM} get", _NAME, _NODE, _CLUSTER, JSON)
def _get_attribute(args: Invocation) -> int:
    _validate_attribute(args)
    node, attributes = fetch_attributes(make_daemon_client(args.environ), _read_node(args))
    found = [attribute for attribute in attributes if (attribute.node, attribute.name) == (node, args.name)]
    if not found:
        args.print_error(
            f"{args.name} is not set for {node or 'the cluster'}; see: standfast node attribute list"
        )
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
    _DRY_RUN,
    NEVER_ASKS,
    FORCE,
)
@Command(
    f"{PROGRAM} delete",
    _NAME,
    _NODE,
    _CLUSTER,
    Option("--transient", "Keep the durable value"),
    _DRY_RUN,
    NEVER_ASKS,
    FORCE,
)
def _change_attribute(args: Invocation) -> int:
    _validate_attribute(args)
    _refuse_node_as_name(args)
    request = ChangeAttribute(
        name=args.name,
        value=args.values.get("value"),
        node=_read_node(args),
        transient=args.transient,
        needs_forecast=args.dry_run,
        wants_forecast=args.is_for_terminal,
        force=args.force,
    )
    return run_operation(args, request, show_plan=_show_plan, show_result=_show_result)


def _show_plan(args: Invocation, plan: AttributePlan) -> int:
    if args.dry_run:
        args.print_line(f"{render_moves(plan.moves, is_brief=args.is_brief)}Dry run: nothing was changed")
    else:
        args.out.write(render_moves(plan.moves, is_brief=args.is_brief))
    return 0


def _show_result(args: Invocation, plan: AttributePlan, _result: None) -> int:
    if args.is_for_terminal:
        text = f"{args.name} has no value to delete"
        for attribute in plan.writes:
            state = "deleted" if attribute.value is None else f"set to {shlex.quote(attribute.value)}"
            text = f"{attribute.name} of {attribute.node or 'the cluster'} is {state}"
        args.print_line(replace_unprintable(text))
    return 0


def _read_node(args: Invocation) -> str | None:
    """Return the selected node's name, CLUSTER, or None for the local node. Raises UsageError."""
    if args.cluster and (args.node is not None or args.values.get("transient")):
        raise UsageError("--cluster cannot be combined with --node or --transient")
    if args.node == CLUSTER:
        raise StandfastError(
            "the node name is empty; for a cluster-wide attribute, use --cluster", code="node-unknown"
        )
    node: str | None = args.node
    return CLUSTER if args.cluster else node


def _refuse_node_as_name(args: Invocation) -> None:
    """Raise UsageError for pcs's form NODE KEY=VALUE, which would set an attribute of this node."""
    key, equals, value = (args.values.get("value") or "").partition("=")
    if equals and _read_node(args) is None:
        status = extract_status(make_daemon_client(args.environ)(GetStatus(), timeout_s=ANSWER_S_MAX))
        if node := match_node_name(args.name, [node.name for node in status.nodes]):
            command = shlex.join(("standfast", "node", "attribute", "set", key, value, "--node", node))
            raise UsageError(f'"{args.name}" is a node; did you mean: {command}')


def _validate_attribute(args: Invocation) -> None:
    if text := describe_invalid_attribute(args.name, args.values.get("value")):
        raise UsageError(text)
