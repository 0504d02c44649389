"""The rules of `./run check` that ruff lacks. They apply to the source, not to tests."""

import ast
import sys
from collections.abc import Iterator
from pathlib import Path

CORE = frozenset({"cluster", "fencing", "services"})
# Elsewhere, a lazy import would postpone a disk read to the moment of a failure, or until a package has replaced the file.
COMMANDS = ("cli/", "command_line/", "node/startstop/start_command.py")

_VAGUE_NAME = 'a variable is called "one"; name it after its content'


def find_violations(source: str, file: Path) -> Iterator[tuple[int, str]]:
    """Yield the line and message of each violation in a file, whose path is relative to the package."""
    is_core, is_command = file.parts[0] in CORE, file.as_posix().startswith(COMMANDS)
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.For(target) | ast.AsyncFor(target) | ast.comprehension(target) if _binds_one(target):
                yield target.lineno, _VAGUE_NAME
            case ast.arg("one"):
                yield node.lineno, _VAGUE_NAME
            case ast.IfExp() if is_core and sum(isinstance(part, ast.IfExp) for part in ast.walk(node)) > 1:
                yield node.lineno, "conditional expressions are nested; use an if statement"
            case ast.Import(is_lazy=1) | ast.ImportFrom(is_lazy=1) if not is_command:
                yield node.lineno, "only a short-lived command may import lazily; remove the word lazy"
            case _:
                pass


def main(package: Path) -> int:
    """Print the violations below a directory, and return the exit status."""
    messages = [
        f"{path}:{line}: {message}"
        for path in sorted(package.rglob("*.py"))
        if "tests" not in (file := path.relative_to(package)).parts
        for line, message in find_violations(path.read_text(), file)
    ]
    sys.stdout.writelines(f"{message}\n" for message in messages)
    return 1 if messages else 0


def _binds_one(target: ast.expr) -> bool:
    return any(isinstance(part, ast.Name) and part.id == "one" for part in ast.walk(target))


if __name__ == "__main__":
    sys.exit(main(Path(__file__).parents[1]))
