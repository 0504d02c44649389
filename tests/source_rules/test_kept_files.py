"""Every file that the product or a recipe keeps across a reboot has a rule for diskless nodes, in wire/kept_files.py."""

import ast
import re
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

from standfast.linux.diskless_node import classify_file
from standfast.wire.kept_files import KEPT_FILES

ROOT = Path(__file__).parents[2]
SOURCE = ROOT / "src/standfast"
STATE = "var/lib/standfast"
NOT_ON_NODES = ("boot", "devtools", "lab")
NOT_WRITTEN_ON_NODES = (  # paths in the recipes that are only read, or that are on another machine
    "etc/cluster/boot.toml",
    "etc/init.d/",
    "etc/pve/",
    "etc/ssl/",
    "etc/sudoers.d/",
    "var/lib/corosync",
    f"{STATE}/boot",
)


def is_listed(path: str) -> bool:
    """Whether a file is listed, or a directory has listed contents."""
    return classify_file(path) is not None or any(pattern.startswith(f"{path}/") for pattern, _ in KEPT_FILES)


def iter_state_children(text: str) -> Iterator[ast.expr]:
    """Yield each expression that is joined to the state directory with `/` or in a call of Path."""
    for node in ast.walk(ast.parse(text)):
        match node:
            case (
                ast.BinOp(left=parent, op=ast.Div(), right=child)
                | ast.Call(func=ast.Name(id="Path"), args=[parent, child, *_])
            ):
                if (getattr(parent, "attr", "") or getattr(parent, "id", "")) == "state_dir":
                    yield child
            case ast.JoinedStr(
                values=[
                    ast.FormattedValue(value=ast.Attribute(attr="state_dir")),
                    ast.Constant(value=rest),
                    *_,
                ]
            ):
                if rest.startswith("/"):
                    yield ast.Constant(rest.strip("/"))


def resolve_name(file: Path, expression: ast.expr) -> str:
    """Return the value of a literal or of a module's constant. The variable parts of an f-string become "x"."""
    match expression:
        case ast.Constant(value=value):
            return value
        case ast.JoinedStr(values=parts):
            return "".join(part.value if isinstance(part, ast.Constant) else "x" for part in parts)
    value = import_module(".".join(file.relative_to(SOURCE.parent).with_suffix("").parts))
    for name in ast.unparse(expression).split("."):
        value = getattr(value, name)
    return value


def test_every_file_in_the_state_directory_is_listed() -> None:
    files = (file for file in SOURCE.rglob("*.py") if "tests" not in file.parts)
    texts = {
        file: file.read_text() for file in files if file.relative_to(SOURCE).parts[0] not in NOT_ON_NODES
    }
    names = {
        (resolve_name(file, child), file.name)
        for file, text in texts.items()
        if "state_dir" in text
        for child in iter_state_children(text)
    }
    assert ("race.json", "node_paths.py") in names
    assert sorted(found for found in names if not is_listed(f"{STATE}/{found[0]}")) == []


def test_every_literal_path_below_the_state_directory_is_listed() -> None:
    files = (file for file in SOURCE.rglob("*.py") if "tests" not in file.parts)
    texts = (file.read_text() for file in files if file.relative_to(SOURCE).parts[0] not in NOT_ON_NODES)
    paths = {path for text in texts for path in re.findall(rf"{STATE}/[\w.-]*\w", text)}
    assert sorted(path for path in paths if not is_listed(path)) == []


def test_every_file_of_a_recipe_is_listed() -> None:
    text = "\n".join(page.read_text() for page in (ROOT / "docs/operate").glob("*.md"))
    paths = set(re.findall(r"(?<![\w/])/((?:etc|var/lib|usr/local|usr/share/cluster)/[\w./@-]*\w)", text))
    assert "etc/cluster/alerts.toml" in paths
    assert (
        sorted(path for path in paths if not (is_listed(path) or path.startswith(NOT_WRITTEN_ON_NODES))) == []
    )
