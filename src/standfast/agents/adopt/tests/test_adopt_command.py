"""What standfast service adopt refuses before it looks at anything."""

import io
from pathlib import Path

import pytest

from standfast.command_line.dispatch import dispatch_command


def refusal(*words: str) -> str:
    out, err = io.StringIO(), io.StringIO()
    assert (
        dispatch_command("standfast service adopt", words, out, err),
        out.getvalue(),
        err.getvalue().count("\n"),
    ) == (2, "", 1)
    return err.getvalue()


@pytest.mark.parametrize(
    ("words", "told"),
    [
        (("*",), "is neither a server nor a unit"),
        (("redis", "--name", 'a"b'), "use up to 40 letters"),
        (("redis", "--data", "/nowhere"), "is not a directory"),
        (("--check", "/nowhere"), "/nowhere: No such file or directory"),
        (("--check", "/dev/zero"), "it is longer than"),
    ],
)
def test_wrong_word_is_named(words: tuple[str, ...], told: str) -> None:
    assert told in refusal(*words)


def test_text_for_people_is_not_taken_for_the_file(tmp_path: Path) -> None:
    (tmp_path / "db").write_text("Proposed service for postgresql@15-main.service on vapp1:")
    assert "SERVER --json" in refusal("--check", str(tmp_path / "db"))
