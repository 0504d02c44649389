"""Generates the regions of the pages in docs/reference from the declarations of commands, settings, agents and endpoints."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from textwrap import dedent

from standfast.command_line.declaration import load_command
from standfast.command_line.help import list_synopses
from standfast.command_line.remote_table import REMOTE_FORMS
from standfast.command_line.table import (
    MAIN_PROGRAM,
    UNLISTED_SECTIONS,
    get_summary,
    list_subcommands,
)
from standfast.conf.checks.settings_without_effect import PARTLY_IMPLEMENTED
from standfast.conf.syntax.grammar import SHAPES, AttributeSchema
from standfast.console.api.openapi import build_openapi_document
from standfast.console.serving import ROUTES
from standfast.devtools.manual import agent_page, conf_page
from standfast.devtools.manual.commands import walk_commands
from standfast.devtools.manual.conf_elements import ELEMENTS
from standfast.devtools.manual.markdown import (
    fill_regions,
    format_code_block,
    format_code_list,
    format_table,
    format_text,
)
from standfast.monitoring.metrics import METRICS
from standfast.resources.agent import AgentMetadata, Parameter
from standfast.resources.builtin import BUILTIN_AGENTS

SHARED_AGENTS_MIN = 4  # an optional attribute that this many agents describe alike is explained once
_IGNORED = "Without effect"
_ATTRIBUTE_HEADER = ("Attribute", "Description")


def fill_reference_page(page: str, rules_file: Path) -> str:
    """Return a page with its generated regions up to date. `rules_file` holds the Prometheus alert rules."""
    return fill_regions(
        page,
        {
            "commands": _render_commands,
            "programs": _render_programs,
            "elements": _render_elements,
            "ignored-settings": partial(_render_settings, conf_page.list_ignored_settings()),
            "partial-settings": partial(_render_settings, list(PARTLY_IMPLEMENTED.items())),
            "agents": _render_agents,
            "metrics": _render_metrics,
            "alert-rules": lambda: _render_alert_rules(rules_file.read_text(encoding="utf-8")),
            "permissions": _render_permissions,
            "endpoints": _render_endpoints,
        },
    )


def _render_commands() -> Iterator[str]:
    unlisted = {row[0]: row[1] for rows in UNLISTED_SECTIONS.values() for row in rows if row[2:]}
    commands = {**list_subcommands(MAIN_PROGRAM), **unlisted}
    yield format_table(
        ("Command", "Purpose"),
        ((f"[`{word}`](#{MAIN_PROGRAM}-{word.replace(' ', '-')})", text) for word, text in commands.items()),
    )
    for word in commands:
        for name in walk_commands(top := f"{MAIN_PROGRAM} {word}"):
            yield f"{'##' if name == top else '###'} {name}"
            yield from _render_command(name)


def _render_command(name: str) -> Iterator[str]:
    command = load_command(name)
    yield f"{format_text(get_summary(name))}."
    yield format_code_block(list_synopses(command, name))
    for text in command.paragraphs:
        yield format_code_block(dedent(text).splitlines()) if text.startswith(" ") else format_text(text)
    # A renamed command inherits from its former parent, so it lists whatever its present parents do not.
    parent = name.rpartition(" ")[0]
    inherited = load_command(parent).list_options() if " " in parent else command.implicit_options
    own = [
        parameter
        for parameter in (*command.arguments, *command.list_options())
        if parameter.text and parameter not in inherited
    ]
    # Not a table: renderers disagree about an escaped "|" in code.
    yield "\n".join(f"- `{parameter.syntax}`: {format_text(parameter.text)}" for parameter in own)
    yield command.exit_status and format_text(f"Exit status: {command.exit_status}")


def _render_programs() -> Iterator[str]:
    rows = ((f"`{name}`", text) for name, text in list_subcommands("").items() if name != MAIN_PROGRAM)
    yield format_table(("Program", "Purpose"), rows)


def _render_elements() -> Iterator[str]:
    for path in (path for path in SHAPES if path in ELEMENTS):
        name, about = conf_page.describe_element(path)
        rules = SHAPES[path].attributes
        rows = (
            (
                attribute,
                text,
                conf_page.describe_values(attribute, rules.get(attribute, AttributeSchema()), default),
            )
            for attribute, (text, default) in ELEMENTS[path].attributes.items()
        )
        yield f"### {name}"
        yield format_text(about)
        yield format_table(_ATTRIBUTE_HEADER, (_format_attribute(*row) for row in rows))


def _format_attribute(name: str, text: str, values: str) -> tuple[str, str]:
    return f"`{name}`", format_text(f"{text.removesuffix('.')}. {values}")


def _render_settings(settings: list[tuple[str, str]]) -> Iterator[str]:
    paths: defaultdict[str, list[str]] = defaultdict(list)
    for path, reason in settings:
        paths[reason].append(path)
    rows = ((format_code_list(names), format_text(reason)) for reason, names in paths.items())
    yield format_table(("Setting", "Actual behavior"), rows)


def _format_parameter(parameter: Parameter) -> tuple[str, str]:
    return _format_attribute(parameter.name, parameter.shortdesc, agent_page.describe_values(parameter))


def _render_agents() -> Iterator[str]:
    agents = list(BUILTIN_AGENTS.values())
    optional = (
        parameter
        for agent in agents
        for parameter in agent.parameters
        if not (parameter.required or parameter.primary)
    )
    counts = Counter(
        _format_parameter(parameter) for parameter in optional if parameter.shortdesc != _IGNORED
    )
    shared = [row for row, count in counts.items() if count >= SHARED_AGENTS_MIN]
    yield "## Common attributes"
    yield format_table(_ATTRIBUTE_HEADER, shared)
    described: dict[tuple[str, ...], str] = {}
    for agent in agents:
        blocks = tuple(_render_agent(agent, shared))
        twin = described.setdefault(blocks, agent.type)
        yield f"## {agent.type}"
        yield f"{format_text(agent.shortdesc)}."
        yield from blocks if twin == agent.type else (f"Its attributes are those of [`{twin}`](#{twin}).",)


def _render_agent(agent: AgentMetadata, shared: list[tuple[str, str]]) -> Iterator[str]:
    rows = {
        parameter.name: _format_parameter(parameter)
        for parameter in agent.parameters
        if parameter.shortdesc != _IGNORED
    }
    yield format_table(_ATTRIBUTE_HEADER, (row for row in rows.values() if row not in shared))
    if common := [name for name, row in rows.items() if row in shared]:
        yield f"Also these [common attributes](#common-attributes): {format_code_list(common)}."
    if ignored := [parameter.name for parameter in agent.parameters if parameter.name not in rows]:
        yield f"Accepted but ignored: {format_code_list(ignored)}."
    yield " ".join(agent_page.describe_child_order(agent))


def _render_metrics() -> Iterator[str]:
    yield format_table(
        ("Metric", "Meaning"), ((f"`{name}`", format_text(text)) for name, text in METRICS.items())
    )


def _render_alert_rules(rules: str) -> Iterator[str]:
    def find(pattern: str, rule: str) -> str:
        found = re.search(pattern, rule, re.MULTILINE)
        return (
            re.sub(r"\{\{ \$(?:labels\.)?(\w+).*?\}\}", lambda found: found[1].upper(), found[1])
            if found
            else ""
        )

    rows = (
        (
            f"`{rule.split()[0]}`",
            find(r"severity: (\w+)", rule),
            find(r"^ +for: (\w+)", rule) or "at once",
            format_text(find(r'^ +summary: "(.*)"', rule)),
        )
        for rule in rules.split("- alert: ")[1:]
    )
    yield format_table(("Alert", "Severity", "For", "Summary"), rows)


def _render_permissions() -> Iterator[str]:
    commands: defaultdict[str, dict[str, None]] = defaultdict(dict)
    for name, form in REMOTE_FORMS:
        commands[form.right.value][" ".join((name, *sorted(form.required)))] = None
    rows = (
        (f"`{right}`", format_code_list(sorted(name.removeprefix(f"{MAIN_PROGRAM} ") for name in names)))
        for right, names in commands.items()
    )
    yield format_table(("Permission", f"Subcommands of `{MAIN_PROGRAM}`, and other programs"), rows)


def _render_endpoints() -> Iterator[str]:
    groups: defaultdict[str, list[tuple[str, str, str]]] = defaultdict(list)
    for path, methods in build_openapi_document(ROUTES, release="")["paths"].items():
        for method, operation in methods.items():
            query = [parameter["name"] for parameter in operation["parameters"] if parameter["in"] == "query"]
            purpose = format_text(operation["summary"]) + (
                f" Query: {format_code_list(query)}." if query else ""
            )
            access = operation["description"].removeprefix("Requires ").removeprefix("Required permission: ")
            groups[operation["tags"][0]].append((f"`{method.upper()} {path}`", purpose, access))
    for title, rows in groups.items():
        yield f"### {title}"
        yield format_table(("Endpoint", "Purpose", "Requires"), rows)
