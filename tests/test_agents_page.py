"""docs/reference/agents.md names every agent and every attribute, as the agents' own metadata describe them."""

import os
import re
from collections import Counter
from pathlib import Path

from standfast.conf.load import load
from standfast.resources.agent import AgentMetadata, Parameter
from standfast.resources.builtin import BUILTIN_AGENTS

PAGE = Path(__file__).resolve().parents[1] / "docs/reference/agents.md"
BEGIN = "<!-- from here on made by: REWRITE=1 ./run test tests/test_agents_page.py -->\n"
HEAD = "| Attribute | Default | Description |\n|---|---|---|\n"
SHARED_LEAST = 4  # as many agents have an attribute word for word: the page explains it once
IDLE = "Without effect"


def row(parameter: Parameter) -> str:
    """One attribute as a line of a table."""
    name = f"**`{parameter.name}`**" if parameter.required or parameter.primary else f"`{parameter.name}`"
    default = f" `{parameter.default}`" if parameter.default else ""
    if parameter.inherit:
        place = parameter.inherit.replace("%", "'s ") if "%" in parameter.inherit else "parent"
        default = f" from the {place}"
    return f"| {name} |{default} | {parameter.shortdesc} |\n"


def is_mere_name(parameter: Parameter) -> bool:
    """Whether it only tells one resource from others of its type."""
    return parameter.name == "name" and parameter.shortdesc.startswith("A name for the")


ROWS = Counter(row(parameter) for agent in BUILTIN_AGENTS.values() for parameter in agent.parameters)


def is_shared(parameter: Parameter) -> bool:
    """Whether it is explained once for all."""
    return not (parameter.required or parameter.primary) and ROWS[row(parameter)] >= SHARED_LEAST


def listed(names: list[str]) -> str:
    """Some names as a sentence has them."""
    return ", ".join(f"`{name}`" for name in names)


def section(agent: AgentMetadata) -> str:
    """One agent."""
    twin = next(other for other in BUILTIN_AGENTS.values() if alike(other, agent))
    if twin is not agent:
        return f"### `{agent.type}`\n\n{agent.shortdesc}.\nIts attributes are those of `{twin.type}`.\n"
    own = [p for p in agent.parameters if not (is_mere_name(p) or is_shared(p) or p.shortdesc == IDLE)]
    shared = [p.name for p in agent.parameters if is_shared(p)]
    idle = [p.name for p in agent.parameters if p.shortdesc == IDLE]
    text = f"### `{agent.type}`\n\n{agent.shortdesc}.\n\n"
    if own:
        text += HEAD + "".join(map(row, own))
    if shared or idle:
        text += "\n"
    if shared:
        text += f"Also {listed(shared)}.\n"
    if idle:
        text += f"Accepted but ignored: {listed(idle)}.\n"
    return text


def alike(one: AgentMetadata, other: AgentMetadata) -> bool:
    """Whether two agents take the same."""
    return [*map(row, one.parameters)] == [*map(row, other.parameters)]


def made() -> str:
    """All tables."""
    shared = {p.name: row(p) for agent in BUILTIN_AGENTS.values() for p in agent.parameters if is_shared(p)}
    first = f"\n### Common attributes\n\n{HEAD}{''.join(shared.values())}\n"
    return first + "\n".join(map(section, BUILTIN_AGENTS.values()))


def test_page_describes_every_attribute_as_its_agent_does() -> None:
    written, _, tables = PAGE.read_text().partition(BEGIN)
    if os.environ.get("REWRITE") == "1":
        PAGE.write_text(written + BEGIN + made())
        return
    assert tables == made()


def test_page_says_of_every_agent_how_it_was_tested() -> None:
    written = PAGE.read_text().partition(BEGIN)[0]
    table = [line.split("|")[1] for line in written.splitlines() if line.startswith("| `")]
    missing = [kind for kind in BUILTIN_AGENTS if not any(f"`{kind}`" in names for names in table)]
    assert missing == ["service"]


def test_page_begins_with_a_whole_service_for_each_kind_of_server() -> None:
    section = (PAGE.parents[1] / "workloads/servers.md").read_text().split("\n## ")[1]
    examples = re.findall(r"```xml\n(.*?)```", section, re.DOTALL)
    kinds = {kind for example in examples for kind in re.findall(r"<([\w-]+) ", example)}
    servers = "postgres-8 mariadb redis apache nginx named openldap samba tomcat cron systemd process"
    assert kinds == {"service", "fs", "ip", *servers.split()}


def test_attributes_of_a_virtual_machine_are_known_beside_the_services() -> None:
    given = " ".join(f'{parameter.name}="1"' for parameter in BUILTIN_AGENTS["vm"].parameters)
    text = f'<cluster name="c" config_version="1"><clusternodes/><rm><vm {given}/></rm></cluster>'
    findings = load("f", text.encode()).findings
    assert [finding.text for finding in findings if "unknown attribute" in finding.text] == []
