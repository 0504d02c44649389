"""standfast boot status: shows each node's boot stage, when it was reached, and the image."""

import time

from msgspec import json

from standfast.boot.server.boot_overview import (
    BootStatus,
    NodeBoot,
    ProgramState,
    list_recommended_actions,
    summarize_boots,
)
from standfast.boot.server.unknown_machines import list_unknown_macs
from standfast.boot.server_programs import is_listening, list_server_programs
from standfast.boot.settings_store import load_site
from standfast.boot.site.paths import BootPaths
from standfast.boot.stages import read_boots
from standfast.command_line.declaration import JSON, Command, Invocation
from standfast.text import align_columns


@Command("standfast boot status", JSON)
def main(args: Invocation, paths: BootPaths) -> int:
    """Print the boot status once."""
    site = load_site(paths)
    now = time.time()
    lines = summarize_boots(site, {node.name: read_boots(paths, node.name) for node in site.nodes}, now)
    programs = tuple(
        ProgramState(unit=program.unit, purpose=program.purpose, runs=is_listening(program.address))
        for program in list_server_programs(paths, site)
    )
    status = BootStatus(nodes=lines, unknown=list_unknown_macs(paths, site), programs=programs)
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
    if not line.stage:
        return (line.name, "-", "-", "-", line.says)
    changes = f" (next: {line.next_image})" if line.next_image != line.image else ""
    form = "%H:%M:%S" if now - line.since < 86400 / 2 else "%Y-%m-%d %H:%M"
    since = time.strftime(form, time.localtime(line.since))
    return (line.name, f"{line.image}{changes}", since, f"{line.took_s:.0f} s", line.says)
