"""The audit log page: one row for each action, the search, and what each user may see."""

import asyncio
from pathlib import Path

import pytest
from lxml import html
from msgspec import json
from starlette.responses import Response

from standfast.console.accounts.account import Account
from standfast.console.pages.tests.example_clusters import ALL, NOW_MS
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.permissions import ROLES, AccessRequirement, Grants
from standfast.console.serving import ROUTES
from standfast.console.store.audit import PAGE, AuditLine
from standfast.console.web.endpoint import Endpoint
from standfast.console.web.request_context import RequestContext
from standfast.console.work.task import TaskState
from standfast.console.work.tasks import RunningTask, TaskOutcome


@pytest.fixture
def visitor(tmp_path: Path) -> Visitor:
    return Visitor(tmp_path, ALL, NOW_MS)


def list_rows(visitor: Visitor, query: str = "") -> list[tuple[str, str, bool]]:
    """Return the action and the result of each row, and whether it links to a task."""
    status, text = visitor.get(f"/audit{query}")
    assert status == 200, text
    rows = html.fromstring(text).xpath("//tbody/tr")
    return [(row[0][0].text_content(), row[1].text_content(), row[0][0].tag == "a") for row in rows]


def note(visitor: Visitor, action: str, *, task: str = "", **fields: str) -> None:
    line = AuditLine(**{"at_ms": NOW_MS, "account": "kim", "host": "10.1.4.7", "action": action, **fields})
    visitor.console.audit.note(line, task)


async def start_failing_task(visit: RequestContext) -> Response:
    """Check the devices."""

    async def work(_: RunningTask) -> TaskOutcome:
        return TaskOutcome(TaskState.FAILED, "no answer")

    visit.console.tasks.start(work, cluster="", title="Check", account="jo", host="", permissions=())
    return Response()


def test_request_and_its_task_are_one_row(tmp_path: Path) -> None:
    start = Endpoint("POST", "/start", AccessRequirement.ACCOUNT, start_failing_task)
    visitor = Visitor(tmp_path, ALL, NOW_MS, routes=(*ROUTES, start))

    async def send_requests() -> None:
        async with asyncio.TaskGroup() as tasks:
            visitor.console.tasks.set_task_group(tasks)
            await visitor.request("POST", "/start")
            await visitor.request("POST", "/clusters/votus/compose/undo")

    asyncio.run(send_requests())
    assert list_rows(visitor) == [
        ("draft of cluster.conf: last change undone", "Accepted", False),
        ("check the devices", "Failed", True),
    ]
    assert len(json.decode(visitor.get("/api/audit")[1])) == 3
    assert visitor.get("/tasks") == (303, "/audit")


def test_result_outlives_its_task_and_is_searched(visitor: Visitor) -> None:
    note(visitor, "standfast service move web", task="gone")
    note(visitor, "task ended: Move web", task="gone", outcome="task-failed")
    note(visitor, "add a user (100%)", outcome="forbidden")
    assert list_rows(visitor, "?q=KIM+failed") == [("standfast service move web", "Failed", False)]
    assert list_rows(visitor, "?q=%25") == [("add a user (100%)", "Refused", False)]
    assert list_rows(visitor, "?q=web+user") == []


def test_search_continues_on_older_pages(visitor: Visitor) -> None:
    for number in range(PAGE + 1):
        note(visitor, f"move web{number}")
        note(visitor, "sign in")
    (older,) = html.fromstring(visitor.get("/audit?q=move")[1]).xpath("//a[.='Older entries']/@href")
    assert list_rows(visitor, older) == [("move web0", "Accepted", False)]


def test_search_does_not_reveal_a_password_of_an_earlier_release(visitor: Visitor) -> None:
    visitor.database.execute(
        "INSERT INTO audit (at_ms, account, host, token, cluster, action, outcome) "
        "VALUES (1, 'kim', '', '', 'votus', 'set password=c4n4ry', '')"
    )
    assert list_rows(visitor, "?q=password") == [("set password=****", "Accepted", False)]
    assert list_rows(visitor, "?q=password=c4") == []


def test_task_of_an_earlier_release_keeps_its_link(visitor: Visitor) -> None:
    task = {"id": "t", "cluster": "votus", "title": "Move web", "account": "kim", "host": "", "state": "done"}
    record = json.encode(task | {"began_ms": 1, "ended_ms": NOW_MS})
    visitor.database.execute("INSERT INTO records VALUES ('Task', 't', ?)", (record,))
    note(visitor, "task ended: Move web")
    assert list_rows(visitor) == [("Move web", "Done", True)]


def test_viewer_sees_only_visible_clusters_and_own_tasks(visitor: Visitor) -> None:
    grants = Grants(clusters={"votus": ROLES["viewer"].rights})
    visitor.console.accounts.put("eva", Account(name="eva", grants=grants))
    visitor.sign_in("eva")
    note(visitor, "visible", cluster="votus")
    note(visitor, "other cluster", cluster="billing", task="a")
    note(visitor, "add a user")
    note(visitor, "own task", account="eva", task="b")
    assert [row[0] for row in list_rows(visitor)] == ["own task", "visible"]
