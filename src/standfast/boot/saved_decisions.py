"""The boot server's copy of the operators' decisions, which nodes receive at boot.

The running cluster's decisions replace the copy. If the two were merged, a decision that the cluster has never had
could take effect long afterwards, when some node reboots.
"""

from contextlib import suppress
from pathlib import Path

from standfast.boot.settings_store import lock_directory
from standfast.boot.site.paths import BootPaths
from standfast.cluster.store.boot_decisions import BootDecisions, decode_boot_decisions
from standfast.decoding import UnreadableError
from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.files import read_file
from standfast.wire.checksum import encode_with_checksum


def read_decisions(paths: BootPaths) -> BootDecisions:
    """Return the saved decisions. A damaged file counts as empty, so that nodes can still boot. Raises OSError."""
    try:
        return decode_boot_decisions(read_file(Path(paths.decisions)))
    except FileNotFoundError, UnreadableError:
        return BootDecisions()


def save_decisions(paths: BootPaths, decisions: BootDecisions) -> None:
    """Replace the saved decisions. The nodes' identities must be written afterwards. Raises OSError."""
    with lock_directory(paths.state_dir):
        if decisions != read_decisions(paths):
            replace_file_durably(Path(paths.decisions), encode_with_checksum(decisions))


def adopt_primary_decisions(paths: BootPaths, theirs: bytes) -> None:
    """Use the first server's file if it is readable and newer than this server's. Raises OSError."""
    with lock_directory(paths.state_dir), suppress(UnreadableError):
        if decode_boot_decisions(theirs).position > read_decisions(paths).position:
            replace_file_durably(Path(paths.decisions), theirs)
