"""The lines of the suite's service manager, as a whole cluster in virtual time makes the daemons write them."""

from functools import partial
from pathlib import Path

import pytest
from tests.support.scenario_files import difference, scenarios

from standfast.cluster.participant import Participant
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.story_machine import Machine
from standfast.node.files.rgmanager_log_lines import RgmanagerLog


class RgmanagerLogStory:
    """The commands of the cluster's stories; what comes of them is what each node writes."""

    def __init__(self) -> None:
        self._story = ClusterStory()
        self._story.world.watch = self._look
        self._logs: dict[tuple[int, int], RgmanagerLog] = {}
        self._lines: list[str] = []

    def narrator(self, command: str) -> list[str]:
        """Carry out one command; return each node's lines, one node after the other."""
        self._lines = []
        self._story.narrator(command)
        return sorted(self._lines, key=lambda line: line.partition(":")[0])

    def run_and_show(self) -> list[str]:
        """All is told already."""
        return []

    def _look(self, machine: Machine) -> None:
        def daemon() -> Participant:
            assert machine.daemon is not None
            return machine.daemon

        life = (machine.nodeid, machine.lives)
        write = partial(self._wrote, machine.nodeid)
        self._logs.setdefault(life, RgmanagerLog(lambda: daemon().session, write)).log_changes()

    def _wrote(self, nodeid: int, line: str) -> None:
        self._lines.append(f"{nodeid}: {line}")


@pytest.mark.parametrize("path", scenarios(__file__, "rgmanager_log*.txt"), ids=lambda path: path.stem)
def test_nodes_write_what_the_suite_wrote(path: Path) -> None:
    assert difference(path, RgmanagerLogStory) == ""
