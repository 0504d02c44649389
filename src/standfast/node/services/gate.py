"""The gate in front of every agent call.

It is closed for all calls while the daemon catches up after a stall.
`start`, `recover` and `promote` also need the cluster's permission.
"""

import asyncio
from collections.abc import Callable

from standfast.ids import ServiceName


class AgentCallGate:
    """Holds back agent calls that may not begin; agents that are running are not affected."""

    def __init__(self, detect_stall: Callable[[], None]) -> None:
        """`detect_stall` detects a stall of the daemon, and may close the gate."""
        self._detect_stall = detect_stall
        self._is_closed = False
        self._may_start: Callable[[ServiceName], bool] | None = None
        self._changed: asyncio.Future[None] | None = None

    def set_start_permission_check(self, may_start: Callable[[ServiceName], bool]) -> None:
        """Ask this function before every start. Only programs that work outside a cluster have none."""
        self._may_start = may_start

    @property
    def is_in_cluster(self) -> bool:
        """Whether a daemon makes the calls, and not a command such as `standfast service debug-start`."""
        return self._may_start is not None

    def open(self) -> None:
        """Open the gate, and let waiting calls check their permission again."""
        self._is_closed = False
        if self._changed is not None:
            self._changed.set_result(None)
            self._changed = None

    def close(self) -> None:
        """Block all new agent calls until `open` is called."""
        self._is_closed = True

    def is_permitted(self, starts: ServiceName | None = None) -> bool:
        """Return True if a call may begin now; `starts` is the service of which it starts a resource."""
        self._detect_stall()
        return not self._is_closed and (starts is None or self._may_start is None or self._may_start(starts))

    async def wait_until_permitted(
        self, cancel: asyncio.Future[None], starts: ServiceName | None = None
    ) -> bool:
        """Wait until the call may begin; False as soon as `cancel` is done. The result holds until the next await."""
        while not self.is_permitted(starts) and not cancel.done():
            self._changed = self._changed or asyncio.get_running_loop().create_future()
            await asyncio.wait((self._changed, cancel), return_when=asyncio.FIRST_COMPLETED)
        return not cancel.done()
