"""Admits a machine: it submits its secret to the boot server once, and can then decrypt its identity.

Source: docs/dev/decisions/boot-server.md.
"""

import hmac
import os
import re
from base64 import b64decode
from binascii import Error as Base64Error
from collections.abc import Iterator
from pathlib import Path

from msgspec import Struct

from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import BootNode, Site
from standfast.boot.site_key import decrypt
from standfast.errors import RefusedError, StandfastError
from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.files import read_file

PRIVILEGED_PORT_MAX = 1023  # only root can send from ports up to this one
SECRET_RECIPE = "set its asset tag or an SMBIOS OEM string to standfast: and 20 or more random characters"
_SECRET = re.compile(r"([0-9a-f]{64}) ([0-9a-f]{32})")


class CallerAddress(Struct, frozen=True, kw_only=True):
    """The network identity of a caller. `mac` is "" if it is not in the neighbour table."""

    address: str
    port: int
    mac: str


def create_admission_token(paths: BootPaths, node: str) -> None:
    """Allow the node's machine to submit its secret once, at its next boot. Raises OSError."""
    directory = Path(paths.admission_tokens_dir)
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    replace_file_durably(directory / node, os.urandom(16).hex().encode())


def read_admission_tokens(paths: BootPaths) -> dict[str, str]:
    """Return the tokens that were not used yet, by the names of their nodes. Raises OSError."""
    directory = Path(paths.admission_tokens_dir)
    files = sorted(directory.iterdir()) if directory.is_dir() else []
    return {
        file.name: read_file(file).decode(errors="replace").strip()
        for file in files
        if not file.name.startswith(".")  # one that is being written
    }


def read_machine_secret(paths: BootPaths, node: str) -> str:
    """Return the secret of the node's machine, or "" if it has not been admitted. Raises OSError."""
    try:
        return read_file(Path(paths.machine_secrets_dir, node)).decode(errors="replace").strip()
    except FileNotFoundError:
        return ""


def record_secret(paths: BootPaths, node: str, *, has_secret: bool) -> None:
    """Record whether a node's machine has a real secret, or only its serial numbers. Raises OSError."""
    mark = Path(paths.secret_marks_dir, node)
    if has_secret:
        mark.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        mark.touch()
    else:
        mark.unlink(missing_ok=True)


def list_nodes_without_secret(paths: BootPaths, site: Site) -> list[str]:
    """Return the admitted nodes that are not known to have a secret. The first stage of 0.4.0 does not tell."""
    admitted = (node.name for node in site.nodes if read_machine_secret(paths, node.name))
    return [name for name in admitted if not Path(paths.secret_marks_dir, name).exists()]


def describe_exposed_nodes(paths: BootPaths, site: Site) -> Iterator[str]:
    """Yield a problem if nodes without a secret are on a network that is not trusted. Raises OSError."""
    if not site.trusted_network and (names := list_nodes_without_secret(paths, site)):
        yield (
            f"Not known to have a secret: {', '.join(names)}. A machine that takes the address of one can get the "
            f'cluster key. For each, {SECRET_RECIPE}, run "standfast boot node admit NODE", and restart it with a '
            f"current image. If only the nodes are on this network, set trusted_network = true in {paths.settings}"
        )


def forget_machine(paths: BootPaths, node: str) -> None:
    """Forget a node's machine, its token and its files. Raises OSError."""
    directories = (paths.machine_secrets_dir, paths.admission_tokens_dir, paths.secret_marks_dir)
    for directory in (*directories, paths.kept_files_dir, paths.applied_overlays_dir):
        Path(directory, node).unlink(missing_ok=True)


def register_machine_secret(paths: BootPaths, site: Site, caller: CallerAddress, body: str) -> BootNode:
    """Store a machine's secret and return its node. Raises RefusedError, OSError."""
    words = dict(line.partition(" ")[::2] for line in body.splitlines())
    node = site.node(words.get("node", ""))
    if node is None:
        raise _make_refusal_error("this boot server has no such node")
    _check_caller(node, caller)
    token = read_admission_tokens(paths).get(node.name, "")
    secret = _decrypt_secret(paths, words.get("secret", ""), node)
    given = (words.get("token", ""), secret[1])
    if not token or not all(hmac.compare_digest(token.encode(), each.encode()) for each in given):
        raise _make_refusal_error(
            f"this is not the machine that was admitted as {node.name}: its hardware has changed, or another machine has "
            f"taken its place; if that is right, run on the boot server: standfast boot node admit {node.name}"
        )
    has_secret = words.get("kind") == "secret"
    if not (has_secret or site.trusted_network or secret[0] == read_machine_secret(paths, node.name)):
        cause = (
            "it has no secret" if "kind" in words else "its image is too old to tell whether it has a secret"
        )
        remedy = SECRET_RECIPE if "kind" in words else "run: standfast boot image build"
        raise _make_refusal_error(
            f"{cause}, so other machines could get the cluster key; {remedy}, or set trusted_network = true in "
            "boot.toml if only the nodes are on this network"
        )
    record_secret(paths, node.name, has_secret=has_secret)
    directory = Path(paths.machine_secrets_dir)
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    replace_file_durably(directory / node.name, secret[0].encode())
    Path(paths.admission_tokens_dir, node.name).unlink(missing_ok=True)
    return node


def _check_caller(node: BootNode, caller: CallerAddress) -> None:
    if caller.port > PRIVILEGED_PORT_MAX:
        raise _make_refusal_error(
            f"source port {caller.port} is unprivileged; only ports reserved for root are trusted"
        )
    if caller.address != node.address:
        raise _make_refusal_error(
            f"{caller.address} is not the address of {node.name}, which is {node.address}"
        )
    if caller.mac and caller.mac not in node.macs:
        raise _make_refusal_error(
            f"the MAC address {caller.mac} does not belong to {node.name}, which has {', '.join(node.macs)}"
        )


def _decrypt_secret(paths: BootPaths, text: str, node: BootNode) -> tuple[str, str]:
    """Return the secret and the token that was encrypted with it."""
    try:
        plain = decrypt(paths, b64decode(text, validate=True)).decode()
    except (Base64Error, UnicodeDecodeError, StandfastError) as failure:
        text = (
            f"cannot decrypt the secret of {node.name}: its image was built by another boot server; build "
            "one here, or boot the node from that server"
        )
        raise _make_refusal_error(text) from failure
    found = _SECRET.fullmatch(plain)
    if found is None:
        raise _make_refusal_error("the request does not contain a valid machine secret")
    return found[1], found[2]


def _make_refusal_error(text: str) -> RefusedError:
    return RefusedError(text, code="boot-not-admitted")
