"""Checks the relations between services and resources, and names that would corrupt a display."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence

from standfast.conf.checks.findings import Finding, cite_line, error, warning
from standfast.conf.checks.ignored_parameters import check_ignored_parameters
from standfast.conf.checks.machine import MachineFacts
from standfast.conf.resource_manager import parse_bare_address
from standfast.conf.service_attributes import parse_dependency
from standfast.conf.syntax.document import BLANKS, Element, exclude_actions, walk
from standfast.conf.syntax.service_elements import list_service_elements, service_name

_Parts = Sequence[tuple[Element, Sequence[Element]]]  # each child of <rm>, and it with all resources in it


def check_dependency_cycles(root: Element) -> Iterator[Finding]:
    """Yield the services that wait for each other: none of them is ever started."""
    groups = {f"{group.name}:{service_name(group)}": group for group in list_service_elements(root)}
    following = {name: parse_dependency(group.get("depend") or "") or "" for name, group in groups.items()}
    in_circles = _find_cycle_members(following)
    told: set[str] = set()
    for name, group in groups.items():
        if name not in in_circles or name in told:
            continue
        circle = [name]
        while (other := following[circle[-1]]) != name:
            circle.append(other)
        told.update(circle)
        way = f" through {', '.join(circle[1:])}" if len(circle) > 1 else ""
        yield warning(
            group.locate_attribute("depend"),
            "I101",
            f"{group.name} {service_name(group)}: depends on itself{way}, so it is never started; remove one depend",
        )


def _find_cycle_members(following: Mapping[str, str]) -> set[str]:
    """Return the names that are part of a cycle, in linear time."""
    passed: set[str] = set()
    found: set[str] = set()
    for name in following:
        way: dict[str, int] = {}
        while name in following and name not in passed:
            passed.add(name)
            way[name] = len(way)
            name = following[name]
        if name in way:
            found.update(list(way)[way[name] :])
    return found


def check_names_of_resources(of_rm: Sequence[Element]) -> Iterator[Finding]:
    """Yield the names that would break a line of clustat or of a log."""
    for element in of_rm:
        name = element.get("name") or ""
        if not name.isprintable():
            yield error(
                element.locate_attribute("name"),
                "I103",
                f"{element.name}/@name {name!a} contains a line break or another unprintable character",
            )


def check_unloadable_resources(
    root: Element, of_rm: Sequence[Element], machine: MachineFacts
) -> Iterator[Finding]:
    """Yield the parts of services that the daemon cannot load: a service starts whole, or not at all."""
    parts = [(part, exclude_actions(walk(part))) for rm in root.elements("rm") for part in rm.elements()]
    places = [element for part, inside in parts if part.name in {"service", "vm"} for element in inside]
    yield from _check_agent_availability(of_rm, machine)
    yield from _check_script_status_support(of_rm, machine.without_status)
    yield from _check_agent_parameter_values(of_rm, machine)
    yield from check_ignored_parameters(of_rm)
    yield from _check_required_attributes(parts, machine)
    yield from _check_forbidden_children(places, machine.forbidden)
    yield from _check_instance_limits(places, machine.instances)
    yield from _check_unique_values(parts, machine)


def _check_agent_availability(of_rm: Sequence[Element], machine: MachineFacts) -> Iterator[Finding]:
    """Warn about agents that cannot run here, and custom agents that a built-in one hides."""
    for element in of_rm:
        kind = element.name.lower()
        if kind == "drbd" and machine.drbdadm_remedy:
            yield warning(
                element.spot,
                "I71",
                f"<drbd>: drbdadm is not installed here, so its service does not start here; {machine.drbdadm_remedy}",
            )
        if kind in machine.shadowed:
            file = machine.shadowed[kind]
            yield warning(
                element.spot,
                "I132",
                f"{element.name}: the built-in agent is used instead of {file}; to use that file, rename "
                "its type in its meta-data and in cluster.conf",
            )


def _check_script_status_support(
    of_rm: Sequence[Element], without_status: Collection[str]
) -> Iterator[Finding]:
    for element in of_rm if without_status else ():
        file = (element.get("file") or "").strip(BLANKS)
        if (
            element.name.lower() == "script"
            and file in without_status
            and not _has_monitoring_disabled(element)
        ):
            yield warning(
                element.locate_attribute("file"),
                "I133",
                f"script {element.get('name') or ''}: {file} has no status action, so its service is "
                'restarted at every check; add one, or disable checks with <action name="status" '
                'interval="0"/> inside <script>',
            )


def _check_agent_parameter_values(of_rm: Sequence[Element], machine: MachineFacts) -> Iterator[Finding]:
    """Yield an error for each value that a built-in agent refuses on every node."""
    for element in of_rm if machine.invalid_values else ():
        for name, reason in machine.invalid_values.get((element.name, element.attributes), ()):
            if (element.name, name) == ("ip", "address") and not parse_bare_address(
                (element.get(name) or "").strip(BLANKS)
            ):
                continue  # already reported as I90
            label = element.get("name") or element.get("address") or element.get("path") or "defaults"
            yield error(element.locate_attribute(name), "I136", f"{element.name} {label}: {reason}")


def _has_monitoring_disabled(element: Element) -> bool:
    return any(
        action.get("name") in {"status", "monitor"} and (action.get("interval") or "").strip(BLANKS) == "0"
        for action in element.elements("action")
    )


def _check_required_attributes(parts: _Parts, machine: MachineFacts) -> Iterator[Finding]:
    """Check for missing required attributes. The primary attribute is checked elsewhere."""
    defaults: set[tuple[str, str]] = set()
    resources: list[Element] = []
    for child, inside in parts:
        if child.name == "resource-defaults":
            defaults.update(
                (element.name.lower(), name) for element in child.elements() for name, _ in element.attributes
            )
        else:
            resources += inside
    for element in resources:
        wanted = machine.required.get(element.name.lower())
        if not wanted or element.get("ref") is not None:
            continue
        lacking = [
            name
            for name in wanted
            if element.get(name) is None and (element.name.lower(), name) not in defaults
        ]
        if not lacking:
            continue
        resource = f"{element.name} {element.get('name') or ''}".rstrip()
        what = f"{resource} has no {' and no '.join(lacking)}"
        if element.name.lower() in machine.hints:
            yield warning(element.spot, "I134", f"{what}, which its agent declares as required; it may fail")
        else:
            yield warning(
                element.spot, "I102", f"{what}, so its service does not start; add the missing attributes"
            )


def _check_forbidden_children(
    places: Sequence[Element], forbidden: Mapping[str, Collection[str]]
) -> Iterator[Finding]:
    for parent in places:
        kinds = forbidden.get(parent.name.lower(), ())
        for child in parent.elements() if kinds else ():
            if child.name.lower() in kinds:
                yield warning(
                    child.spot,
                    "I102",
                    f"{child.name} is not allowed inside {parent.name}, so its service does not start; move it",
                )


def _check_instance_limits(places: Sequence[Element], instances: Mapping[str, int]) -> Iterator[Finding]:
    counts: Counter[tuple[str, str]] = Counter()
    for element in places:
        kind = element.name.lower()
        ref = element.get("ref") if instances.get(kind) else None
        if ref is None:
            continue
        counts[kind, ref] += 1
        if 0 < instances[kind] < counts[kind, ref]:
            yield warning(
                element.locate_attribute("ref"),
                "I102",
                f'{element.name} "{ref}" may be used {instances[kind]} time{"s" if instances[kind] > 1 else ""}, so this '
                "service does not start; remove one ref",
            )


def _check_unique_values(parts: _Parts, machine: MachineFacts) -> Iterator[Finding]:
    taken: dict[tuple[str, str, str], Element] = {}
    for _, inside in sorted(parts, key=lambda part: part[0].name != "resources"):  # the daemon's order, too
        for element in inside:
            kind = element.name.lower()
            unique = machine.unique.get(kind)
            for name in sorted(unique) if unique and element.get("ref") is None else ():
                value = element.get(name)
                first = taken.setdefault((kind, name, value), element) if value else element
                if first is not element and kind in machine.hints:
                    what = (
                        f'{name}="{value}" is also used at {cite_line(first.line)}, but its agent declares it as '
                        "unique"
                    )
                    yield warning(
                        element.locate_attribute(name),
                        "I134",
                        f"{element.name} {element.get('name') or ''}: {what}",
                    )
                elif first is not element:
                    is_exclusive = machine.instances.get(kind) == 1
                    remedy = (
                        "only one service can have it, so remove it from the other"
                        if is_exclusive
                        else "define it once in <resources>, and use ref"
                    )
                    yield warning(
                        element.locate_attribute(name),
                        "I100",
                        f'{element.name} {element.get("name") or ""}: {name}="{value}" is also used at line '
                        f"{first.line}, so its service does not start; {remedy}",
                    )
