"""Why a service is as it is, in a sentence for a person, with what he can do about it.

Pure.
"""

from standfast.cluster.state import ClusterState
from standfast.services.moved_resources import holding
from standfast.services.occupancy import Occupancy
from standfast.services.operator_advice import command, in_the_way, why_failed
from standfast.services.record import ServiceRecord, ServiceState
from standfast.services.situation import Situation
from standfast.services.waiting import awaited


def reason_of(record: ServiceRecord, state: ClusterState, around: Situation, occupied: Occupancy) -> str:
    """Return the sentence; `occupied` is that of the situation, which is that of the state."""
    givers = holding(record, state.services) if record.owner is not None else ()
    if givers:
        return f"it gets a resource of {', '.join(givers)}, and waits until that has let go of it"
    if record.owner in around.victims and record.state is not ServiceState.FAILED:
        return f"{state.name_of(record.owner)} is lost, and it waits until that is fenced"
    if record.is_partial and record.state is ServiceState.STARTED:
        return (
            f"a part of it is stopped ({record.because}); start that again with: {command('-c', record.name)}"
        )
    names = {nodeid: state.name_of(nodeid) for nodeid in record.may_run_on}
    if record.state is ServiceState.FAILED:
        return why_failed(record, names, around.victims)
    if record.state is ServiceState.DISABLED and names and not record.is_new:
        return in_the_way(record, names, around.reachable)
    awaits = awaited(record, around, occupied)
    return f"{record.because}; {awaits}" if awaits and awaits != record.because else record.because
