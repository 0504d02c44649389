"""The administrator's overlay files for all nodes, a group or one node. The most specific file takes precedence.

A file that ends in .template is filled in: $node, $address, $octet, $domain, $group. One that ends in .removed takes the
file of that name away, the image's, too.
"""

import os
import stat
from collections.abc import Iterator, Set
from pathlib import Path, PurePosixPath
from string import Template

from standfast.boot.identity.contents import AUTHORIZED_KEYS, SECRET, OverlayFile
from standfast.boot.identity.sealing import pack_files, unpack_files
from standfast.boot.identity.ssh_keys import ensure_server_login_key
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import BootNode, Site
from standfast.errors import ConfError
from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.files import read_file

FILES_MAX = 2000  # per overlay directory
TOTAL_BYTES_MAX = 64 * 1024 * 1024  # larger files belong in the image
TEMPLATE = ".template"
REMOVED = ".removed"
REMOVALS = "etc/cluster/overlay-removed"  # one path per line, read by image/first_stage.sh
_NETWORK_FILES = "/etc/systemd/network/*.network"
_NETWORKD_DROP_IN = "etc/systemd/system/network-online.target.d/standfast-networkd.conf"
_NETWORKD = b"[Unit]\nWants=systemd-networkd.service systemd-networkd-wait-online.service\n"


def read_overlay_files(paths: BootPaths, site: Site, node: BootNode) -> dict[str, OverlayFile]:
    """Return the files that are laid over this node's root. Raises StandfastError, OSError.

    The boot server's key stays in root's authorized_keys.
    Files for systemd-networkd make it start before corosync.
    """
    files: dict[str, OverlayFile] = {}
    for directory in list_overlay_directories(paths, node):
        if directory.is_dir():
            for path, file in _read_directory(directory, site, node).items():
                files.pop(path.removesuffix(REMOVED) if path.endswith(REMOVED) else f"{path}{REMOVED}", None)
                files[path] = file
    if files.pop(f"{AUTHORIZED_KEYS}{REMOVED}", None) or AUTHORIZED_KEYS in files:
        own = files.get(AUTHORIZED_KEYS, OverlayFile(b""))
        # sshd ignores a file that others can write.
        files[AUTHORIZED_KEYS] = OverlayFile(ensure_server_login_key(paths) + own.data, SECRET)
    if any(PurePosixPath("/", path).match(_NETWORK_FILES) for path in files):
        files.setdefault(_NETWORKD_DROP_IN, OverlayFile(_NETWORKD))
    if removed := sorted(path for path in files if path.endswith(REMOVED)):
        lines = "".join(f"{path.removesuffix(REMOVED)}\n" for path in removed)
        files = {path: file for path, file in files.items() if path not in removed}
        files[REMOVALS] = OverlayFile(os.fsencode(lines))
    if sum(len(file.data) for file in files.values()) > TOTAL_BYTES_MAX:
        size = TOTAL_BYTES_MAX // 1024**2
        raise _make_overlay_error(
            f"{paths.overlays}: more than {size} MiB for {node.name}; put large files into the image"
        )
    return files


def save_applied_overlay(paths: BootPaths, node: BootNode, files: dict[str, OverlayFile]) -> None:
    """Record the overlay that a node gets from now on. Raises OSError."""
    file, packed = Path(paths.applied_overlays_dir, node.name), pack_files(files)
    file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    if not file.exists() or read_file(file, 2 * TOTAL_BYTES_MAX) != packed:
        replace_file_durably(file, packed)


def read_applied_overlay(paths: BootPaths, site: Site, node: BootNode) -> dict[str, OverlayFile]:
    """Return a node's overlay as it was last applied, or as it is if it never was. Raises StandfastError, OSError."""
    file = Path(paths.applied_overlays_dir, node.name)
    if not file.exists():
        return read_overlay_files(paths, site, node)
    return unpack_files(read_file(file, 2 * TOTAL_BYTES_MAX))


def list_overlay_directories(paths: BootPaths, node: BootNode) -> tuple[Path, ...]:
    """Return the node's overlay directories, the most specific one last."""
    overlays = Path(paths.overlays)
    group = (overlays / "group" / node.group,) if node.group else ()
    return (overlays / "all", *group, overlays / "node" / node.name)


def find_ineffective_overlays(paths: BootPaths, site: Site) -> Iterator[str]:
    """Yield a note for each overlay that no node receives, and each network file that would be ignored. Raises OSError."""
    top = Path(paths.overlays)
    used = {top / "all", *(path for node in site.nodes for path in list_overlay_directories(paths, node))}
    parents = {top / "group", top / "node"}
    found = {path for parent in (top, *parents) for path in parent.glob("[!.]*")}
    for path in sorted(found - used - parents):
        yield f"no node receives {path}; use all, group/NAME or node/NAME, with a name from: standfast boot node list"
    for path in sorted(path for used_path in used for path in used_path.glob("etc/systemd/network/*.net*")):
        if path.suffix != REMOVED and not path.lstat().st_mode & stat.S_IROTH:
            yield f"systemd-networkd cannot read {path}; change its mode to 644, then run: standfast boot apply"


def find_path_conflicts(paths: Set[str]) -> set[str]:
    """Return the paths that cannot all be files, because one is a directory of another."""
    pairs = ((path, str(parent)) for path in paths for parent in PurePosixPath(path).parents)
    return {path for pair in pairs if pair[1] in paths for path in pair}


def merge_overlay(files: dict[str, OverlayFile], own: dict[str, OverlayFile]) -> dict[str, OverlayFile]:
    """Return the node's files with the administrator's over them. Raises ConfError where one would replace a directory."""
    together = files | own
    for path in sorted(find_path_conflicts(together.keys())):
        raise _make_overlay_error(
            f"an overlay has a file /{path}, which is a directory on the node; remove or rename it"
        )
    return together


def _read_directory(directory: Path, site: Site, node: BootNode) -> dict[str, OverlayFile]:
    files: dict[str, OverlayFile] = {}
    for place, directories, names in os.walk(directory):
        for name in sorted((*names, *(each for each in directories if Path(place, each).is_symlink()))):
            path = Path(place, name)
            found = path.lstat()
            if not stat.S_ISREG(found.st_mode):
                raise _make_overlay_error(
                    f"{path}: an overlay can contain only regular files; replace it with a copy of its target"
                )
            if len(files) >= FILES_MAX:
                raise _make_overlay_error(
                    f"{directory}: more than {FILES_MAX} files; put them into the image"
                )
            data = read_file(path, TOTAL_BYTES_MAX)
            target = str(path.relative_to(directory))
            if target.endswith(REMOVED) and ("\n" in target or name == REMOVED):
                raise _make_overlay_error(f"{path}: invalid name for a file to remove; rename it")
            if target.endswith(TEMPLATE):
                target, data = target.removesuffix(TEMPLATE), _render_template(path, data, site, node)
            files[target] = OverlayFile(data, stat.S_IMODE(found.st_mode))
    return files


def _render_template(path: Path, data: bytes, site: Site, node: BootNode) -> bytes:
    values = {
        "node": node.name,
        "address": node.address,
        "domain": site.domain,
        "group": node.group,
        "octet": node.address.rpartition(".")[2],
    }
    try:
        return Template(data.decode()).substitute(values).encode()
    except UnicodeDecodeError as failure:
        raise _make_overlay_error(
            f"{path}: the file is not valid UTF-8; save it as UTF-8, or remove the suffix {TEMPLATE}"
        ) from failure
    except (KeyError, ValueError) as failure:
        known = ", ".join(f"${name}" for name in values)
        text = f"{path}: cannot substitute {failure}; use {known}, or $$ for a dollar sign"
        raise _make_overlay_error(text) from failure


def _make_overlay_error(text: str) -> ConfError:
    return ConfError(text, code="boot-overlay")
