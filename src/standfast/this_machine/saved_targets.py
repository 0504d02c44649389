"""The iSCSI targets that targetcli saves when it exits, and that its unit restores at boot on this machine.

Source: saveconfig.json(5), targetctl(8).
"""

from pathlib import Path
from typing import Any

from msgspec import Struct, json

from standfast.decoding import from_json

SAVED_TARGETS_BYTES_MAX = 16 * 2**20
SAVED_TARGETS = ("etc/target/saveconfig.json", "etc/rtslib-fb-target/saveconfig.json")  # Red Hat, Debian


class _SavedItem(Struct, frozen=True):
    name: str = ""  # of a backstore
    wwn: str = ""


class _SavedTargets(Struct, frozen=True):
    storage_objects: tuple[_SavedItem, ...] = ()
    targets: tuple[_SavedItem, ...] = ()


def read_saved_targets(path: Path) -> bytes:
    """Return the contents of a saveconfig.json, or enough of it to show that it is too long. Raises OSError."""
    with path.open("rb") as file:
        return file.read(SAVED_TARGETS_BYTES_MAX + 1)


def parse_saved_targets(data: bytes) -> set[str]:
    """Return the target names in a saveconfig.json. Raises UnreadableError."""
    return {
        target.wwn for target in from_json(data, _SavedTargets, bytes_max=SAVED_TARGETS_BYTES_MAX).targets
    }


def omit_saved_export(data: bytes, target: str, backstore: str) -> bytes | None:
    """Return a saveconfig.json without a target and its backstore, or None if it lacks the backstore.

    A target of that name with another backstore is the administrator's. Raises UnreadableError.
    """
    saved = from_json(data, _SavedTargets, bytes_max=SAVED_TARGETS_BYTES_MAX)
    if all(item.name != backstore for item in saved.storage_objects):
        return None
    whole = from_json(data, dict[str, Any], bytes_max=SAVED_TARGETS_BYTES_MAX)
    whole["storage_objects"] = [item for item in whole["storage_objects"] if item.get("name") != backstore]
    whole["targets"] = [item for item in whole.get("targets", ()) if item.get("wwn") != target]
    return json.format(json.encode(whole), indent=2) + b"\n"
