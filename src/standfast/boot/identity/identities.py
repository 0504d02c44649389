"""Generates the node identities that the HTTP server distributes, and regenerates those that have changed."""

import json
from collections.abc import Iterable
from hashlib import sha256
from pathlib import Path

from msgspec import Struct

from standfast.boot.identity import contents
from standfast.boot.identity.admission import read_machine_secret
from standfast.boot.identity.overlay import merge_overlay, read_overlay_files
from standfast.boot.identity.sealing import IdentityStatement, encrypt_and_sign_identity, pack_files
from standfast.boot.identity.ssh_keys import ensure_host_keys, ensure_server_login_key, write_known_hosts
from standfast.boot.saved_decisions import read_decisions
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import BootNode, Site
from standfast.conf.host_names import list_host_names
from standfast.conf.load import load
from standfast.conf.messaging import KEYFILE_DEFAULT
from standfast.decoding import UnreadableError
from standfast.errors import ConfError
from standfast.linux.file_replacement import replace_file, replace_file_durably
from standfast.linux.files import read_file, read_typed_json
from standfast.node.files.cluster_conf import parse_config_version

DIRECTORY = "identity"  # below the HTTP root
VERSION_PAGE = "cluster-version"  # shows nodes which cluster.conf version is stored here


class _IdentityRecord(Struct, frozen=True):
    """The input digest and serial number of the last generated identity."""

    digest: str
    number: int


def write_identities(paths: BootPaths, site: Site) -> tuple[str, ...]:
    """Regenerate the changed identities and return the names of their nodes. Raises StandfastError, OSError."""
    shared = read_shared_contents(paths)
    write_known_hosts(paths, site)
    directory = Path(site.www, DIRECTORY)
    directory.mkdir(mode=0o755, parents=True, exist_ok=True)
    replace_file(
        Path(site.www, VERSION_PAGE),
        f"{parse_config_version(shared.cluster_conf) or 0}\n".encode(),
        mode=0o644,
    )
    Path(paths.identity_digests_dir).mkdir(mode=0o700, parents=True, exist_ok=True)
    changed = tuple(node.name for node in site.nodes if _write_identity_if_stale(paths, site, node, shared))
    known = {node.name for node in site.nodes if read_machine_secret(paths, node.name)}
    for file in directory.iterdir():
        if file.name not in known:
            file.unlink()
    return changed


def read_shared_contents(paths: BootPaths) -> contents.SharedContents:
    """Return what all nodes get. Raises ConfError where cluster.conf cannot be used, StandfastError, OSError."""
    conf = Path(paths.cluster_conf)
    login = ensure_server_login_key(paths)
    if not conf.exists():
        return contents.SharedContents(authorized_keys=login)
    data = read_file(conf)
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
        members=_resolve_host_names(paths, list_host_names(loaded.cluster)),
    )


def _resolve_host_names(paths: BootPaths, names: Iterable[str]) -> tuple[tuple[str, str], ...]:
    """Return the names that this server's /etc/hosts lists, with their addresses, for the nodes' hosts files."""
    file = Path(paths.prefix or "/", contents.HOSTS)
    known = contents.parse_hosts_file(read_file(file).decode(errors="replace")) if file.exists() else {}
    found = ((name, known.get(name.lower(), "")) for name in names)
    return tuple((name, address) for name, address in found if address and not contents.is_loopback(address))


def collect_node_files(
    paths: BootPaths, site: Site, node: BootNode, shared: contents.SharedContents
) -> dict[str, contents.OverlayFile]:
    """Return all files that are overlaid on a node's root. Raises StandfastError, OSError."""
    own = contents.generate_node_files(site, node, shared, ensure_host_keys(paths, node.name))
    return merge_overlay(own, read_overlay_files(paths, site, node))


def is_stale(paths: BootPaths, site: Site, node: BootNode, files: dict[str, contents.OverlayFile]) -> bool:
    """Whether a node would get other files than these at its next boot. Raises OSError."""
    secret = read_machine_secret(paths, node.name)
    return bool(secret) and (
        _read_identity_record(paths, node).digest
        != _digest_identity_inputs(secret, site.get_next_boot_image(node), pack_files(files))
        or not Path(site.www, DIRECTORY, node.name).exists()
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
    record, target = Path(paths.identity_digests_dir, node.name), Path(site.www, DIRECTORY, node.name)
    before, digest = _read_identity_record(paths, node), _digest_identity_inputs(secret, image, packed)
    number = before.number + 1
    replace_file_durably(
        target,
        encrypt_and_sign_identity(paths, IdentityStatement(node.name, number, image), packed, secret),
        mode=0o644,
    )
    replace_file_durably(record, json.dumps({"digest": digest, "number": number}).encode())
    return True
