"""Merges duplicate sections of cluster.conf, because RHCS read settings from either copy."""

from msgspec import structs

from standfast.conf.checks.findings import Finding, cite_line, error, warning
from standfast.conf.syntax.document import Element, Node
from standfast.conf.syntax.grammar import SHAPES, get_grammar_key


def merge_duplicate_sections(root: Element) -> tuple[Element, tuple[Finding, ...]]:
    """Return the root with duplicate sections merged, and a finding for each duplicate.

    Source positions are preserved. Conflicting values are errors.
    """
    findings: list[Finding] = []
    return _merge_children(root, "", findings), tuple(findings)


def _merge_children(parent: Element, path: str, findings: list[Finding]) -> Element:
    children: list[Node] = []
    firsts: dict[str, int] = {}
    for child in parent.children:
        shape = (
            SHAPES.get(_get_child_grammar_key(parent, child, path)) if isinstance(child, Element) else None
        )
        if not isinstance(child, Element) or shape is None or not shape.once:
            children.append(child)
            continue
        place = firsts.setdefault(child.name, len(children))
        first = children[place] if place < len(children) else None
        if isinstance(first, Element):
            findings.append(_report_duplicate(first, child))
            children[place] = _merge_elements(first, child)
        else:
            children.append(child)
    below = tuple(
        _merge_children(child, _build_child_path(parent, child, path), findings)
        if isinstance(child, Element) and _get_child_grammar_key(parent, child, path) in SHAPES
        else child
        for child in children
    )
    return structs.replace(parent, children=below)


def _build_child_path(parent: Element, child: Element, path: str) -> str:
    """Return a child's path as the grammar has it; `path` is its parent's, "" for <cluster>."""
    return f"{parent.name}/{child.name}" if path else child.name


def _get_child_grammar_key(parent: Element, child: Element, path: str) -> str:
    return get_grammar_key(_build_child_path(parent, child, path), child.get("model"))


def _report_duplicate(first: Element, second: Element) -> Finding:
    what = f"second {second.name} element (first at {cite_line(first.line)})"
    for name, value in second.attributes:
        before = first.get(name)
        if before is not None and before != value:
            return error(
                second.locate_attribute(name), "I42", f'{what}: {name} is "{value}" here and "{before}" there'
            )
    return warning(second.spot, "I42", f"{what}; the two are merged")


def _merge_elements(first: Element, second: Element) -> Element:
    assert first.place, "parsed elements have a position"
    assert second.place, "parsed elements have a position"
    more = tuple(pair for pair in second.attributes if first.get(pair[0]) is None)
    joined = (*first.place.joined, second.place, *second.place.joined)
    return structs.replace(
        first,
        attributes=(*first.attributes, *more),
        children=(*first.children, *second.children),
        place=structs.replace(first.place, joined=joined),
    )
