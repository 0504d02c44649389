"""Reassembles the messages that a daemon receives in one view, and keeps a tally for comparison with peers.

Daemons that stayed together throughout a view have the same tally. If a link failed at the end of the view, one may
lack messages that another received, and corosync does not always report that partition.

Pure.
"""

from standfast.checksums import start_checksum
from standfast.engine.contract import Message
from standfast.engine.corosync.group_frames import MessageFragment
from standfast.ids import NodeId

TALLY_BYTES = 16


class MessageReassembler:
    """Reassembles and summarizes the messages that one daemon received in one view."""

    def __init__(self) -> None:
        self._parts: dict[NodeId, list[bytes]] = {}
        self._messages = start_checksum(TALLY_BYTES)

    def add_fragment(self, sender: NodeId, part: MessageFragment) -> tuple[bool, Message | None]:
        """Add a fragment. Return whether it was in sequence, and the message if it is now complete."""
        parts = self._parts.setdefault(sender, [])
        if part.index != len(parts):
            return False, None  # an earlier fragment was lost with the ring, and will be resent
        parts.append(part.data)
        if len(parts) < part.count:
            return True, None
        del self._parts[sender]
        self._messages.update(f"{sender} {part.number};".encode())
        return True, Message(sender, parts[0] if part.count == 1 else b"".join(parts))

    def digest(self) -> bytes:
        """Return a digest of the sequence of received messages."""
        return self._messages.digest()
