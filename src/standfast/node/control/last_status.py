"""Saves the public form of the latest status in a file, so that clustat can show it and its age while the daemon hangs."""

import asyncio
import logging
from collections.abc import Callable
from pathlib import Path

from msgspec.structs import replace

from standfast.disclosure.public_status import make_status_public
from standfast.linux.file_replacement import remove_file, replace_file
from standfast.node.event_loop_yielding import compute_aligned_delay_s
from standfast.services.defects import DefectBoundary
from standfast.wire.control.protocol import Status, encode_answer

PAUSE_S = 2.0  # base interval between updates, and so the precision of the file's age
SERVICES_PER_PAUSE = 250  # each such number of services adds one base interval, to limit CPU use
PAUSES_MAX = 5

logger = logging.getLogger(__name__)


class LastStatusFile:
    """Keeps the status file up to date."""

    def __init__(self, path: Path, get_status: Callable[[], Status]) -> None:
        """`get_status` returns the current status."""
        self._path = path
        self._get_status = get_status
        self._written: Status | None = None
        self._is_failing = False

    async def run(self) -> None:
        """Update the status file periodically until cancelled."""
        while True:
            with DefectBoundary("building the status"):
                self._write()
            services = len((self._written and self._written.services) or ())
            await asyncio.sleep(
                compute_aligned_delay_s(PAUSE_S * min(1 + services // SERVICES_PER_PAUSE, PAUSES_MAX))
            )

    def remove(self) -> None:
        """Remove the status file at exit, so that it is not mistaken for the current status."""
        remove_file(self._path)

    def _write(self) -> None:
        status = self._get_status()
        comparable = replace(status, time_s=0)
        try:
            if comparable == self._written:
                self._path.touch()
            else:
                replace_file(self._path, encode_answer(make_status_public(status)), mode=0o644)
        except OSError as failure:
            if not self._is_failing:
                fields = {"file": str(self._path), "reason": failure.strerror}
                logger.warning("last-word.not-written", extra=fields)
            self._is_failing = True
        else:
            self._is_failing = False
            self._written = comparable
