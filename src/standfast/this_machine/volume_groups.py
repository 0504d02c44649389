"""LVM settings that keep a node from using a shared volume group; used by the lvm agent and by checks.

Source: lvmsystemid(7), lvmdevices(8).
"""

import os
import re
from pathlib import Path
from shlex import quote

from standfast.linux.dlm import QUERY_S_MAX
from standfast.linux.programs import FULL_PATH, query_program
from standfast.wire.paths import paths_under

DEVICES_FILE = "/etc/lvm/devices/system.devices"
NO_SYSTEM_ID_REMEDY = 'set system_id_source = "uname" in /etc/lvm/lvm.conf'


def locate_release_markers(prefix: str) -> Path:
    """Return the directory with a file for each group that this node has stopped without removing its tag."""
    return Path(paths_under(prefix).run_dir, "released-volume-groups")


def parse_system_id(text: str) -> str:
    """Return the system ID in the output of `lvm systemid`, or "" if the node has none."""
    return text.partition("system ID:")[2].strip()


def format_lvm_devices_file_hint(group: str) -> str:
    """Return advice for a group that LVM cannot find, or "" if this node has no devices file that could hide it."""
    if not os.access(DEVICES_FILE, os.F_OK):
        return ""
    return f"if its disks are missing from {DEVICES_FILE}, run: lvm vgimportdevices --foreign {quote(group)}"


def is_hidden_by_devices_file(device: str) -> bool:
    """Return True if LVM on this node uses a devices file that does not list a disk."""
    env = {**os.environ, "PATH": f"{os.environ.get('PATH', FULL_PATH)}:{FULL_PATH}", "LC_ALL": "C"}
    if (listing := query_program(("lvm", "lvmdevices"), timeout_s=QUERY_S_MAX, env=env)) is None:
        return False  # the file is turned off or does not exist, or LVM predates it
    listed = re.findall(r"^ *Device (/\S+) ", listing, re.MULTILINE)
    return os.path.realpath(device) not in map(os.path.realpath, listed)
