"""standfast boot status: shows the present state and the image of each node, and what needs attention."""

import time

from msgspec import json

from standfast.boot.identity.admission import describe_exposed_nodes
from standfast.boot.observation import observe_site
from standfast.boot.saved_files import describe_differing_alerts
from standfast.boot.server.boot_overview import (
    BootCondition,
    BootStatus,
    NodeBoot,
    ProgramState,
    list_cluster_problems,
    list_recommended_actions,
    summarize_nodes,
)
from standfast.boot.server.disk_space import find_full_disks
from standfast.boot.server.unknown_machines import list_unknown_macs
from standfast.boot.server_programs import is_listening, list_server_programs
from standfast.boot.settings_store import load_site
from standfast.boot.site.paths import BootPaths
from standfast.command_line.declaration import JSON, Command, Invocation
from standfast.text import align_columns

ANSWER_S_MAX = 8.0  # for a node; the console waits 15 s for this command
_GONE = (BootCondition.OFF, BootCondition.SILENT)  # their time is not that of a boot stage


@Command("standfast boot status", JSON)
def main(args: Invocation, paths: BootPaths) -> int:
    """Print the boot status once."""
    site = load_site(paths)
    seen = observe_site(paths, site, ANSWER_S_MAX)
    lines, now = summarize_nodes(site, seen), seen.now
    programs = tuple(
        ProgramState(unit=program.unit, purpose=program.purpose, runs=is_listening(program.address))
        for program in list_server_programs(paths, site)
    )
    status = BootStatus(
        nodes=lines,
        unknown=list_unknown_macs(paths, site),
        programs=programs,
        problems=(
            *find_full_disks(paths, site),
            *list_cluster_problems(seen),
            *describe_exposed_nodes(paths, site),
            *describe_differing_alerts(paths, site),
        ),
    )
    if args.json:
        args.out.write(json.encode(status).decode() + "\n")
        return 0
    rows = [("NODE", "IMAGE", "SINCE", "AFTER", "STAGE")]
    args.out.writelines(
        f"{line}\n" for line in align_columns([*rows, *(_format_node_row(line, now) for line in lines)])
    )
    args.out.writelines(f"{text}\n" for text in list_recommended_actions(status))
    return 0


def _format_node_row(line: NodeBoot, now: float) -> tuple[str, ...]:
    changes = f" (next: {line.next_image})" if line.next_image != line.image else ""
    form = "%H:%M:%S" if now - line.since < 86400 / 2 else "%Y-%m-%d %H:%M"
    return (
        line.name,
        f"{line.image}{changes}" if line.image else "-",
        time.strftime(form, time.localtime(line.since)) if line.since else "-",
        f"{line.took_s:.0f} s" if line.took_s and line.condition not in _GONE else "-",
        line.says,
    )
