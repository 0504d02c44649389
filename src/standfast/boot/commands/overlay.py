"""standfast boot overlay: shows a node's overlay files, and pushes the administrator's files to running nodes."""

from typing import TextIO

from standfast.boot.identity.identities import collect_node_files, read_shared_contents
from standfast.boot.identity.overlay import REMOVALS, read_overlay_files
from standfast.boot.identity.sealing import pack_files
from standfast.boot.node_ssh import run_on_node
from standfast.boot.settings_store import load_site
from standfast.boot.site.node_ranges import expand_node_ranges
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import BootNode, Site, require_node
from standfast.command_line.declaration import Argument, Command, Invocation
from standfast.text import align_columns

_LAY = f"cd / && rm -f {REMOVALS} && tar -xz && {{ test ! -e {REMOVALS} || xargs -a {REMOVALS} -d '\\n' rm -f --; }}"


@Command(
    "standfast boot overlay",
    description="Put your own files below /etc/cluster/overlay, in all, group/NAME or node/NAME.",
)
def main(args: Invocation, paths: BootPaths) -> int:
    """Show or push the overlay files."""
    return args.run_subcommand(paths, load_site(paths), args.out)


@Command("standfast boot overlay show", Argument("<node>", key="name"), Argument("[<file>]"))
def _show(args: Invocation, paths: BootPaths, site: Site, out: TextIO) -> int:
    node = require_node(site, args.name)
    own = read_overlay_files(paths, site, node)
    files = collect_node_files(paths, site, node, read_shared_contents(paths, site), own)
    if args.file is None:
        origins = {True: "the node", False: "standfast boot"}
        rows = [("FILE", "MODE", "BYTES", "FROM")]
        rows += [
            (
                f"/{path}",
                f"{file.mode:o}",
                str(len(file.data)),
                "your overlay" if path in own else origins[file.is_kept],
            )
            for path, file in sorted(files.items())
        ]
        out.writelines(f"{line}\n" for line in align_columns(rows))
        return 0
    found = files.get(args.file.lstrip("/"))
    if found is None:
        out.write(f"{node.name} gets no file {args.file}\n")
        return 1
    out.write(found.data.decode(errors="replace"))
    return 0


@Command("standfast boot overlay push", Argument("<node>...", key="names"))
def _push(args: Invocation, paths: BootPaths, site: Site, out: TextIO) -> int:
    nodes: list[BootNode] = [require_node(site, name) for name in expand_node_ranges(args.names)]
    failed = 0
    for node in nodes:
        files = read_overlay_files(paths, site, node)
        said = run_on_node(paths, node, (_LAY,), pack_files(files))
        count = "1 file" if len(files) == 1 else f"{len(files)} files"
        out.write(f"{node.name}: {said.error or said.exit_code if said.exit_code else count}\n")
        failed += said.exit_code != 0
    return 1 if failed else 0
