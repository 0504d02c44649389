"""What our sources say to people, for the tests of the pages that quote it.

What is put into a message stands as `…`, here and on the pages.
"""

import ast
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FINDING = re.compile(r"I\d\d+")  # what is wrong in a cluster.conf, such as I42


def trees(pattern: str = "") -> Iterator[ast.Module]:
    """Yield the modules whose source matches a regular expression, without tests and earlier releases' reasons."""
    for path in sorted((ROOT / "src/standfast").rglob("*.py")):
        if "tests" in path.parts or path.match("wire/legacy/reasons.py"):
            continue
        if re.search(pattern, source := path.read_text(encoding="utf-8")):
            yield ast.parse(source)


def texts_in(expression: ast.expr) -> Iterator[str]:
    """The texts that an expression can be, such as `"one"`, `f"{x} two"` or `"one" if x else "two"`."""
    if isinstance(expression, ast.IfExp):
        yield from texts_in(expression.body)
        yield from texts_in(expression.orelse)
    elif isinstance(expression, ast.JoinedStr):
        parts = (value.value if isinstance(value, ast.Constant) else "…" for value in expression.values)
        yield "".join(map(str, parts))
    elif isinstance(expression, ast.Call) and getattr(expression.func, "id", "") == "report_setting":
        yield from (f"…/@…{text}" for text in texts_in(expression.args[-1]))  # it adds the attribute's path
    elif isinstance(expression, ast.Constant) and isinstance(expression.value, str):
        yield re.sub(r"\{\w+\}", "…", expression.value)


@cache
def said() -> str:
    """Every text in our sources, one a line."""
    kinds = (ast.JoinedStr, ast.Constant, ast.Call)
    return "\n".join(
        text
        for tree in trees()
        for node in ast.walk(tree)
        if isinstance(node, kinds)
        for text in texts_in(node)
    )


def messages_in(tree: ast.Module) -> Iterator[tuple[str, str]]:
    """Each code of a module with each text that is written out beside it, "" where a variable has it.

    A code is the argument `code=` of a call, or a finding's, such as I42, at any place.
    """
    for node in ast.walk(tree):
        if isinstance(node, ast.Call):
            named = {keyword.arg: keyword.value for keyword in node.keywords}
            codes = [*texts_in(named["code"])] if "code" in named else []
            texts = [text for argument in node.args for text in texts_in(argument)]
            codes += filter(FINDING.fullmatch, texts)
            texts = [*texts_in(node)] or texts
            texts += [*texts_in(named["text"])] if "text" in named else []
            for code in codes:
                yield from ((code, text) for text in ("", *texts) if text not in codes)


@cache
def messages() -> Mapping[str, frozenset[str]]:
    """The texts of all our codes."""
    found: defaultdict[str, set[str]] = defaultdict(set)
    for tree in trees(rf"code=|{FINDING.pattern}"):
        for code, text in messages_in(tree):
            found[code].add(text)
    return {code: frozenset(texts - {""}) for code, texts in found.items()}


def says(text: str, quote: str) -> bool:
    """Whether a page's quote is of this text; between its words may be more names than the page shows."""
    parts = map(re.escape, quote.strip("… ").split("…"))
    return re.search(r"[^\w\n]*…[^\n]{0,80}?".join(parts), text) is not None
