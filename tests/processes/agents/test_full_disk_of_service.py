"""A database whose own disk is full, so that it ends: nobody moves it about, and it is back when there is room."""

import json
import os
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from tests.processes.agents.applications import DATA, SERVERS, set_up
from tests.processes.agents.disks import disk
from tests.processes.agents.shared_disk_pair import FIRST, SECOND, Shelter, shelter
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.lab,
    pytest.mark.timeout(300),
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount"),
    pytest.mark.long,
]

POSTGRES = SERVERS["postgres"]
POINT = f"{DATA}/postgres"
FILL = (
    f"room=$(df --output=avail -B 1M {POINT} | tail -n 1)",
    f"fallocate -l $((room - 4))M {POINT}/filler",
)
WRITE_MORE = (
    "psql -qU postgres -c 'SELECT pg_switch_wal()' -c \"INSERT INTO t VALUES ('more')\" >/dev/null 2>&1"
)
ASK_FOR_MORE = f"while {WRITE_MORE}; do :; done"  # until the files that it keeps for its log are used up
WAITS = "postgres-8:db is waiting for disk space: fs:data:"


def service(folder: Path, stack: ExitStack) -> str:
    """A database on a file system of its own."""
    device = stack.enter_context(disk(folder, "postgres", POSTGRES.kind))
    set_up(device, folder / "new", POSTGRES)
    return (
        f'<service name="db" domain="first" recovery="relocate">'
        f'<fs name="data" device="{device}" mountpoint="{POINT}" fstype="{POSTGRES.kind}">'
        f'<action name="status" interval="10s"/></fs>{POSTGRES.element}</service>\n'
    )


def waits(made: Shelter, on: str) -> bool:
    """Whether the database waits on this node, and everybody is told."""
    said = made.shell(on, "standfast status")
    return made.states(on) == {"service:db": ("started", on)} and WAITS in said and "[P]" in said


def outages(made: Shelter, on: str) -> list[dict[str, object]]:
    found: list[dict[str, object]] = json.loads(made.shell(on, "standfast report --json"))["outages"]
    return found


def test_database_that_died_of_its_full_disk_waits_there_for_room(made: Shelter) -> None:
    made.shell(FIRST, *FILL, ASK_FOR_MORE)
    eventually(lambda: waits(made, FIRST), within_s=60)
    assert made.shell(FIRST, "pgrep -x postgres || true") == ""
    for option in ("-Z", "-U"):
        made.shell(FIRST, f"clusvcadm {option} db")
        eventually(lambda: WAITS in made.shell(SECOND, "standfast status"), what=f"the reason after {option}")
    made.shell(FIRST, f"rm {POINT}/filler")
    eventually(lambda: "[P]" not in made.shell(SECOND, "clustat"), within_s=60)
    assert made.shell(FIRST, POSTGRES.read).splitlines()[0] == "row"


def test_database_that_cannot_start_for_want_of_room_waits_beside_its_disk(made: Shelter) -> None:
    made.shell(FIRST, *FILL, ASK_FOR_MORE)
    eventually(lambda: waits(made, FIRST), within_s=60)
    made.lab.kill(FIRST)
    eventually(lambda: waits(made, SECOND), within_s=100)
    assert made.lab.node(SECOND).run(["clusvcadm", "-c", "db"], timeout_s=60).returncode != 0
    made.shell(SECOND, f"rm {POINT}/filler", "clusvcadm -c db")
    assert "[P]" not in made.shell(SECOND, "clustat")
    assert made.shell(SECOND, POSTGRES.read).splitlines()[0] == "row"
    eventually(lambda: all(one["until_ms"] for one in outages(made, SECOND)), within_s=30)


@pytest.fixture(name="made", scope="module")
def _made() -> Iterator[Shelter]:
    with shelter(service) as made:
        made.shell(FIRST, POSTGRES.write)
        yield made
