"""The agent takes over the files and running servers of the released one, and works beside it."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.fork_server import ForkServer, fork_server
from tests.contract.agents.postgresql_copies import (  # noqa: F401 - create_template is a fixture
    MARKS,
    WAIT_S_MAX,
    Copy,
    create_template,
    open_copies,
)
from tests.support.releases import extract_release

from standfast.wire.replica_agent import ReplicaState

pytestmark = MARKS

RELEASE = 3  # the first with this agent
REBUILDING = {ReplicaState.SEEDING, ReplicaState.REWINDING}


class Releases:
    """Switches copies between the released agent and the checkout's."""

    def __init__(self, server: ForkServer, source: Path) -> None:
        self._server, self._source = server, source
        self._current: dict[str, ForkServer] = {}

    def downgrade(self, copy: Copy) -> None:
        self._current[copy.node] = copy.replace_server(self._server)
        copy.variables["PYTHONPATH"] = str(self._source)  # for its background processes

    def upgrade(self, copy: Copy) -> None:
        copy.replace_server(self._current[copy.node])
        del copy.variables["PYTHONPATH"]


@pytest.fixture(name="releases")
def open_releases(tmp_path: Path) -> Iterator[Releases]:
    source = extract_release(RELEASE, tmp_path / "release", "src") / "src"
    with fork_server(("env", f"PYTHONPATH={source}")) as server:
        server.daemon.settimeout(WAIT_S_MAX)
        yield Releases(server, source)


def check_replication(primary: Copy, standby: Copy, data_id: str, number: int) -> None:
    """Check that the standby has kept its data, and gets the row and the setting with this number."""
    report = standby.follow(primary)
    assert report.data_id == data_id
    assert not standby.states & REBUILDING
    primary.synchronize(standby)
    primary.query(f"insert into t values ({number})", f"alter system set work_mem = '{number + 10}MB'")
    primary.query("select pg_reload_conf()")
    standby.await_rows(" ".join(map(str, range(1, number + 1))))

    def has_setting(_: object) -> bool:
        primary.call("replicate")
        return standby.query("show work_mem") == f"{number + 10}MB"

    standby.wait_for(has_setting)
    for copy, status in ((primary, 8), (standby, 0)):
        copy.call("status", status)
        report = copy.wait_for(lambda report: report.state is not ReplicaState.UNKNOWN)
        assert (report.problem, report.conditions, report.has_drifted) == ("", (), False)


def switch_over(primary: Copy, standby: Copy) -> None:
    primary.call("demote")
    primary.detach()
    standby.promote()


@pytest.mark.parametrize("is_primary_first", [False, True], ids=["standby-first", "primary-first"])
def test_copies_are_upgraded_one_by_one_without_a_rebuild(
    template: Path, releases: Releases, *, is_primary_first: bool
) -> None:
    with open_copies(template, prepare=releases.downgrade) as (first, second):
        second_id = second.follow(first).data_id
        first_id = first.reach(ReplicaState.PRIMARY).data_id
        first.synchronize(second)
        assert "standfast_agent" not in (first.config / "pg_hba.conf").read_text()
        pids = [copy.find_pid("checkpointer") for copy in (first, second)]

        releases.upgrade(first if is_primary_first else second)
        check_replication(first, second, second_id, 1)
        assert [copy.find_pid("checkpointer") for copy in (first, second)] == pids

        switch_over(first, second)
        check_replication(second, first, first_id, 2)

        releases.upgrade(second if is_primary_first else first)
        first.call("stop")
        first.call("start")
        check_replication(second, first, first_id, 3)
