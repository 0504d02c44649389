"""The pages of the manual follow its rules, the reference is current, and what names a page finds it."""

import ast
import re
import subprocess
import sys
from pathlib import Path

import pytest
from tests.manual.generated import GENERATED_PAGES, regenerate_page
from tests.manual.lab_examples import Step, find_unmatched_line, read_steps
from tests.manual.messages import trees
from tests.manual.pages import DOCS, ROOT, get_page_name, list_examples, list_pages, read_example, read_page
from tests.manual.rules import (
    RULES,
    find_broken_links,
    find_copied_levels,
    find_invalid_commands,
    find_misplaced_words,
)

from standfast.conf.load import load
from standfast.resources.builtin import BUILTIN_AGENTS

GUIDE = DOCS / "operate/services.md"
PAGE_MENTION = re.compile(r'(?:\bdocs|share/doc/standfast)/([\w/-]+\.md)`?(?:[,:] "([^"\n]+)")?')


@pytest.mark.parametrize("page", list_pages(), ids=get_page_name)
def test_page_follows_the_rules(page):
    assert [violation for rule in RULES for violation in rule(page, read_page(page))] == []


@pytest.mark.parametrize("page", GENERATED_PAGES, ids=get_page_name)
def test_generated_text_is_current(page):
    is_current = regenerate_page(page) == read_page(page)
    assert is_current, "run: ./run docs --generate"


def list_source_files():
    for directory in ("src", "systemd", "packages", "monitoring", "ansible", "bench", "docs"):
        for path in (ROOT / directory).rglob("*"):
            if path.is_file() and path.suffix not in (".pyc", ".png") and "tests" not in path.parts:
                yield path


def test_pages_and_headings_that_the_source_and_the_console_name_exist():
    named = {
        mention: path.name
        for path in list_source_files()
        for mention in PAGE_MENTION.findall(path.read_text(errors="replace"))
    }
    missing = {
        (page, heading): source
        for (page, heading), source in named.items()
        if not (DOCS / page).is_file()
        or not re.search(rf"(?m)^#+ {re.escape(heading)}", read_page(DOCS / page))
    }
    assert len(named) > 20
    # /etc/default/standfast stays as released, since a change makes dpkg interrupt upgrades. It names a man page too.
    assert missing == {("running.md", ""): "default"}


def test_messages_name_only_installed_pages():
    nodes = [node for tree in trees("docs/dev/") for node in ast.walk(tree)]
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    texts = [str(node.value) for node in nodes if isinstance(node, ast.Constant) and node not in docstrings]
    named = set(re.findall(r"docs/dev/\S+", " ".join(texts)))
    assert named <= {"docs/dev/simulation.md"}  # the simulator is not installed either


def test_index_links_to_every_installed_page():
    index = read_page(DOCS / "index.md")
    pages = [page.relative_to(DOCS) for page in DOCS.glob("*/*.md") if page.parent.name != "dev"]
    assert [page for page in pages if f"({page})" not in index] == []


def test_every_example_that_a_test_reads_is_marked_once():
    sources = "".join(path.read_text() for path in (ROOT / "tests").rglob("*.py"))
    names = [name for name, _ in list_examples()]
    assert len(names) == len(set(names))
    assert set(re.findall(r'read_example\("([\w-]+)"\)', sources)) - set(names) == set()


def test_example_file_has_no_findings():
    loaded = load("page", read_example("cluster-conf").encode())
    assert (loaded.lines, loaded.cluster is not None) == ((), True)


def test_platforms_page_rates_every_builtin_agent():
    table = read_page(DOCS / "reference/platforms.md").partition("\n## Resource agents\n")[2]
    assert [kind for kind in BUILTIN_AGENTS if f"`{kind}`" not in table] == ["service"]


def test_site_builds_with_every_page_in_its_search_index(tmp_path: Path):
    subprocess.run([sys.executable, "-m", "mkdocs", "build", "-q", "-d", tmp_path], cwd=ROOT, check=True)
    index = (tmp_path / "search/search_index.json").read_text()
    pages = [page.relative_to(DOCS).with_suffix(".html") for page in list_pages()[1:]]
    assert [page for page in pages if f'"{page}"' not in index] == []


@pytest.mark.parametrize(
    ("rule", "text", "violation"),
    [
        (find_invalid_commands, "Run `standfast service mvoe web`.", '"mvoe"'),
        (find_invalid_commands, "Run `standfast status --jsno`.", "--jsno"),
        (find_invalid_commands, "Run `standfast drain NODE`.", 'unexpected argument "drain"'),
        (
            find_invalid_commands,
            "```bash\ntrue | sudo standfast move web\n```",
            '"standfast service move"',
        ),
        (find_invalid_commands, "```console\n$ standfast service move \\\n  --yes\n```", "missing argument"),
        (find_broken_links, "[a](nowhere.md)", "no such file"),
        (find_broken_links, "[a](../index.md#nowhere)", "no such heading"),
        (find_broken_links, "## A\n## A\n[a](#a)", "more than one"),
        (find_broken_links, "[a](../dev/architecture.md)", "not installed"),
        (find_misplaced_words, "Run `clusvcadm -d web`.", "rhcs.md"),
        (find_misplaced_words, "An earlier release refuses it.", "releases.md"),
        (find_copied_levels, "DRBD is [experimental](../reference/platforms.md).", "platforms.md"),
        (find_broken_links, '[a](nowhere.md "title")', "no such file"),
    ],
)
def test_rule_finds_a_violation(rule, text, violation):
    (found,) = rule(GUIDE, text)
    assert violation in found


def test_marked_examples_are_read_in_order():
    text = "```console\n$ no\n```\n<!-- lab: hidden -->\n<!-- lab -->\n```console\n$ a \\\nb  # exit 3\nout\n$ c\n```\n"
    assert list(read_steps(text)) == [
        Step("hidden", 0, []),
        Step("a  b  # exit 3", 3, ["out"]),
        Step("c", 0, []),
    ]


@pytest.mark.parametrize(
    ("shown", "unmatched"),
    [
        (["web running vapp1 (3 s)", "...", "db ... stopped"], None),
        (["web stopped"], "web stopped"),
        (["db", "web"], "web"),
    ],
)
def test_shown_output_is_compared_in_order(shown, unmatched):
    assert find_unmatched_line(shown, "web   running  vapp2 (12.5 s)\nmail\ndb is stopped\n") == unmatched
