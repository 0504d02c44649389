"""The hosts file that systemd mounts over /etc/hosts for corosync-qdevice, which resolves its server at each reconnect."""

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from standfast.conf.model import Cluster
from standfast.linux.file_replacement import open_descriptor
from standfast.node.files.name_resolver import Resolution
from standfast.this_machine.host_lookup import find_names_not_in_hosts_file, read_hosts_file
from standfast.wire.paths import paths_under


def update_qdevice_hosts(prefix: str, cluster: Cluster, resolved: Mapping[str, Resolution]) -> None:
    """Write the quorum server's addresses and a copy of /etc/hosts; create the file only if that name needs DNS."""
    path = Path(paths_under(prefix).run_dir, "qdevice-hosts")
    device = cluster.messaging.device
    names = () if device is None else find_names_not_in_hosts_file([device.host])
    lines = (f"{address} {name}\n" for name in names for address in resolved[name].addresses)
    with suppress(OSError):  # without the file, corosync-qdevice asks DNS itself
        if names:
            path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
        with open_descriptor(
            path, os.O_WRONLY | os.O_NOFOLLOW | (os.O_CREAT if names else 0), 0o644
        ) as descriptor:
            # A bind mount keeps the inode, so overwrite it, in a single write and without truncating.
            data = f"{''.join(lines)}{read_hosts_file()}".encode()
            os.write(descriptor, data.ljust(os.fstat(descriptor).st_size, b"\n"))
            os.fchmod(descriptor, 0o644)
