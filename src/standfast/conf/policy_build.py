"""Builds the records of conf/policy_model.py from valid elements."""

import re
from collections.abc import Iterator

from standfast.conf.model import Arguments
from standfast.conf.policy_model import (
    Amounts,
    AttributeRule,
    Clone,
    Comparison,
    Constraint,
    NodeCheck,
    OrderMode,
    Relation,
    Replication,
    ReplicationPolicy,
    Role,
)
from standfast.conf.service_attributes import parse_dependency
from standfast.conf.syntax.document import BLANKS, Element
from standfast.conf.syntax.grammar import CHECK_TIMES
from standfast.conf.syntax.values import parse_duration_s, read_flag, read_integer
from standfast.ids import ServiceName
from standfast.quantities import parse_size

ALL = "all"
CHECK_KINDS = ("ping", "link", "script")
CHECK_COUNTS = ("rise", "fall")
VALUE_TESTS = (Comparison.EQUALS, Comparison.NOT_EQUALS, Comparison.MIN, Comparison.MAX)
AMOUNT_MAX = 2**63 - 1

_AMOUNT = re.compile(r"[0-9]{1,19} ?(?:[KMGT](?:i?B)?)?", re.IGNORECASE | re.ASCII)


def parse_amount(text: str) -> int | None:
    """Parse a capacity or demand such as "8" or "32G". The suffixes K, M, G and T are powers of 1024."""
    amount = parse_size(text) if _AMOUNT.fullmatch(text.strip(BLANKS)) else None
    return amount if amount is not None and amount <= AMOUNT_MAX else None


def read_keyword(element: Element, name: str) -> str:
    """Return an attribute in lower case without surrounding whitespace, or "" if it is absent."""
    return (element.get(name) or "").strip(BLANKS).lower()


def build_clone(element: Element, node_count: int) -> Clone:
    """Build the settings of a <clone>."""
    copies = read_integer(element.get("copies") or "") or node_count
    text = read_keyword(element, "primaries")
    primaries = copies if text == ALL else read_integer(text) or 0
    replication = _build_replication(element)
    return Clone(
        copies=min(copies, node_count),
        primaries=min(primaries, node_count),
        notify=_read_flag(element, "notify", default=primaries > 0 and replication is None),
        ordered=_read_flag(element, "ordered", default=False),
        replication=replication,
    )


def _build_replication(clone: Element) -> Replication | None:
    policy = read_keyword(clone, "replication")
    if policy not in tuple(ReplicationPolicy):
        return None
    numbers = {
        "sync_standbys": read_integer(clone.get("sync_standbys") or ""),
        "max_lag": parse_amount(clone.get("max_lag") or ""),
        "upstream_port": read_integer(clone.get("upstream_port") or ""),
    }
    return Replication(
        policy=ReplicationPolicy(policy),
        nosync=_read_nodes(clone, "nosync"),
        noread=_read_nodes(clone, "noread"),
        upstream=_read_nodes(clone, "upstream"),
        upstream_identity=read_keyword(clone, "upstream_identity"),
        **{name: n for name, n in numbers.items() if n is not None},
    )


def _read_nodes(clone: Element, name: str) -> tuple[str, ...]:
    return tuple(sorted(set((clone.get(name) or "").replace(",", " ").split())))


def build_rules(element: Element) -> Iterator[Constraint | AttributeRule]:
    """Yield the rules that a child of a service states: one for each test, and none for a resource."""
    if element.name in {"require", "prefer"}:
        for comparison, value in _read_tests(element):
            yield AttributeRule(
                attribute=(element.get("attribute") or "").strip(BLANKS),
                comparison=comparison,
                value=value,
                required=element.name == "require",
                for_primary=read_keyword(element, "for") == Role.PRIMARY,
            )
    elif element.name in {"colocate", "separate", "after"}:
        yield Constraint(
            relation=Relation(element.name),
            service=ServiceName(parse_dependency(element.get("service") or "") or ""),
            role=Role(read_keyword(element, "role") or Role.ANY),
            required=_read_flag(element, "required", default=True),
            for_primary=read_keyword(element, "for") == Role.PRIMARY,
            local=_read_flag(element, "local", default=False),
            mode=OrderMode(read_keyword(element, "mode") or OrderMode.HARD),
        )


def build_amounts(parent: Element, name: str) -> Amounts:
    """Build the amounts in the <capacity> of a node or the <demand> of a service."""
    pairs = [pair for element in parent.elements(name) for pair in element.attributes]
    return tuple(sorted([(key, parse_amount(text) or 0) for key, text in pairs]))


def build_node_attributes(node: Element) -> Arguments:
    """Build the static attributes of a <clusternode>, sorted by name."""
    return tuple(
        sorted(
            ((element.get("name") or "").strip(BLANKS), element.get("value") or "")
            for element in node.elements("attribute")
        )
    )


def build_node_check(element: Element) -> NodeCheck:
    """Build a <healthcheck>. `rise` and `fall` take the place of the default damping."""
    kind = next(kind for kind in CHECK_KINDS if element.get(kind) is not None)
    times = {f"{name}_s": parse_duration_s(element.get(name) or "") for name in CHECK_TIMES}
    rise, fall = (read_integer(element.get(name) or "") for name in CHECK_COUNTS)
    if (rise or fall) and times["damping_s"] is None:
        times["damping_s"] = 0
    return NodeCheck(
        attribute=(element.get("attribute") or "").strip(BLANKS),
        kind=kind,
        target=(element.get(kind) or "").strip(BLANKS),
        rise=rise,
        fall=fall,
        **{name: seconds for name, seconds in times.items() if seconds is not None},
    )


def _read_tests(element: Element) -> Iterator[tuple[Comparison, str]]:
    for comparison in VALUE_TESTS:
        if (value := element.get(comparison)) is not None:
            yield comparison, value.strip(BLANKS) if comparison in {Comparison.MIN, Comparison.MAX} else value
    if (defined := read_flag(element.get("defined") or "")) is not None:
        yield Comparison.DEFINED if defined else Comparison.UNDEFINED, ""
    if rank := read_keyword(element, "rank"):
        yield Comparison(rank), ""


def _read_flag(element: Element, name: str, *, default: bool) -> bool:
    flag = read_flag(element.get(name) or "")
    return default if flag is None else flag
