"""Checks each clone, rule, health check and node attribute by itself. rule_conflicts.py checks how they combine.

Unknown attributes and values are errors here, because an ignored typo would change where a service runs.
"""

import re
from collections.abc import Iterable, Iterator, Mapping

from standfast.conf.checks.findings import Finding, Level, cite_line, error, warning
from standfast.conf.checks.grammar_checks import check_flag, report_setting
from standfast.conf.checks.replication_checks import is_upstream_host
from standfast.conf.messaging_build import list_node_elements
from standfast.conf.policy_build import (
    ALL,
    CHECK_COUNTS,
    CHECK_KINDS,
    VALUE_TESTS,
    build_clone,
    parse_amount,
    read_keyword,
)
from standfast.conf.policy_model import Clone, OrderMode, ReplicationPolicy, Role
from standfast.conf.service_attributes import parse_dependency
from standfast.conf.spelling import did_you_mean
from standfast.conf.syntax.attribute_syntax import (
    NODE_BYTES_MAX,
    describe_invalid_attribute,
    measure_attribute,
    parse_number,
)
from standfast.conf.syntax.document import BLANKS, Element
from standfast.conf.syntax.element_names import describe_element
from standfast.conf.syntax.grammar import CHECK_TIMES, SHAPES, AttributeType
from standfast.conf.syntax.service_elements import (
    CLONE,
    RULE_ELEMENTS,
    iter_services_with_clones,
    service_name,
)
from standfast.conf.syntax.values import parse_duration_s, read_flag, read_integer

CHECK_TIME_S_MAX = 3600
CHECK_COUNT_MAX = 1000
_HOMES = {
    **dict.fromkeys(RULE_ELEMENTS, "a top-level <service> or <vm>"),
    CLONE: "<rm>, around a <service>",
    "healthchecks": "<rm>",
    "healthcheck": "<healthchecks>",
}
_TARGETS = {
    "ping": (
        re.compile(r"[\w:][\w.:%-]*(?:\s+[\w:][\w.:%-]*)*"),
        "host names or addresses separated by spaces",
    ),
    "link": (re.compile(r"[^\s/]{1,15}"), "the name of one network interface"),
}


def check_policy(root: Element, resources: Iterable[Element]) -> Iterator[Finding]:
    """Check the syntax and the references. `resources` are the elements that `strip_policy` leaves in <rm>."""
    rm, nodes = root.get_section("rm"), list_node_elements(root)
    for element in resources:
        if element.name in _HOMES:
            yield error(
                element.spot, "I400", f"<{element.name}> belongs directly inside {_HOMES[element.name]}"
            )
    for node in nodes:
        yield from _check_node(node)
    for section in rm.elements("healthchecks"):
        yield from _check_health_checks(section)
    for element in rm.elements(CLONE):
        yield from _check_clone(element, len(nodes))
    groups = list(iter_services_with_clones(rm))
    clones = {
        f"{element.name}:{service_name(element)}": None if clone is None else build_clone(clone, len(nodes))
        for element, clone in groups
    }
    for group, _ in groups:
        if group.elements(*RULE_ELEMENTS):
            yield from _check_rules(group, clones)


def _check_element(element: Element, parent: str, *needed: str, child: str = "") -> Iterator[Finding]:
    """Check an element against the grammar. It must have the `needed` attributes, and no children but `child`."""
    shape = SHAPES[f"{parent}/{element.name}"]
    for name in needed:
        if element.get(name) is None:
            yield error(
                element.spot,
                "I401",
                f"<{element.name}> needs the attribute {name}",
                brief=f"{describe_element(element)} needs {name}=VALUE",
            )
    for name, value in () if shape.is_open else element.attributes:
        schema = shape.attributes.get(name)
        if schema is None:
            hint = (
                did_you_mean(name, shape.attributes) or f"; it takes {', '.join(shape.attributes) or 'none'}"
            )
            yield error(
                element.locate_attribute(name),
                "I401",
                f"<{element.name}> has no attribute {name}{hint}",
                brief=f'{describe_element(element)} has no setting "{name}"{hint}',
            )
        elif schema.kind is AttributeType.FLAG:
            yield from check_flag(element, name, value)
        elif schema.words and read_keyword(element, name) not in schema.words:
            yield _report_value(element, name, " or ".join(schema.words))
    for other in element.elements():
        if other.name != child:
            hint = f"it takes only <{child}>" if child else f"close <{element.name}> with />"
            yield error(other.spot, "I400", f"<{other.name}> is not allowed inside <{element.name}>; {hint}")


def _report_value(element: Element, name: str, expected: str) -> Finding:
    return report_setting(
        Level.ERROR, element, name, "I401", f': "{element.get(name) or ""}" is not valid; use {expected}'
    )


def _check_attribute_name(element: Element, key: str, value: str | None = None) -> Iterator[Finding]:
    name = element.get(key)
    if name is not None and (problem := describe_invalid_attribute(name.strip(BLANKS), value)):
        yield error(element.locate_attribute(key), "I401", problem)


def _check_unique(settings: Iterable[tuple[str | None, Element]]) -> Iterator[Finding]:
    firsts: dict[str, Element] = {}
    for name, element in settings:
        if name and (first := firsts.setdefault(name.strip(BLANKS), element)) is not element:
            yield error(
                element.spot, "I402", f'{element.name} "{name}" is already set at {cite_line(first.line)}'
            )


def _check_amounts(elements: tuple[Element, ...]) -> Iterator[Finding]:
    yield from _check_unique((name, element) for element in elements for name, _ in element.attributes)
    for element in elements:
        for name, text in element.attributes:
            if parse_amount(text) is None:
                yield _report_value(element, name, "a whole number, optionally followed by K, M, G or T")


def _check_node(node: Element) -> Iterator[Finding]:
    attributes = node.elements("attribute")
    yield from _check_unique((attribute.get("name"), attribute) for attribute in attributes)
    for attribute in attributes:
        yield from _check_element(attribute, node.name, "name", "value")
        yield from _check_attribute_name(attribute, "name", attribute.get("value"))
    if (
        sum(measure_attribute(each.get("name") or "", each.get("value")) for each in attributes)
        > NODE_BYTES_MAX
    ):
        text = f"the attributes of {node.get('name')} exceed {NODE_BYTES_MAX // 1024} KiB; delete some"
        yield error(node.spot, "I401", text)
    yield from _check_amounts(node.elements("capacity"))


def _check_health_checks(section: Element) -> Iterator[Finding]:
    checks = section.elements("healthcheck")
    yield from _check_element(section, "rm", child="healthcheck")
    yield from _check_unique((check.get("attribute"), check) for check in checks)
    for check in checks:
        yield from _check_element(check, section.name, "attribute")
        yield from _check_attribute_name(check, "attribute")
        kinds = [kind for kind in CHECK_KINDS if check.get(kind) is not None]
        if len(kinds) != 1 or not read_keyword(check, kinds[0]):
            yield error(
                check.spot,
                "I401",
                "<healthcheck> needs exactly one of ping, link and script",
                brief="a health check needs exactly one of ping=, link= and script=",
            )
        elif (syntax := _TARGETS.get(kinds[0])) and not syntax[0].fullmatch(read_keyword(check, kinds[0])):
            yield _report_value(check, kinds[0], syntax[1])
        for name, text in check.attributes:
            least = int(name != "damping")
            if name in CHECK_TIMES and parse_duration_s(text) not in range(least, CHECK_TIME_S_MAX + 1):
                yield _report_value(check, name, f"{least} to {CHECK_TIME_S_MAX} seconds")
            elif name in CHECK_COUNTS and read_integer(text) not in range(1, CHECK_COUNT_MAX + 1):
                yield _report_value(check, name, f"a number of results from 1 to {CHECK_COUNT_MAX}")


def _check_clone(element: Element, node_count: int) -> Iterator[Finding]:
    yield from _check_element(element, "rm", child="service")
    if len(element.elements("service")) > 1 or not element.elements():
        yield error(element.spot, "I400", "<clone> must contain exactly one <service>")
    yield from _check_replication_settings(element)
    counts: dict[str, int] = {}
    for name, least in (("copies", 1), ("primaries", 0)):
        if element.get(name) is not None and (text := read_keyword(element, name)) != ALL:
            if (number := read_integer(text)) is None or number < least:
                yield _report_value(element, name, f'"all" or a number of {least} or more')
            else:
                counts[name] = number
    label = f"clone {service_name(element.get_section('service'))}"
    copies = counts.get("copies", node_count)
    if counts.get("primaries", 0) > copies:
        yield error(
            element.locate_attribute("primaries"),
            "I403",
            f"{label} has more primaries ({counts['primaries']}) than copies ({copies})",
        )
    if copies > node_count:
        yield warning(
            element.locate_attribute("copies"),
            "I404",
            f"{label} has more copies ({copies}) than the cluster has nodes ({node_count})",
        )


def _check_replication_settings(clone: Element) -> Iterator[Finding]:
    standbys, lag = clone.get("sync_standbys"), clone.get("max_lag")
    if {standbys, lag, *map(clone.get, ("replication", "nosync", "noread", "upstream"))} == {None}:
        return
    if read_keyword(clone, "replication") not in tuple(ReplicationPolicy):
        yield _report_value(clone, "replication", "degrade, strict or async")
    if standbys is not None and (read_integer(standbys) or 0) < 1:
        yield _report_value(clone, "sync_standbys", "a number of 1 or more")
    if lag is not None and not parse_amount(lag):
        yield _report_value(clone, "max_lag", "a positive number of bytes, such as 16M")
    if not all(map(is_upstream_host, (clone.get("upstream") or "").replace(",", " ").split())):
        yield _report_value(clone, "upstream", "host names or IP addresses, separated by commas")
    if (port := clone.get("upstream_port")) is not None and not 0 < (read_integer(port) or 0) < 2**16:
        yield _report_value(clone, "upstream_port", "a port, such as 5432")


def _check_rules(group: Element, clones: Mapping[str, Clone | None]) -> Iterator[Finding]:
    own = f"{group.name}:{service_name(group)}"
    yield from _check_amounts(group.elements("demand"))
    for rule in group.elements(*RULE_ELEMENTS):
        if rule.name == "demand":
            yield from _check_element(rule, "service")
            continue
        if rule.name in {"require", "prefer"}:
            yield from _check_attribute_rule(rule)
        else:
            yield from _check_constraint(rule, own, clones)
        yield from _check_role(rule, "for", own, clones[own])


def _check_attribute_rule(rule: Element) -> Iterator[Finding]:
    yield from _check_element(rule, "service", "attribute")
    yield from _check_attribute_name(rule, "attribute")
    tests = (*VALUE_TESTS, "defined", *(["rank"] if rule.name == "prefer" else []))
    if all(name in {"attribute", "for"} for name, _ in rule.attributes):
        yield error(
            rule.spot,
            "I401",
            f"<{rule.name}> needs a test; add one of {', '.join(tests)}",
            brief=f"the constraint needs a test; add one of {', '.join(tests)}",
        )
    for name, text in rule.attributes:
        if name in {"min", "max"} and parse_number(text) is None:
            yield _report_value(rule, name, "a number")


def _check_constraint(rule: Element, own: str, clones: Mapping[str, Clone | None]) -> Iterator[Finding]:
    yield from _check_element(rule, "service", "service")
    text = rule.get("service")
    if text is None:
        return
    target = parse_dependency(text) or ""
    if target == own:
        yield error(
            rule.locate_attribute("service"),
            "I405",
            f"{own}: <{rule.name}> refers to its own service",
            brief="a constraint must name another service",
        )
    elif target not in clones:
        yield error(
            rule.locate_attribute("service"),
            "I405",
            f'{own}: <{rule.name}> refers to the unknown service "{text}"{_suggest_service(text, clones)}',
        )
    else:
        yield from _check_role(rule, "role", target, clones[target])
        if read_flag(rule.get("local") or "") and clones[target] is None:
            yield error(
                rule.locate_attribute("local"),
                "I406",
                f'local="1" needs a clone, but {target} is not one; use <colocate> to share its node',
            )
        yield from _check_order_mode(rule)


def _check_order_mode(rule: Element) -> Iterator[Finding]:
    mode, spot = read_keyword(rule, "mode"), rule.locate_attribute("mode")
    if mode in {OrderMode.SOFT, OrderMode.DEMOTE_FIRST} and read_flag(rule.get("required") or "") is False:
        yield error(spot, "I406", f'mode="{mode}" needs a required order, but this one has required="0"')
    elif mode == OrderMode.DEMOTE_FIRST and read_keyword(rule, "role") != Role.PRIMARY:
        yield error(spot, "I406", f'mode="{mode}" needs role="primary"')


def _suggest_service(text: str, known: Mapping[str, object]) -> str:
    if f"vm:{text}" in known:
        return f'; did you mean "vm:{text}"?'
    if len(text.replace(",", " ").split()) > 1:
        return "; repeat the element for each service"
    return did_you_mean(text.removeprefix("service:"), (name.removeprefix("service:") for name in known))


def _check_role(rule: Element, key: str, service: str, clone: Clone | None) -> Iterator[Finding]:
    role = read_keyword(rule, key)
    if role in {Role.PRIMARY, Role.SECONDARY} and not (clone and clone.primaries):
        yield error(
            rule.locate_attribute(key),
            "I406",
            f'{key}="{role}" needs a clone with primaries, but {service} has none',
        )
