"""Estimates clock offsets between nodes, to convert the timestamps of received events to the local clock."""

from collections import deque

from standfast.ids import NodeId

SKEW_MS = 1000  # clocks that differ by less count as equal
DELAY_MS_MAX = 60_000  # how long a membership change can delay a message
FRESH_MS = 300_000  # older samples are ignored, because a clock may have been set since
SAMPLES_MAX = 8  # samples kept per node


def compute_proven_offset_ms(least_ms: int, most_ms: int) -> int:
    """Return the offset nearest to zero within these bounds: the part that message delays cannot explain."""
    return min(max(0, least_ms), most_ms)


class ClockOffsetEstimator:
    """Estimates the offsets of other nodes' clocks from the timestamps of their messages.

    A message is sent before it is received, so the fastest one gives the best upper bound. An answer is sent after its
    request, which gives a lower bound.
    """

    def __init__(self) -> None:
        # Per message: receive time and apparent delay.
        self._samples: dict[NodeId, deque[tuple[int, int]]] = {}
        self._lower_bounds: dict[NodeId, int] = {}  # lower bound on how far the local clock is ahead

    def estimate_ahead_ms(
        self, sender: NodeId, sent_ms: int, heard_ms: int, asked_ms: int | None = None
    ) -> int:
        """Add a sample and return how far the local clock is ahead of the sender's.

        `asked_ms` is the time of the request, if the message answers one. Without such a lower bound, a positive offset
        counts only if it is too large to be a delivery delay.
        """
        samples = self._samples.setdefault(sender, deque(maxlen=SAMPLES_MAX))
        if samples and abs(heard_ms - sent_ms - samples[-1][1]) > FRESH_MS:  # one of the clocks was set
            samples.clear()
            self._lower_bounds.pop(sender, None)
        samples.append((heard_ms, heard_ms - sent_ms))
        if asked_ms is not None:
            self._lower_bounds[sender] = asked_ms - sent_ms
        most = min(late_ms for at_ms, late_ms in samples if abs(heard_ms - at_ms) <= FRESH_MS)
        least = self._lower_bounds.get(sender, most if most >= DELAY_MS_MAX else 0)
        return most if abs(compute_proven_offset_ms(least, most)) >= SKEW_MS else 0
