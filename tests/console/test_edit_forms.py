"""Every Edit form saves what the manual's examples create, and changes nothing but the password that is typed.

The examples run on a file, which the offline editor then opens. Nothing is started or contacted.
"""

import io
import json
import re
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlencode

import pytest
from lxml import html
from tests.console.browser import running_console
from tests.console.chromium import PROGRAM, Chromium, running_chromium
from tests.manual.pages import DOCS, get_page_name, read_example, read_page

from standfast.command_line.dispatch import dispatch_command
from standfast.conf.edit.element_paths import iter_descendants
from standfast.conf.example import EXAMPLE
from standfast.console.composer.constraint_list import list_constraints
from standfast.console.composer.settings import find_section
from standfast.console.config.drafts import parse_draft_text
from standfast.console.pages.tests.visitor import Visitor

pytestmark = pytest.mark.skipif(
    not shutil.which("fence_ipmilan", path="/usr/sbin"), reason="requires fence-agents"
)

OLD, NEW = "old-made-up-secret", "new-made-up-secret"
EDIT = re.compile(
    r"(?m)^ *(?:\$ )?(?:sudo )?standfast ((?:service (?:create|set|clone)|balancer create|config set|node set"
    r"|(?:resource|constraint|domain|fence device|node healthcheck) (?:add|set)).*)"
)
NODES = "".join(f'<clusternode name="127.0.0.{number}" nodeid="{number}"/>' for number in (1, 2, 3))
EMPTY = f'<cluster name="shop" config_version="1"><clusternodes>{NODES}</clusternodes><rm></rm></cluster>'
SERVICES = "".join(
    f'<service name="{name}"><systemd name="{name}" unit="{name}"/></service>'
    for name in ("db", "api", "mail", "reports", "worker", "postgresql-ip")
)
PREPARED = EMPTY.replace(
    "<rm>",
    f"""<rm>{SERVICES}<service name="web"><systemd name="nginx" unit="nginx"/>
    <process name="app" command="/bin/true"/></service>
    <failoverdomains><failoverdomain name="east"><failoverdomainnode name="127.0.0.1"/></failoverdomain></failoverdomains>
    <clone primaries="1" replication="degrade"><service name="postgresql">
    <postgresql-replica name="postgresql" directory="/srv/pg" password="{OLD}"/></service></clone>""",
)
"""Has what the pages assume to exist."""
STARTING_FILES = {
    "quorum": EMPTY.replace("<rm>", '<quorumd label="shop"/><rm>'),
    "security": PREPARED.replace(
        "<rm>",
        f'<fencedevices><fencedevice name="bmc" agent="fence_ipmilan" password="{OLD}"/></fencedevices><rm>',
    ),
    "drbd": EMPTY.replace('<clusternode name="127.0.0.3" nodeid="3"/>', "").replace(
        "<rm>",
        '<rm><service name="files-fs"><fs name="files-fs" device="/dev/drbd0" mountpoint="/srv/files"/></service>',
    ),
    "postgresql": PREPARED.replace(
        '<service name="postgresql">', '<service name="postgresql" requires="quorum">'
    ),
}


def list_commands(page: Path) -> list[list[str]]:
    """Return a page's editing commands, for a file and for nodes whose names need no lookup."""
    text = re.sub(r"\bvapp(\d)\b", r"127.0.0.\1", read_page(page).replace("\\\n", " "))
    text = re.sub(
        r"(?<=\w)@[-/]\S*", f"={OLD}", re.sub(r" --(wait|yes|rollback-on-failure|file \S+)", "", text)
    )
    text = text.replace("=PATH", "=/dev/mapper/fence").replace(
        "=UUID", "=0b9f2c1e-5a3d-4c7e-9f10-2a4b6c8d0e1f"
    )
    text = re.sub(r"\$[a-z]+", "/bin/true", text)  # a shell variable that holds a command
    return [shlex.split(line, comments=True) for line in EDIT.findall(text)]


def list_xml_examples(page: Path) -> list[str]:
    """Return a whole file for each of a page's XML examples that defines services or their constraints."""
    files = []
    for block in re.findall(r"(?ms)^```xml\n(<(?:rm|clone|service|colocate)\b.*?)^```", read_page(page)):
        text = re.sub(r"CHOOSE-[A-Z-]+", OLD, re.sub(r"</?rm>", "", block))
        if text.startswith("<colocate"):
            text = f'<service name="front">{text}</service>'
        if 'name="db"' not in text and 'service="db"' in text:
            text += f"""<clone primaries="1" replication="degrade"><service name="db">
            <postgresql-replica name="db" directory="/srv/pg" password="{OLD}"/></service></clone>"""
        files.append(EMPTY.replace("<rm>", f"<rm>{text}"))
    return files


PAGES = [
    page
    for part in ("start", "operate", "workloads")
    for page in sorted((DOCS / part).glob("*.md"))
    if list_commands(page) or list_xml_examples(page)
]
FILES = DOCS / "reference/cluster-conf.md"


def run_example(file: Path, words: list[str], current: str, previous: str) -> tuple[str, str]:
    """Return the file before and after a command. It continues the last example, replaces it, or starts afresh."""
    out = io.StringIO()
    options = ("--file", str(file), *(() if words[1] == "clone" else ("--force",)))
    without = re.sub(rf'(?s)<service name="{re.escape(words[2])}".*?</service>', "", current)
    for before in (current, without, previous, PREPARED, EMPTY):
        file.write_text(before)
        if dispatch_command("standfast", [*words, *options], out, out, stdin=io.StringIO()) == 0:
            return before, file.read_text()
    raise AssertionError(f"{shlex.join(words)}\n{out.getvalue()}")


def list_forms(text: str) -> set[tuple[str, str]]:
    """Return the URL of each Edit form of a file, together with what it shows."""
    document = parse_draft_text(text)
    rows = {row.key: row.text for row in list_constraints(document)}
    forms = {(f"new?{urlencode({'form': 'constraint', 'at': key})}", shown) for key, shown in rows.items()}
    for one in iter_descendants(document.root):
        kind, shown = one.element.name, str(one.element.attributes)
        if not one.element.attributes or one.place in rows:
            continue
        if not one.parent_path and find_section(document, kind):
            forms.add((f"part?kind={kind}&section=settings", shown))
        elif kind != "fencedevice":
            forms.add(
                (
                    f"part?{urlencode({'at': one.parent_path if kind == 'failoverdomainnode' else one.place})}",
                    shown,
                )
            )
        if kind in {"fencedevice", "device"}:
            forms.add((f"fence-setup?device={one.element.get('name')}", shown))
        if kind == "action":
            forms.add((f"part?{urlencode({'at': one.parent_path})}", shown))
    return forms


def iter_cases(page: Path, file: Path) -> Iterator[tuple[str, str]]:
    """Yield the file after each example, with each form that shows something new."""
    changes = [(EMPTY, EXAMPLE), (EMPTY, read_example("cluster-conf"))] if page == FILES else []
    before = current = STARTING_FILES.get(page.stem, PREPARED)
    for words in () if changes else list_commands(page):
        before, current = run_example(file, words, current, before)
        changes.append((before, current))
    changes += ((EMPTY, text) for text in list_xml_examples(page))
    for before, after in changes:
        for url in sorted({url for url, _ in list_forms(after) - list_forms(before)}):
            yield after, f"/offline/compose/{url}"


def check_saved_file(text: str, saved: str, passwords: int, url: str) -> None:
    assert saved.count(NEW) == passwords, url
    before, after = (re.sub(r'config_version="\d+"', "", one) for one in (text, saved.replace(NEW, OLD)))
    assert after == before, url


@pytest.fixture(scope="module")
def visitor(tmp_path_factory: pytest.TempPathFactory) -> Visitor:
    return Visitor(tmp_path_factory.mktemp("visitor"), (), 1)


@pytest.mark.parametrize(
    "page",
    [
        pytest.param(one, marks=[] if one.stem in ("first-cluster", "placement") else [pytest.mark.long])
        for one in (*PAGES, FILES)
    ],
    ids=get_page_name,
)
def test_forms_save_the_examples_without_scripts(visitor: Visitor, page: Path, tmp_path: Path) -> None:
    cases = list(iter_cases(page, tmp_path / "cluster.conf"))
    assert cases
    for text, url in cases:
        assert visitor.send("/offline/open", text=text, replace="yes")[0] == 303
        (form,) = html.fromstring(visitor.get(url)[1]).xpath("//form[@data-validate]")
        passwords = form.xpath(".//input[@placeholder='Unchanged']/@name") if OLD in text else []
        status, answer = visitor.send(form.action, **dict(form.form_values()) | dict.fromkeys(passwords, NEW))
        assert status == 303, (url, html.fromstring(answer).xpath("string(//*[@data-summary])"))
        check_saved_file(text, visitor.send("/offline/download")[1], len(passwords), url)


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Chromium]:
    with (
        running_console(tmp_path_factory.mktemp("console") / "data") as lines,
        running_chromium(tmp_path_factory.mktemp("chromium")) as opened,
    ):
        opened.sign_in(lines[0].strip())
        yield opened


def post(browser: Chromium, path: str, **fields: str) -> str:
    body = (
        f"new URLSearchParams({{...{json.dumps(fields)}, forgery_token: document.body.dataset.forgeryToken}})"
    )
    return browser.run(f"fetch('{path}', {{method: 'POST', body: {body}}}).then((answer) => answer.text())")


@pytest.mark.lab
@pytest.mark.long
@pytest.mark.skipif(not PROGRAM, reason="requires chromium")
@pytest.mark.parametrize("page", [*PAGES, FILES], ids=get_page_name)
def test_forms_save_the_examples_in_chromium(browser: Chromium, page: Path, tmp_path: Path) -> None:
    form = "document.querySelector('form[data-validate]')"
    for text, url in iter_cases(page, tmp_path / "cluster.conf"):
        post(browser, "/offline/open", text=text, replace="yes")
        browser.run(f"window.isLeft = true; location.assign({json.dumps(url)})")
        browser.until(f"!window.isLeft && {form}")
        names = f"[...{form}.querySelectorAll('[placeholder=Unchanged]')].map((one) => one.name)"
        passwords = browser.run(names) if OLD in text else []
        browser.type_in(dict.fromkeys(passwords, NEW))
        browser.press("Save")
        browser.until(f"!{form}")
        check_saved_file(text, post(browser, "/offline/download"), len(passwords), url)
    assert browser.complaints == []
