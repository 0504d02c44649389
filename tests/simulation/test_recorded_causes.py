"""What `report` and `why` make of the causes and waits that real state machines record."""

import cProfile

import pytest

from standfast.cluster.participant import create, step
from standfast.cluster.participant_events import AttributeSubmitted
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.devtools.simulation.ledgers import SimulatedEventLogs
from standfast.ledger.report import Report, build_report
from standfast.ledger.service_location import describe_state_cause, locate_service
from standfast.wire.bans import Ban, build_ban_write
from standfast.wire.ledger import LedgerLine

WEB = '<service name="web"><script name="web" file="/web"/></service>'


def write_clone(copies: int = 2, file: str = "/cache") -> str:
    return (
        f'<clone copies="{copies}"><service name="cache"><script name="c" file="{file}"/></service></clone>'
    )


class LoggedCluster(ConstrainedCluster):
    """A cluster that has run for a minute, and the event log of node 1."""

    def __init__(self, *services: str) -> None:
        super().__init__(*services)
        self.tell("time 60000")

    def read_log(self) -> list[LedgerLine]:
        """Repeat the steps of the node's state machine, and return the lines that they produce."""
        logs, machine = SimulatedEventLogs([]), self.world.machines[1]
        life = machine.logs()[-1]
        node = create(life.me, life.config, life.document)
        for took in machine.took:
            after, _ = step(node, took.event, took.local_ms, took.wall_s)
            logs.log_event_results(node, took.event, after, (), took.local_ms - machine.clock.local_ms(0))
            node = after
        return logs.merged_log()

    def build_report(self) -> Report:
        return build_report(self.read_log(), 0, self.world.now_ms)

    def explain_start(self, service: str) -> str:
        found = locate_service(self.read_log(), service)
        assert found is not None
        assert found.state == "started"
        return describe_state_cause(found)


def test_spare_names_the_copy_that_it_replaces() -> None:
    cluster = LoggedCluster(write_clone())
    cluster.tell("fencing by hand", "dies 2", "time 9000", "fenced 2 ok by=1", "time 5000")

    why = "node2 was lost: its machine does not answer"
    assert cluster.explain_start("copy:cache@node3") == f"it replaces copy:cache@node2: {why}"
    (period,) = cluster.build_report().degraded
    assert (period.service, period.running, period.wanted, period.why) == ("service:cache", 1, 2, why)
    assert (period.ms, period.planned_ms) == (10_000, 0)  # with the second that the detection takes


def test_start_after_a_rollback_names_the_rollback() -> None:
    cluster = LoggedCluster(write_clone(3))
    cluster.tell("start_fails copy:cache@node2 2", "check copy:cache@node2 failed", "time 21000")
    cluster.tell("works copy:cache@node2")
    cluster.update(write_clone(3, "/fixed"))

    assert cluster.explain_start("copy:cache@node2").endswith("asked to use version 2 of cluster.conf")
    assert [(one.ms, one.running, one.is_planned) for one in cluster.build_report().degraded] == [
        (21_000, 2, False)
    ]


def test_copy_that_never_started_is_missing_until_fewer_are_wanted() -> None:
    cluster = LoggedCluster(write_clone())
    cluster.tell("start_fails copy:cache@node3 3")
    cluster.update(write_clone(3))
    cluster.tell("time 7000")
    cluster.update(write_clone(2))
    cluster.tell("time 9000")

    assert [(one.ms, one.running, one.wanted) for one in cluster.build_report().degraded] == [(7000, 2, 3)]


def test_lower_number_of_copies_degrades_nothing() -> None:
    cluster = LoggedCluster(write_clone(3))
    cluster.update(write_clone(2))
    cluster.tell("time 9000")

    assert cluster.build_report().degraded == ()


def test_copy_that_died_in_maintenance_is_unplanned() -> None:
    cluster = LoggedCluster(write_clone(3))
    cluster.tell("maintenance on by=1", "2 loses copy:cache@node2", "time 9000", "agents by hand")
    cluster.tell("maintenance off by=1", "time 2000")

    (period,) = cluster.build_report().degraded
    assert (period.why, period.is_planned) == ("it stopped during maintenance", False)


def test_wait_for_the_fencing_of_another_node_is_not_blamed_on_a_ban() -> None:
    cluster = LoggedCluster(WEB)
    cluster.tell("agents by hand", "fencing by hand")
    cluster.world.feed(
        cluster.world.machines[1], AttributeSubmitted(build_ban_write(Ban("service:web", "node1")))
    )
    cluster.tell("settle", "time 2000", "dies 2", "time 3000", "ended 1 service:web ok", "time 80000")
    cluster.tell("fenced 2 ok by=1", "time 1000", "ended 3 service:web ok")

    (outage,) = cluster.build_report().outages
    assert [(one.why, one.ms, one.is_planned) for one in outage.shares] == [
        ("it cannot stay on node1: service:web is banned from the node", 6000, True),
        ("waiting for the fencing of node2", 80_000, False),
    ]
    assert (outage.ms, outage.planned_ms, outage.is_planned) == (86_000, 6000, False)


@pytest.mark.parametrize(
    "rule",
    ['<separate service="other"/>', '<require attribute="site" equals="b"/>'],
)
def test_move_after_a_configuration_change_is_planned(rule: str) -> None:
    other = '<service name="other"><colocate service="web"/></service>'
    cluster = LoggedCluster(WEB, other)
    cluster.update(WEB.replace("<script", f"{rule}<script"), '<service name="other"/>')

    outages = cluster.build_report().outages
    assert outages
    assert {(one.why.partition(" asked ")[2], one.is_planned) for one in outages} == {
        ("to use version 2 of cluster.conf", True)
    }


def test_failure_after_a_disable_request_is_divided() -> None:
    cluster = LoggedCluster(WEB)
    cluster.tell("start_fails service:web 1,2,3", "check service:web failed", "time 5000")
    cluster.tell("ask -d service:web by=1", "time 20000")

    (outage,) = cluster.build_report().outages
    assert (outage.ms, outage.planned_ms) == (25_000, 20_000)


@pytest.mark.parametrize(("before", "until_ms"), [((), 60_000), (("ask -d service:web by=1",), None)])
def test_outage_continues_under_the_new_name(before: tuple[str, ...], until_ms: int | None) -> None:
    cluster = LoggedCluster(WEB)
    cluster.tell(*before)
    cluster.update(WEB.replace('service name="web"', 'service name="www"'))
    cluster.tell("time 5000")

    (outage,) = cluster.build_report().outages
    assert (outage.service, outage.until_ms, outage.is_planned) == ("service:www", until_ms, True)
    assert until_ms is None or "asked to rename service:web to service:www" in outage.why


@pytest.mark.parametrize(("rule", "node"), [("separate", "node2"), ("colocate", "node3")])
def test_service_that_makes_way_for_a_moved_one_is_planned(rule: str, node: str) -> None:
    other = f'<service name="other"><{rule} service="web"/></service>'
    cluster = LoggedCluster(WEB, other)
    cluster.tell(f"ask -r service:web by=1 on={node[-1]}", "time 2000")

    outages = cluster.build_report().outages
    assert {one.service for one in outages} == {"service:web", "service:other"}
    assert {(one.why.partition(" asked ")[2], one.is_planned) for one in outages} == {
        (f"to move service:web to {node}", True)
    }


def test_work_for_waits_is_proportional_to_the_number_of_new_services() -> None:
    def count_calls(count: int) -> int:
        cluster, profile = LoggedCluster(WEB), cProfile.Profile()
        cluster.update(WEB, *(WEB.replace("web", f"new{number}") for number in range(count)))
        profile.runcall(cluster.read_log)
        return sum(one.callcount for one in profile.getstats() if "find_wait" in str(one.code))

    assert 0 < count_calls(12) < 6 * count_calls(3)
