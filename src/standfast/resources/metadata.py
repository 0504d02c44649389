"""Parses the XML output of `AGENT meta-data`.

No other module in this package imports lxml.
"""

import re
from collections.abc import Iterable

from lxml import etree

from standfast.errors import AgentMetadataError
from standfast.resources import agent

METADATA_BYTES_MAX = 1024 * 1024  # limit on meta-data output; stock agents print less than 20 KiB

_PARAMETER_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")


def parse_metadata(text: bytes) -> agent.AgentMetadata:
    """Parse agent metadata. Raises AgentMetadataError with a message that says what the agent's author must fix.

    External DTDs are not loaded, and a document that declares entities is rejected.
    """
    root = _parse_xml(text)
    kind = root.get("name", "").strip()
    if root.tag != "resource-agent" or not kind:
        raise _make_error(
            f'the document is a <{root.tag}>; print <resource-agent name="TYPE"> with the type\'s name'
        )
    if kind.lower() == agent.RESERVED_TYPE:
        raise _make_error(f'the type "{kind}" is reserved; choose another name')
    actions = _deduplicate_actions(map(_read_action, root.iterfind("actions/action")))
    monitor_only = bool(actions) and all(action.name != "status" for action in actions)
    special = root.find("special[@tag='rgmanager']")
    attributes = None if special is None else special.find("attributes")
    children = () if special is None else tuple(map(_read_child_type, special.iterfind("child[@type]")))
    return agent.AgentMetadata(
        type=kind,
        parameters=_read_parameters(root, kind),
        actions=tuple(_rename_monitor_to_status(action) for action in actions) if monitor_only else actions,
        role_checks=tuple(
            (role, _rename_monitor_to_status(_read_action(element)))
            for element in root.iterfind("actions/action[@name='monitor'][@role]")
            if (role := agent.parse_role(element.get("role", ""))) is not None
        ),
        children=children,
        maxinstances=max(0, _read_count(attributes, "maxinstances")),
        init_on_add=_read_flag(attributes, "init_on_add", absent=True),
        destroy_on_delete=_read_flag(attributes, "destroy_on_delete", absent=True),
        status_word="monitor" if monitor_only and any(a.name == "monitor" for a in actions) else "status",
        shortdesc=" ".join((root.findtext("shortdesc") or root.get("shortdesc") or "").split()),
    )


def _parse_xml(text: bytes) -> etree._Element:
    if len(text) > METADATA_BYTES_MAX:
        raise _make_error(f"the output is too long ({len(text)} bytes); print at most {METADATA_BYTES_MAX}")
    parser = etree.XMLParser(
        resolve_entities=False, no_network=True, load_dtd=False, remove_comments=True, remove_pis=True
    )
    try:
        root = etree.fromstring(text, parser)
    except etree.XMLSyntaxError as error:
        raise _make_error(
            f"line {error.lineno or 1} is not XML ({error.msg}); print well-formed XML only"
        ) from error
    subset = root.getroottree().docinfo.internalDTD
    if subset is not None and any(subset.iterentities()):  # type: ignore[union-attr]  # the stubs lack it
        raise _make_error("the document declares entities; replace them with their text")
    return root


def _read_parameters(root: etree._Element, kind: str) -> tuple[agent.Parameter, ...]:
    found: dict[str, agent.Parameter] = {}
    for element in root.iterfind("parameters/parameter"):
        parameter = _read_parameter(element)
        if not _PARAMETER_NAME.fullmatch(parameter.name):
            raise _make_error(f'parameter "{parameter.name}" of "{kind}" cannot be an attribute; rename it')
        if parameter.inherit is not None and (parameter.primary or parameter.unique or parameter.required):
            flags = "primary, unique or required"
            raise _make_error(f'parameter "{parameter.name}" of "{kind}" inherits and is {flags}; choose one')
        found.setdefault(parameter.name, parameter)
    primaries = [parameter.name for parameter in found.values() if parameter.primary]
    if len(primaries) > 1:
        raise _make_error(f'"{kind}" has the primary parameters {", ".join(primaries)}; keep only one')
    return tuple(sorted(found.values(), key=lambda parameter: not parameter.primary))


def _read_parameter(element: etree._Element) -> agent.Parameter:
    content = element.find("content")
    return agent.Parameter(
        name=element.get("name", ""),
        unique=agent.is_true(element.get("unique", "")),
        primary=agent.is_true(element.get("primary", "")),
        required=agent.is_true(element.get("required", "")),
        inherit=element.get("inherit") or None,
        reconfig=agent.is_true(element.get("reconfig", "")),
        default=None if content is None else content.get("default"),
        content="string" if content is None else content.get("type", "string"),
        choices=()
        if content is None
        else tuple(option.get("value", "") for option in content.iterfind("option")),
        obsoletes=element.get("obsoletes", ""),
        shortdesc=" ".join((element.findtext("shortdesc") or "").split()),
    )


def _read_action(element: etree._Element) -> agent.Action:
    name = element.get("name", "")
    interval = element.get("interval")
    return agent.Action(
        name=name,
        depth=max(0, _read_count(element, "depth")) if name in ("status", "monitor") else 0,
        timeout_s=agent.parse_duration_s(element.get("timeout", "")) or 0,
        interval_s=0 if interval is None else max(1, agent.parse_duration_s(interval) or 0),
        automatic=agent.is_true(element.get("automatic", "")),
    )


def _deduplicate_actions(actions: Iterable[agent.Action]) -> tuple[agent.Action, ...]:
    found: dict[tuple[str, int], agent.Action] = {}
    for action in actions:
        found.setdefault((action.name, action.depth), action)
    return tuple(found.values())


def _rename_monitor_to_status(action: agent.Action) -> agent.Action:
    # Differs from rgmanager: monitor is used if the agent declares no status, or the resource would go unchecked.
    if action.name != "monitor":
        return action
    return agent.Action(
        name="status", depth=action.depth, timeout_s=action.timeout_s, interval_s=action.interval_s
    )


def _read_child_type(element: etree._Element) -> agent.ChildTypeOrdering:
    return agent.ChildTypeOrdering(
        type=element.get("type", ""),
        start=_read_order_level(element, "start"),
        stop=_read_order_level(element, "stop"),
        forbid=agent.is_true(element.get("forbid", "")),
    )


def _read_order_level(element: etree._Element, name: str) -> int:
    level = _read_count(element, name)
    return level if 1 <= level <= agent.LEVEL_MAX else 0


def _read_count(element: etree._Element | None, name: str) -> int:
    return 0 if element is None else agent.parse_leading_integer(element.get(name, "")) or 0


def _read_flag(element: etree._Element | None, name: str, *, absent: bool) -> bool:
    text = None if element is None else element.get(name)
    return absent if text is None else agent.is_true(text)


def _make_error(text: str) -> AgentMetadataError:
    return AgentMetadataError(f"meta-data: {text}", code="agent-metadata")
