"""standfast boot node: adds, changes, powers and removes diskless nodes."""

import asyncio
import os
import shlex
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from standfast.boot import cluster_conf_nodes
from standfast.boot.apply_settings import apply_site
from standfast.boot.cluster_conf_sync import (
    activate_and_report,
    activate_cluster_conf,
    fetch_active_config_for_edit,
)
from standfast.boot.identity import admission
from standfast.boot.identity.contents import HOSTS, parse_hosts_file
from standfast.boot.identity.ssh_keys import delete_host_keys
from standfast.boot.image.store import ImageStore, check_bootable
from standfast.boot.node_console import ConsoleCommand, build_console_command, exec_console
from standfast.boot.node_hosts import update_node_hosts
from standfast.boot.node_ssh import list_booted_nodes, ssh_command
from standfast.boot.power import PowerAction, switch_node_power
from standfast.boot.running_nodes import select_cluster_members
from standfast.boot.settings_store import edit_site, load_site, require_primary
from standfast.boot.site import settings
from standfast.boot.site.node_ranges import expand_node_ranges
from standfast.boot.site.paths import BootPaths
from standfast.boot.stages import JOINED, STAGES, read_boots
from standfast.command_line.declaration import Argument, Command, Invocation, Option
from standfast.conf.load import load
from standfast.conf.model import ClusterNode
from standfast.errors import ConfError
from standfast.linux.files import read_file
from standfast.text import align_columns
from standfast.this_machine.facts import collect_machine_facts
from standfast.wire.boot_receipt import RAM_ONLY

Say = Callable[[str], None]
_HEADS = ("NAME", "ADDRESS", "CARD", "IMAGE", "ROOT", "GROUP")
_NAME = Argument("<node>", key="name")
_NAMES = Argument("<node>...", "Node names or ranges, such as vapp[1-3]", key="names")
_FORCE = Option("--force", "Proceed even if a node is an active cluster member")
_SETTINGS = (
    Option("--group <group>", 'The overlay group; "" for none'),
    Option("--image <number>", "Pin the nodes to this image; 0 unpins them", convert=int),
    Option(f"--root <{'|'.join(settings.RootMode)}>", "The location of the root file system"),
)


@Command("standfast boot node")
def main(args: Invocation, paths: BootPaths) -> int:
    """Run the subcommand in the first argument on the nodes that follow it."""
    return args.run_subcommand(paths, args.print_line)


@Command(
    "standfast boot node add",
    _NAMES,
    Option("--mac <addresses>", "The MAC address that each node boots from, comma-separated", required=True),
    Option("--address <addresses>", "The IP addresses, in the same order (default: the next free ones)"),
    Option("--fence <device>", "The fence device in cluster.conf that controls the nodes' power"),
    Option(
        "--fence-option <key=value>...", "An argument for that device; {node} is replaced by the node's name"
    ),
    *_SETTINGS,
)
def _add(args: Invocation, paths: BootPaths, say: Say) -> int:
    names = expand_node_ranges(args.names)
    macs = args.mac.split(",")
    addresses = args.address.split(",") if args.address else [""] * len(names)
    for what, given in (("--mac", macs), ("--address", addresses)):
        if len(given) != len(names):
            raise settings.make_settings_error(
                f"{what} has {len(given)} value(s) for {len(names)} machines ({', '.join(names)}); specify "
                "one for each"
            )

    def edit(site: settings.Site) -> settings.Site:
        for name, mac, address in zip(names, macs, addresses, strict=True):
            if site.node(name) is not None:
                failure = settings.make_settings_error(
                    f"{name} already exists; to change it: standfast boot node set {name}"
                )
                failure.add_note("If adding it was interrupted, finish with: standfast boot apply")
                raise failure
            node = settings.BootNode(
                name=name,
                macs=(settings.normalize_mac(mac, name),),
                address=address.strip() or _choose_address(paths, site, name, args.fence_option),
            )
            site = replace(site, nodes=(*site.nodes, _apply_node_options(paths, site, node, args)))
        settings.check_site(site, paths.settings)
        cluster = site.domain.partition(".")[0][:15]
        old = cluster_conf_nodes.read_configuration(paths) or cluster_conf_nodes.build_initial_cluster_conf(
            cluster
        )
        text = cluster_conf_nodes.add_nodes_to_conf(
            old, names, args.fence, args.fence_option, partial(collect_machine_facts, args.environ)
        )
        _write_configuration(paths, text)
        if cluster_conf_nodes.create_cluster_key_if_missing(paths, text):
            say("created the cluster key, which every node receives")
        for name in names:
            admission.create_admission_token(paths, name)
        return site  # written last, so an interrupted command can be repeated

    member = fetch_active_config_for_edit(paths, load_site(paths))
    before = cluster_conf_nodes.read_configuration(paths)
    site = edit_site(paths, edit)
    apply_site(paths, site, say)
    failed = 0
    if member is None:
        _warn_if_cluster_unreachable(paths, site, say)
    else:
        running = list_booted_nodes(paths, site)  # including those that booted from the other server
        update_node_hosts(paths, site, running, say)  # first: they have to find the new nodes
        failed = cluster_conf_nodes.read_configuration(paths) != before and activate_and_report(
            paths, member, say
        )
    for name in names:
        node = settings.require_node(site, name)
        say(f"{name} is {node.address}; its machine is admitted at its first boot")
    return int(failed)


def _choose_address(paths: BootPaths, site: settings.Site, name: str, fence_options: Sequence[str]) -> str:
    """Return the next address that no node has, and that cluster.conf and /etc/hosts give to nothing else."""
    reserved = cluster_conf_nodes.list_reserved_addresses(cluster_conf_nodes.read_configuration(paths), name)
    reserved |= {option.partition("=")[2] for option in fence_options}
    hosts = Path(paths.prefix or "/", HOSTS)
    entries = parse_hosts_file(read_file(hosts).decode(errors="replace")) if hosts.exists() else {}
    reserved |= set(entries.values()) - {entries.get(name.lower(), "")}
    return settings.find_next_free_address(site, reserved)


def _write_configuration(paths: BootPaths, text: str) -> None:
    if text != cluster_conf_nodes.read_configuration(paths):
        cluster_conf_nodes.write_configuration(paths, text)


def _warn_if_cluster_unreachable(paths: BootPaths, site: settings.Site, say: Say) -> None:
    if any(_was_in_cluster(paths, node) for node in site.nodes):
        say(
            "no quorate node responds; if the cluster is running, send it the change with: standfast boot "
            "apply"
        )


def _was_in_cluster(paths: BootPaths, node: settings.BootNode) -> bool:
    return any(boot.last.word == JOINED for boot in read_boots(paths, node.name))


@Command(
    "standfast boot node set",
    _NAMES,
    Option("--mac <addresses>", "The new MAC addresses of one node, comma-separated"),
    *_SETTINGS,
)
def _change_node_settings(args: Invocation, paths: BootPaths, say: Say) -> int:
    names = expand_node_ranges(args.names)
    if args.mac and len(names) > 1:
        raise settings.make_settings_error("--mac is for one machine at a time")

    def edit(site: settings.Site) -> settings.Site:
        for name in names:
            found = settings.require_node(site, name)
            macs = (
                tuple(settings.normalize_mac(mac, name) for mac in args.mac.split(","))
                if args.mac
                else found.macs
            )
            node = _apply_node_options(paths, site, replace(found, macs=macs), args)
            site = replace(site, nodes=tuple(node if each is found else each for each in site.nodes))
        return site

    apply_site(paths, edit_site(paths, edit), say)
    return 0


@Command("standfast boot node remove", _NAMES)
def _remove(args: Invocation, paths: BootPaths, say: Say) -> int:
    names = expand_node_ranges(args.names)

    def report_warnings(text: str) -> None:
        # No receipt can be sent while this command holds the settings lock; it stores the file itself.
        # The warning about quorum follows at the end, with the remedy for a boot server.
        for line in text.splitlines():
            if RAM_ONLY not in line and "[I120]" not in line:
                say(line)

    def edit(site: settings.Site) -> settings.Site:
        try:
            gone = [settings.require_node(site, name) for name in names]
        except ConfError as failure:
            failure.add_note("If removing it was interrupted, finish with: standfast boot apply")
            raise
        before = cluster_conf_nodes.read_configuration(paths)
        text = cluster_conf_nodes.remove_nodes_from_conf(before, names) if before else ""
        if (
            reason := ""
            if member is None or text == before
            else activate_cluster_conf(paths, member, text, report_warnings)
        ):
            refusal = settings.make_settings_error(
                f"the running cluster refuses to remove {', '.join(names)}; nothing was changed: "
                f"{reason.strip()}"
            )
            if "is a member" in reason:
                refusal.add_note(
                    "To stop a node: standfast boot node login NODE -- standfast node stop --yes"
                )
            raise refusal
        _write_configuration(paths, text)
        for node in gone:
            admission.forget_machine(paths, node.name)
            delete_host_keys(paths, node.name)
        return replace(site, nodes=tuple(node for node in site.nodes if node not in gone))  # last, as above

    member = fetch_active_config_for_edit(paths, load_site(paths))
    site = edit_site(paths, edit)
    apply_site(paths, site, say)
    if member is None:
        _warn_if_cluster_unreachable(paths, site, say)
    update_node_hosts(paths, site, list_booted_nodes(paths, site), say)  # revokes the removed nodes' logins
    for line in cluster_conf_nodes.find_single_points_of_failure(
        cluster_conf_nodes.read_configuration(paths)
    ):
        say(line)
    return 0


@Command("standfast boot node list")
def _list(_: Invocation, paths: BootPaths, say: Say) -> int:
    site = load_site(paths)
    for line in align_columns([_HEADS, *(_format_row(site, node) for node in site.nodes)]):
        say(line)
    return 0


def _format_row(site: settings.Site, node: settings.BootNode) -> tuple[str, ...]:
    image = f"{site.get_next_boot_image(node) or '-'}{' (pinned)' if node.image else ''}"
    return (
        node.name,
        node.address,
        ",".join(node.macs),
        image,
        str(site.get_root_mode(node)),
        node.group or "-",
    )


@Command("standfast boot node show", _NAME)
def _show(args: Invocation, paths: BootPaths, say: Say) -> int:
    site = load_site(paths)
    node = settings.require_node(site, args.name)
    if node.name in admission.read_admission_tokens(paths):
        machine = "the next one that boots with its MAC address"
    else:
        machine = (
            (
                "admitted, without a secret"
                if node.name in admission.list_nodes_without_secret(paths, site)
                else "admitted"
            )
            if admission.read_machine_secret(paths, node.name)
            else f"none; admit one: standfast boot node admit {node.name}"
        )
    rows = [*zip(_HEADS, _format_row(site, node), strict=True), ("MACHINE", machine)]
    for boot in reversed(read_boots(paths, node.name)):
        began = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(boot.stages[0].at))
        says = STAGES[boot.last.word] + (f": {boot.last.text}" if boot.last.text else "")
        rows.append(("BOOT", f"{began}, image {boot.image}: after {boot.last.uptime_s:.0f} s it {says}"))
    for line in align_columns(rows):
        say(line)
    return 0


@Command("standfast boot node admit", _NAMES)
def _create_admission_tokens(args: Invocation, paths: BootPaths, say: Say) -> int:
    site = load_site(paths)
    require_primary(site)
    nodes = [settings.require_node(site, name) for name in expand_node_ranges(args.names)]
    for node in nodes:
        admission.create_admission_token(paths, node.name)
        say(f"{node.name}: the next machine that boots with its MAC address is admitted")
    apply_site(paths, site, say)
    return 0


@Command("standfast boot node on", _NAMES)
@Command("standfast boot node off", _NAMES, _FORCE)
@Command("standfast boot node reboot", _NAMES, _FORCE)
def _switch_power(args: Invocation, paths: BootPaths, say: Say) -> int:
    site = load_site(paths)
    machines = [settings.require_node(site, name) for name in expand_node_ranges(args.names)]
    nodes = _load_cluster_conf_nodes(paths, [machine.name for machine in machines])
    power = PowerAction(args.subcommand)
    if power is not PowerAction.ON and not args.force:
        _refuse_if_members(paths, site, machines)
    failed, done = 0, "switched off and on" if power is PowerAction.REBOOT else f"switched {power}"
    for name, reason in asyncio.run(switch_node_power(paths, nodes, power)).items():
        say(f"{name}: {reason or done}")
        failed += bool(reason)
    return 1 if failed else 0


@Command("standfast boot node console", _NAME)
def _open_serial_console(args: Invocation, paths: BootPaths, say: Say) -> int:
    (node,) = _load_cluster_conf_nodes(paths, [settings.require_node(load_site(paths), args.name).name])
    console = build_console_command(node)
    say(f"connecting to the console of {node.name}; to disconnect: {console.keys}")
    exec_console(console)


@Command(
    "standfast boot node login",
    _NAME,
    Argument("[<command>...]", "A command and its arguments (default: a shell)", key="words"),
    synopsis=("<node> [-- <command>...]",),
    description="Logs in as root over SSH, with the boot server's key.",
    exit_status="That of the command, or 255 if the node cannot be reached.",
)
def _log_in(args: Invocation, paths: BootPaths, _say: Say) -> int:
    node = settings.require_node(load_site(paths), args.name)
    os.close(os.open(paths.ssh_key, os.O_RDONLY))  # ssh would blame the host key if the caller is not root
    terminal = "yes" if os.isatty(0) and os.isatty(1) else "no"
    command = (shlex.join(args.words),) if args.words else ()
    words = ssh_command(paths, node, command, f"RequestTTY={terminal}")
    exec_console(ConsoleCommand(words=words, package="openssh-client", keys="exit"))


def _refuse_if_members(paths: BootPaths, site: settings.Site, nodes: Sequence[settings.BootNode]) -> None:
    """Raise ConfError if one of the nodes is an active member, because its services would lose power."""
    members = select_cluster_members(paths, site, nodes)
    if members:
        raise settings.make_settings_error(
            f"these nodes are members and may run services: {', '.join(members)}; their power is unchanged. "
            "Run standfast node stop on them first, or add --force"
        )


def _load_cluster_conf_nodes(paths: BootPaths, names: Sequence[str]) -> list[ClusterNode]:
    """Return the nodes as cluster.conf has them, with their fence devices. Raises ConfError."""
    text = cluster_conf_nodes.read_configuration(paths)
    if not text:
        raise settings.make_settings_error(f"{paths.cluster_conf}: no such file; copy it from the cluster")
    loaded = load(paths.cluster_conf, text.encode())
    if loaded.cluster is None:
        raise ConfError("\n".join(loaded.lines), code="conf-invalid")
    found = {node.name.lower(): node for node in loaded.cluster.nodes}
    unknown = next((name for name in names if name.lower() not in found), None)
    if unknown is not None:
        raise settings.make_settings_error(
            f"{paths.cluster_conf} has no node {unknown}; add it with: standfast node add --file"
        )
    return [found[name.lower()] for name in names]


def _apply_node_options(
    paths: BootPaths, site: settings.Site, node: settings.BootNode, args: Invocation
) -> settings.BootNode:
    """Apply the options to a node. Raises StandfastError if it could then not boot its image."""
    changed = replace(
        node,
        group=node.group if args.group is None else args.group,
        image=node.image if args.image is None else args.image,
        root=node.root if args.root is None else settings.RootMode(args.root),
    )
    number = site.get_next_boot_image(changed)
    if number > 0 and (args.image is not None or args.root is not None):
        check_bootable(ImageStore(paths=paths, site=site), number, (site.get_root_mode(changed),))
    return changed
