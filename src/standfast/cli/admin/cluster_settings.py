"""standfast config set, config get and link: cluster-wide settings and redundant links."""

from collections.abc import Iterable, Sequence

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
from standfast.cli.admin.effective_values import EFFECTIVE, compute_cluster_settings
from standfast.command_line.declaration import Argument, Command, Invocation
from standfast.conf.edit import cluster_settings, link_edits
from standfast.conf.redact import redact_document
from standfast.operations.daemon_client import ANSWER_S_MAX, make_daemon_client
from standfast.wire.control.monitoring import GetMonitoring, Link, Monitoring
lazy from standfast.cli.admin.resources import normalize_settings

_SET_HELP = f"""\
A key is SECTION.NAME, with one of these sections of cluster.conf(5): {", ".join(cluster_settings.SECTIONS)}. \
For the first five, NAME alone is enough.

The following keys create their element when needed. To remove one, omit the setting, as in event.page=.

  event.NAME.SETTING           an event script
  heuristic.NUMBER.SETTING     a heuristic of the quorum disk, counted from 1
  mount.MOUNTPOINT.SETTING     a GFS2 file system that all nodes mount
  lockspace.NAME.SETTING       a lockspace; the setting master.NODE is a weight
  iscsi.NAME.SETTING           an iSCSI disk that all nodes import

defaults.TYPE.PARAMETER is a default for all resources of a type. \
logging.SUBSYSTEM.NAME applies to one part of corosync. \
Services have no cluster-wide defaults; change all of them with "standfast service set --all".

  standfast config set stall_tolerance=10s fence_daemon.post_join_delay=60
  standfast config set defaults.fs.options=noatime
  standfast config set event.page.class=node event.page.file=/etc/cluster/page.py"""
_LINK = Argument("<number>", "The number of the link", convert=int)
_LINK_SETTINGS = Argument(
    "<setting>...", "NODE=ADDRESS, port=NUMBER, or a setting such as knet_link_priority=10"
)

Command("standfast cluster link")


@Command(
    "standfast config set",
    REQUIRED_SETTINGS,
    *EDIT_OPTIONS,
    description=_SET_HELP,
)
def _set_settings(args: Invocation, *_: object) -> int:
    settings = parse_cluster_settings(args, args.setting)
    return run_edit(args, lambda conf: cluster_settings.set_cluster_settings(conf, settings))


def parse_cluster_settings(args: Invocation, words: Iterable[str]) -> dict[str, str]:
    """Parse cluster-wide settings, and convert the resource defaults among them like the parameters of a resource."""
    settings = parse_settings(args, words, has_free_keys=True)
    for key in (setting for setting in settings if setting.startswith("defaults.")):
        kind, _, name = key.removeprefix("defaults.").rpartition(".")
        settings[key] = normalize_settings(args, kind, {name: settings[key]})[name]
    return settings


@Command(
    "standfast config get",
    Argument("[<key>...]", "The settings to show (default: all that are set)"),
    EFFECTIVE,
    *LIST_OPTIONS,
)
def _print_settings(args: Invocation, *_: object) -> int:
    conf = redact_document(original := read_config(args))
    chosen = (cluster_settings.resolve_setting(conf, key) for key in args.key)
    values = {setting.key: cluster_settings.read_setting(conf, setting) for setting in chosen}
    values = values or dict(cluster_settings.iter_cluster_settings(conf))
    defaults = compute_cluster_settings(original) if args.effective or args.is_for_terminal else {}
    values |= {key: None for key in defaults if key not in values and not args.key}
    rows = ((key, value or f"{defaults.get(key, '')} (default)".lstrip()) for key, value in values.items())
    return print_listing(
        args, {key: value or defaults.get(key, value) for key, value in values.items()}, rows
    )


@Command(
    "standfast cluster link add",
    _LINK_SETTINGS,
    *EDIT_OPTIONS,
    description="Every node needs an address. The default UDP port is the cluster's port plus the link number.\n\n"
    "  standfast cluster link add node1=10.2.0.1 node2=10.2.0.2",
)
def _add_link(args: Invocation) -> int:
    settings = parse_settings(args, args.setting, has_free_keys=True)
    return run_edit(args, lambda conf: link_edits.add_link(conf, settings))


@Command("standfast cluster link set", _LINK, _LINK_SETTINGS, *EDIT_OPTIONS)
def _set_link(args: Invocation) -> int:
    settings = parse_settings(args, args.setting, has_free_keys=True)
    return run_edit(args, lambda conf: link_edits.set_link(conf, args.number, settings))


@Command("standfast cluster link remove", _LINK, *EDIT_OPTIONS)
def _remove_link(args: Invocation) -> int:
    return run_removal(args, lambda conf: link_edits.remove_link(conf, args.number))


@Command("standfast cluster link list", *LIST_OPTIONS)
def _list_links(args: Invocation) -> int:
    conf, data, rows = read_config(args), [], []
    is_live = args.is_for_terminal and args.conf_file is None
    answer = make_daemon_client(args.environ)(GetMonitoring(), timeout_s=ANSWER_S_MAX) if is_live else None
    links = answer.links if isinstance(answer, Monitoring) else ()
    for number, addresses in enumerate(link_edits.list_links(conf)):
        found = link_edits.find_link_settings(conf, number)
        attributes = found.element.attributes if found else ()
        settings = {key: value for key, value in attributes if key in link_edits.LINK_SETTINGS}
        data.append({"number": number, "addresses": addresses, "settings": settings})
        state = [describe_link_state(links, number)] if links else []
        rows.append((str(number), *state, format_settings(addresses), format_settings(settings)))
    return print_listing(args, data, rows)


def describe_link_state(links: Sequence[Link], number: int) -> str:
    """Return whether a link connects this node to the others."""
    own = [link for link in links if link.number == number]
    down = ", ".join(link.node for link in own if not link.connected)
    return f"down to {down}" if down else "connected" if own else "unknown"
