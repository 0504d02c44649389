"""How good a node is for a service, and why, in words.

Pure. The verdict is that of the functions by which the coordinator decides.
"""

from msgspec import Struct

from standfast.conf.model import Service
from standfast.ids import NodeId
from standfast.services.occupancy import Occupancy
from standfast.services.placement import Circumstance, Neighbourhood, Score, circumstances
from standfast.services.record import ServiceRecord


class Verdict(Struct, frozen=True):
    """How good one node is for one service, and why."""

    score: Score
    because: str


def verdicts(
    service: Service, record: ServiceRecord, around: Neighbourhood, occupied: Occupancy
) -> dict[NodeId, Verdict]:
    """Return how good each node is, and why; `occupied` is that of the neighbourhood."""
    told: dict[Circumstance, Verdict] = {}
    found: dict[NodeId, Verdict] = {}
    for nodeid, row in circumstances(service, record, around, around.names).items():
        if row not in told:
            told[row] = Verdict(row.score, row.because(service))
        found[nodeid] = told[row]
        other = occupied.excluding(service, nodeid)
        if other is not None and found[nodeid].score is not Score.ILLEGAL:
            why = "the service is exclusive" if service.exclusive else f"{other} is exclusive"
            found[nodeid] = Verdict(Score.ILLEGAL, f"{other} runs here, and {why}")
    return found
