"""A fault or a command excuses only the fencings, interruptions and warnings that it can cause."""

from contextlib import nullcontext

import pytest
from tests.torture.causes import LINGER_S, LOSS_WINDOW_S, Causes
from tests.torture.clones.policy import PRIMARY, Policy, Rules
from tests.torture.clones.trial import list_interruptible
from tests.torture.expectations import Expectations
from tests.torture.judge import Violation

from standfast.conf.model import ResourceElement
from standfast.wire.health import HealthWarning

TWO, THREE = ("n1", "n2"), ("n1", "n2", "n3")
FIVE = (*THREE, "n4", "n5")


def create_causes(nodes: tuple[str, ...], history: str = "") -> Causes:
    """Return the causes after steps such as "cut n1-n2", "faulty n1", "recover", or a command on n1."""
    causes = Causes(nodes)
    for step in filter(None, f"recover; {history}".split("; ")):
        match step.split():
            case ["recover"]:
                causes.links.clear()
                causes.begin_round(0)
            case ["repair"]:
                causes.links.clear()
            case ["cut", *links]:
                causes.links |= {frozenset(one.split("-")) for one in links}
                causes.note_partition()
            case ["faulty" | "unpowered" | "blocking" | "diskless" as name, node]:
                getattr(causes, name).add(node)
            case _:
                causes.note_command("n1", step)
                causes.note_success(step)
    return causes


def expect(violation: str):
    return pytest.raises(Violation, match=violation) if violation else nullcontext()


@pytest.mark.parametrize(
    ("nodes", "history", "violation"),
    [
        (THREE, "faulty n2", ""),
        (THREE, "blocking n2", ""),
        (THREE, "cut n2-n3", ""),
        (THREE, "cut n2-n1 n2-n3", ""),
        (THREE, "", "needless fencing"),
        (THREE, "faulty n3", "needless fencing"),
        (THREE, "diskless n2", "needless fencing"),
        (THREE, "cut n1-n3", "needless fencing"),
        (THREE, "cut n3-n1 n3-n2", "needless fencing"),
        (THREE, "cut n2-n3; recover", "needless fencing"),
        (THREE, "standfast node standby n2", "needless fencing"),
        (THREE, "standfast node standby n1; cut n1-n2", ""),
        (TWO, "standfast node standby n2; cut n1-n2", ""),
        (TWO, "standfast node standby n1; standfast node unstandby n1; cut n1-n2", ""),
        (TWO, "standfast node standby n1; faulty n2; unpowered n2", ""),
        (TWO, "standfast node standby n1; cman_tool kill -n n2", ""),
        (TWO, "standfast node standby n1; faulty n2", "pointless fencing"),
        (TWO, "standfast node standby n1; recover; faulty n1; cut n1-n2", "pointless fencing"),
    ],
)
def test_fencing_needs_a_fault_of_its_victim_and_a_purpose(nodes, history: str, violation: str) -> None:
    with expect(violation):
        create_causes(nodes, history).check_fencing("n2", "n1")


@pytest.mark.parametrize(
    ("nodes", "history", "violation"),
    [
        (THREE, "faulty n2", ""),
        (THREE, "cut n2-n3", ""),
        (THREE, "faulty n1; faulty n3", ""),
        (THREE, "cut n1-n3; faulty n1", ""),
        (THREE, "cut n1-n2 n1-n3; repair; cut n3-n1 n3-n2", ""),
        (FIVE, "cut n1-n3; faulty n4; faulty n5", ""),
        (THREE, "", "needless reset"),
        (THREE, "faulty n1", "needless reset"),
        (THREE, "cut n1-n3", "needless reset"),
        (THREE, "cut n1-n3; repair; cut n1-n3", "needless reset"),
        (THREE, "cut n1-n2 n1-n3; faulty n1", "needless reset"),
        (THREE, "cut n2-n3; recover", "needless reset"),
        (THREE, "standfast node standby n2", "needless reset"),
        (FIVE, "cut n1-n3; faulty n4", "needless reset"),
    ],
)
def test_reset_needs_a_fault_of_its_node_or_of_a_majority(nodes, history: str, violation: str) -> None:
    with expect(violation):
        create_causes(nodes, history).check_reset("n2")


@pytest.mark.parametrize(
    ("nodes", "history", "violation"),
    [
        (THREE, "clusvcadm -R web", ""),
        (THREE, "standfast node standby n2", ""),
        (THREE, "standfast node stop; faulty n3", ""),
        (THREE, "clusvcadm -R mail", "needless interruption"),
        (THREE, "standfast node standby n3", "needless interruption"),
        (THREE, "cut n3-n1 n3-n2", "needless interruption"),
        (TWO, "faulty n1", "needless interruption"),
    ],
)
def test_interruption_needs_a_cause_in_its_service_or_node(nodes, history: str, violation: str) -> None:
    causes = create_causes(nodes, history)
    with expect(violation):
        causes.check_interruption("web", "n2", causes.services)


def test_change_or_failure_affects_only_the_servers_of_its_service() -> None:
    def create_service(name: str, *servers: str) -> ResourceElement:
        scripts = tuple(ResourceElement(type="script", attributes=(("file", one),)) for one in servers)
        return ResourceElement(type="service", attributes=(("name", name),), children=scripts)

    unchanged = create_service("a", "a1", "a2")
    expected = Expectations((unchanged, create_service("b", "b1")))
    assert (
        expected.list_affected_servers((), {"a1"})
        == expected.list_affected_servers({"a"}, ())
        == {"a1", "a2"}
    )
    expected.versions[2] = (unchanged, create_service("b", "b1", "b2"))
    assert expected.list_affected_servers((), ()) == {"b1", "b2"}


def test_change_or_lost_node_affects_only_the_clones_that_depend_on_it() -> None:
    rules = {"fs": Rules(2), "db": Rules(2, after="fs"), PRIMARY: Rules(after="db"), "app": Rules()}
    old, new = Policy(2, rules), Policy(2, rules | {"db": Rules(2, after="fs", edition=1)})
    assert list_interruptible(create_causes(TWO), (old, new)) == {"db", PRIMARY}
    assert list_interruptible(create_causes(TWO, "faulty n1"), (old,)) == {"app", PRIMARY}


@pytest.mark.parametrize(
    ("history", "check", "text", "violation"),
    [
        ("cut n3-n1 n3-n2", "network-path", "link 0 to n3 loses packets", ""),
        ("cut n3-n1 n3-n2", "network-path", "link 0 to n1 loses packets", "false alarm"),
        ("standfast node stop", "network-path", "link 0 to n3 loses packets", "false alarm"),
        ("cut n2-n3", "disk-failure", "a test write failed", "false alarm"),
    ],
)
def test_warning_needs_a_fault_of_its_kind_and_place(
    history: str, check: str, text: str, violation: str
) -> None:
    with expect(violation):
        create_causes(THREE, history).check_warning(HealthWarning(node="n2", check=check, text=text), 0)


@pytest.mark.parametrize(
    ("check", "linger_s"), [("clock", LINGER_S), ("network-path", LOSS_WINDOW_S + LINGER_S)]
)
def test_warning_must_end_soon_after_its_round(check: str, linger_s: int) -> None:
    causes, warning = create_causes(TWO), HealthWarning(node="n1", check=check, text="it is wrong")
    causes.allow_warnings((check,), ("n1",))
    causes.begin_round(100)
    causes.check_warning(warning, 99 + linger_s)
    with expect("false alarm"):
        causes.check_warning(warning, 100 + linger_s)
