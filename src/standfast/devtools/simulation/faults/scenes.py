"""Scenes: short fault schedules for specific races that independent random faults rarely produce.

Pure, except for the random number generator passed in. A scene fixes the order of events; all times are random.
"""

from collections.abc import Callable
from random import Random

from msgspec import Struct

from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.faults.fault import Blow, Fault, Moment, Whom
from standfast.ids import NodeId
from standfast.wire.operations import Operation


class SceneContext(Struct, frozen=True):
    """The inputs of a scene: the available nodes and services, and the random number generator."""

    rng: Random
    ids: list[NodeId]
    services: int


Timed = list[tuple[int, Fault]]
"""A sequence of faults, each with its delay in milliseconds after the previous one."""

FOR_EVER_MS = 3_000_000  # longer than any run, so it is never restarted
LONG_MS = 60_000


def calm_restart(on: SceneContext) -> Timed:
    """A daemon restarts immediately, with no other fault."""
    return [
        (
            on.rng.randint(25_000, 40_000),
            faults.KillDaemon(on.rng.choice(on.ids), on.rng.choice((50, 500, 2_500))),
        )
    ]


def lost_daemon(on: SceneContext) -> Timed:
    """A daemon exits and is not restarted."""
    return [(on.rng.randint(0, 9_000), faults.KillDaemon(on.rng.choice(on.ids), 0))]


def fencing_in_vain(on: SceneContext) -> Timed:
    """The first attempts to fence a machine fail, or the fencing node fails too."""
    victim, other = on.rng.sample(on.ids, 2)
    blow = faults.Aimed(Moment.START_ATTEMPT, 0, Whom.ACTOR, on.rng.choice((1, 100)), Blow.CRASH, FOR_EVER_MS)
    hindrance: Fault = faults.FencingFails(on.rng.choice((5_000, 20_000)), 100, 0)
    if len(on.ids) > 3 and on.rng.random() < 0.6:
        return [
            (0, faults.FencingFails(LONG_MS, 0, 100)),
            (10, blow),
            (10, faults.Crash(victim, FOR_EVER_MS)),
        ]
    return [(0, hindrance), (10, faults.Crash(on.rng.choice((victim, other)), FOR_EVER_MS))]


def two_histories(on: SceneContext) -> Timed:
    """The cluster is partitioned, operators send requests to one side, and the partitions merge."""
    side = tuple(sorted(on.rng.sample(on.ids, on.rng.randint(1, max(1, (len(on.ids) - 1) // 2)))))
    others = [n for n in on.ids if n not in side]
    ms = on.rng.choice((4_000, 8_000))
    asked = [
        (on.rng.randint(100, 1_500), faults.UpdateFile(on.rng.choice(others), 0, "touch")) for _ in range(2)
    ]
    return [
        (0, faults.FencingFails(LONG_MS, 100, 0)),
        (10, faults.Cut(side, ms)),
        (1_500, asked[0][1]),
        *asked,
    ]


def old_state(on: SceneContext) -> Timed:
    """A partitioned node meets only a node without state, while the up-to-date nodes are partitioned away."""
    a, b, c = on.rng.sample(on.ids, 3)
    rest = tuple(sorted(n for n in on.ids if n not in (a, b)))
    move = faults.Ask(b, Operation.RELOCATE, on.rng.randrange(on.services), on.rng.choice((c, None)))
    return [
        (0, faults.FencingFails(LONG_MS, 100, 0)),
        (100, faults.Cut((a,), 9_000)),
        (on.rng.randint(3_000, 5_000), move),
        (on.rng.randint(1_500, 2_500), faults.Cut(rest, 20_000)),
        (on.rng.randint(0, 900), faults.KillDaemon(b, on.rng.choice((50, 1_000)))),
    ]


def few_have_it(on: SceneContext) -> Timed:
    """An update is requested while one node is active and a second, restarting node provides quorum."""
    a, b, c = on.rng.sample(on.ids, 3)
    return [
        (0, faults.FencingFails(LONG_MS, 100, 0)),
        (10, faults.AgentsFail(b, 30_000, 0, 0, 100, 0)),
        (100, faults.Cut((b,), 3_000)),
        (on.rng.randint(3_000, 3_300), faults.Crash(c, 6_000)),
        (on.rng.randint(1_100, 1_600), faults.UpdateFile(a, 0, "touch")),
        (on.rng.randint(200, 1_500), faults.Crash(a, 40_000)),
    ]


def broken_resource(on: SceneContext) -> Timed:
    """A service crashes and temporarily cannot start on any node."""
    service = on.rng.randrange(on.services)
    return [
        (0, faults.ResourceBroken(service, on.rng.choice((9_000, 20_000)))),
        (50, faults.ServiceDies(service)),
    ]


def corrupt_state(on: SceneContext) -> Timed:
    """A node's state is corrupted, the divergence is detected, and it may be corrupted again."""
    node = on.rng.choice(on.ids[1:])
    asks = [
        (on.rng.randint(100, 400), faults.Ask(on.rng.choice(on.ids), Operation.UNFREEZE, 0, None))
        for _ in range(40)
    ]
    return [(0, faults.Corrupt(node)), *asks, (500, faults.Corrupt(node)), *asks[:10]]


def orderly_leave(on: SceneContext) -> Timed:
    """A node leaves cleanly, possibly with a fault during the leave."""
    node = on.rng.choice(on.ids)
    leave = faults.LeaveOrderly(node, on.rng.choice((4_000, 10_000)))
    moment = on.rng.choice((Moment.BEGIN_LEAVE, Moment.STOP_SERVICE, Moment.VACANT, Moment.SERVICE_STOPPED))
    blow = faults.Aimed(
        moment,
        0,
        on.rng.choice((Whom.ACTOR, Whom.SUBJECT)),
        on.rng.choice((0, 10, 60)),
        _draw_fault_effect(on.rng),
        4_000,
    )
    slow = faults.AgentsFail(node, 9_000, 0, on.rng.choice((0, 0, 100)), 0, 100)
    return [(0, slow), (10, blow if on.rng.random() < 0.6 else slow), (10, leave)]


def frozen_start(on: SceneContext) -> Timed:
    """A node stalls just before it starts a service or fences, and resumes after the others declared it failed."""
    moment = on.rng.choice((Moment.START, Moment.START, Moment.BEGIN_FENCING, Moment.STOP))
    blow = faults.Aimed(
        moment,
        on.rng.choice((0, 1)),
        Whom.SUBJECT,
        on.rng.choice((0, 3, 10, 25)),
        Blow.FREEZE,
        on.rng.choice((1_500, 4_000, 9_000)),
    )
    asks = [
        (
            on.rng.randint(50, 800),
            faults.Ask(on.rng.choice(on.ids), Operation.RELOCATE, on.rng.randrange(on.services), None),
        )
        for _ in range(4)
    ]
    crash = (on.rng.randint(0, 2_000), faults.Crash(on.rng.choice(on.ids), 6_000))
    return [(0, faults.FencingFails(12_000, on.rng.choice((0, 100)), 50)), (10, blow), *asks, crash]


def cut_off_start(on: SceneContext) -> Timed:
    """The coordinator is cut off when it decides a start on its own machine, which nobody else may have read."""
    first, service = on.ids[0], on.rng.randrange(on.services)
    wait_ms = on.rng.choice((0, 1, 3, 5, 10, 15, 20, 25))
    blow = faults.Aimed(Moment.START, 0, Whom.ACTOR, wait_ms, Blow.CUT_OFF, 9_000)
    ask = faults.Ask(first, Operation.RELOCATE, service, first)
    return [
        (0, faults.FencingFails(20_000, 100, 0)),
        (0, faults.AgentsFail(first, 20_000, 0, 0, 0, on.rng.choice((0, 100)))),
        (10, blow),
        (10, ask),
    ]


def nobody_quorate(on: SceneContext) -> Timed:
    """No partition has quorum. After they merge, views change while the nodes report their stopped services."""
    a, b, c = on.rng.sample(on.ids, 3)
    tells = faults.Aimed(Moment.GONE, 0, Whom.OTHER, on.rng.choice((0, 5, 20, 60)), Blow.KILL, 50)
    again = faults.Aimed(Moment.GONE, 0, Whom.ACTOR, on.rng.choice((0, 5, 20, 60)), Blow.CUT_OFF, 1_500)
    rest = [n for n in on.ids if n not in (a, b)]
    return [
        (0, faults.FencingFails(30_000, 100, 0)),
        *[(0, faults.Crash(n, 9_000 if n == c else 30_000)) for n in rest],
        (10, faults.Cut((a,), on.rng.randint(5_000, 9_000))),
        (4_000, on.rng.choice((tells, again, tells))),
    ]


def mistaken_override(on: SceneContext) -> Timed:
    """An operator wrongly confirms that a healthy node is powered off."""
    node, other = on.rng.sample(on.ids, 2)
    return [(on.rng.randint(5_000, 15_000), faults.AskOverride(other, mistaken=node))]


def stuck_stop(on: SceneContext) -> Timed:
    """A service is to move, and its stop fails."""
    stuck = [(0, faults.AgentsFail(n, 9_000, 0, 100, 0, 0)) for n in on.ids]
    service = on.rng.randrange(on.services)
    return [
        *stuck,
        (10, faults.Ask(on.rng.choice(on.ids), Operation.RELOCATE, service, None)),
        (900, faults.ServiceDies(service)),
    ]


def request_under_way(on: SceneContext) -> Timed:
    """The node that decides a request fails while the request is in transit or being executed."""
    steps: Timed = []
    for _ in range(3):
        moment = on.rng.choice((Moment.REQUEST, Moment.REQUEST, Moment.STOP_SERVICE, Moment.START_SERVICE))
        blow = faults.Aimed(
            moment,
            0,
            on.rng.choice((Whom.OTHER, Whom.ACTOR)),
            on.rng.choice((0, 3, 10, 25, 60)),
            _draw_fault_effect(on.rng),
            2_500,
        )
        operation = on.rng.choice((Operation.RELOCATE, Operation.RESTART, Operation.FREEZE))
        ask = faults.Ask(on.rng.choice(on.ids), operation, on.rng.randrange(on.services), None)
        steps += [(on.rng.randint(0, 6_000), blow), (10, ask)]
    return steps


def all_daemons_anew(on: SceneContext) -> Timed:
    """All daemons exit at once while services keep running, and restart at different times."""
    return [
        (0, faults.KillDaemon(n, on.rng.choice((50, 60, 100, 300, 1_500))))
        for n in on.rng.sample(on.ids, len(on.ids))
    ]


def override_in_time(on: SceneContext) -> Timed:
    """An operator confirms manual fencing at about the time the machine returns."""
    victim, other = on.rng.sample(on.ids, 2)
    return [
        (0, faults.FencingFails(30_000, 100, 0)),
        (10, faults.Crash(victim, on.rng.choice((2_000, 4_000)))),
        *[(on.rng.randint(300, 900), faults.AskOverride(other)) for _ in range(7)],
        (0, faults.KillDaemon(on.rng.choice(on.ids), 100)),
    ]


def restarts_at_once(on: SceneContext) -> Timed:
    """Links heal and daemons come and go in one instant, so that one view overtakes the other."""
    steps: Timed = []
    for _ in range(4):
        node, other = on.rng.sample(on.ids, 2)
        ms = on.rng.choice((900, 1_500))
        steps += [
            (on.rng.randint(500, 3_000), faults.Cut((node,), ms)),
            (0, faults.KillDaemon(other, ms)),
            (ms - on.rng.randint(0, 20), faults.KillDaemon(other, 100)),
        ]
    return steps


def overtaken_hello(on: SceneContext) -> Timed:
    """A daemon dies permanently while the members exchange Hello messages with a new one."""
    wait_ms = on.rng.choice((0, 0, 1, 3))
    blow = faults.Aimed(Moment.HELLO, 0, Whom.OTHER, wait_ms, Blow.KILL, FOR_EVER_MS)
    return [(0, faults.KillDaemon(on.rng.choice(on.ids), 900)), (100, blow)]


Scene = Callable[[SceneContext], Timed]

SCENES: tuple[Scene, ...] = (
    calm_restart,
    lost_daemon,
    fencing_in_vain,
    two_histories,
    broken_resource,
    corrupt_state,
    orderly_leave,
    frozen_start,
    cut_off_start,
    stuck_stop,
    request_under_way,
    all_daemons_anew,
    override_in_time,
    mistaken_override,
    restarts_at_once,
    old_state,
    few_have_it,
    nobody_quorate,
    overtaken_hello,
)
OF_THREE = (
    old_state,
    few_have_it,
    frozen_start,
    cut_off_start,
    nobody_quorate,
    overtaken_hello,
)  # they need three nodes


def _draw_fault_effect(rng: Random) -> Blow:
    return rng.choice((Blow.CRASH, Blow.KILL, Blow.FREEZE, Blow.CUT_OFF))
