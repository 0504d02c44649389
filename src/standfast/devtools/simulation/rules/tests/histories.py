"""The nodes, the service and the beginnings of which the histories for the rules are made."""

import pytest

from standfast.devtools.simulation.chronicle import (
    ActualState,
    DaemonUp,
    InitialSetup,
    PowerOn,
    ServiceStateChanged,
    Step,
)
from standfast.devtools.simulation.rules.verdict import RuleOutcome
from standfast.ids import NodeId, ServiceName

A, B, C = NodeId(1), NodeId(2), NodeId(3)
S = ServiceName("service:s")
THREE = InitialSetup(0, two_node=False, disks=((A, 1), (B, 1), (C, 1)))
PAIR = InitialSetup(0, two_node=True, disks=((A, 1), (B, 1)))
LATER = 100_000
ON = (THREE, PowerOn(1, A), PowerOn(1, B), PowerOn(1, C))
UP = (*ON, DaemonUp(2, A), DaemonUp(2, B), DaemonUp(2, C))
A_HAS_IT = ServiceStateChanged(10, A, S, ActualState.WHOLE)
A_HAS_NOTHING = ServiceStateChanged(20, A, S, None)
B_HAS_IT = ServiceStateChanged(30, B, S, ActualState.PART)
HELD, BROKEN, UNKNOWN = RuleOutcome.HELD, RuleOutcome.BROKEN, RuleOutcome.UNKNOWN

Rows = list[tuple[str, tuple[Step, ...], RuleOutcome]]


def named(rows: Rows) -> pytest.MarkDecorator:
    return pytest.mark.parametrize(
        ("history", "judgement"), [row[1:] for row in rows], ids=[row[0] for row in rows]
    )
