"""The manual pages: one for each command, each agent and the file; `man` finds no fault in them, and nothing is left out."""

import os
import re
import subprocess
import tomllib

import pytest
from tests.manual.conftest import ROOT

from standfast.cli.rhcs.ccs_edits import VERBS
from standfast.cli.rhcs.ccs_lists import LISTINGS
from standfast.cli.rhcs.ccs_usage import OTHER_VERBS
from standfast.command_line.declaration import load_command
from standfast.conf.checks.settings_without_effect import OBSOLETE, RENAMED, UNIMPLEMENTED
from standfast.conf.syntax.grammar import SHAPES
from standfast.devtools.manual.command_page import read_examples
from standfast.devtools.manual.conf_elements import ELEMENTS, LEGACY_NETWORK_SETTINGS
from standfast.resources.builtin import BUILTIN_AGENTS

pytestmark = [pytest.mark.xdist_group("manual"), pytest.mark.system]


def shown(page) -> str:
    """What a reader sees, on a wide screen."""
    environ = {**os.environ, "MANWIDTH": "1000", "LC_ALL": "C.UTF-8"}
    printed = subprocess.run(
        ["man", "-l", page], stdout=subprocess.PIPE, env=environ, text=True, check=True, timeout=60
    )
    return re.sub(r"\s+", " ", printed.stdout)


def test_each_command_and_agent_has_a_page(share) -> None:
    scripts = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"]
    pages = {page.name for page in share.glob("man/*/*")}
    wanted = {f"{name}.8" for name in scripts} | {f"standfast_{kind}.7" for kind in BUILTIN_AGENTS}
    assert wanted | {"cluster.conf.5", "standfast-service.8", "standfast-lab.8"} <= pages


def test_man_finds_no_fault(share) -> None:
    pages = sorted(share.glob("man/*/*"))
    found = subprocess.run(
        ["man", "--warnings", "-E", "UTF-8", "-Tutf8", "-Z", "-l", *pages],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        env={**os.environ, "LC_ALL": "C.UTF-8"},
        text=True,
        check=True,
        timeout=120,
    )
    assert found.stderr == ""


def test_page_says_what_the_command_says(share) -> None:
    page = shown(share / "man/man8/clusvcadm.8")
    asked = subprocess.run(["clusvcadm", "-h"], stdout=subprocess.PIPE, text=True, check=False, timeout=60)
    explained = re.findall(r"^    -\S.*? {2,}(.+)$", asked.stdout, re.MULTILINE)
    assert len(explained) > 10
    assert [text for text in explained if text not in page] == []


def test_examples_are_those_of_the_manual(share) -> None:
    examples = shown(share / "man/man8/standfast-constraint.8").partition("EXAMPLES")[2]
    assert re.search(r"standfast constraint add \w+ prefer vapp", examples)


def test_example_is_described_by_its_comment_or_its_heading() -> None:
    page = "## 2. Go\n```bash\n# no\na \\\n  b\nc  # why\n```\n```console\n$ d\noutput\n$ e  # exit 1\n```\n```xml\nf\n```\n"
    assert read_examples([page]) == {"a b": "Go", "c": "why", "d": "Go"}


def test_every_setting_is_explained() -> None:
    silent = OBSOLETE.keys() | UNIMPLEMENTED.keys() | RENAMED.keys() | LEGACY_NETWORK_SETTINGS
    missing = []
    for path, shape in SHAPES.items():
        own = path.rpartition("/")[2]
        if any(f"{path}/".startswith(f"{one}/") for one in silent) or own == "master":
            continue
        explained = ELEMENTS[path].attributes
        missing += [
            f"{own}/@{name}"
            for name in shape.attributes
            if name not in explained and f"{own}/@{name}" not in silent
        ]
    assert missing == []


def test_encryption_cannot_be_switched_off_according_to_the_page(share) -> None:
    assert "One of aes256, aes192, aes128. Ignored with a warning: none." in shown(
        share / "man/man5/cluster.conf.5"
    )


def test_every_ccs_verb_is_described() -> None:
    described = {option.key for option in load_command("ccs").options if option.text}
    assert {*VERBS, *LISTINGS, *OTHER_VERBS} <= described


def test_ccs_example_creates_a_valid_service(tmp_path) -> None:
    ccs = ["ccs", "-f", tmp_path / "cluster.conf"]
    for line in (
        "ccs --createcluster a",
        "ccs --addnode n1",
        *load_command("ccs").paragraphs[-1].splitlines(),
    ):
        subprocess.run([*ccs, *line.split()[1:]], check=True, timeout=60)
    assert "\n      systemd: name=nginx" in subprocess.check_output(
        [*ccs, "--lsservices"], text=True, timeout=60
    )


def test_pages_name_the_version_that_is_built(share):
    assert "Standfast 1.2.3" in (share / "man/man8/standfast.8").read_text()
