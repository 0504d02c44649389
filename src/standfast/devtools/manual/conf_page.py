"""Generates cluster.conf(5): every element and attribute, with its valid values and its default.

Pure.
"""

from collections.abc import Iterable, Iterator

from standfast.conf.checks.settings_without_effect import OBSOLETE, UNIMPLEMENTED
from standfast.conf.example import EXAMPLE
from standfast.conf.syntax.grammar import CIPHERS, HASHES, SHAPES, AttributeSchema, AttributeType
from standfast.console.composer.element_help import ElementDescription
from standfast.devtools.manual import roff
from standfast.devtools.manual.conf_elements import ELEMENTS, LEGACY_NETWORK_SETTINGS

NAME = "cluster.conf"
SECTION = 5
_ABOUT = (
    "/etc/cluster/cluster.conf holds the cluster configuration and is identical on all nodes.",
    'Edit it with standfast, the web console or a text editor. "standfast config check" reports each error with its line.',
    '"standfast config apply" shows which services a new file would interrupt, and then activates it on all nodes.',
)
_NETWORKS = "nodes always communicate over encrypted knet unicast"
_EFFECTIVE_VALUES = {
    "crypto_cipher": CIPHERS,
    "crypto_hash": HASHES,
}  # the grammar also accepts insecure ones


def render_conf_page(agents: Iterable[str], release: str) -> str:
    """Return the page; `agents` are the names of the resource agents' pages."""
    order = [path for path in SHAPES if path in ELEMENTS]
    return "".join(
        (
            roff.format_title(NAME, SECTION, release),
            roff.format_section("NAME", roff.format_name_line(NAME, "cluster configuration file")),
            roff.format_section("DESCRIPTION", *(roff.format_paragraph(text) for text in _ABOUT)),
            roff.format_section("EXAMPLE", roff.format_literal_block(EXAMPLE.splitlines())),
            roff.format_section("ELEMENTS", *(_format_element(path, ELEMENTS[path]) for path in order)),
            roff.format_section("SERVICES", *_format_services(agents)),
            roff.format_section("IGNORED SETTINGS", *_format_ignored_settings()),
            roff.format_section(
                "SEE ALSO",
                roff.format_references([("standfast", 8), ("standfast-config", 8)]),
            ),
        )
    )


def describe_element(path: str) -> tuple[str, str]:
    """Return the name of the element with this path in the grammar, and its place and purpose."""
    parent, _, name = path.partition(" ")[0].rpartition("/")
    place = f"In <{parent}>. " if parent else "In <cluster>. " if name else ""
    return name or "cluster", f"{place}{ELEMENTS[path].about}"


def list_ignored_settings() -> list[tuple[str, str]]:
    """Return the path of each setting that is accepted but has no effect, with the reason."""
    return sorted({**dict.fromkeys(LEGACY_NETWORK_SETTINGS, _NETWORKS), **UNIMPLEMENTED, **OBSOLETE}.items())


def _format_element(path: str, explained: ElementDescription) -> str:
    rules = SHAPES[path].attributes
    name, about_element = describe_element(path)
    return roff.format_subsection(
        f"<{name}>",
        roff.format_paragraph(about_element),
        *(
            roff.format_list_entry(
                roff.format_literal_input(attribute),
                f"{about}.",
                describe_values(attribute, rules.get(attribute, AttributeSchema()), default),
            )
            for attribute, (about, default) in explained.attributes.items()
        ),
    )


def describe_values(name: str, rule: AttributeSchema, default: str) -> str:
    """Describe an attribute's valid values and its default."""
    facts = []
    if rule.kind is AttributeType.FLAG:
        facts.append("1 or 0.")
    elif rule.kind is AttributeType.WORD:
        effective = _EFFECTIVE_VALUES.get(name, rule.words)
        facts.append(f"One of {', '.join(effective)}.")
        if ignored := [word for word in rule.words if word not in effective]:
            facts.append(f"Ignored with a warning: {', '.join(ignored)}.")
    elif rule.kind is AttributeType.INTEGER:
        facts.append(f"An integer{_describe_range(rule.least, rule.most)}.")
    if default:
        facts.append(f"Default: {default}.")
    return " ".join(facts)


def _describe_range(least: int | None, most: int | None) -> str:
    if most is None:
        return "" if least is None else f" of {least} or more"
    return f" from {least or 0} to {most}"


def _format_services(agents: Iterable[str]) -> Iterator[str]:
    yield roff.format_paragraph(
        "Each <service> in <rm> is a tree of resources. A nested resource starts after its parent. "
        "Each resource type has its own man page:"
    )
    yield roff.format_references((page, 7) for page in agents)


def _format_ignored_settings() -> Iterator[str]:
    yield roff.format_paragraph("These RHCS settings are accepted but have no effect:")
    for path, why in list_ignored_settings():
        yield roff.format_list_entry(
            roff.format_literal_input(path.replace("/@", " ")), f"{why[:1].upper()}{why[1:]}."
        )
