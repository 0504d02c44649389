"""The command tables of docs/migrate/pcs.md agree with the manuals of the real pcs and crmsh, and with our commands."""

import gzip
import re
from pathlib import Path

import pytest
from tests.manual.rules import check_command
from tests.support.distribution import DISTRIBUTION
from tests.support.pacemaker_tools import provide_tools

pytestmark = pytest.mark.system

PAGE = (Path(__file__).parents[2] / "docs/migrate/pcs.md").read_text()
# The page also has the commands of the other Debian release's pcs and crmsh.
OF_OTHER_VERSIONS = {
    "debian12": (set(), {"corosync link", "sbd"}),
    "debian13": ({"constraint rule"}, {"configure ms", "corosync add-node", "corosync del-node"}),
}


def read_column(number: int, text: str = PAGE) -> set[str]:
    """Return the commands in a column. Links and options are not commands."""
    cells = (line.split("|")[number + 1] for line in text.splitlines() if line.startswith("| "))
    return {span for cell in cells for span in re.findall(r"`([a-z][^`]*)`", re.sub(r"\[.*?\]", "", cell))}


def read_words(command: str) -> tuple[str, ...]:
    return tuple(re.match(r"(?:[a-z][a-z_-]*(?: |$))*", command)[0].split())


def read_pcs_manual() -> set[tuple[str, ...]]:
    text = gzip.decompress(
        (provide_tools().parent / "root/usr/share/man/man8/pcs.8.gz").read_bytes()
    ).decode()
    commands = set()
    sections = re.findall(r'(?ms)^\.SS "([a-z]+)"\n(.*?)(?=^\.S[SH])', text.partition(".SH CHANGES")[0])
    for group, section in sections:
        for usage in re.findall(r"(?m)^\.TP\n(.*)", section.replace("\\-", "-")):
            words = read_words(re.sub(r"^\[([a-z]+)", r"\1 ", usage))  # the default subcommand is in brackets
            commands.add((group, *words))
    return {words for words in commands if len(words) > 1}


def read_crm_manual() -> set[tuple[str, ...]]:
    text = (provide_tools().parent / "root/usr/share/crmsh/crm.8.adoc").read_text()
    commands = set()
    for level, section in re.findall(r"(?ms)^=== `([a-z]+)`(.*?)(?=^=== |\Z)", text):
        commands |= {(level, name) for name in re.findall(r"(?m)^==== `([^`]+)`", section)} or {(level,)}
    return commands - {("end",), ("help",), ("quit",)}


def begins_with(words: tuple[str, ...], prefix: tuple[str, ...]) -> bool:
    return words[: len(prefix)] == prefix


@pytest.mark.parametrize(("column", "read_manual"), [(0, read_pcs_manual), (1, read_crm_manual)])
def test_page_lists_exactly_the_commands_of_the_manual(column, read_manual):
    listed, real = set(map(read_words, read_column(column))), read_manual()
    synonyms = {tuple(word.replace("delete", "remove") for word in words) for words in listed}
    assert len(real) > 100
    assert {one for one in real if not any(begins_with(one, words) for words in listed | synonyms)} == set()
    absent = {
        " ".join(words)
        for words in listed
        if not any(begins_with(one, words) or begins_with(words, one) for one in real)
    }
    assert absent == OF_OTHER_VERSIONS[DISTRIBUTION][column]


def test_standfast_commands_parse_and_have_their_primary_names():
    commands = read_column(2, PAGE.partition("## Without")[0])
    faults = {command: check_command(command.split(), is_complete=False) for command in commands}
    assert len(faults) > 80
    assert {command: fault for command, fault in faults.items() if fault} == {}
