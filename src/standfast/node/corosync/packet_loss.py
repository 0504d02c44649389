"""Estimates the packet loss on a corosync link from knet's counters of pings and their replies.

A busy or stalled node replies late, and a brief outage loses one run of pings. Neither counts: replies must stay
missing, in many separate intervals.

Pure. Source: cmap_keys(7), stats.knet.*; libknet/threads_heartbeat.c and threads_rx.c of kronosnet 1.25.
"""

from collections import deque
from itertools import accumulate, pairwise

INTERVALS = 30  # the length of the window
LOSSY_INTERVALS_MIN = 5
PERCENT_MIN = 2


class LossEstimator:
    """The loss on one link. `percent` is the share of unanswered pings, or 0 if that deserves no warning."""

    def __init__(self) -> None:
        self._samples: deque[tuple[int, int]] = deque(maxlen=INTERVALS + 1)
        self.percent = 0
        self.is_suspected = False  # pings were lost repeatedly, if too rarely for a warning

    def record_counters(self, pings: int, replies: int) -> None:
        """Record the totals at the end of an interval. `percent` follows only large changes, to keep a warning stable."""
        if self._samples and pings < self._samples[-1][0]:  # corosync-cmapctl -C
            self._samples.clear()
        self._samples.append((pings, replies))
        intervals = self._list_intervals()
        lossy = sum(lost > 0 for _, lost in intervals)
        percent = 100 * sum(lost for _, lost in intervals) // max(1, sum(sent for sent, _ in intervals))
        self.is_suspected = lossy > 1
        if not self.is_suspected:
            self.percent = 0
        elif lossy >= LOSSY_INTERVALS_MIN and percent >= max(PERCENT_MIN, 2 * self.percent):
            self.percent = percent

    def _list_intervals(self) -> list[tuple[int, int]]:
        """Return the pings sent and lost in each interval with any reply, from the first loss to the last but one."""
        missing = list(accumulate((pings - replies for pings, replies in reversed(self._samples)), min))[::-1]
        intervals: list[tuple[int, int]] = []
        for (old, before), (new, after) in pairwise(zip(self._samples, missing[:-1], strict=False)):
            if new[1] > old[1] and (intervals or after > before):
                intervals.append((new[0] - old[0], after - before))
        return intervals
