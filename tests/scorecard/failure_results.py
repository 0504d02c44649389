"""The results of the failure table, as they are stored in a file, and the verdict on a cell."""

from collections.abc import Iterator
from enum import StrEnum

from msgspec import Struct
from tests.scorecard.failure_events import FAILURES, Failure
from tests.scorecard.failure_setups import SETUPS, Setup

STANDFAST = "Standfast"
PEERS = {"address": "keepalived", "gateway": "keepalived", "postgresql": "Patroni"}  # by setup


class Recovery(StrEnum):
    """What it took until the client was served."""

    UNAIDED = "unaided"
    REMEDY = "remedy"  # a command from the status, before the repair
    REPAIR = "repair"
    NEVER = "never"


class Outcome(Struct, frozen=True, kw_only=True):
    """What was observed during one failure and after its repair."""

    recovery: Recovery
    outage_s: float  # the client's longest wait before the repair
    later_outage_s: float = 0  # and after it
    has_moved: bool = False
    fenced: tuple[str, ...] = ()  # "active node" or "standby" for each node that was fenced or reset
    problems: tuple[str, ...] = ()  # what the status said before any remedy or repair
    remedies: tuple[str, ...] = ()  # the commands that were run before the repair
    later_remedies: tuple[str, ...] = ()
    lost_writes: int = 0
    ran_twice: bool = False  # a service that requires fencing
    had_two_holders: bool = False  # just before the repair
    is_restored: bool = True  # in the end, the cluster is healthy, and one node has the virtual IP


class Cell(Struct, frozen=True, kw_only=True):
    """One failure in one setup under one manager. Without an outcome, `error` says why it was not measured."""

    setup: str
    manager: str
    failure: str
    outcome: Outcome | None
    error: str = ""
    took_s: float = 0

    @property
    def key(self) -> tuple[str, str, str]:
        return self.setup, self.manager, self.failure


class Run(Struct, frozen=True, kw_only=True):
    """One run. It is partial unless it has measured every cell."""

    commit: str
    date: str
    machine: str
    was_idle: bool
    is_partial: bool
    cells: tuple[Cell, ...]


def list_cell_keys() -> list[tuple[str, str, str]]:
    """Return the setup, manager and failure of every cell of the whole table."""
    return [
        (setup.name, manager, failure.name)
        for setup in SETUPS
        for manager in filter(None, (STANDFAST, PEERS.get(setup.name)))
        for failure in FAILURES
        if failure.applies_to(setup)
    ]


def judge_outcome(setup: Setup, failure: Failure, outcome: Outcome) -> Iterator[str]:
    """Yield what is wrong. Times are not judged, because they depend on the machine."""
    if outcome.lost_writes:
        yield "acknowledged writes are lost"
    if outcome.ran_twice:
        yield "the service runs twice"
    if outcome.had_two_holders and failure.keeps_one_holder:
        yield "two nodes have the address"
    if outcome.has_moved and failure.hits_standby:
        yield "needless failover"
    if outcome.fenced and failure.is_orderly:
        yield "needless fencing"
    if outcome.recovery is Recovery.NEVER:
        yield "no recovery"
    elif outcome.recovery is not Recovery.UNAIDED and failure.is_survivable(setup):
        yield "no automatic recovery"
    elif not outcome.is_restored:
        yield "not healthy after the repair"


def misses_target(setup: Setup, failure: Failure, outcome: Outcome) -> bool:
    """Whether the client has waited longer than Standfast aims for."""
    return outcome.outage_s > setup.targets_s.get(failure.name, outcome.outage_s)
