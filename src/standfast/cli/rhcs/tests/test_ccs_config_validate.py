"""ccs_config_validate: options, last line and exit status of RHEL 6."""

import io
import json
from pathlib import Path

import pytest

from standfast.cli.rhcs import ccs_config_validate
from standfast.cli.tests.daemon_double import STATUS
from standfast.conf.syntax.parse import validate_against_schema
from standfast.conf.syntax.schema import render_schema
from standfast.errors import UnreachableError
from standfast.this_machine.facts import collect_machine_facts
from standfast.wire.control.protocol import Answer, Call

EXAMPLES = sorted((Path(__file__).resolve().parents[5] / "tests/golden/conf").glob("*.xml"))


def validate(*argv: str, answer: Answer | None = None, prefix: str = "") -> tuple[int, str, str]:
    def ask(_: Call) -> Answer:
        if answer is None:
            raise UnreachableError("nobody answers", code="daemon-down")
        return answer

    out, err = io.StringIO(), io.StringIO()
    status = ccs_config_validate.main(argv, ask, out, err, {"STANDFAST_PREFIX": prefix})
    return status, out.getvalue(), err.getvalue()


@pytest.mark.parametrize("example", EXAMPLES, ids=lambda path: path.stem)
def test_example_validates_and_fits_the_schema(example: Path) -> None:
    status, out, _ = validate("-f", str(example))
    assert (status, out.splitlines()[-1]) == (0, "Configuration validates")
    assert (
        validate_against_schema(example.read_bytes(), render_schema(collect_machine_facts({}).parameters))
        == ()
    )


@pytest.mark.parametrize(
    ("text", "status"), [("<cluster", 1), ("<cluster name='c'/>", 1), ("<x/>", 1), ("", 1)]
)
def test_unusable_file_has_its_status(tmp_path: Path, text: str, status: int) -> None:
    file = tmp_path / "c"
    file.write_text(text, encoding="utf-8")
    found, out, _ = validate("-q", "-f", str(file))
    assert (found, out.splitlines()[-1]) == (status, "Configuration fails to validate")


def test_file_against_the_rules_exits_3_also_as_json(tmp_path: Path) -> None:
    file = tmp_path / "c"
    file.write_text('<cluster name="c" config_version="1"/>', encoding="utf-8")
    status, out, _ = validate("--json", "-f", str(file))
    assert (status, [row["code"] for row in json.loads(out)]) == (3, ["I13"])


def test_quiet_says_nothing_of_a_valid_file() -> None:
    assert validate("-q", "-f", str(EXAMPLES[1])) == (0, "", "")


@pytest.mark.parametrize(
    ("argv", "words"),
    [
        (("-f", "x", "-r"), "Error: invalid options. -r can not be set together with -f, -l, -C\n"),
        (("-v", "-q"), "Error: invalid options. -q can not be set together with -v\n"),
        (("-C", "ldapconfig"), 'unknown loader "ldapconfig"'),
        (("x",), "name a file with -f"),
        (("-f", "/nonexistent"), "Unable to get the configuration\n"),
        (("-r",), "nobody answers\nUnable to get the configuration\n"),
    ],
)
def test_mistake_exits_255(argv: tuple[str, ...], words: str) -> None:
    status, out, err = validate(*argv)
    assert (status, out) == (255, "")
    assert words in err


def test_running_configuration_is_the_nodes_file_unless_it_was_edited(tmp_path: Path) -> None:
    file = tmp_path / "etc/cluster/cluster.conf"
    file.parent.mkdir(parents=True)
    text = EXAMPLES[1].read_text(encoding="utf-8")
    running = f'config_version="{STATUS.config_version}"'
    file.write_text(text.replace('config_version="4"', running), encoding="utf-8")
    assert validate("-r", answer=STATUS, prefix=str(tmp_path))[0] == 0
    file.write_text(text.replace('config_version="4"', 'config_version="77"'), encoding="utf-8")
    status, _, err = validate("-r", answer=STATUS, prefix=str(tmp_path))
    assert status == 255
    assert "the file has been changed to version 77" in err
