"""Looks up settings through the blocks that apply to a resource or operation, and marks them as used."""

from collections.abc import Callable, Iterable, Sequence

from standfast.pacemaker.cib import Expression, Operation, Resource, Rule, Setting, SettingSet, Source
from standfast.pacemaker.findings import FindingLog
from standfast.pacemaker.values import parse_boolean, parse_duration_ms, parse_score

_Index = dict[str, list[Setting]]


class SettingView:
    """The effective settings of one resource, operation or node, or of the cluster."""

    def __init__(self, log: FindingLog, blocks: Sequence[_Index]) -> None:
        self._log, self._blocks = log, blocks

    def take(self, *names: str) -> Setting | None:
        """Return the effective setting under the first of its spellings that is set. All of them count as used."""
        found = [setting for block in self._blocks for name in names for setting in block.get(name, ())]
        self._log.mark_used(found)
        return next((setting for setting in found if setting.value != "#default"), None)

    def take_all(self) -> list[Setting]:
        """Return every effective setting."""
        names = dict.fromkeys(name for block in self._blocks for name in block)
        return [setting for setting in map(self.take, names) if setting]

    def is_used(self, name: str) -> bool:
        """Whether a setting of this name has been taken."""
        return any(self._log.is_used(setting) for block in self._blocks for setting in block.get(name, ()))

    def parse[Value](self, parse: Callable[[str], Value | None], default: Value, *names: str) -> Value:
        """Return a parsed value, or `default` if it is unset or invalid."""
        return self._log.parse_value(self.take(*names), parse, default)

    def is_true(self, *names: str, default: bool = False) -> bool:
        """Return a boolean."""
        return self.parse(parse_boolean, default, *names)

    def score(self, *names: str, default: int = 0) -> int:
        """Return a score or a count."""
        return self.parse(parse_score, default, *names)


class SettingResolver:
    """Creates views. It decides the rules on agents and operations, and reports all other rules as unsupported."""

    def __init__(self, log: FindingLog) -> None:
        self._log = log
        self._indexes: dict[int, tuple[SettingSet, _Index]] = {}
        self.applied: set[Source] = set()  # the blocks that are part of any view

    def view(
        self,
        blocks: Iterable[SettingSet],
        resource: Resource | None = None,
        operation: Operation | None = None,
    ) -> SettingView:
        """Return the view of those blocks that apply, given in order of precedence."""
        found = []
        for block in blocks:
            applies = _decide(block.rule, resource, operation) if block.rule else True
            if applies is None:
                self._log.mark_used(block.settings)
                self._log.add_unsupported(
                    block.source,
                    "settings that depend on a rule about time or node attributes are left out",
                    [primitive.id for primitive in resource.list_primitives()] if resource else (),
                )
            elif applies:
                self.applied.add(block.source)
                found.append(self._index(block))
        return SettingView(self._log, found)

    def _index(self, block: SettingSet) -> _Index:
        if id(block) not in self._indexes:
            index: _Index = {}
            for setting in block.settings:
                index.setdefault(setting.name, []).append(setting)
            self._indexes[id(block)] = block, index
        return self._indexes[id(block)][1]


def _decide(
    condition: Rule | Expression, resource: Resource | None, operation: Operation | None
) -> bool | None:
    """Return whether a condition holds, or None if that depends on the node or the time."""
    if isinstance(condition, Rule):
        results = [_decide(term, resource, operation) for term in condition.conditions]
        if condition.is_or in results:
            return condition.is_or
        return None if None in results else not (condition.is_or and results)
    fields = condition.fields
    if condition.kind == "rsc_expression":
        actual = (
            {"class": resource.standard, "provider": resource.provider, "type": resource.agent}
            if resource
            else {}
        )
        return all(actual.get(name) == value for name, value in fields.items())
    if condition.kind == "op_expression":
        return (
            operation is not None
            and fields.get("name") == operation.name
            and ("interval" not in fields or parse_duration_ms(fields["interval"]) == operation.interval_ms)
        )
    return None
