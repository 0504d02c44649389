"""Makes systemd stop the daemon before the dependencies of its services, however a shutdown was requested.

logind notifies the daemon in advance (standfast.node.daemon.shutdown_inhibitor), but some shutdowns bypass it: root's
`reboot`, `poweroff` and `shutdown` up to systemd 250, Ctrl-Alt-Del, and a UPS that starts reboot.target. In those
cases, and when logind's delay expires, systemd stops all units in parallel unless they are ordered.

The daemon's unit is ordered after the units that exist before the cluster starts. This module orders those that
services create: mounts, and the scopes of containers and guests. The drop-ins are not persistent, because a mount that
fails at boot would then delay the node. Only the image of a diskless node, which has no such mounts, includes them.

Source: systemd.unit(5), Before= and the drop-in directories for a unit type (since 244); systemctl-compat-halt.c in 249
and the change released in 251.
"""

import logging
from pathlib import Path

from standfast.errors import EngineError
from standfast.linux.file_replacement import replace_file
from standfast.linux.systemd import DAEMON_UNIT, RUNTIME_UNIT_DIR, Systemd

FILES = ("mount.d/standfast.conf", "scope.d/standfast.conf")  # relative to a unit directory
INSTALLED = Path("/etc/systemd/system")
TEXT = (
    "# Keep the dependencies of cluster services running until standfastd has stopped "
    f"them.\n[Unit]\nBefore={DAEMON_UNIT}\n"
)

logger = logging.getLogger(__name__)


def install_stop_ordering(manager: Systemd, units: Path = RUNTIME_UNIT_DIR) -> None:
    """Install drop-ins, valid until reboot, that stop mounts and scopes after the daemon's unit. May block."""
    files = [units / name for name in FILES]
    if all((units / name).exists() or (INSTALLED / name).exists() for name in FILES):
        return
    try:
        for file in files:
            file.parent.mkdir(exist_ok=True)
            replace_file(file, TEXT.encode(), mode=0o644)
        manager.reload_units()
    except (OSError, EngineError) as failure:
        logger.warning("shutdown.not-ordered", extra={"reason": str(failure)})
