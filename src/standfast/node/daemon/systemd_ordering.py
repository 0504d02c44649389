"""The machine's shutdown: systemd stops this node's daemon before all that its services need, whoever asks for it.

logind asks the daemon beforehand (standfast.node.daemon.shutdown_inhibitor), but not every shutdown asks logind: up to
systemd 250 root's `reboot`, `poweroff` and `shutdown` do not, nor does any release for Ctrl-Alt-Del, a UPS that starts
reboot.target, or when the time that logind waits is over. Then systemd stops all units at once, except as they are
ordered.

The daemon's unit orders itself after what is there before the cluster. What comes with the services is ordered here: their
file systems, and the control groups of containers and guests. Not on the disk, where a mount that fails at boot would delay
the node. Only the image of a node without disks, which has none, brings the files along.
Source: systemd.unit(5), Before= and the drop-in folders for a type of unit (since 244); systemctl's systemctl-compat-halt.c,
of 249 and of the change that went into 251.
"""

import logging
import subprocess
from pathlib import Path

from standfast.node.files.files import replace_file
from standfast.node.startstop.service_manager import BOOTED, DAEMON_UNIT, Systemd

FILES = ("mount.d/standfast.conf", "scope.d/standfast.conf")  # below a folder of units
INSTALLED = Path("/etc/systemd/system")
TEXT = f"# What the cluster's services need is there until its daemon has stopped them.\n[Unit]\nBefore={DAEMON_UNIT}\n"

logger = logging.getLogger(__name__)


def order_stops(manager: Systemd, units: Path = BOOTED) -> None:
    """Have mounts and control groups stopped after the daemon's unit, for as long as the machine is up. Can block."""
    files = [units / name for name in FILES]
    if all((units / name).exists() or (INSTALLED / name).exists() for name in FILES):
        return
    try:
        for file in files:
            file.parent.mkdir(exist_ok=True)
            replace_file(file, TEXT.encode(), mode=0o644)
        manager.reload_units()
    except (OSError, subprocess.SubprocessError) as failure:
        logger.warning("shutdown.not-ordered", extra={"reason": str(failure)})
