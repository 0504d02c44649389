"""Tests whether other machines accept TCP connections."""

import socket
import time
from collections.abc import Iterable
from contextlib import suppress
from threading import Thread

from standfast.wire.agent_calls import SHORTAGES

CONNECT_S_MAX = 1.5  # for each address of a host; long enough for one retransmission
TOTAL_S_MAX = 3.5


def find_connection_errors(hosts: Iterable[str], port: int) -> dict[str, OSError]:
    """Connect to all hosts at once, and return the errors.

    A host that cannot be tested, because its name is not resolved in time or this machine lacks resources, has none.
    """
    errors: dict[str, OSError] = {}

    def connect(host: str) -> None:
        try:
            with suppress(socket.gaierror, UnicodeError):
                socket.create_connection((host, port), CONNECT_S_MAX).close()
        except OSError as error:
            if error.errno not in SHORTAGES:
                errors[host] = error

    threads = [Thread(target=connect, args=(host,), daemon=True) for host in hosts]
    deadline_s = time.monotonic() + TOTAL_S_MAX
    with suppress(RuntimeError):  # a thread cannot be created
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(max(0.0, deadline_s - time.monotonic()))
    return dict(errors)
