"""Generates a resource agent's man page from its metadata.

Pure.
"""

from collections.abc import Iterator

from standfast.conf.syntax.service_elements import GROUPS
from standfast.devtools.manual import roff
from standfast.resources.agent import Action, AgentMetadata, Parameter
from standfast.text import format_exact_duration

SECTION = 7
_UNLISTED_ACTIONS = frozenset({"monitor", "meta-data", "validate-all", "reconfig", "recover", "reload"})


def get_agent_page_name(agent: AgentMetadata) -> str:
    """Return the name of an agent's page, without its section."""
    return f"standfast_{agent.type}"


def render_agent_page(agent: AgentMetadata, release: str) -> str:
    """Return the page of an agent."""
    needed = [one for one in agent.parameters if one.required or one.primary]
    element = " ".join([agent.type, *(f'{one.name}="…"' for one in needed)])
    place = "inside <rm>" if agent.type in GROUPS else "inside a <service> or one of its resources"
    actions = [one for one in agent.actions if one.name not in _UNLISTED_ACTIONS]
    about = agent.shortdesc or agent.type
    return "".join(
        (
            roff.format_title(get_agent_page_name(agent), SECTION, release),
            roff.format_section("NAME", roff.format_name_line(get_agent_page_name(agent), about)),
            roff.format_section("SYNOPSIS", roff.format_literal_block([f"<{element}/>"])),
            roff.format_section(
                "DESCRIPTION", roff.format_paragraph(f"In cluster.conf, place this element {place}.")
            ),
            roff.format_section("ATTRIBUTES", *(_format_parameter(one) for one in agent.parameters)),
            roff.format_section("CHILD RESOURCES", *map(roff.format_paragraph, describe_child_order(agent))),
            roff.format_section(
                "ACTIONS", *(_format_action(one) for one in actions if one.interval_s or one.timeout_s)
            ),
            roff.format_section(
                "SEE ALSO", roff.format_references([("cluster.conf", 5), ("standfast-agent", 8)])
            ),
        )
    )


def _format_parameter(one: Parameter) -> str:
    return roff.format_list_entry(roff.format_literal_input(one.name), one.shortdesc, describe_values(one))


def describe_values(one: Parameter) -> str:
    """Describe whether an attribute is required, its valid values and its default."""
    facts = []
    if one.required or one.primary:
        facts.append("Required.")
    if one.choices:
        facts.append(f"One of {', '.join(one.choices)}.")
    elif one.content == "boolean":
        facts.append("1 or 0.")
    if one.inherit:
        kind, _, name = one.inherit.rpartition("%")
        facts.append(f"Default: {name} of the enclosing {kind or 'element'}.")
    elif one.default:
        facts.append(f"Default: {one.default}.")
    if one.reconfig:
        facts.append("A change needs no restart.")
    if one.unique and not one.primary:
        facts.append("Must be unique among resources of this type.")
    return " ".join(facts)


def describe_child_order(agent: AgentMetadata) -> Iterator[str]:
    """Yield sentences about the order in which the agent's child resources start and stop, if it has one."""
    starting = sorted((one for one in agent.children if one.start), key=lambda one: one.start)
    if starting:
        yield f"Children of these types start first, in this order: {', '.join(one.type for one in starting)}."
        stopping = sorted((one for one in agent.children if one.stop), key=lambda one: one.stop)
        yield f"They stop in this order: {', '.join(one.type for one in stopping)}."


def _format_action(one: Action) -> str:
    """Describe an action's settings. The timeouts of RHCS agents are enforced only on request."""
    every = f"Runs every {format_exact_duration(one.interval_s)}." if one.interval_s else ""
    limit = (
        f'With __enforce_timeouts="1", it times out after {format_exact_duration(one.timeout_s)}.'
        if one.timeout_s
        else ""
    )
    depth = f' depth="{one.depth}"' if one.depth else ""
    return roff.format_list_entry(
        roff.format_literal_input(f'<action name="{one.name}"{depth}/>'), f"{every} {limit}".strip()
    )
