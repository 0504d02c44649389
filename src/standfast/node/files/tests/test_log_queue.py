"""A stalled log neither blocks its callers nor grows without limit."""

from functools import partial
from threading import Event

from standfast.node.files.log_queue import QUEUED_BYTES_MAX, LogQueue


def test_stalled_queue_counts_its_losses_and_keeps_the_order() -> None:
    queue, thawed, written = LogQueue(), Event(), list[int]()
    queue.start()
    queue.submit(thawed.wait)
    for number in range(10):
        queue.submit(partial(written.append, number), QUEUED_BYTES_MAX // 4)
    assert not queue.flush(0)
    thawed.set()
    assert queue.flush(30)
    assert (written, queue.lost) == ([0, 1, 2, 3], 6)
