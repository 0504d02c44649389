"""A lab comes with a console that knows its nodes, stops and starts them, and sees at once when one loses its power."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest
from tests.console.browser import Browser, signed_in
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.long]

LAB = (sys.executable, "-m", "standfast.lab", "--dir")


def await_daemons(admin: Browser, state: str) -> None:
    """Wait until the daemon of every node is like this."""
    eventually(
        lambda: {node["daemon"] for node in admin.get("/api/clusters/vmcluster").json["nodes"]} == {state}
    )


def await_task(admin: Browser, key: str) -> dict[str, object]:
    """Return a task once it has ended."""
    with admin.events(f"/api/tasks/{key}/events") as events:
        *_, (_, last) = events
    return dict(json.loads(last))


def test_console_sees_stops_and_starts_the_nodes_of_its_lab(folder: Path) -> None:
    def lab(*words: str) -> str:
        return subprocess.run([*LAB, str(folder), *words], capture_output=True, text=True, check=True).stdout

    try:
        login = re.search(r"https://\S+", lab("up", "--console"))
        assert login is not None
        admin = signed_in(folder / "console", [login[0]])
        await_daemons(admin, "running")
        for page, after in (("stop-all", "down"), ("start-all", "running")):
            assert admin.get(f"/clusters/vmcluster/{page}").status == 200
            sent = admin.send(f"/clusters/vmcluster/{page}", oath="yes")
            assert sent.status == 303
            task = await_task(admin, sent.headers["location"].rpartition("/")[2])
            assert task["state"] == "done", task
            await_daemons(admin, after)
        seen = []
        with admin.events("/api/events") as events:
            for _ in events:
                (cluster,) = admin.get("/api/clusters").json
                seen.append(cluster["members"])
                if seen[-1] == 2:
                    lab("kill", "vapp1")
                if 2 in seen and seen[-1] == 1:
                    break
        assert admin.get("/api/clusters/vmcluster").json["spokesman"] == "vapp2"
    finally:
        lab("down")
