"""Checks the prerequisites of corosync, generates this node's corosync.conf from cluster.conf, and installs it.

Source: docs/dev/decisions/encryption.md.
"""

import errno
import re
import socket
import subprocess
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from ipaddress import ip_address
from pathlib import Path

from msgspec import Struct

from standfast.conf.corosync.cmap_check import Value, build_expected_cmap, build_expected_digest_key
from standfast.conf.corosync.corosync_conf import list_log_files, render_corosync_conf
from standfast.conf.corosync.ports import list_link_ports
from standfast.conf.model import Cluster, ClusterNode
from standfast.errors import ConfError, EngineError
from standfast.ids import NodeId
from standfast.linux import file_replacement, files
from standfast.linux.programs import run_program
from standfast.linux.security_modes import read_selinux_mode
from standfast.node.corosync import corosync_process

_FALLBACK = re.compile(r"^\s*allow_knet_handle_fallback:\s*yes\s*$", re.MULTILINE)
GENERATED_HEADER = b"# Written by Standfast "  # header of a generated corosync.conf
BACKUP_NAME = "corosync.conf.before-standfast"
BACKUPS_MAX = 9  # most backups of files that Standfast did not generate
VERSION_LEAST = (3, 0)
VERSION_S_MAX = 10.0
_BUFFER_BYTES = 8 * 1024 * 1024  # buffer size of each knet socket
_SO_SNDBUFFORCE, _SO_RCVBUFFORCE = 32, 33  # Linux; Python has no names for them


class ConfInstallResult(Struct, frozen=True):
    """The result of installing corosync.conf. `messages` holds messages for the operator."""

    changed: bool
    messages: tuple[str, ...] = ()


def check_corosync_version() -> str:
    """Return corosync's version. Raises EngineError if corosync is missing or too old."""
    program = corosync_process.find_corosync_executable()
    try:
        output = run_program([program, "-v"], timeout_s=VERSION_S_MAX).stdout
    except (OSError, subprocess.TimeoutExpired) as failure:
        raise EngineError(
            f"{program}: cannot be run ({failure}); reinstall the package corosync",
            code="corosync-missing",
        ) from failure
    found = re.search(r"version '(\d+)\.(\d+)[^']*'", output)
    if found is None or (int(found[1]), int(found[2])) < VERSION_LEAST:
        version = found[0] if found else f'"{output.strip()[:80]}"'
        raise EngineError(
            f"{program}: this is {version}, but corosync 3 is required for encryption and redundant links; "
            "upgrade the distribution",
            code="corosync-version",
        )
    return found[0].removeprefix("version ").strip("'")


def build_local_corosync_conf(cluster: Cluster, where: str, me: ClusterNode) -> str:
    """Return the text of this node's corosync.conf, with key and addresses checked; `where` names cluster.conf.

    Raises ConfError, EngineError.
    """
    key = corosync_process.get_key_path(cluster)
    corosync_process.check_key(key)
    addresses = corosync_process.resolve_addresses(cluster, where)
    corosync_process.check_addresses_are_local(addresses[me.nodeid], me.name)
    return render_corosync_conf(
        cluster, addresses, keyfile=str(key), allow_knet_handle_fallback=not _can_force_socket_buffers()
    )


def check_udp_ports_free(cluster: Cluster, where: str, me: ClusterNode) -> str:
    """Return the UDP ports of this node's links as text. Raises ConfError if one is already in use."""
    own = corosync_process.resolve_addresses(cluster, where)[me.nodeid]
    ports = list_link_ports(cluster)
    for address, port in zip(own, ports, strict=False):
        family = socket.AF_INET6 if ip_address(address).version == 6 else socket.AF_INET
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            try:
                probe.bind((address, port))
            except OSError as failure:
                if failure.errno != errno.EADDRINUSE:
                    raise
                raise ConfError(
                    f"{me.name}: port {port}/udp of {address} is in use by another program; find it with: "
                    f"ss -lunp 'sport = :{port}', and stop it, or choose another port in {where}: <cman "
                    "port=...>",
                    code="port-taken",
                ) from failure
    return ", ".join(f"{port}/udp" for port in ports[: len(own)])


def install_corosync_conf(conf: Path, text: str) -> ConfInstallResult:
    """Write corosync.conf unless it already has this content.

    An existing file that Standfast did not generate is backed up first. Raises EngineError if writing fails; the file
    is then unchanged.
    """
    data = text.encode()
    messages: list[str] = []
    try:
        before = files.read_file(conf) if conf.exists() else None
        if before == data:
            return ConfInstallResult(changed=False)
        conf.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
        if before is not None and not before.startswith(GENERATED_HEADER):
            messages.append(
                f"{conf} was not written by Standfast; it is kept as {_back_up_foreign_conf(conf, before)}"
            )
        file_replacement.replace_file_durably(conf, data, mode=0o644)
    except OSError as failure:
        raise EngineError(
            f"{conf}: cannot be written: {failure.strerror or failure}; nothing was changed, free disk "
            "space or fix the directory, then try again",
            code="corosync-conf-not-written",
        ) from failure
    return ConfInstallResult(True, tuple(messages))


def create_log_directories(cluster: Cluster) -> None:
    """Create the directories of corosync's log files, without which corosync does not start."""
    for file in list_log_files(cluster):
        with suppress(OSError):  # corosync itself reports a file that it cannot open
            Path(file).parent.mkdir(mode=0o755, parents=True, exist_ok=True)


def is_generated_conf(conf: Path) -> bool:
    """Return True if corosync.conf exists and Standfast generated it."""
    try:
        with conf.open("rb") as file:
            return file.read(len(GENERATED_HEADER)) == GENERATED_HEADER
    except OSError:
        return False


def _back_up_foreign_conf(conf: Path, data: bytes) -> Path:
    """Back up a corosync.conf that Standfast did not generate, unless an identical backup exists.

    Return the backup's path.
    """
    for number in range(1, BACKUPS_MAX + 1):
        kept = conf.with_name(BACKUP_NAME if number == 1 else f"{BACKUP_NAME}.{number}")
        if not kept.exists():
            file_replacement.replace_file_durably(kept, data, mode=0o600)
            return kept
        if files.read_file(kept) == data:
            return kept
    raise OSError(errno.EEXIST, f"{BACKUPS_MAX} backups already exist as {BACKUP_NAME}*; remove some")


def _can_force_socket_buffers() -> bool:
    """Return True if socket buffers may exceed the system limit, as knet requests. Some containers forbid that."""
    if read_selinux_mode() == "enforcing":
        return False  # corosync has its own domain, to which Debian's policy denies CAP_NET_ADMIN
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            for option in (_SO_RCVBUFFORCE, _SO_SNDBUFFORCE):
                probe.setsockopt(socket.SOL_SOCKET, option, _BUFFER_BYTES)
        except PermissionError:
            return False
    return True


class CorosyncConfWriter:
    """Regenerates `conf` while corosync runs. Every method can block on name resolution or the disk."""

    def __init__(self, conf: Path, cluster_conf: Path, nodeid: NodeId) -> None:
        """`cluster_conf` is named in messages."""
        self._conf = conf
        self._staged_path = conf.with_name(f".{conf.name}.proposed")
        self._config_path = str(cluster_conf)
        self._nodeid = nodeid
        self._write_lock = threading.Lock()  # serializes writers

    def check(self, cluster: Cluster) -> None:
        """Raise StandfastError if this node cannot generate a corosync.conf from the configuration."""
        self._render(cluster)

    def stage(self, cluster: Cluster) -> None:
        """Stage the corosync.conf of a proposed configuration, so that activating it needs no disk space.

        Raises StandfastError.
        """
        text, _ = self._render(cluster)
        with self._write_lock, self._translate_write_errors():
            file_replacement.replace_file(self._staged_path, text.encode(), mode=0o644, sync=True)

    def discard_staged(self) -> None:
        """Remove the staged corosync.conf, if it exists."""
        file_replacement.remove_file(self._staged_path)

    def write(self, cluster: Cluster) -> Mapping[str, Value]:
        """Write corosync.conf unless it is up to date, and return the cmap values expected after a reload.

        Raises StandfastError on failure; the file is then unchanged.
        """
        text, wanted = self._render(cluster)
        with self._write_lock, self._translate_write_errors():
            self._replace_if_changed(text)
        return wanted

    def _replace_if_changed(self, text: str) -> None:
        if self._read() == text:
            return
        if self._staged_path.exists() and files.read_file(self._staged_path).decode(errors="replace") == text:
            self._staged_path.replace(self._conf)
            file_replacement.sync_directory(self._conf.parent)
        else:
            file_replacement.replace_file_durably(self._conf, text.encode(), mode=0o644)

    @contextmanager
    def _translate_write_errors(self) -> Iterator[None]:
        """Convert an OSError into an EngineError with a message for the operator."""
        try:
            yield
        except OSError as failure:
            raise EngineError(
                f"{self._conf}: cannot be written: {failure.strerror or failure}; free disk space, or fix "
                "its directory",
                code="corosync-conf-not-written",
            ) from failure

    def _render(self, cluster: Cluster) -> tuple[str, Mapping[str, Value]]:
        key = corosync_process.get_key_path(cluster)
        corosync_process.check_key(key)
        addresses = corosync_process.resolve_addresses(cluster, self._config_path)
        (me,) = [node for node in cluster.nodes if node.nodeid == self._nodeid]
        corosync_process.check_addresses_are_local(addresses[me.nodeid], me.name)
        # Keep the fallback setting that this machine needed when corosync started.
        fallback = _FALLBACK.search(self._read()) is not None
        text = render_corosync_conf(cluster, addresses, keyfile=str(key), allow_knet_handle_fallback=fallback)
        return text, {**build_expected_cmap(cluster, addresses), **build_expected_digest_key(text)}

    def _read(self) -> str:
        try:
            return files.read_file(self._conf).decode(errors="replace")
        except OSError:
            return ""
