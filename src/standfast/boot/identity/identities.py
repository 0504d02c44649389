"""Generates the node identities that the HTTP server distributes, and regenerates those that have changed."""

import json
import stat
from collections.abc import Iterable
from hashlib import sha256
from pathlib import Path

from msgspec import Struct

from standfast.boot.identity import contents
from standfast.boot.identity.admission import read_machine_secret
from standfast.boot.identity.overlay import (
    find_path_conflicts,
    merge_overlay,
    read_applied_overlay,
    read_overlay_files,
    save_applied_overlay,
)
from standfast.boot.identity.sealing import IdentityStatement, encrypt_and_sign_identity, pack_files
from standfast.boot.identity.ssh_keys import (
    ensure_host_keys,
    ensure_server_login_key,
    render_known_hosts,
    render_peer_keys,
    write_known_hosts,
)
from standfast.boot.saved_decisions import read_decisions
from standfast.boot.saved_files import list_kept_files, read_file_report
from standfast.boot.served.served_texts import IDENTITIES
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import BootNode, Site
from standfast.conf.fencing.device_files import list_device_files
from standfast.conf.host_names import list_host_names
from standfast.conf.load import load
from standfast.conf.messaging import KEYFILE_DEFAULT
from standfast.conf.model import Cluster
from standfast.decoding import UnreadableError
from standfast.errors import ConfError
from standfast.linux.diskless_node import classify_file, make_files_receipt
from standfast.linux.file_replacement import replace_file, replace_file_durably
from standfast.linux.files import read_file, read_typed_json
from standfast.node.files.cluster_conf import parse_config_version
from standfast.wire.boot_receipt import FILES_RECEIPT_PATH, RACE_RECEIPT_PATH
from standfast.wire.kept_files import NODE_SETTINGS, Keeping
from standfast.wire.steps.node_steps import is_site_path

VERSION_PAGE = "cluster-version"  # shows nodes which cluster.conf version is stored here


class _IdentityRecord(Struct, frozen=True):
    """The input digest and serial number of the last generated identity."""

    digest: str
    number: int


def write_identities(paths: BootPaths, site: Site) -> tuple[str, ...]:
    """Regenerate the changed identities and return the names of their nodes. Raises StandfastError, OSError."""
    shared = read_shared_contents(paths, site)
    write_known_hosts(paths, site)
    directory = Path(site.www, IDENTITIES)
    directory.mkdir(mode=0o755, parents=True, exist_ok=True)
    replace_file(
        Path(site.www, VERSION_PAGE),
        f"{parse_config_version(shared.cluster_conf) or 0}\n".encode(),
        mode=0o644,
    )
    Path(paths.identity_digests_dir).mkdir(mode=0o700, parents=True, exist_ok=True)
    replace_file_durably(Path(paths.applied_conf), shared.cluster_conf)
    changed = tuple(node.name for node in site.nodes if _write_identity_if_stale(paths, site, node, shared))
    known = {node.name for node in site.nodes if read_machine_secret(paths, node.name)}
    for file in directory.iterdir():
        if file.name not in known and not file.name.startswith("."):
            file.unlink()
    return changed


def apply_overlays(paths: BootPaths, site: Site) -> None:
    """Check and record the overlays as they are now, so that no unfinished edit reaches a node.

    Raises StandfastError, OSError.
    """
    shared = read_shared_contents(paths, site)
    overlays = {node: read_overlay_files(paths, site, node) for node in site.nodes}
    for node, overlay in overlays.items():
        collect_node_files(paths, site, node, shared, overlay)  # raises if a file would replace a directory
    for node, overlay in overlays.items():
        save_applied_overlay(paths, node, overlay)


def refresh_kept_files(paths: BootPaths, site: Site, name: str) -> None:
    """Regenerate the identities that depend on one node's machine or files, with the cluster.conf that they have.

    Raises StandfastError, OSError.
    """
    if not Path(paths.applied_conf).exists():
        write_identities(paths, site)
        return
    shared = read_shared_contents(paths, site, paths.applied_conf)
    for node in site.nodes:
        if node.name == name or not Path(paths.kept_files_dir, node.name).exists():
            _write_identity_if_stale(paths, site, node, shared)


def read_shared_contents(paths: BootPaths, site: Site, conf_path: str = "") -> contents.SharedContents:
    """Return what all nodes get, by default with the server's cluster.conf.

    Raises ConfError where cluster.conf cannot be used, StandfastError, OSError.
    """
    conf = Path(conf_path or paths.cluster_conf)
    login = ensure_server_login_key(paths)
    if not (data := read_file(conf) if conf.exists() else b""):
        return contents.SharedContents(authorized_keys=login)
    loaded = load(str(conf), data)
    if loaded.cluster is None:
        raise ConfError("\n".join(loaded.lines), code="conf-invalid")
    name = loaded.cluster.messaging.keyfile or KEYFILE_DEFAULT
    key = Path(f"{paths.prefix}{name}")
    return contents.SharedContents(
        cluster_conf=data,
        authkey=read_file(key) if key.exists() else b"",
        authkey_file=name.lstrip("/"),
        decisions=read_decisions(paths).records,
        authorized_keys=login,
        peer_keys=render_peer_keys(paths, site),
        known_hosts=render_known_hosts(paths, site),
        device_files=_read_device_files(paths, loaded.cluster),
        members=_resolve_host_names(paths, list_host_names(loaded.cluster)),
    )


def list_shared_device_files(cluster: Cluster) -> list[str]:
    """Return the files in /etc/cluster that a fence device names, such as its password, relative to the root."""
    names = sorted(path.removeprefix("/") for path in list_device_files(cluster))
    return [name for name in names if is_site_path(name) and classify_file(name) is Keeping.SHARED]


def _read_device_files(paths: BootPaths, cluster: Cluster) -> dict[str, contents.OverlayFile]:
    files = {name: Path(paths.prefix or "/", name) for name in list_shared_device_files(cluster)}
    return {
        name: contents.OverlayFile(read_file(file), stat.S_IMODE(file.stat().st_mode))
        for name, file in files.items()
        if file.is_file()
    }


def _resolve_host_names(paths: BootPaths, names: Iterable[str]) -> tuple[tuple[str, str], ...]:
    """Return the names that this server's /etc/hosts lists, with their addresses, for the nodes' hosts files."""
    file = Path(paths.prefix or "/", contents.HOSTS)
    known = contents.parse_hosts_file(read_file(file).decode(errors="replace")) if file.exists() else {}
    found = ((name, known.get(name.lower(), "")) for name in names)
    return tuple((name, address) for name, address in found if address and not contents.is_loopback(address))


def collect_node_files(
    paths: BootPaths,
    site: Site,
    node: BootNode,
    shared: contents.SharedContents,
    overlay: dict[str, contents.OverlayFile] | None = None,
) -> dict[str, contents.OverlayFile]:
    """Return all files that are overlaid on a node's root, by default with the applied overlay.

    The overlay takes precedence over the files that the node has kept. Raises StandfastError, OSError.
    """
    overlay = read_applied_overlay(paths, site, node) if overlay is None else overlay
    generated = contents.generate_node_files(site, node, shared, ensure_host_keys(paths, node.name))
    replaced = {*generated, *overlay} - ({NODE_SETTINGS} - overlay.keys())
    files = shared.device_files | generated
    own = {file.path: file for file in list_kept_files(paths, site, node.name) if file.path not in replaced}
    conflicts = find_path_conflicts({*files, *overlay, *own})
    kept = [file for path, file in own.items() if path not in conflicts]
    for file in kept:
        files[file.path] = contents.OverlayFile(
            file.data, file.mode, file.uid, file.gid, file.link, is_kept=True
        )
    if shared.cluster_conf:
        files[FILES_RECEIPT_PATH] = contents.OverlayFile(make_files_receipt(kept), contents.SECRET)
        files[RACE_RECEIPT_PATH] = contents.OverlayFile(b"", contents.SECRET)
    return merge_overlay(files, overlay)


def list_unstored_files(paths: BootPaths, site: Site, node: BootNode) -> list[str]:
    """Return the files that a node has changed, and that its next boot would undo. Raises StandfastError, OSError."""
    if (report := read_file_report(paths, node.name)) is None:
        return []
    overlay = read_applied_overlay(paths, site, node)
    conflicts = find_path_conflicts({*overlay, *(file.path for file in report.files)})
    replaced = (
        file.path
        for file in report.files
        if file.path in conflicts or (file.path in overlay and overlay[file.path].data != file.data)
    )
    return sorted((*replaced, *report.unstored))


def is_stale(paths: BootPaths, site: Site, node: BootNode, files: dict[str, contents.OverlayFile]) -> bool:
    """Whether a node would get other files than these at its next boot. Raises OSError."""
    secret = read_machine_secret(paths, node.name)
    return bool(secret) and (
        _read_identity_record(paths, node).digest
        != _digest_identity_inputs(secret, site.get_next_boot_image(node), pack_files(files))
        or not Path(site.www, IDENTITIES, node.name).exists()
    )


def _digest_identity_inputs(secret: str, image: int, packed: bytes) -> str:
    return sha256(f"{secret} {image} ".encode() + packed).hexdigest()


def _read_identity_record(paths: BootPaths, node: BootNode) -> _IdentityRecord:
    try:
        return read_typed_json(Path(paths.identity_digests_dir, node.name), _IdentityRecord)
    except OSError, UnreadableError:
        return _IdentityRecord("", 0)


def _write_identity_if_stale(
    paths: BootPaths, site: Site, node: BootNode, shared: contents.SharedContents
) -> bool:
    """Regenerate a node's identity if it is stale, and return whether it was."""
    files = collect_node_files(paths, site, node, shared)  # report errors now, not at boot
    if not is_stale(paths, site, node, files):
        return False
    secret, image, packed = (
        read_machine_secret(paths, node.name),
        site.get_next_boot_image(node),
        pack_files(files),
    )
    record, target = Path(paths.identity_digests_dir, node.name), Path(site.www, IDENTITIES, node.name)
    before, digest = _read_identity_record(paths, node), _digest_identity_inputs(secret, image, packed)
    number = before.number + 1
    replace_file_durably(
        target,
        encrypt_and_sign_identity(paths, IdentityStatement(node.name, number, image), packed, secret),
        mode=0o644,
    )
    replace_file_durably(record, json.dumps({"digest": digest, "number": number}).encode())
    return True
