"""Of two nodes either can go on alone: how long one listens for the other before it fences it.

Its own cable may have been out. The other is heard only some time after it was plugged in, and the fence device at once.
Pure.
"""

TOKENS = (
    1.5  # how long corosync may need to find the other, in its token time: a link counts after some pings
)
LISTEN_S_MIN = 3.0
SECOND_S = 3.0  # who goes second listens so much longer: two that start together are not quite in step
SLACK_S = 3.0  # an answer that comes later than usual by this may have waited for the cable


def listen_s(token_ms: int) -> float:
    """Return for how long a way has to be open until silence tells something."""
    return max(LISTEN_S_MIN, TOKENS * token_ms / 1000)


def open_since(before: float | None, asked_at: float, answered_at: float, usual_s: float) -> float:
    """Return since when the way to a device has been open, now that it has answered.

    `before` is what was known of that when it was asked, None for nothing; `usual_s` how long it takes for an answer.
    """
    return answered_at if before is None or answered_at - asked_at > usual_s + SLACK_S else before
