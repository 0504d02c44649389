"""What the drbd-replica agent stores about this node's copy of a DRBD resource. The fence-peer handler reads it too."""

import secrets
from collections.abc import Mapping
from contextlib import suppress
from enum import StrEnum
from pathlib import Path

from standfast.agents import contract
from standfast.wire.paths import PREFIX_VARIABLE, paths_under, quote_file_name

_DIRECTORY = "drbd-replica"


class CopyMode(StrEnum):
    """What the cluster's durable replication record allows a started copy to do."""

    MIRRORED = "mirrored"  # it must not write without its peer
    ALONE = "alone"  # a primary may continue without its peer
    PROMOTING = "promoting"  # it may become primary without its peer
    FORCED = "forced"  # the same, even if it is not UpToDate
    DOWN = "down"  # DRBD is down, because the disk has no metadata or a reseed is replacing it


class DrbdCopy:
    """The files of one copy. Methods raise OSError."""

    def __init__(self, env: Mapping[str, str], name: str) -> None:
        self.name = name
        paths = paths_under(env.get(PREFIX_VARIABLE, ""))
        self._mode_file = Path(paths.run_dir, _DIRECTORY, quote_file_name(name))
        self._id_file = Path(paths.state_dir, _DIRECTORY, quote_file_name(name))

    def read_mode(self) -> CopyMode | None:
        """Return the mode, or None if the agent has not started the copy since boot, or has stopped it."""
        try:
            return CopyMode(self._mode_file.read_text())
        except FileNotFoundError:
            return None
        except ValueError:
            return CopyMode.MIRRORED

    def set_mode(self, mode: CopyMode | None) -> None:
        """Store the mode until the next reboot."""
        if mode is None:
            self._mode_file.unlink(missing_ok=True)
        elif mode is not self.read_mode():
            contract.write_file_atomically(self._mode_file, mode.encode())

    def load_data_id(self) -> str:
        """Return the ID by which the replication record knows this disk. A lost ID is replaced with a new one."""
        with suppress(FileNotFoundError):
            if data_id := self._id_file.read_bytes()[:16].hex():
                return data_id
        return self.renew_data_id()

    def renew_data_id(self) -> str:
        """Store and return a new ID, so that the cluster no longer expects any write to be on this disk."""
        data_id = secrets.token_bytes(16)
        contract.write_file_atomically(self._id_file, data_id, durable=True)
        return data_id.hex()
