"""A listening socket that backs off when the system lacks descriptors or memory for new connections."""

import errno
import socket
import time
from typing import override

_SHORTAGES = frozenset((errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM))
BACKOFF_S = 0.5  # shorter than the second after which asyncio tries again


class BackoffListener(socket.socket):
    """A socket for asyncio servers that limits resource errors of accept() to one per second.

    asyncio calls accept() once per backlog slot and schedules a retry for each failure. Without a limit, it makes 512
    calls in the first second and 512 times as many in the next.
    Source: selector_events.py of Python 3.15, _accept_connection.
    """

    _backoff_until_s = 0.0

    @override
    def accept(self) -> tuple[socket.socket, object]:
        """Return the next connection and its peer address. Raises OSError, and BlockingIOError during the backoff."""
        if time.monotonic() < self._backoff_until_s:
            raise BlockingIOError
        try:
            return super().accept()
        except OSError as failure:
            if failure.errno in _SHORTAGES:
                self._backoff_until_s = time.monotonic() + BACKOFF_S
            raise
