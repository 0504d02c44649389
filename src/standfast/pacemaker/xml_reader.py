"""Reads the elements of a CIB and records what was read, so that everything else can be reported."""

from collections.abc import Callable, Iterator
from typing import NoReturn

from standfast.conf.syntax.document import Element, Text, walk
from standfast.pacemaker.cib import (
    Expression,
    PacemakerInputError,
    Role,
    Rule,
    Setting,
    Settings,
    SettingSet,
    Source,
)
from standfast.pacemaker.values import describe_expected_value, parse_role, parse_score

RECORDS_MAX = 1_000_000  # settings, conditions and constraint pairs, after references and sets are expanded
_RULE_DEPTH_MAX = 32
_SHOWN_CHARS_MAX = 40  # of an invalid value in a message
_CONDITIONS = ("expression", "date_expression", "rsc_expression", "op_expression")
_CONDITION_FIELDS = (
    "attribute",
    "operation",
    "value",
    "value-source",
    "type",
    "class",
    "provider",
    "name",
    "interval",
)


class XmlReader:
    """Gives access to attributes and children, resolves id-ref, and reads the parts that many sections share."""

    def __init__(self, name: str, configuration: Element) -> None:
        self._name = name
        self._read: dict[int, set[str]] = {}  # the attributes read, by the identity of their element
        self._skipped: set[int] = set()
        self._records = 0
        self._ids = {
            element.get("id")
            for element in walk(configuration)
            if element.name not in {"obj_ref", "resource_ref"}
        }
        self._definitions = {
            (element.name, element.get("id")): element for element in reversed(walk(configuration))
        }

    def refuse(self, element: Element, problem: str) -> NoReturn:
        """Raise PacemakerInputError for an element."""
        label = f'{element.name} "{element.get("id")}"' if element.get("id") else f"<{element.name}>"
        raise PacemakerInputError(
            f"{self._name}:{element.line}: {label} {problem}; check the CIB with: crm_verify -V -x FILE",
            code="pacemaker-input",
        )

    def count_records(self, element: Element, count: int) -> None:
        """Refuse a file whose references or sets expand beyond the limit."""
        self._records += count
        if self._records > RECORDS_MAX:
            self.refuse(
                element, f"expands the configuration to more than {RECORDS_MAX} settings and constraints"
            )

    def get(self, element: Element, name: str, default: str = "") -> str:
        """Return an attribute, and mark it as read."""
        self._read.setdefault(id(element), set()).add(name)
        return element.get(name) or default

    def require(self, element: Element, name: str) -> str:
        """Return an attribute that must be set."""
        return self.get(element, name) or self.refuse(element, f"has no {name}")

    def parse[Value](
        self, element: Element, name: str, parse: Callable[[str], Value | None], default: Value
    ) -> Value:
        """Return the parsed value of an attribute, or `default` if it is not set."""
        text = self.get(element, name)
        value = parse(text) if text else default
        if text and value is None:
            shown = text if len(text) <= _SHOWN_CHARS_MAX else f"{text[:_SHOWN_CHARS_MAX]}..."
            self.refuse(
                element, f'has an invalid {name} "{shown}", which must be {describe_expected_value(parse)}'
            )
        return default if value is None else value

    def read_role(self, element: Element, name: str) -> Role | None:
        """Return a role attribute, or None if it is not set."""
        return self.parse(element, name, parse_role, Role.STARTED) if self.get(element, name) else None

    def children(self, element: Element, *names: str) -> list[Element]:
        """Return the children with these names, and mark them as read. Definitions replace references."""
        found = []
        for child in element.elements(*names):
            self.get(child, "id")
            if reference := self.get(child, "id-ref"):
                target = self._definitions.get((child.name, reference))
                if target is None:
                    self.refuse(child, f'refers to "{reference}", which does not exist')
                found.append(self._rename(target, self.get(child, "name")))
            else:
                found.append(child)
        return found

    def find_all(self, element: Element, section: str, *names: str) -> list[Element]:
        """Return the children with these names of a section below `element`."""
        return [
            child for parent in self.children(element, section) for child in self.children(parent, *names)
        ]

    def has_id(self, name: str) -> bool:
        """Whether any element of the configuration has this id."""
        return name in self._ids

    def skip(self, element: Element) -> None:
        """Mark an element and its content as read. The caller reports it as a whole."""
        self._skipped.add(id(element))

    def locate(self, element: Element, name: str = "") -> Source:
        """Return how the report identifies an element, or the setting `name` that it holds."""
        return Source(element.name, element.get("id") or "", element.line, name=name)

    def read_settings(self, element: Element, name: str) -> Settings:
        """Return the blocks of nvpairs that have this element name, highest score first."""
        blocks = sorted(
            self.children(element, name),
            key=lambda attribute_set: -self.parse(attribute_set, "score", parse_score, 0),
        )
        return tuple(self._read_block(block) for block in blocks)

    def read_inline_settings(self, element: Element, *names: str) -> SettingSet:
        """Return XML attributes as a block of settings."""
        found = (
            Setting(self.locate(element, name), name, value)
            for name in names
            if (value := self.get(element, name))
        )
        return SettingSet(self.locate(element), tuple(found))

    def read_rule(self, element: Element, depth: int = 0) -> Rule:
        """Return a rule with its nested rules."""
        if depth > _RULE_DEPTH_MAX:
            self.refuse(element, f"refers to itself, or is nested deeper than {_RULE_DEPTH_MAX}")
        children = self.children(element, "rule", *_CONDITIONS)
        self.count_records(element, len(children))
        return Rule(
            conditions=tuple(
                self.read_rule(child, depth + 1) if child.name == "rule" else self._read_expression(child)
                for child in children
            ),
            is_or=self.get(element, "boolean-op").lower() == "or",
            score=self.parse(element, "score", parse_score, 0),
            score_attribute=self.get(element, "score-attribute"),
            role=self.read_role(element, "role"),
        )

    def list_unread(self, element: Element) -> Iterator[Source]:
        """Yield the attributes, text and outermost elements at or below `element` that nobody has read."""
        if id(element) in self._skipped:
            return
        read = self._read.get(id(element))
        if read is None:
            yield self.locate(element)
            return
        for name, _ in element.attributes:
            if name not in read:
                yield self.locate(element, name)
        if any(isinstance(child, Text) for child in element.children):
            yield self.locate(element, "text")
        for child in element.elements():
            yield from self.list_unread(child)

    def _rename(self, target: Element, name: str) -> Element:
        """Apply the name that a reference to an nvpair may give it."""
        if not name:
            return target
        attributes = (("name", name), *target.attributes)
        renamed = Element(name=target.name, attributes=attributes, place=target.place)
        self._definitions[target.name, f"{id(renamed)} renamed"] = renamed  # keeps its identity unique
        return renamed

    def _read_block(self, block: Element) -> SettingSet:
        pairs = [*self.children(block, "nvpair"), *self.find_all(block, "attributes", "nvpair")]
        self.count_records(block, len(pairs))
        settings = tuple(
            Setting(
                self.locate(element, self.require(element, "name")),
                self.require(element, "name"),
                self.get(element, "value"),
            )
            for element in pairs
        )
        rules = tuple(map(self.read_rule, self.children(block, "rule")))
        return SettingSet(self.locate(block), settings, Rule(conditions=rules, is_or=True) if rules else None)

    def _read_expression(self, element: Element) -> Expression:
        if element.name == "date_expression":
            self.skip(element)
        fields = {name: value for name in _CONDITION_FIELDS if (value := self.get(element, name))}
        return Expression(element.name, fields)
