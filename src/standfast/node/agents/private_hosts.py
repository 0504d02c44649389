"""Runs a fence agent with additional /etc/hosts entries that only it sees.

Usage: python -m standfast.node.agents.private_hosts ENTRIES PROGRAM [ARGUMENT...]

The agent still connects by name, so TLS certificates and ssh host keys are checked against that name.
"""

import os
import signal
import sys
from pathlib import Path

from standfast.linux.files import read_file
from standfast.linux.kernel_calls import NEW_MOUNTS, bind_mount, make_mounts_private, unshare

NSSWITCH = Path("/etc/nsswitch.conf")
NSCD_SOCKET = Path("/var/run/nscd/socket")


def add_host_entries(entries: bytes) -> None:
    """Make this process and its children find `entries` before asking any name service. Raises OSError."""
    unshare(NEW_MOUNTS)
    make_mounts_private(follow_host=True)
    hosts = Path("/etc/hosts")
    _bind_mount_over_file(hosts, entries + read_file(hosts))
    if NSSWITCH.exists():
        _bind_mount_over_file(NSSWITCH, read_file(NSSWITCH).replace(b"hosts:", b"hosts: files "))
    if NSCD_SOCKET.exists():  # nscd would answer from the machine's own files
        bind_mount(Path(os.devnull), NSCD_SOCKET)


def _bind_mount_over_file(target: Path, data: bytes) -> None:
    source = Path(f"/run/standfast-hosts.{os.urandom(8).hex()}")
    try:
        source.write_bytes(data)
        source.chmod(0o644)
        bind_mount(source, target)
    finally:
        source.unlink(missing_ok=True)


def main(entries: str, program: str, *arguments: str) -> None:
    """Replace this process with the agent. If the entries cannot be added, the agent still runs and asks DNS."""
    try:
        add_host_entries(entries.encode())
    except OSError as failure:
        os.write(2, f"cannot use last known addresses: {failure}\n".encode())
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, and exec would keep that
        signal.signal(number, signal.SIG_DFL)
    try:
        os.execv(program, [program, *arguments])
    except OSError as failure:
        sys.exit(f"{program}: {failure.strerror}")


if __name__ == "__main__":
    main(*sys.argv[1:])
