"""The text editor, the review, and concurrent changes to a draft."""

import asyncio
from pathlib import Path

import pytest
from lxml import html
from msgspec.structs import replace

from standfast.cluster.state import PROTOCOL_VERSION
from standfast.console.config.activations import Activation
from standfast.console.config.drafts import hash_text
from standfast.console.pages.tests.example_clusters import ALL, NOW_MS
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.work.task import TaskState
from standfast.console.work.tasks import RunningTask, TaskOutcome
from standfast.wire.management.ricci import Right

HERE = "/clusters/votus/configuration"
FORMS = "/clusters/votus/compose"


def test_changes_are_collected_planned_and_thrown_away(tmp_path: Path) -> None:
    visitor = Visitor(tmp_path, ALL, NOW_MS)
    visitor.send(f"{FORMS}/part", kind="service", **{"a:name": "shop", "a:domain": "first"})
    text = html.fromstring(visitor.get(f"{HERE}/text")[1]).findtext(".//textarea")
    assert '<service name="shop" domain="first"/>' in text
    assert visitor.send(f"{HERE}/text", text=text.replace('"shop"', '"store"')) == (303, f"{HERE}/plan")
    assert "<li>add service store" in visitor.get(f"{HERE}/plan")[1]
    assert visitor.send(f"{HERE}/discard") == (303, HERE)
    assert "store" not in visitor.get(f"{FORMS}/services")[1]


def test_text_that_cannot_be_read_stays_on_the_page(tmp_path: Path) -> None:
    visitor = Visitor(tmp_path, ALL, NOW_MS)
    status, page = visitor.send(f"{HERE}/text", text="<cluster><typed by='me'>")
    assert status == 200
    assert html.fromstring(page).findtext(".//textarea").strip() == "<cluster><typed by='me'>"
    assert "cluster.conf:1" in page


@pytest.fixture
def visitor(tmp_path: Path) -> Visitor:
    return Visitor(tmp_path, ALL, NOW_MS)


def read_form(visitor: Visitor, page: str, action: str) -> dict[str, str]:
    """Return the fields of a page's form, as a browser would submit them."""
    form = html.fromstring(visitor.get(page)[1]).find(f'.//form[@action="{action}"]')
    return {name: value.removeprefix("\n") for name, value in form.form_values()}


def open_editor(visitor: Visitor) -> dict[str, str]:
    return read_form(visitor, f"{HERE}/text", f"{HERE}/text")


def add_text(visitor: Visitor, form: dict[str, str], text: str) -> tuple[int, str]:
    return visitor.send(f"{HERE}/text", **{**form, "text": form["text"].replace("</rm>", f"{text}</rm>")})


@pytest.mark.parametrize("editor", ["text", "form"])
def test_edit_that_began_before_another_users_change_is_merged_with_it(visitor: Visitor, editor: str) -> None:
    text = open_editor(visitor)
    form = read_form(visitor, f"{FORMS}/part?at=rm:/service:web", f"{FORMS}/part")
    visitor.console.configurations.version = 3
    if editor == "text":
        add_text(visitor, text, '<service name="mine"/>')
    else:
        visitor.send(f"{FORMS}/part", **{**form, "a:name": "mine"})
    assert visitor.get(f"{HERE}/plan") == (303, f"{FORMS}/merge")
    visitor.send(f"{FORMS}/merge", version="3", way="together")
    merged = open_editor(visitor)
    assert merged["base"] == "3"
    assert 'name="mine"' in merged["text"]
    assert ("sleep 99988" in text["text"], "sleep 99988" in merged["text"]) == (False, True)


def test_overwriting_draft_gets_the_next_version(visitor: Visitor) -> None:
    add_text(visitor, open_editor(visitor), '<service name="mine"/>')
    visitor.console.configurations.version = 3
    visitor.send(f"{FORMS}/merge", version="3", way="mine")
    added = html.fromstring(visitor.get(f"{HERE}/plan")[1]).find_class("added")
    assert 'config_version="4"' in added[0].text_content()


def test_text_replaces_the_changes_of_another_tab_only_after_a_warning(visitor: Visitor) -> None:
    first, second = open_editor(visitor), open_editor(visitor)
    add_text(visitor, first, "<!-- first -->")
    status, page = add_text(visitor, second, "<!-- second -->")
    assert (status, "changed in another tab" in page) == (200, True)
    assert "first" in open_editor(visitor)["text"].rpartition("<!--")[2]
    visitor.send(f"{HERE}/text", **dict(html.fromstring(page).find_class("text-editor")[0].form_values()))
    assert "<!-- second -->" in open_editor(visitor)["text"]


def test_review_starts_with_the_warnings_and_shows_the_new_lines(visitor: Visitor) -> None:
    service = '<service name="loop" depend="service:loop"><ip address="10.1.4.77"/></service>'
    add_text(visitor, open_editor(visitor), service)
    page = html.fromstring(visitor.get(f"{HERE}/plan")[1])
    assert "depends on itself" in page.find_class("sheet")[0].text_content()
    assert service in page.find_class("added")[-1].text_content()
    assert "No service is interrupted" not in page.text_content()


def test_outdated_review_activates_nothing_and_keeps_draft_and_comment(visitor: Visitor) -> None:
    add_text(visitor, open_editor(visitor), '<service name="one"/>')
    review = read_form(visitor, f"{HERE}/plan", f"{HERE}/apply")
    add_text(visitor, open_editor(visitor), '<service name="two"/>')
    status, page = visitor.send(f"{HERE}/apply", **{**review, "plan": "earlier", "comment": "why"})
    assert (status, "Nothing was activated" in page, "add service two" in page) == (200, True, True)
    assert read_form(visitor, f"{HERE}/plan", f"{HERE}/apply")["comment"] == "why"
    assert visitor.console.tasks.all() == ()


def test_invalid_draft_links_its_error_and_cannot_be_activated(visitor: Visitor) -> None:
    add_text(visitor, open_editor(visitor), '<service name="web"/>')
    page = html.fromstring(visitor.send(f"{HERE}/apply")[1])
    assert "/text#line-" in page.find_class("review-errors")[0].find(".//a").get("href")
    assert not page.xpath("//button[.='Activate']")


def test_pending_draft_is_shown_on_other_pages_and_blocks_a_rollback(visitor: Visitor) -> None:
    assert "pending-draft" not in visitor.get("/users")[1]
    add_text(visitor, open_editor(visitor), '<service name="one"/>')
    for path in ("/users", "/clusters/votus", "/no-such-page"):
        assert "has 1 change that is not active" in visitor.get(path)[1]
    assert visitor.send(f"{HERE}/3/rollback")[0] == 409
    visitor.send(f"{FORMS}/undo")
    assert "pending-draft" not in visitor.get("/users")[1]


def test_version_list_names_the_authors_from_the_event_log(visitor: Visitor) -> None:
    assert html.fromstring(visitor.get(HERE)[1]).find_class("author")[0].text == "root"


@pytest.mark.parametrize("protocol", [PROTOCOL_VERSION - 1, PROTOCOL_VERSION])
def test_review_refuses_what_an_earlier_release_would_ignore(tmp_path: Path, protocol: int) -> None:
    text = '<service name="c"><ip address="10.0.0.99"/><endpoint name="e" tcp=":80"/></service>'
    clusters = tuple(
        replace(one, status=one.status and replace(one.status, protocol=protocol)) for one in ALL
    )
    visitor = Visitor(tmp_path, clusters, NOW_MS)
    add_text(visitor, open_editor(visitor), text)
    page = visitor.get(f"{HERE}/plan")[1]
    assert ("upgrade all nodes first" in page, ">Activate<" in page) == (
        protocol < PROTOCOL_VERSION,
        protocol == PROTOCOL_VERSION,
    )


def set_active_version(visitor: Visitor, version: int) -> None:
    visitor.console.configurations.version = version
    visitor.console.clusters.shown = tuple(replace(one, config_version=version) for one in ALL)


def test_editor_says_that_a_draft_is_outdated(visitor: Visitor) -> None:
    add_text(visitor, open_editor(visitor), '<service name="one"/>')
    for version in (2, 3):
        set_active_version(visitor, version)
        assert ("was activated after" in visitor.get(f"{FORMS}/settings")[1]) == (version == 3)


@pytest.mark.parametrize("is_own_file", [True, False])
def test_interrupted_activation_is_confirmed_only_by_its_own_file(
    visitor: Visitor, is_own_file: bool
) -> None:
    async def interrupt(_: RunningTask) -> TaskOutcome:
        return TaskOutcome(TaskState.LOST)

    async def run_task() -> str:
        async with asyncio.TaskGroup() as group:
            visitor.console.tasks.set_task_group(group)
            return visitor.console.tasks.start(
                interrupt, cluster="votus", title="t", account="jo", host="", permissions=[Right.CONFIG]
            ).id

    add_text(visitor, open_editor(visitor), '<service name="one"/>')
    task, active = asyncio.run(run_task()), Path(__file__).with_name("recorded") / "config-show-3.txt"
    activation = Activation(
        task=task, cluster="votus", old=2, version=3, account="jo", comment="", at_ms=NOW_MS,
        text_hash=hash_text(active.read_text() if is_own_file else "another"),
        draft_hash=hash_text(visitor.console.drafts.get("votus", "jo").text),
    )  # fmt: skip
    visitor.console.activations._records.put(task, activation)
    set_active_version(visitor, 3)
    assert visitor.get(f"{HERE}/plan") == (303, f"{HERE}/result/{task}" if is_own_file else f"{FORMS}/merge")
    assert (visitor.console.drafts.get("votus", "jo") is None) == is_own_file
