"""What the nodes of a simulated cluster write down: the same everywhere, and complete."""

from collections import defaultdict

import pytest
from msgspec.structs import replace

from standfast.conf.instances import is_copy
from standfast.devtools.simulation.ledgers import SimulatedEventLogs
from standfast.devtools.simulation.rules.outage_reporting import check_outages_reported
from standfast.devtools.simulation.rules.verdict import Verdict
from standfast.devtools.simulation.run import ScenarioFamily, draw_family_scenario, run_world
from standfast.devtools.simulation.world import World
from standfast.ledger.causes import trace_causes
from standfast.ledger.report import build_report
from standfast.ledger.service_location import describe_state_cause, locate_service
from standfast.wire.ledger import LedgerLine

pytestmark = pytest.mark.xdist_group("ledgers")  # one worker runs the simulations

SEEDS = {
    ScenarioFamily.ANY: range(200, 204),
    ScenarioFamily.STRUCTURE: (3, 4),
    ScenarioFamily.FAILOVERS: (3,),
    ScenarioFamily.CLONES: (2, 4),
    ScenarioFamily.OPERATIONS: (2, 4),
    ScenarioFamily.REPLICATION: (6,),
}
OTHER_SEEDS = (1,)  # of each other kind


@pytest.fixture(scope="module")
def worlds() -> list[World]:
    found = []
    for kind in ScenarioFamily:
        for seed in SEEDS.get(kind, OTHER_SEEDS):
            world = World(draw_family_scenario(seed, kind))
            world.ledgers.is_kept = True
            assert run_world(world).violations == ()
            found.append(world)
    return found


@pytest.fixture(scope="module")
def ledgers(worlds: list[World]) -> list[SimulatedEventLogs]:
    return [world.ledgers for world in worlds]


def judged(world: World) -> Verdict:
    return check_outages_reported(world.chronicle, world.ledgers.merged_log(), world.time.now_ms)


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(15, id="crash while the daemon is down"),
        pytest.param(40, id="crash before an update that removes a resource"),
        pytest.param(61, id="crash before an update that stops nothing"),
    ],
)
def test_report_is_accurate_for_services_that_require_only_quorum(seed: int) -> None:
    world = World(draw_family_scenario(seed, ScenarioFamily.REQUIRES))
    world.ledgers.is_kept = True

    assert run_world(world).violations == ()
    assert judged(world).because == ""


def test_every_interruption_is_reported_with_its_length_and_none_that_was_none(worlds: list[World]) -> None:
    wrong = [(world.scenario, because) for world in worlds if (because := judged(world).because)]

    assert wrong == []


def test_shares_of_each_outage_add_up_to_its_length(worlds: list[World]) -> None:
    reports = [build_report(world.ledgers.merged_log(), 0, world.time.now_ms) for world in worlds]
    periods = [one for report in reports for one in (*report.outages, *report.degraded)]

    assert sum(len(one.shares) > 1 for one in periods) > 5
    assert [one for one in periods if sum(share.ms for share in one.shares) != one.ms] == []
    assert [one for one in periods if any(share.ms < 0 for share in one.shares)] == []


def test_every_node_writes_down_the_same(ledgers: list[SimulatedEventLogs]) -> None:
    differing = total = 0
    for one in ledgers:
        by_id: dict[str, dict[LedgerLine, set[int]]] = defaultdict(lambda: defaultdict(set))
        for nodeid, lines in one.lines.items():
            for line in lines:
                by_id[line.id][replace(line, at_ms=0)].add(nodeid)
        total += len(by_id)
        for versions in by_id.values():
            if len(versions) > 1:  # who is cut off may have read something else last; nobody else has that
                differing += 1
                assert min(len(nodes) for nodes in versions.values()) == 1

    assert total > 500
    assert differing < total / 50


def test_whatever_happens_to_a_service_has_its_reason(ledgers: list[SimulatedEventLogs]) -> None:
    lines = [line for one in ledgers for of_node in one.lines.values() for line in of_node]
    services = [line for line in lines if line.event.startswith("service.")]
    # A copy has only one possible node.
    starts = [line for line in services if line.event == "service.starting" and not is_copy(line.subject)]

    assert len(starts) > 100
    assert [line for line in services if not (line.cause or line.text or line.words)] == []
    assert [line for line in starts if not line.passed or not all(node.because for node in line.passed)] == []


def has_disable_expired(start: LedgerLine, lines: list[LedgerLine]) -> bool:
    """Whether `why` explains a start by a disable that lasted only until the cluster was restarted."""
    found = locate_service(lines[: lines.index(start) + 1], start.subject)
    return found is not None and "until a full cluster stop" in describe_state_cause(found)


def test_whatever_happens_goes_back_to_what_explains_it(ledgers: list[SimulatedEventLogs]) -> None:
    unexplained: list[LedgerLine] = []
    seen = 0
    for one in ledgers:
        lines = one.merged_log()
        have_run: set[str] = set()
        for line in lines:
            if line.event == "service.started":
                have_run.add(line.subject)
            elif line.event == "service.forgotten":
                have_run.discard(line.subject)
            elif line.event in ("fence.done", "operator.refused") or (
                line.event == "service.starting" and line.subject in have_run
            ):
                seen += 1
                is_root = trace_causes(line, lines)[0].event == line.event
                unexplained.extend([line] if is_root and not has_disable_expired(line, lines) else [])

    assert seen > 100
    assert unexplained == []
