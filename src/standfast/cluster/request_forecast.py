"""What an operator's request will do: the cluster's own functions, run ahead (run_ahead.py).

Pure.
"""

from collections.abc import Collection

from msgspec import Struct

from standfast.cluster.plan_staleness import standing_of
from standfast.cluster.planned_actions import Deed, Trees
from standfast.cluster.run_ahead import ClusterAhead
from standfast.cluster.state import ClusterState, OperatorRequest
from standfast.ids import ServiceName
from standfast.services.record import ServiceRecord
from standfast.wire.operations import Code


class Forecast(Struct, frozen=True, kw_only=True):
    """What comes of a request. `obstacle` says why it would be refused, "" where it would not.

    `id` stands for the state from which it was made; `unrest` are services that are on their way already.
    """

    id: str
    deeds: tuple[Deed, ...] = ()
    after: ClusterState
    activated: tuple[
        ServiceRecord, ...
    ] = ()  # the services at the moment when a new configuration became active
    obstacle: str = ""
    unrest: tuple[ServiceName, ...] = ()


def forecast_request(
    state: ClusterState,
    request: OperatorRequest,
    old: Trees,
    new: Trees,
    unloadable: Collection[ServiceName] = (),
) -> Forecast:
    """Return what the cluster does with this request.

    `old` and `new` are the trees of the active configuration and, where one is proposed, of that.
    The `unloadable` services lack an agent in the proposed one.
    """
    first = ClusterAhead(state)
    first.run()
    ahead = ClusterAhead(first.state, first.works, old=old, new=new, unloadable=unloadable)
    ahead.ask(request)
    ahead.run()
    outcome = next((o for o in ahead.state.outcomes if o.request == request.id), None)
    obstacle = "a member does not answer; see: clustat"
    if outcome is not None:
        obstacle = (
            "" if outcome.code is Code.SUCCESS else outcome.text or f"the answer is {outcome.code.name}"
        )
    return Forecast(
        id=standing_of(state),
        deeds=tuple(ahead.deeds) if not obstacle else (),
        after=ahead.state,
        activated=ahead.activated.services,
        obstacle=obstacle,
        unrest=tuple(dict.fromkeys(deed.service for deed in first.deeds)),
    )
