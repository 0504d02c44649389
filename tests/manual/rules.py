"""The rules for a page of the manual. Each `find_` function takes a page's path and text, and yields its violations."""

import re
import shlex
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from tests.manual.pages import DOCS, get_page_name, read_page
from tests.manual.quoted_facts import PLATFORMS, QUOTATION

from standfast.command_line.declaration import Invocation, UsageError, load_command
from standfast.command_line.dispatch import _CommandLineParser
from standfast.command_line.table import MAIN_PROGRAM, list_subcommands

_BLOCK = re.compile(r"(?ms)^ *```(\w*)\n(.*?)^ *```$")
_GENERATED = re.compile(r"(?ms)^<!-- generated: .*?^<!-- end -->$")
_RHCS_TOOLS = re.compile(
    r"\b(clustat|clusvcadm|cman_tool|ccs|ccs_\w+|rg_test|fence_ack_manual|fence_node|fence_tool)\b(?![/.]\w)"
)
_OLD_RELEASES = re.compile(r"(?i)\b(?:earlier|older|previous|first) releases?\b|\b0\.1\.0\b|\bprotocol \d")
_TEST_HISTORY = re.compile(r"\btests/\w+")
_BEFORE_A_COMMAND = {"", "sudo", "exec", "do", "then", "until", "if", "!", "--", "|", "||", "&&", ";", "("}
_PROMPT = re.compile(r" *(?:\$|\[root@\w+ ~\]#) ")
_PLACEHOLDER = re.compile(r"[A-Z]{2}|\b[A-Z]\b|\$")
UPGRADING = DOCS / "migrate/upgrading.md"
RELEASES = DOCS / "reference/releases.md"
RHCS = DOCS / "migrate/rhcs.md"
DISKLESS_GUIDE = DOCS / "start/diskless-cluster.md"
ERRORS = DOCS / "reference/errors.md"


def _find_lines(text: str, pattern: re.Pattern[str]) -> Iterator[str]:
    for number, line in enumerate(text.splitlines(), 1):
        if (found := pattern.search(line)) and not line.startswith(
            "ln -s"
        ):  # an installation links every program
            yield f'line {number}: "{found[0]}"'


def find_misplaced_words(page: Path, text: str) -> Iterator[str]:
    """Yield mentions of the RHCS tools, of earlier releases and of test files on pages that are not about them."""
    if page.is_relative_to(DOCS / "dev"):
        return
    text = _GENERATED.sub(lambda found: "\n" * found[0].count("\n"), text)
    if page not in (RHCS, DISKLESS_GUIDE) and page.parent.name != "reference":
        yield from (f"{one} belongs in {get_page_name(RHCS)}" for one in _find_lines(text, _RHCS_TOOLS))
    if page not in (UPGRADING, RELEASES, ERRORS):
        yield from (f"{one} belongs in {get_page_name(RELEASES)}" for one in _find_lines(text, _OLD_RELEASES))
    yield from (f"{one} belongs in docs/dev" for one in _find_lines(text, _TEST_HISTORY))


def find_copied_levels(page: Path, text: str) -> Iterator[str]:
    """Yield each "experimental" that is not generated from the platforms page, and so would outlast a change of level."""
    if page != PLATFORMS and not page.is_relative_to(DOCS / "dev"):
        for one in _find_lines(QUOTATION.sub("", text), re.compile(r"(?i)\bexperimental\b")):
            yield f"{one} must be a link to platforms.md with the subject of its row as the title"


def list_anchors(text: str) -> set[str]:
    """Return the anchors of a page's headings, except the ambiguous ones."""
    headings = re.findall(r"(?m)^#+ (.+)$", _BLOCK.sub("", text))
    anchors = Counter(re.sub(r"[^\w -]", "", one.lower()).replace(" ", "-") for one in headings)
    return {anchor for anchor, count in anchors.items() if count == 1}


def find_broken_links(page: Path, text: str) -> Iterator[str]:
    """Yield the relative links to a missing file or heading, and those from an installed page to one that is not."""
    for link in re.findall(r'\]\(([^\s:)]+)(?: "[^"]+")?\)', _BLOCK.sub("", text)):
        name, _, anchor = link.partition("#")
        target = (page.parent / name).resolve() if name else page
        if not target.is_file():
            yield f"link {link}: no such file"
        elif anchor and anchor not in list_anchors(text if target == page else read_page(target)):
            yield f"link {link}: no such heading, or more than one"
        elif _is_installed(page) and not _is_installed(target):
            yield f"link {link}: the target is not installed"


def _is_installed(path: Path) -> bool:
    return path.is_relative_to(DOCS) and not path.is_relative_to(DOCS / "dev")


def find_invalid_commands(page: Path, text: str) -> Iterator[str]:
    """Yield the `standfast` commands that do not parse.

    A command in a code block must be complete. In running text it may omit arguments. Placeholders are in upper case.
    """
    if page == ERRORS:  # it quotes fragments of messages
        return
    for line, is_complete in _list_command_lines(_GENERATED.sub("", text)):
        for words in _split_commands(line):
            if fault := check_command(words, is_complete=is_complete):
                yield f"{line.strip()}: {fault}"


def _list_command_lines(text: str) -> Iterator[tuple[str, bool]]:
    for kind, block in _BLOCK.findall(text):
        lines = block.replace("\\\n", " ").splitlines()
        if kind == "console":
            lines = [line[prompt.end() :] for line in lines if (prompt := _PROMPT.match(line))]
        if kind in ("bash", "sh", "console"):
            yield from ((line, True) for line in lines)
    for span in re.findall(r"`([^`\n]+)`", _BLOCK.sub("", text)):
        yield re.sub(r"(?<=\w)\\?\|[\w\\|-]+", "", span).replace("\\|", "|"), False


def _split_commands(line: str) -> Iterator[list[str]]:
    """Yield the arguments of each call of `standfast` in a line of shell."""
    if MAIN_PROGRAM not in line:
        return
    lexer = shlex.shlex(line, posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    words: list[str] = []
    try:
        words.extend(lexer)
    except ValueError:  # a quotation that continues on the next line
        words.append("...")
    for index, word in enumerate(words):
        before = ["", "", *words[:index]]
        is_call = before[-1] in _BEFORE_A_COMMAND or before[-2] in ("ssh", "exec")
        if is_call and (word == MAIN_PROGRAM or word.endswith(f"/bin/{MAIN_PROGRAM}")):
            rest = [*words[index + 1 :], ";"]
            end = next(place for place, one in enumerate(rest) if one and set(one) <= set("();<>|&"))
            yield rest[: end - 1 if rest[end][0] == ">" and rest[end - 1] == "2" else end]


def check_command(words: list[str], *, is_complete: bool) -> str:
    """Return what is wrong with the arguments of `standfast`, or ""."""
    omitted = [index for index, word in enumerate(words) if re.search(r"^\[|^\.\.\.|…|^COMMAND$", word)]
    words, is_complete = words[: min(omitted, default=len(words))], is_complete and not omitted
    args = Invocation(load_command(MAIN_PROGRAM), sys.stdout, sys.stderr, None, {})
    parser = _CommandLineParser(args, words)
    try:
        if not is_complete:
            parser.list_parameters()
        elif not parser.parse() and not args.help and list_subcommands(args.command.name) and words[1:]:
            return "the subcommand is missing"
    except UsageError as error:
        value = re.match(r'invalid value "(.*?)"', str(error))
        is_omitted = not is_complete and str(error).endswith("requires a value")
        if not is_omitted and not (value and _PLACEHOLDER.search(value[1])):
            return str(error)
    return ""


RULES = (find_invalid_commands, find_broken_links, find_misplaced_words, find_copied_levels)
