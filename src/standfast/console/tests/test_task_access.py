"""What a viewer learns from the tasks and audit entries of other users."""

import asyncio
from pathlib import Path

import pytest
from msgspec import json

from standfast.console.accounts.account import Account
from standfast.console.pages.tests.example_clusters import ALL, NOW_MS
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.permissions import ROLES, Grants
from standfast.console.store.database import Database
from standfast.console.work.task import OutputChunk
from standfast.console.work.task_access import format_masked_command

SECRET = "c4n4ry"


def sign_in_as(client: Visitor, role: str) -> None:
    client.console.accounts.put(
        role, Account(name=role, grants=Grants(clusters={"votus": ROLES[role].rights}))
    )
    client.sign_in(role)


def list_readers(client: Visitor, task: str) -> set[str]:
    """Return the roles that get the output of a task. All of them must see the task itself."""
    readers = set()
    for role in ("viewer", "operator", "manager"):
        sign_in_as(client, role)
        paths = (f"/tasks/{task}", f"/api/tasks/{task}", f"/api/tasks/{task}/output")
        page, record, output = map(client.get, paths)
        assert (page[0], record[0], output[0]) == (200, 200, 200 if "the result" in page[1] else 403)
        readers |= {role} if "the result" in output[1] else set()
    return readers


@pytest.mark.parametrize(
    ("title", "readers"),
    [
        ("standfast status", {"viewer", "operator", "manager"}),
        ("standfast report --events --output web", {"operator", "manager"}),
        ("Stop and disable web", {"operator", "manager"}),
        ("standfast config show --show-secrets", {"manager"}),
        ("standfast config show --json --json …", {"manager"}),
        (f"standfast config set password={SECRET}", {"manager"}),
    ],
)
def test_task_of_an_earlier_release_opens_for_those_who_may_run_it(
    tmp_path: Path, title: str, readers: set[str]
) -> None:
    database = Database(tmp_path / "console.db")
    task = {
        "id": "t",
        "cluster": "votus",
        "title": title,
        "account": "jo",
        "host": "",
        "began_ms": 1,
        "state": "done",
    }
    database.execute("INSERT INTO records VALUES ('Task', 't', ?)", (json.encode(task),))
    database.execute(
        "INSERT INTO output VALUES ('t', 0, ?)", (json.encode(OutputChunk(place=0, text="the result")),)
    )
    database.execute(
        "INSERT INTO audit (at_ms, account, host, token, cluster, action, outcome) VALUES (1, 'jo', '', '', 'votus', ?, '')",
        (title,),
    )
    client = Visitor(tmp_path, ALL, NOW_MS)
    assert list_readers(client, "t") == readers
    shown = title.replace(SECRET, "****")
    assert [one["title"] for one in json.decode(client.get("/api/tasks")[1])] == [shown]
    assert [one["action"] for one in json.decode(client.get("/api/clusters/votus/audit")[1])] == [shown]


def test_secret_of_a_command_is_not_stored(tmp_path: Path) -> None:
    client = Visitor(tmp_path, ALL, NOW_MS)
    body = json.encode({"arguments": ["standfast", "fence", "device", "set", "pdu", f"passwd=a {SECRET}"]})
    assert asyncio.run(client.request("POST", "/api/clusters/votus/run", body))[0] == 403
    assert client.database.rows("SELECT action FROM audit") == [
        ("standfast fence device set pdu passwd=****",)
    ]


@pytest.mark.parametrize(
    "words",
    [
        [f"password=a b,{SECRET}"],
        [f"totem.key={SECRET}"],
        ["--password", f"a {SECRET}"],
        [f"--options=rw,password={SECRET}"],
        [f"command=mysql -p{SECRET}"],
        [f"passwd_script=echo {SECRET}"],
        ["--pair", f"vapp2={SECRET}"],
        [f"--pair=vapp2={SECRET}"],
    ],
)
def test_secret_in_a_command_line_is_masked(words: list[str]) -> None:
    shown = format_masked_command(["standfast", "config", "set", *words, "token=5000"])
    assert (SECRET in shown, "****" in shown, shown.endswith(" token=5000")) == (False, True, True)
