"""Reviewing and activating a draft on nodes that the test plays, and the result page."""

import asyncio
from pathlib import Path
from urllib.parse import urlencode

import pytest
from lxml import html
from msgspec import json
from msgspec.structs import replace

from standfast.cli.services import wait
from standfast.console.config import activations
from standfast.console.config.configurations import ConfigurationManager
from standfast.console.http_errors import NodeError
from standfast.console.pages.tests.example_clusters import NOW_MS, cluster, node, service
from standfast.console.pages.tests.test_editing import FORMS, HERE, open_editor, read_form
from standfast.console.pages.tests.visitor import RecordedCommands, RecordedConfigurations, Visitor
from standfast.console.work.task import TaskState
from standfast.console.work.tasks import TaskOutcome
from standfast.wire.control.config_plan import Plan, ServicePlan
from standfast.wire.control.protocol import ServiceOperationResult
from standfast.wire.operations import Code
from standfast.wire.storage import NodeStorage, StorageItem

RECORDED_PLAN = json.decode((Path(__file__).parent / "recorded/rollback.json").read_bytes(), type=Plan)
NODES = tuple(node(f"vapp{number}", number) for number in (1, 2, 3))
DB = service("service:db", "started", "vapp2")
FAILING_WEB = service("service:web", "stopped", None, "its start failed", fail_count=3, waits_for="retry")
EDIT_DB = ("sleep 99998", "sleep 12345")
NO_DAEMON = ("", "the daemon is not running; start this node with: standfast node start\n", 1)


class Nodes(RecordedCommands):
    """Nodes that return `plan` and accept it. `failures` has a node's answer or error instead of the plan."""

    def __init__(self, visitor):
        super().__init__(visitor.console.clusters, visitor.console.tasks)
        self.plan, self.failures, self.asked = RECORDED_PLAN, {}, []
        self.moves, self.move_result = [], ServiceOperationResult(code=Code.SUCCESS, owner="vapp3")
        self.later_plans = iter(())  # each takes effect just before an attempt to activate
        self.after_refusal = lambda: None

    async def run(self, cluster, arguments, asker, *, node="", **options):
        if arguments[2] == "move" and "-n" not in arguments:
            self.moves.append(arguments[3:5])
            return json.encode(self.move_result).decode(), "", 0
        if arguments[2] != "plan":
            return await super().run(cluster, arguments, asker, node=node, **options)
        self.asked.append(node or "vapp1")
        answer = self.failures.get(self.asked[-1], (json.encode(self.plan).decode(), "", 0))
        if isinstance(answer, NodeError):
            raise answer
        return answer

    async def run_streaming(self, cluster, call, progress):
        self.plan = next(self.later_plans, self.plan)
        if call.arguments[:5] != ("standfast", "config", "apply", "--plan", self.plan.id):
            self.after_refusal()
            return TaskOutcome(TaskState.FAILED, "", 1)
        return TaskOutcome(TaskState.DONE, "", 0)


class PlannedConfigurations(RecordedConfigurations):
    """The recorded file, with the console's own way of requesting a plan."""

    _run_plan_command = ConfigurationManager._run_plan_command


@pytest.fixture
def visitor(tmp_path, monkeypatch):
    monkeypatch.setattr(wait, "QUIET_S", 0)
    monkeypatch.setattr(activations, "DEFAULT_TIMEOUT_S", 0)
    visitor = Visitor(tmp_path, (), NOW_MS)
    console = visitor.console
    visitor.commands = console.commands = nodes = Nodes(visitor)
    console.configurations = PlannedConfigurations(console.clusters, nodes)
    console.activations = activations.ActivationRunner(
        visitor.database,
        clusters=console.clusters,
        commands=nodes,
        tasks=console.tasks,
        changes=console.changes,
        drafts=console.drafts,
    )
    report(visitor, DB)
    return visitor


def report(visitor, *services, version=3, **more):
    """Set the cluster's status. The draft becomes version 3."""
    picture = cluster("votus", NODES, services, config_version=version)
    status = replace(picture.status, config_version=version, **more)
    visitor.console.clusters.shown = (replace(picture, status=status),)


def edit(visitor, old, new):
    form = open_editor(visitor)
    assert old in form["text"]
    visitor.send(f"{HERE}/text", **{**form, "text": form["text"].replace(old, new, 1)})


def activate(visitor, later_plan=None):
    """Activate the draft, wait for the task to end, and return the URL of the result, or None if it was refused."""
    form = read_form(visitor, f"{HERE}/plan", f"{HERE}/apply")
    visitor.commands.plan = later_plan or visitor.commands.plan

    async def submit():
        async with asyncio.TaskGroup() as group:
            visitor.console.tasks.set_task_group(group)
            return await visitor.request("POST", f"{HERE}/apply", urlencode(form).encode())

    status, url = asyncio.run(submit())
    return url if status == 303 else None


def read_result(visitor, url):
    """Return the text of the result, with single spaces."""
    return " ".join(
        " ".join(html.fromstring(visitor.get(url)[1]).find_class("activation")[0].itertext()).split()
    )


@pytest.mark.parametrize("earlier_failures", [0, 2])
def test_result_reports_a_service_that_fails_after_the_activation(visitor, earlier_failures):
    report(visitor, replace(DB, fail_count=earlier_failures))
    edit(visitor, *EDIT_DB)
    url = activate(visitor)
    assert "Version 3 is active Current state" in read_result(visitor, url)

    report(visitor, replace(DB, fail_count=4))
    result = read_result(visitor, url)
    for text in ("but 1 service has failed since", "on vapp2 4 failures", "Roll back to version 2"):
        assert text in result

    report(visitor, replace(DB, fail_count=4), version=4)
    assert "failed since" not in read_result(visitor, url)


@pytest.mark.parametrize("is_edited", [False, True])
def test_failing_service_fails_the_activation_only_if_it_is_edited(visitor, is_edited):
    retry = replace(RECORDED_PLAN.services[0], service="service:web", what="start", before="", stops=())
    visitor.commands.plan = replace(RECORDED_PLAN, services=(*RECORDED_PLAN.services, retry))
    report(visitor, DB, FAILING_WEB)
    edit(visitor, *EDIT_DB)
    if is_edited:
        edit(visitor, '<service name="web"', '<service name="web" priority="7"')
    assert ("is retried" in visitor.get(f"{HERE}/plan")[1]) != is_edited
    assert ("not all services started" in read_result(visitor, activate(visitor))) == is_edited
    assert visitor.console.tasks.all()[0].state is (TaskState.FAILED if is_edited else TaskState.DONE)


@pytest.mark.parametrize("changes_storage", [False, True])
def test_result_shows_the_storage_only_after_a_change_to_it(visitor, changes_storage):
    mounted = StorageItem(kind="gfs2", name="/srv/data", condition="ok")
    failed = replace(mounted, condition="failed", detail="no free journal", remedy="add one")
    items = {"vapp1": mounted, "vapp2": mounted, "vapp3": failed}
    report(visitor, DB, storage=tuple(NodeStorage(node=name, items=(one,)) for name, one in items.items()))
    edit(visitor, *(("</cluster>", '<dlm protocol="tcp"/></cluster>') if changes_storage else EDIT_DB))
    result = read_result(visitor, activate(visitor))
    for text in ("GFS2 file system /srv/data", "on vapp1, vapp2", "on vapp3 no free journal; add one"):
        assert (text in result) == changes_storage


@pytest.mark.parametrize(
    ("failures", "asked", "shown"),
    [
        ({"vapp1": NO_DAEMON}, 2, ">Activate<"),
        ({"vapp1": NO_DAEMON, "vapp2": NodeError("timed out", code="node-silent")}, 3, ">Activate<"),
        ({one.name: NO_DAEMON for one in NODES}, 3, "vapp3: the daemon is not running"),
        ({"vapp1": ("", "any other text\n", 1)}, 2, ">Activate<"),
    ],
    ids=["one daemon down", "second node silent", "all daemons down", "other error"],
)
def test_review_asks_another_node_if_one_returns_no_plan(visitor, failures, asked, shown):
    edit(visitor, *EDIT_DB)
    visitor.commands.failures = failures
    assert shown in visitor.get(f"{HERE}/plan")[1]
    assert visitor.commands.asked == [one.name for one in NODES[:asked]]


def build_plan(**actions):
    steps = tuple(
        ServicePlan(service=f"service:{name}", what=what, before="vapp2", after="vapp2")
        for name, what in actions.items()
    )
    return replace(RECORDED_PLAN, id="-".join(("plan", *actions.values())), services=steps)


@pytest.mark.parametrize("is_during_activation", [False, True])
@pytest.mark.parametrize(
    ("failures", "reviewed", "later", "is_active"),
    [
        (0, {"db": "restart"}, {"db": "start"}, True),
        (0, {"db": "start"}, {"db": "restart"}, False),
        (0, {"db": "restart"}, {"db": "stop"}, False),
        (2, {}, {"db": "change"}, True),
        (2, {"db": "start", "web": "start"}, {"db": "restart", "web": "restart"}, True),
        (2, {"db": "start"}, {"db": "restart", "web": "restart"}, False),
    ],
)
def test_later_plan_is_accepted_unless_it_interrupts_more(
    visitor, *, failures, reviewed, later, is_active, is_during_activation
):
    report(visitor, replace(DB, fail_count=failures))
    edit(visitor, *EDIT_DB)
    visitor.commands.plan, visitor.commands.later_plans = build_plan(**reviewed), iter([build_plan(**later)])
    activate(visitor, None if is_during_activation else build_plan(**later))
    assert any(one.is_active for one in visitor.console.activations.list_activations("votus")) == is_active


@pytest.mark.parametrize("has_restarted", [True, False])
def test_same_plan_is_tried_again_only_after_a_restart(visitor, has_restarted):
    def restore_plan():
        visitor.commands.plan = RECORDED_PLAN
        report(visitor, replace(DB, transition_s=DB.transition_s + has_restarted))

    edit(visitor, *EDIT_DB)
    visitor.commands.later_plans, visitor.commands.after_refusal = iter([build_plan()]), restore_plan
    activate(visitor)
    assert visitor.console.activations.list_activations("votus")[0].is_active == has_restarted


def test_activation_gives_up_if_every_plan_is_outdated(visitor):
    edit(visitor, *EDIT_DB)
    visitor.commands.later_plans = (replace(RECORDED_PLAN, id=str(number)) for number in range(100))
    assert "The activation failed. Your draft has been kept." in read_result(visitor, activate(visitor))


def prefer(visitor, name):
    """Let db prefer a node. The recorded forecast of every move takes it to vapp3."""
    visitor.commands.plan = build_plan()
    fields = {"a:service": "db", "a:rule": "prefer", "a:node": name}
    assert visitor.send(f"{FORMS}/new", form="constraint", **fields)[0] == 303


@pytest.mark.parametrize(
    ("name", "moves"),
    [("vapp3", [("service:db", "vapp3")]), ("vapp2", []), ("vapp1", [])],
    ids=["better node", "own node", "node that it cannot reach"],
)
def test_new_preference_moves_the_service_as_reviewed(visitor, name, moves):
    prefer(visitor, name)
    assert ("No service is interrupted" in visitor.get(f"{HERE}/plan")[1]) == (not moves)
    assert visitor.commands.moves == []
    assert "Version 3 is active Current state" in read_result(visitor, activate(visitor))
    assert visitor.commands.moves == moves


def test_failed_move_keeps_the_preference_and_warns(visitor):
    prefer(visitor, "vapp3")
    visitor.commands.move_result = ServiceOperationResult(code=Code.RELOCATE_FAILED, text="no disk")
    assert "did not move to vapp3: no disk" in read_result(visitor, activate(visitor))
    assert visitor.console.tasks.all()[0].state is TaskState.DONE


def test_neither_an_undone_preference_nor_edited_text_moves_a_service(visitor):
    prefer(visitor, "vapp3")
    text = open_editor(visitor)["text"]
    visitor.send(f"{FORMS}/undo")
    visitor.send(f"{HERE}/text", **{**open_editor(visitor), "text": text})
    assert "Version 3 is active" in read_result(visitor, activate(visitor))
    assert visitor.commands.moves == []


def test_move_that_the_review_did_not_show_is_not_made(visitor):
    report(visitor, replace(DB, owner="vapp3"))
    prefer(visitor, "vapp3")
    form = read_form(visitor, f"{HERE}/plan", f"{HERE}/apply")
    report(visitor, DB)
    assert "Nothing was activated" in visitor.send(f"{HERE}/apply", **form)[1]
