"""standfast boot image: builds, selects and compares boot images."""

from collections.abc import Callable
from pathlib import Path
from typing import TextIO

from msgspec.structs import replace

from standfast.boot.apply_settings import apply_site, refresh_served_files
from standfast.boot.image.build import build_image, edit_image_in_chroot, import_nfs_root
from standfast.boot.image.manifest import Manifest, diff_package_versions, make_image_error
from standfast.boot.image.store import ImageStore, check_bootable, find_damaged_files, remove
from standfast.boot.rollout import find_running_image
from standfast.boot.settings_store import edit_site, load_site, lock_directory, require_primary
from standfast.boot.site.node_ranges import expand_node_ranges
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import RootMode, Site
from standfast.command_line.declaration import Argument, Command, Invocation
from standfast.linux.files import read_file
from standfast.text import align_columns

PROGRAM = "standfast boot image"
_PIN_NONE = "none"


@Command("standfast boot image")
def main(args: Invocation, paths: BootPaths) -> int:
    """Run `standfast boot image` and return its exit status."""
    return args.run_subcommand(ImageStore(paths=paths, site=load_site(paths)), args.out)


def _parse_image_number(text: str) -> int:
    if not text.isascii() or not text.isdecimal() or not 0 < int(text) < 10**9:
        raise ValueError(f"expected an image number; see: {PROGRAM} list")
    return int(text)


def _parse_pin(text: str) -> int:
    return 0 if text == _PIN_NONE else _parse_image_number(text)


_NUMBER = Argument("<number>", convert=_parse_image_number)


@Command(
    "standfast boot image build",
    description="The scripts /etc/cluster/image.d/*.sh run inside the new image, in the order of their names.",
)
def _build(args: Invocation, store: ImageStore, out: TextIO) -> int:
    require_primary(store.site)
    say = args.print_line
    made = build_image(store, say)
    size = sum(file.size for file in made.files) // 1_000_000
    say(f"image {made.number} is ready: Standfast {made.release}, Linux {made.kernel}, {size} MB")
    return _select_or_suggest_image(store, made, out)


def _select_or_suggest_image(store: ImageStore, made: Manifest, out: TextIO) -> int:
    """Select the new image if it is the first one, otherwise print how to deploy it."""
    if store.site.image == 0 and (not made.adopted or store.site.root is RootMode.NFS):
        _edit_and_apply_site(store, lambda site: replace(site, image=made.number), out)
        out.write(f"nodes boot image {made.number} from now on\n")
    else:
        now = f"nodes still boot image {store.site.image}" if store.site.image else "no node boots it yet"
        out.write(f"{now}; test the new image on one node, then select it for all:\n")
        out.write(f"    {PROGRAM} pin NODE {made.number}\n    {PROGRAM} use {made.number}\n")
    return 0


@Command("standfast boot image list")
def _list(_args: Invocation, store: ImageStore, out: TextIO) -> int:
    found = store.list_numbers()
    if not found:
        out.write(f"there is no image yet; build one with: {PROGRAM} build\n")
        return 0
    rows = [("image", "made", "Standfast", "Linux", "MB", "booted by")]
    for number in found:
        manifest = store.load_manifest(number)
        size = str(sum(file.size for file in manifest.files) // 1_000_000)
        what = manifest.release or manifest.adopted
        rows.append(
            (
                str(number),
                manifest.made,
                what,
                manifest.kernel,
                size,
                _describe_nodes_using_image(store.site, number),
            )
        )
    out.writelines(f"{line}\n" for line in align_columns(rows))
    return 0


@Command("standfast boot image use", _NUMBER)
def _set_default_image(args: Invocation, store: ImageStore, out: TextIO) -> int:
    check_bootable(store, args.number, (store.site.root,))
    _edit_and_apply_site(store, lambda site: replace(site, image=args.number), out)
    out.write(f"nodes boot image {args.number} from now on\n")
    return 0


@Command(
    "standfast boot image pin",
    Argument("<node>...", "Node names or ranges, such as vapp[1-3]"),
    Argument("<number>", f'The image, or "{_PIN_NONE}" to unpin the nodes', convert=_parse_pin),
)
def _pin_nodes_to_image(args: Invocation, store: ImageStore, out: TextIO) -> int:
    names = expand_node_ranges(args.node)
    if args.number:
        nodes = (store.site.node(name) for name in names)
        roots = [store.site.get_root_mode(node) for node in nodes if node is not None]
        check_bootable(store, args.number, roots)

    def edit(site: Site) -> Site:
        if unknown := [name for name in names if site.node(name) is None]:
            raise make_image_error(f"there is no node {', '.join(unknown)}; see: standfast boot node list")
        wanted = {name.lower() for name in names}
        nodes = (
            replace(node, image=args.number) if node.name.lower() in wanted else node for node in site.nodes
        )
        return replace(site, nodes=tuple(nodes))

    after = _edit_and_apply_site(store, edit, out)
    out.write(f"{', '.join(names)}: image {args.number or after.image} from the next boot on\n")
    return 0


@Command("standfast boot image remove", _NUMBER)
def _remove(args: Invocation, store: ImageStore, out: TextIO) -> int:
    require_primary(store.site)
    store.load_manifest(args.number)
    running = [node.name for node in store.site.nodes if find_running_image(store.paths, node) == args.number]
    if running:
        raise make_image_error(
            f"image {args.number} runs on {', '.join(running)}; reboot them first: standfast boot rollout"
        )
    if users := _describe_nodes_using_image(store.site, args.number):
        raise make_image_error(
            f"image {args.number} is booted by {users}; choose another one first: {PROGRAM} use N"
        )
    remove(store, args.number)
    with lock_directory(store.paths.state_dir):
        refresh_served_files(store.paths, store.site)  # it may have been the last image of an earlier release
    out.write(f"removed image {args.number}\n")
    return 0


@Command("standfast boot image shell", _NUMBER)
def _edit_image_in_shell(args: Invocation, store: ImageStore, out: TextIO) -> int:
    require_primary(store.site)
    made = edit_image_in_chroot(store, args.number, args.print_line)
    if made is None:
        out.write("nothing was changed, so there is no new image\n")
        return 0
    out.write(f"image {made.number} is image {args.number} with your changes\n")
    out.write(
        f"`{PROGRAM} build` does not include these changes; to repeat them, put a script in {store.paths.image_scripts}\n"
    )
    return _select_or_suggest_image(store, made, out)


@Command("standfast boot image adopt", Argument("<directory>", convert=Path))
def _import_nfs_root_as_image(args: Invocation, store: ImageStore, out: TextIO) -> int:
    require_primary(store.site)
    made = import_nfs_root(store, args.directory, args.print_line)
    out.write(
        f'image {made.number} is {store.nfs_roots_directory / made.adopted}, for nodes with root = "nfs"\n'
    )
    return _select_or_suggest_image(store, made, out)


@Command(
    "standfast boot image verify",
    Argument("[<number>]", "The image (default: all)", convert=_parse_image_number),
)
def _verify(args: Invocation, store: ImageStore, out: TextIO) -> int:
    asked = (args.number,) if args.number else store.list_numbers()
    damaged: list[str] = []
    for number in asked:
        sentences = find_damaged_files(store, number)
        out.write("\n".join(sentences or (f"image {number} is intact",)) + "\n")
        damaged += [str(number)] if sentences else []
    if damaged:
        out.write(f"nodes cannot boot image {', '.join(damaged)}; build a new one: {PROGRAM} build\n")
    return int(bool(damaged))


@Command("standfast boot image diff", _NUMBER, Argument("<other>", convert=_parse_image_number))
def _diff_image_packages(args: Invocation, store: ImageStore, out: TextIO) -> int:
    manifest, other = store.load_manifest(args.number), store.load_manifest(args.other)
    rows = diff_package_versions(
        _read_package_versions(store, manifest), _read_package_versions(store, other)
    )
    out.write("".join(f"{row}\n" for row in rows) or "the images have the same packages\n")
    return 0


def _read_package_versions(store: ImageStore, manifest: Manifest) -> dict[str, str]:
    if manifest.adopted:
        raise make_image_error(
            f"image {manifest.number} is the adopted root {store.nfs_roots_directory / manifest.adopted}, so its packages "
            "are not known"
        )
    text = read_file(store.http_directory / str(manifest.number) / "packages").decode()
    packages = dict(row.split(" ", 1) for row in text.splitlines())
    return {**packages, "standfast": manifest.release}


def _edit_and_apply_site(store: ImageStore, edit: Callable[[Site], Site], out: TextIO) -> Site:
    """Edit the settings and apply them."""
    site = edit_site(store.paths, edit)
    apply_site(store.paths, site, lambda text: print(text, file=out, flush=True))
    return site


def _describe_nodes_using_image(site: Site, number: int) -> str:
    """Describe the nodes that boot an image, or return ""."""
    pinned = [node.name for node in site.nodes if node.image == number]
    rest = ["all others" if pinned else "all"] if site.image == number else []
    return ", ".join((*pinned, *rest))
