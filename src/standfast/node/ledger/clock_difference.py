"""By how much this node's clock is ahead of the others': what they tell has their times."""

from collections import deque

from standfast.ids import NodeId

SKEW_MS = 1000  # clocks that differ by less count as equal
HELD_UP_MS = 60_000  # a message may take so long, while the nodes agree who is there
FRESH_MS = 300_000  # an older message tells nothing: the clock may have been set since
HEARD_MAX = 8  # messages of one node that are compared


class ClockDifferences:
    """Compares clocks by the messages of other nodes.

    Each was sent before it is heard, so the quickest one is nearest to the truth; and an answer was sent after its question.
    """

    def __init__(self) -> None:
        self._heard: dict[
            NodeId, deque[tuple[int, int]]
        ] = {}  # when each was heard, and how long after it was sent
        self._least: dict[NodeId, int] = {}  # by so much this clock is ahead at least

    def ahead_ms(self, sender: NodeId, sent_ms: int, heard_ms: int, asked_ms: int | None = None) -> int:
        """Return by how much this clock is ahead, now that a message has come; `asked_ms`: it answers one of then.

        One that was held up changes nothing: unless an answer says more, only much is a difference.
        """
        heard = self._heard.setdefault(sender, deque(maxlen=HEARD_MAX))
        heard.append((heard_ms, heard_ms - sent_ms))
        if asked_ms is not None:
            self._least[sender] = asked_ms - sent_ms
        most = min(late_ms for at_ms, late_ms in heard if abs(heard_ms - at_ms) <= FRESH_MS)
        if most <= -SKEW_MS:
            return most
        least = self._least.get(sender, most if most >= HELD_UP_MS else 0)
        return most if min(least, most) >= SKEW_MS else 0
