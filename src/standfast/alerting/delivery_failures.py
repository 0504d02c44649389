"""The file through which the alert service reports failed deliveries to the node's daemon."""

import os
from pathlib import Path

from standfast.decoding import UnreadableError, collapse_to_line, from_json
from standfast.wire.health import WarningFields

FILE_NAME = "failures.json"  # maps each failing receiver to its error
BYTES_MAX = 64 * 1024


def read_delivery_failures(state_dir: str) -> tuple[WarningFields, ...]:
    """Return one warning for each receiver whose last delivery failed; none if the file is missing or damaged."""
    try:
        # An unprivileged service writes the file: do not follow a link or wait for a pipe.
        descriptor = os.open(
            Path(state_dir, "alerts", FILE_NAME), os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW
        )
        try:
            failures = from_json(os.read(descriptor, BYTES_MAX + 1), dict[str, str], bytes_max=BYTES_MAX)
        finally:
            os.close(descriptor)
    except OSError, UnreadableError:
        return ()
    return tuple(
        WarningFields(
            f"alert delivery to {collapse_to_line(receiver, 20)} fails: {collapse_to_line(error, 180)}",
            "test it with: standfast alert test",
        )
        for receiver, error in failures.items()
    )
