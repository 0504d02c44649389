"""`./run check` refuses vague names, nested conditional expressions in the core, and lazy imports in servers."""

import pytest

from standfast.devtools.style_rules import main

NESTED = "state = 1 if a else 2 if b else 3"


@pytest.mark.parametrize(
    ("file", "source", "is_refused"),
    [
        ("cli/status.py", "for one in nodes: pass", True),
        ("cli/status.py", "names = {name: 1 for name, one in nodes}", True),
        ("cli/status.py", "key = lambda one: one.name", True),
        ("cli/status.py", "for node in nodes: print(node.one)", False),
        ("cli/tests/test_status.py", "for one in nodes: pass", False),
        ("cluster/apply.py", NESTED, True),
        ("cluster/apply.py", "state = 1 if a else 2", False),
        ("cli/status.py", NESTED, False),
        ("node/daemon/program.py", "lazy import ssl", True),
        ("agents/cron.py", "lazy from zoneinfo import ZoneInfo", True),
        ("agents/cron.py", "from zoneinfo import ZoneInfo", False),
        ("cli/status.py", "lazy import ssl", False),
    ],
)
def test_violation_is_named_with_its_line(tmp_path, capsys, file, source, is_refused):
    path = tmp_path / file
    path.parent.mkdir(parents=True)
    path.write_text(f"\n{source}\n")

    assert main(tmp_path) == is_refused
    assert capsys.readouterr().out.startswith(f"{path}:2: ") is is_refused
