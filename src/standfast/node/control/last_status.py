"""What the daemon last knew of the cluster, as a file: so clustat has an answer, and its age, while the daemon hangs."""

import asyncio
import logging
from collections.abc import Callable
from pathlib import Path

from msgspec.structs import replace

from standfast.node.event_loop_yielding import until_next_s
from standfast.node.files.files import remove_file, replace_file
from standfast.wire.control import Status, encode_answer

PAUSE_S = 2.0  # between two writings; the age of the file is that of what it says, give or take this
SERVICES_A_PAUSE = 250  # for so many more of them it is one pause longer, since each is looked at
PAUSES_MAX = 5

logger = logging.getLogger(__name__)


class LastWord:
    """The file and its writer."""

    def __init__(self, path: Path, look: Callable[[], Status]) -> None:
        """`look` returns the answer to clustat."""
        self._path = path
        self._look = look
        self._written: Status | None = None
        self._is_failing = False

    async def run(self) -> None:
        """Write what is known, as long as the daemon lives."""
        while True:
            self._write()
            services = len((self._written and self._written.services) or ())
            await asyncio.sleep(until_next_s(PAUSE_S * min(1 + services // SERVICES_A_PAUSE, PAUSES_MAX)))

    def forget(self) -> None:
        """The daemon ends, and nobody is to take its last word for the present."""
        remove_file(self._path)

    def _write(self) -> None:
        status = self._look()
        timeless = replace(status, time_s=0)
        try:
            if timeless == self._written:
                self._path.touch()
            else:
                replace_file(self._path, encode_answer(status), mode=0o644)
        except OSError as failure:
            if not self._is_failing:
                fields = {"file": str(self._path), "reason": failure.strerror}
                logger.warning("last-word.not-written", extra=fields)
            self._is_failing = True
        else:
            self._is_failing = False
            self._written = timeless
