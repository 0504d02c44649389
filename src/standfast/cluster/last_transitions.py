"""When each service changed its state last, as far as clustat's "last transition" means it.

Pure.
"""

from collections.abc import Mapping, Sequence

from standfast.cluster.state_change_text import Change
from standfast.services.record import ServiceState

_TURNS = frozenset(
    f"service.{state.value}"
    for state in ServiceState
    if state
    not in (ServiceState.STARTED, ServiceState.MIGRATING)  # which go on with the time at which it was started
)


def last_transitions(turns: Mapping[str, int], news: Sequence[Change], wall_s: int) -> Mapping[str, int]:
    """Return when services have changed their state, by `news`, too; `wall_s` is the Unix time of that."""
    times: dict[str, int] | None = None  # of thousands: they are copied only where one changes
    for change in news:
        if change.event in _TURNS or change.event == "service.forgotten":
            times = dict(turns) if times is None else times
            if change.event in _TURNS:
                times[change.subject] = wall_s
            else:
                times.pop(change.subject, None)
    return turns if times is None else times
