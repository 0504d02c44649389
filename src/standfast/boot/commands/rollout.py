"""standfast boot rollout: performs a rolling reboot of the nodes that do not run the selected image."""

from standfast.boot.rollout import roll_out
from standfast.boot.settings_store import load_site
from standfast.boot.site.node_ranges import expand_node_ranges
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import require_node
from standfast.command_line.declaration import Argument, Command, Invocation, Option
from standfast.quantities import parse_timeout_s

LIMIT_S = 900.0  # timeout of each step


@Command(
    "standfast boot rollout",
    Argument("[<node>...]", "Reboot only these nodes, in this order (default: all)", key="names"),
    Option(
        "--limit <seconds>",
        "Timeout for each step on a node (default: 900)",
        convert=parse_timeout_s,
        default=LIMIT_S,
    ),
    Option("--force", "Proceed even if data would be lost", can_abbreviate=False),
    description="Each node's services are moved off first. Nodes that already run the selected image are skipped. "
    "An earlier rollout that has stopped is replaced, so this command also rolls back.",
)
def main(args: Invocation, paths: BootPaths) -> int:
    """Reboot the nodes that run an outdated image."""
    site = load_site(paths)
    named = [require_node(site, name) for name in expand_node_ranges(args.names)]
    if rebooted := roll_out(paths, site, named, args.print_line, args.limit, force=args.force):
        args.print_line(f"{', '.join(rebooted)}: done")
    else:
        args.print_line("every running node already has its selected image")
    return 0
