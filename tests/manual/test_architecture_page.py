"""The architecture page is current: every folder has its line, and every file and function it names exists."""

import ast
import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SOURCE = ROOT / "src/standfast"
PAGE = (ROOT / "docs/dev/architecture.md").read_text(encoding="utf-8")


def functions(path: Path) -> set[str]:
    """The names of a module's functions."""
    nodes = ast.walk(ast.parse(path.read_text(encoding="utf-8")))
    return {node.name for node in nodes if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)}


def test_every_directory_of_the_source_has_its_line() -> None:
    table = PAGE.partition("| Package |")[2].partition("\n\n")[0]
    packages = {path.parent.relative_to(SOURCE).as_posix() for path in SOURCE.glob("*/**/__init__.py")}
    assert sorted(re.findall(r"^\| `(.+?)` \|", table, re.MULTILINE)) == sorted(packages)


def test_every_file_and_function_that_it_names_exists() -> None:
    folder, missing = SOURCE, []
    named = re.findall(r"`([\w/]+\.py)`(?: \(`(\w+)`\))?", PAGE)
    for name, function in named:
        path = SOURCE / name if "/" in name or (SOURCE / name).exists() else folder / name
        folder = path.parent  # a name without a folder is beside the one before it
        if not path.exists() or (function and function not in functions(path)):
            missing.append((name, function))
    assert len(named) > 30
    assert missing == []
