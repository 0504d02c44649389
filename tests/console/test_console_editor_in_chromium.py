"""The editor's scripts in Chromium, with real mouse and key events: nothing that the user types is lost."""

import json
from collections.abc import Iterator

import pytest
from tests.console.browser import running_console
from tests.console.chromium import PROGRAM, Chromium, running_chromium

from standfast.conf.example import EXAMPLE

pytestmark = [
    pytest.mark.lab,
    pytest.mark.skipif(not PROGRAM, reason="there is no chromium: apt-get install chromium"),
    pytest.mark.long,
]

TEXT = "document.querySelector('#text')"
DIALOG = "[document.querySelector('dialog').open, Boolean(document.querySelector('.discard-question'))]"


@pytest.fixture(scope="module")
def page(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Chromium]:
    """A browser in which the example is open in the offline editor."""
    with (
        running_console(tmp_path_factory.mktemp("console") / "data") as lines,
        running_chromium(tmp_path_factory.mktemp("chromium")) as browser,
    ):
        browser.show(1280, 900)
        browser.sign_in(lines[0].strip())
        browser.press("Offline editor")
        browser.until("document.querySelector('.upload')?.hidden === false")
        browser.run(f"""{{
          const chooser = document.querySelector("input[type=file]"), transfer = new DataTransfer();
          transfer.items.add(new File([{json.dumps(EXAMPLE)}], "cluster.conf"));
          chooser.files = transfer.files;
          chooser.dispatchEvent(new Event("change"));
        }}""")
        browser.press("Open", "#open-file")
        browser.until("document.querySelector('.composer')")
        yield browser


def test_text_survives_an_error_and_a_change_of_tab(page: Chromium) -> None:
    page.press("Text", ".composer nav")
    page.until("document.querySelector('.find')?.hidden === false")
    assert page.run("document.querySelector('.gutter').textContent").split()[-1] == str(
        EXAMPLE.count("\n") + 1
    )
    page.insert_text(".find input", "</RM>")
    line = EXAMPLE[: EXAMPLE.index("</rm>")].count("\n") + 1
    assert page.run("document.querySelector('.find output').textContent") == f"1 of 1, line {line}"

    page.insert_text("#text", '<service name="typed"')  # at the match
    page.press("Services", ".composer nav")
    page.until("document.querySelector('.text-editor .wrong')?.innerText.includes('not well-formed')")
    assert page.run("!dispatchEvent(new Event('beforeunload', { cancelable: true }))"), "leaving asks"
    page.run(f"{TEXT}.selectionEnd = {TEXT}.selectionStart = {TEXT}.value.indexOf('</rm>')")
    page.insert_text("#text", "/>")
    page.press("Services", ".composer nav")
    page.until(f"!{TEXT} && document.querySelector('.composer').innerText.includes('typed')")


def test_dialog_with_input_closes_only_after_a_question(page: Chromium) -> None:
    page.run("location.assign(new URL('/offline/compose/service?at=rm:/service:web', location))")
    page.press("Edit service settings")
    field = "dialog[open] [name='a:name']"
    page.insert_text(field, "x")
    inside = page.run(
        f"(box => [box.x + 5, box.y + 5])(document.querySelector({json.dumps(field)}).getBoundingClientRect())"
    )
    page.drag(inside, (5, 5))
    assert page.run(DIALOG) == [True, False]
    page.drag((5, 5), (5, 5))
    assert page.run(DIALOG) == [True, True]
    page.press("Keep editing")
    assert "x" in page.run(f"document.querySelector({json.dumps(field)}).value")
    for _ in range(3):
        page.press_escape()
    assert page.run(DIALOG) == [True, True]
    page.press("Discard")
    assert not page.run("document.querySelector('dialog').open")
