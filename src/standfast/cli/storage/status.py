"""standfast storage status: shows the shared disks, lockspaces and mounts of all nodes, and what blocked ones wait for."""

from collections.abc import Mapping
from contextlib import suppress

from msgspec import json

from standfast.command_line.declaration import JSON, Command, Invocation
from standfast.errors import UnreachableError
from standfast.operations.daemon_client import extract_status, make_daemon_client
from standfast.text import format_table, join_printable_lines, replace_unprintable
from standfast.wire.control.protocol import GetStatus
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
from standfast.wire.storage import NodeStorage, describe_kind
from standfast.wire.storage_overview import (
    StorageOverview,
    build_storage_overview,
    describe_locks,
    describe_properties,
    group_storage_items,
    list_disk_mismatches,
)
lazy from standfast.conf.load import load
lazy from standfast.conf.syntax.parse import BYTES_MAX
lazy from standfast.this_machine.conf_file import read_file
lazy from standfast.this_machine.lockspaces import LockspaceCollector
lazy from standfast.this_machine.node_settings import find_node_name

ANSWER_S_MAX = 10.0


@Command(
    "standfast storage status",
    JSON,
    exit_status="0 on success. If the daemon is unreachable, the local lockspaces and mounts are shown and the status is 1.",
)
def main(args: Invocation) -> int:
    """Print the storage overview."""
    overview, failure = fetch_overview(args.environ)
    if failure is not None:
        args.print_error(failure)
    if failure is None or overview.items:
        args.out.write(json.encode(overview).decode() + "\n" if args.json else render_overview(overview))
    return 0 if failure is None else 1


def fetch_overview(environ: Mapping[str, str]) -> tuple[StorageOverview, UnreachableError | None]:
    """Return the daemon's overview, or else the local kernel's together with the error."""
    try:
        answer = make_daemon_client(environ)(GetStatus(local=True), timeout_s=ANSWER_S_MAX)
        return build_storage_overview(extract_status(answer)), None
    except UnreachableError as failure:
        return _inspect_local_kernel(environ), failure


def render_overview(overview: StorageOverview) -> str:
    """Return a table in which nodes with equal reports share a row, followed by explanations and remedies."""
    rows, notes = (
        [("Kind", "Name", "State", "Nodes", "Properties")],
        [warning.text for warning in list_disk_mismatches(overview.items)],
    )
    for shared in overview.items:
        for item, nodes in shared.group_nodes_by_report().items():
            names = ", ".join(nodes)
            rows.append(
                (describe_kind(item.kind), item.name, item.condition, names, describe_properties(item))
            )
            if item.has_problem:
                notes.append(f"{names}: {item.summary}{item.remedy and '; '}{item.remedy}")
    if overview.unreported:
        notes.append(f"no storage report from {', '.join(overview.unreported)}")
    if overview.locks is not None:
        notes.append(f"application locks: {describe_locks(overview.locks)}; see: standfast lock list")
    if not overview.items:
        return join_printable_lines(["no node reports shared storage; see: standfast storage --help", *notes])
    table = format_table([tuple(map(replace_unprintable, row)) for row in rows])
    return f"{table}\n{join_printable_lines(notes)}" if notes else table


def _inspect_local_kernel(environ: Mapping[str, str]) -> StorageOverview:
    path = paths_under(environ.get(PREFIX_VARIABLE, "")).cluster_conf
    with suppress(OSError):
        if (cluster := load(path, read_file(path, BYTES_MAX), None).cluster) is not None:
            report = NodeStorage(
                node=find_node_name(environ), items=tuple(LockspaceCollector().collect(cluster))
            )
            return StorageOverview(items=group_storage_items([report]))
    return StorageOverview()
