"""Files as they are found in the field, of RHEL 4 to 6 and of several tools: all load, without surprises."""

from pathlib import Path

import pytest

from standfast.conf.edit.versions import increment_config_version
from standfast.conf.load import load
from standfast.conf.redact import collect_secrets, redact_document
from standfast.conf.syntax.parse import parse, validate_against_schema
from standfast.conf.syntax.schema import render_schema
from standfast.conf.syntax.write import render_canonical_xml

FILES = sorted((Path(__file__).parent / "field").glob("*.conf"))
EXPECTED = {
    "I41",
    "I60",
    "I63",
    "I70",
    "I79",
    "I80",
    "I81",
    "I91",
    "I108",
    "I120",
    "I122",
    "I125",
    "I300",
    "I310",
}
"""The warnings that RHCS files commonly get; see docs/reference/errors.md."""

NAMES = {"ip": frozenset({"address", "monitor_link", "sleeptime"}), "script": frozenset({"name", "file"})}


def test_there_are_a_dozen() -> None:
    assert len(FILES) >= 12


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_file_from_the_field_loads_without_surprises(file: Path) -> None:
    data = file.read_bytes()
    loaded = load(file.name, data)
    assert loaded.cluster is not None, loaded.lines
    assert {finding.code for finding in loaded.findings} <= EXPECTED, loaded.lines
    unknown = [line for line in loaded.lines if "[I60]" in line and "<multicast>" not in line]
    assert unknown == []


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_edit_of_a_file_from_the_field_changes_nothing_else(file: Path) -> None:
    document = parse(file.name, file.read_bytes())
    version = document.root.get("config_version") or ""
    raised = document.text.replace(f'config_version="{version}"', f'config_version="{int(version) + 1}"', 1)
    assert increment_config_version(document).text == raised


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_file_from_the_field_is_shown_without_its_secrets(file: Path) -> None:
    document = parse(file.name, file.read_bytes())
    shown = render_canonical_xml(redact_document(document))
    assert [secret for secret in collect_secrets(document) if f'"{secret}"' in shown] == []


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_file_from_the_field_fits_the_schema_but_for_what_is_unknown(file: Path) -> None:
    unfit = validate_against_schema(file.read_bytes(), render_schema(NAMES))
    assert bool(unfit) == ("[I60]" in "".join(load(file.name, file.read_bytes()).lines)), unfit


def test_old_name_of_a_limit_is_obeyed_and_reported() -> None:
    file = next(file for file in FILES if file.stem == "rhel5-nfs-server")
    loaded = load("f", file.read_bytes())
    assert loaded.cluster is not None
    assert loaded.cluster.rm.status_child_max == 5
    assert any("rm/@statusmax is a deprecated alias of status_child_max" in line for line in loaded.lines)
