"""An update that brings many services: the file is on a node's disk before these keep the node busy."""

import pytest

from standfast.cluster.explanation.state_change_text import NEW_SERVICES_LOGGED_MAX
from standfast.cluster.reconcile import INITIALIZE_BATCH_SIZE
from standfast.cluster.tests.cluster_story import ClusterStory

pytestmark = pytest.mark.computing

STARTED = "service.started mail"


def updated(services: int) -> tuple[ClusterStory, list[str]]:
    """A cluster whose node 3 is still writing the file with so many new services, and what has happened until then."""
    story = ClusterStory()
    for command in ("nodes 1 2 3", "service web", "begin", "disk 3 by hand"):
        story.narrator(command)
    return story, story.narrator(f"update by=1 version=2 add=mail many={services}")


def started(lines: list[str]) -> int:
    return sum(line.startswith(STARTED) for line in lines)


@pytest.mark.parametrize("stored", ["ok", "failed"])
def test_many_new_services_start_once_the_file_is_written_or_cannot_be(stored: str) -> None:
    story, lines = updated(INITIALIZE_BATCH_SIZE + 1)
    assert started(lines) == 0
    assert started(story.narrator(f"stored 3 config {stored}")) == INITIALIZE_BATCH_SIZE + 1


def test_few_new_services_do_not_wait_for_the_file() -> None:
    _, lines = updated(INITIALIZE_BATCH_SIZE)
    assert started(lines) == INITIALIZE_BATCH_SIZE


def test_disk_that_hangs_holds_the_new_services_up_for_as_long_as_the_update_waits_for_it() -> None:
    story, _ = updated(INITIALIZE_BATCH_SIZE + 1)
    assert started(story.narrator("time 60000")) == INITIALIZE_BATCH_SIZE + 1


def test_node_that_has_the_file_looks_for_none_of_them_before_the_answer_is_out() -> None:
    story, _ = updated(INITIALIZE_BATCH_SIZE + 1)
    assert len(story.world.machines[1].daemon.services.unseen) == INITIALIZE_BATCH_SIZE + 1


@pytest.mark.parametrize(
    ("services", "lines"),
    [(NEW_SERVICES_LOGGED_MAX, NEW_SERVICES_LOGGED_MAX), (NEW_SERVICES_LOGGED_MAX + 1, 0)],
)
def test_more_than_a_thousand_are_one_line_of_the_log(services: int, lines: int) -> None:
    _, told = updated(services)
    assert sum(line.startswith("service.stopped mail") for line in told) == lines
    assert sum(line.startswith("services.added") for line in told) == (not lines)
    assert sum(line.startswith("config.activated") for line in told) == 1


def unseen(story: ClusterStory) -> int:
    return len(story.world.machines[1].daemon.services.unseen)


def test_node_looks_for_no_more_of_them_while_it_is_asked_to_check_another_file() -> None:
    story, _ = updated(10 * INITIALIZE_BATCH_SIZE)
    for command in ("stage 3 by hand", "update by=1 version=3 join=7", "stored 3 config ok"):
        story.narrator(command)
    assert unseen(story) > INITIALIZE_BATCH_SIZE
    story.narrator("staged 3 failed")
    assert unseen(story) == 0


def test_node_looks_for_no_more_of_them_than_the_log_keeps_up_with() -> None:
    story, _ = updated(6 * INITIALIZE_BATCH_SIZE)
    for command in ("slowly", "stored 3 config ok"):
        story.narrator(command)
    while story.world.machines[1].daemon.session.state.distribution is not None:
        story.narrator("reads 1 1")
    assert unseen(story) == 3 * INITIALIZE_BATCH_SIZE
    assert started(story.narrator("settle")) == 6 * INITIALIZE_BATCH_SIZE


def test_node_that_leaves_looks_for_all_of_them_first() -> None:
    story, _ = updated(4 * INITIALIZE_BATCH_SIZE)
    machines = story.world.machines
    by_hand = max(machines[2].daemon.services.unseen)
    for command in (f"2 runs {by_hand}", "leave 2", "stored 3 config ok", "stored 3 epoch ok"):
        story.narrator(command)
    assert machines[2].daemon is None
    assert [nodeid for nodeid, machine in machines.items() if by_hand in machine.truth] in ([1], [3])


def test_node_that_loses_quorum_while_it_leaves_looks_for_all_of_them_first() -> None:
    story = ClusterStory()
    for command in ("nodes 1 2 3 4", "service web", "begin", "disk 3 by hand"):
        story.narrator(command)
    story.narrator(f"update by=1 version=2 add=mail many={4 * INITIALIZE_BATCH_SIZE}")
    machine = story.world.machines[2]
    by_hand = max(machine.daemon.services.unseen)
    for command in (f"2 runs {by_hand}", "leave 2", "cut 1,4 2,3"):
        story.narrator(command)
    assert (machine.daemon, machine.truth) == (None, {})
