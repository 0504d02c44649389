"""cman_tool: shows and changes membership and votes, with the subcommands, output and exit statuses of RHCS."""

import os
import sys
import time
from collections.abc import Callable, Sequence
from typing import TextIO

from standfast.cli.options import render_usage
from standfast.cli.rhcs import cman_change, cman_text
from standfast.cli.rhcs.clustat_text import list_quorum_disk_rows
from standfast.cli.rhcs.cman_change import show_or_update_config_version
from standfast.cli.rhcs.cman_daemon_call import PROGRAM, DaemonClient, StopError, make_local_client
from standfast.cli.rhcs.cman_join import join_cluster, wait_for_cluster
from standfast.cli.rhcs.cman_options import Options, UsageError, read_options
from standfast.linux.command_wrapper import run_cli_main
from standfast.linux.control_client import make_protocol_error
from standfast.release import release
from standfast.wire.control.protocol import Status
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

NOT_MEMBER = "Error getting extra info: Node is not yet a cluster member"


def main(argv: Sequence[str], daemon: DaemonClient, out: TextIO, err: TextIO, *, conf: str) -> int:
    """Run the command and return its exit status; `conf` is the path of this node's cluster.conf."""
    try:
        options = read_options(PROGRAM, argv)
        if options.has("V"):
            out.write(_render_version())
            return 0
        if options.has("h"):
            out.write(render_usage(f"cman_tool {options.operation}" if options.operation else "cman_tool"))
            return 0
        return _run_operation(options, daemon, out, err, conf)
    except UsageError as error:
        err.write(f"{error}\n")
        return 1
    except StopError as error:
        err.write(f"{error.text}\n")
        return error.status


def run() -> int:
    """Run cman_tool as a program."""
    conf = paths_under(os.environ.get(PREFIX_VARIABLE, "")).cluster_conf
    return run_cli_main(
        PROGRAM, lambda out, err: main(sys.argv[1:], make_local_client(), out, err, conf=conf)
    )


def _run_operation(options: Options, daemon: DaemonClient, out: TextIO, err: TextIO, conf: str) -> int:
    if options.operation in ("status", "nodes", "services"):
        return _print_membership(options, daemon.fetch_status(), out)
    operations: dict[str | None, Callable[[], int]] = {
        "wait": lambda: wait_for_cluster(options, daemon),
        "version": lambda: show_or_update_config_version(options, daemon, conf, out, err),
        "join": lambda: join_cluster(options, daemon, conf, err),
        "leave": lambda: cman_change.leave_cluster(options, daemon, out, err),
        "kill": lambda: cman_change.kill_nodes(options, daemon, err),
        "expected": lambda: cman_change.set_expected_votes(options, daemon, err),
        "votes": lambda: cman_change.set_votes(options, daemon, err),
        "debug": lambda: cman_change.set_debug(options, daemon),
    }
    return operations[options.operation]()


def _print_membership(options: Options, cluster: Status, out: TextIO) -> int:
    if cluster.election is None:
        raise make_protocol_error("no membership data")
    if options.operation == "status":
        if cluster.election.joining:
            raise StopError(NOT_MEMBER)
        if not any(node.local for node in cluster.nodes):
            raise make_protocol_error("the local node is missing")
        out.write(cman_text.render_status(cluster, cluster.election))
    elif options.operation == "services":
        out.write(cman_text.render_group_list(cluster, cluster.election))
    else:
        wanted = {name.lower() for name in options.names}
        disks = () if "F" in options.texts else list_quorum_disk_rows(cluster)
        rows = [row for row in (*disks, *cluster.nodes) if not wanted or row.name.lower() in wanted]
        if "F" in options.texts:
            out.write(cman_text.render_node_fields(rows, options.texts["F"]))
        else:
            out.write(cman_text.render_nodes(rows, addresses=options.has("a"), fencing=options.has("f")))
    return 0


def _render_version() -> str:
    built = time.strftime("%b %d %Y %H:%M:%S", time.localtime(os.stat(__file__).st_mtime))  # noqa: PTH116
    return (
        f"{PROGRAM} {release()} (built {built})\n"
        "Copyright the Standfast authors; licensed under the Apache License 2.0\n"
    )
