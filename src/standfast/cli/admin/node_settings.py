"""standfast node set and standfast node healthcheck: the settings of a node, and the checks that every node runs."""

from standfast.cli.admin.arguments import (
    EDIT_OPTIONS,
    LIST_OPTIONS,
    REQUIRED_SETTINGS,
    format_settings,
    parse_settings,
    print_listing,
    run_edit,
    run_removal,
)
from standfast.cli.admin.change import read_config
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.conf.edit import node_settings
from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.redact import redact_document
from standfast.conf.syntax.document import Document

PROGRAM = "standfast node healthcheck"
_ATTRIBUTE = Argument("<attribute>", "The node attribute that receives the result")
_NODE_HELP = """\
The settings are votes, weight (for the lock manager), address, nodeid and name; \
capacity.NAME, an amount that services demand; \
and attribute.NAME, a static node attribute.

  standfast node set node1 capacity.memory=32G attribute.site=a"""
_CHECK_HELP = """\
Every node runs the check, and sets its own attribute to the result. Give one test: \
ping="HOST..." counts the hosts that answer; \
link=INTERFACE and script=COMMAND yield 1 or 0. The other settings are interval (default: 2s), timeout (2s), \
and either damping (5s) or rise and fall, the number of results in a row that count as a change. \
A new or changed test first runs once on every node, also in a dry run, and the plan shows the results.

To move a service off a node that loses its gateway:

  standfast node healthcheck add uplink ping=10.1.4.1 --service web"""
_CHECK = (
    _ATTRIBUTE,
    REQUIRED_SETTINGS,
    Option(
        "--service <service>...",
        "Run this service only where the check passes",
        key="services",
        can_abbreviate=False,
    ),
    Option(
        "--keep-running",
        "With --service: keep the service running if the check fails on all nodes",
        can_abbreviate=False,
    ),
    *EDIT_OPTIONS,
)

Command(PROGRAM, description=_CHECK_HELP)


@Command("standfast node set", Argument("<node>"), REQUIRED_SETTINGS, *EDIT_OPTIONS, description=_NODE_HELP)
def _set_node(args: Invocation) -> int:
    settings = parse_settings(args, args.setting, has_free_keys=True)
    return run_edit(args, lambda conf: node_settings.set_node(conf, args.node, settings))


@Command(f"{PROGRAM} add", *_CHECK, description=_CHECK_HELP)
@Command(f"{PROGRAM} set", *_CHECK, description=_CHECK_HELP)
def _edit_check(args: Invocation) -> int:
    settings = parse_settings(args, args.setting)
    edit = node_settings.add_health_check if args.subcommand == "add" else node_settings.set_health_check
    if args.keep_running and not args.services:
        raise UsageError("--keep-running needs --service")
    kind: node_settings.CheckConstraint = "prefer" if args.keep_running else "require"

    def edit_check_and_services(conf: Document) -> Document:
        conf = edit(conf, args.attribute, settings)
        for service in args.services:
            conf = node_settings.attach_health_check(conf, args.attribute, service, kind)
        return conf

    return run_edit(args, edit_check_and_services)


@Command(
    f"{PROGRAM} remove",
    _ATTRIBUTE,
    *EDIT_OPTIONS,
    description="The constraints that --service has added for the check are removed too.",
)
def _remove_check(args: Invocation) -> int:
    def remove(conf: Document) -> Document:
        edited = node_settings.remove_health_check(conf, args.attribute)
        if not args.force and (users := node_settings.list_attribute_users(edited, args.attribute)):
            raise make_edit_error(
                f"attribute {args.attribute} is still used by {', '.join(users)}; "
                "remove those constraints first with: standfast constraint remove"
            )
        return edited

    return run_removal(args, remove)


@Command(f"{PROGRAM} list", *LIST_OPTIONS)
def _list_checks(args: Invocation) -> int:
    conf, data, rows = redact_document(read_config(args)), [], []
    for check in node_settings.list_health_checks(conf):
        settings = dict(check.element.attributes)
        attribute = settings.pop("attribute", "")
        data.append({"attribute": attribute, "settings": settings})
        rows.append((attribute, format_settings(settings)))
    return print_listing(args, data, rows, if_empty="No health check is configured.")
