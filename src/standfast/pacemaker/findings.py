"""What the import says about each construct, and the log that guarantees that none is left out."""

from collections.abc import Callable, Iterable
from enum import StrEnum

from msgspec import Struct

from standfast.pacemaker.cib import Setting, Source
from standfast.pacemaker.values import describe_expected_value


class Verdict(StrEnum):
    """How well a construct was translated, best first."""

    EXACT = "exact"
    DIFFERENT = "different"
    UNSUPPORTED = "unsupported"

    @property
    def exit_status(self) -> int:
        """0, 1 or 2."""
        return list(Verdict).index(self)


class Scope(StrEnum):
    """What a difference can change about the placement of its resources."""

    NONE = "none"
    PRIMARY = "primary"  # which copies are promoted, but not how many
    NODES = "nodes"  # on which nodes they run, but not on how many
    ANY = "any"  # also whether they run
    RECOVERY = "recovery"  # what is restarted or moved, but only after one of them has failed
    DEPENDENCY = "dependency"  # the same, but only after another resource has failed
    NO_QUORUM = "no-quorum"  # whether any resource runs, but only in a partition without quorum


class Finding(Struct, frozen=True, kw_only=True):
    """A statement about one construct. Its text never contains the value of an agent's parameter.

    `resources` are the primitives that it concerns directly. With `affects_placement`, they and their followers and
    dependents may run on other nodes, or in other roles, than under Pacemaker. If `node` is set, the same holds for
    any resource that either manager places on that node.
    """

    verdict: Verdict
    source: Source
    text: str
    resources: tuple[str, ...] = ()
    scope: Scope = Scope.NONE
    node: str = ""
    is_state: bool = False  # it concerns run-time state, which a takeover transfers and a plain import loses

    @property
    def affects_placement(self) -> bool:
        """Whether the resources may be placed differently, within the `scope`."""
        return self.scope not in {Scope.NONE, Scope.RECOVERY, Scope.DEPENDENCY}


class FindingLog:
    """Collects findings, and records which settings the translation has used."""

    def __init__(self) -> None:
        self._findings: dict[tuple[Source, Verdict, str, Scope, str], dict[str, None]] = {}
        self._used: set[tuple[Source, str]] = set()
        self._reported: set[Source] = set()
        self._about_state: set[tuple[Source, str]] = set()

    def add_exact(self, source: Source, text: str, resources: Iterable[str] = ()) -> None:
        """Record a construct that keeps its meaning, or that has no effect in Pacemaker either."""
        self._add(source, Verdict.EXACT, text, resources, Scope.NONE)

    def add_difference(self, source: Source, text: str, resources: Iterable[str] = ()) -> None:
        """Record a difference that does not change where resources run."""
        self._add(source, Verdict.DIFFERENT, text, resources, Scope.NONE)

    def add_state_difference(self, source: Source, text: str) -> None:
        """Record run-time state that cluster.conf cannot hold."""
        self._about_state.add((source, text))
        self.add_difference(source, text)

    def add_placement_difference(
        self, source: Source, text: str, resources: Iterable[str], scope: Scope = Scope.ANY
    ) -> None:
        """Record a difference that can change where resources run."""
        self._add(source, Verdict.DIFFERENT, text, resources, scope)

    def add_recovery_difference(self, source: Source, text: str, resources: Iterable[str]) -> None:
        """Record a difference in what follows a failure of one of the resources."""
        self._add(source, Verdict.DIFFERENT, text, resources, Scope.RECOVERY)

    def add_dependency_difference(self, source: Source, text: str, resources: Iterable[str]) -> None:
        """Record a difference in how resources react to a failure of one that they depend on."""
        self._add(source, Verdict.DIFFERENT, text, resources, Scope.DEPENDENCY)

    def add_node_difference(self, source: Source, text: str, resources: Iterable[str], node: str) -> None:
        """Record a difference that can change what runs on one node. `resources` run there now."""
        self._add(source, Verdict.DIFFERENT, text, resources, Scope.ANY, node=node)

    def add_unsupported(
        self, source: Source, text: str, resources: Iterable[str] = (), scope: Scope = Scope.ANY
    ) -> None:
        """Record a construct that cannot be translated. The services of `resources` will be disabled."""
        self._add(source, Verdict.UNSUPPORTED, text, resources, scope)

    def mark_used(self, settings: Iterable[Setting]) -> None:
        """Record settings that are translated, or covered by another finding."""
        self._used.update((setting.source, setting.name) for setting in settings)

    def is_used(self, setting: Setting) -> bool:
        """Whether `mark_used` was called for a setting."""
        return (setting.source, setting.name) in self._used

    def is_reported(self, source: Source) -> bool:
        """Whether a construct has a finding."""
        return source in self._reported

    def parse_value[Value](
        self, setting: Setting | None, parse: Callable[[str], Value | None], default: Value
    ) -> Value:
        """Return a setting's parsed value. Report an invalid one, and use `default` instead."""
        if setting is None:
            return default
        value = parse(setting.value)
        if value is None:
            self.add_difference(
                setting.source,
                f"{setting.name} has an invalid value, so the default is used; set it to "
                f"{describe_expected_value(parse)}, and import again",
            )
        return default if value is None else value

    def list_findings(self) -> tuple[Finding, ...]:
        """Return the findings in file order. A construct with a difference is not also listed as exact."""
        inexact = {source for source, verdict, *_ in self._findings if verdict is not Verdict.EXACT}
        found = (
            Finding(
                verdict=verdict,
                source=source,
                text=text,
                resources=tuple(ids),
                scope=scope,
                node=node,
                is_state=(source, text) in self._about_state,
            )
            for (source, verdict, text, scope, node), ids in self._findings.items()
            if verdict is not Verdict.EXACT or source not in inexact
        )
        return tuple(sorted(found, key=lambda finding: (finding.source.file, finding.source.line)))

    def _add(
        self,
        source: Source,
        verdict: Verdict,
        text: str,
        resources: Iterable[str],
        scope: Scope,
        *,
        node: str = "",
    ) -> None:
        self._reported.add(source)
        self._findings.setdefault((source, verdict, text, scope, node), {}).update(dict.fromkeys(resources))
