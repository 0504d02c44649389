"""Keeps two services from starting or stopping the same entry of <resources> at the same time."""

import asyncio
from contextlib import ExitStack

from standfast.resources.resource import ResourceNode


class SharedResourceLocks:
    """One lock for each shared resource of this node. Any other resource needs none."""

    def __init__(self) -> None:
        self._released: dict[tuple[str, str], asyncio.Future[None]] = {}

    async def acquire(self, node: ResourceNode, held: ExitStack, cancel: asyncio.Future[None]) -> bool:
        """Lock the resource until `held` is closed. Return False as soon as `cancel` is done."""
        while not cancel.done():
            if self.try_acquire(node, held):
                return True
            released = self._released[node.type, node.name]
            await asyncio.wait((released, cancel), return_when=asyncio.FIRST_COMPLETED)
        return False

    def try_acquire(self, node: ResourceNode, held: ExitStack) -> bool:
        """Lock the resource until `held` is closed, or return False if it is locked."""
        if not node.shared:
            return True
        key = (node.type, node.name)
        if key in self._released:
            return False
        self._released[key] = asyncio.get_running_loop().create_future()
        held.callback(lambda: self._released.pop(key).set_result(None))
        return True
