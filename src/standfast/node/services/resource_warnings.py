"""Tracks running resources that their agents report as degraded, and logs when that condition begins and ends.

A warning from a start remains until the stop. If a status check repeats the warning, the checks decide when it is
cleared.
"""

from collections.abc import Callable, Collection

from standfast.ids import ServiceName
from standfast.resources.agent_call import DEGRADED, RUNNING_PROMOTED, AgentOperation
from standfast.resources.ocf_agents import PREFIX
from standfast.resources.resource import ResourceKey
from standfast.resources.walk import RunAgent

TEXT = "is running but degraded"
START_WARNING = "start.warning"

Note = Callable[[str, str, str], None]


class ResourceWarnings:
    """The current agent warnings for the resources on this node."""

    def __init__(self) -> None:
        self._degraded: dict[tuple[ServiceName, ResourceKey], str] = {}
        self._start_warnings: dict[tuple[ServiceName, ResourceKey], tuple[str, ...]] = {}
        self._full: dict[tuple[ServiceName, ResourceKey], str] = {}

    def record_outcome(
        self,
        service: ServiceName,
        call: RunAgent,
        exit_code: int | None,
        note: Note | None,
        warnings: tuple[str, ...] = (),
        *,
        has_full_disk: bool = False,
    ) -> None:
        """Update the warnings from an agent's exit code and a built-in agent's `warnings`. `note` adds to the history."""
        if call.operation is AgentOperation.NOTIFY:
            return
        place, name = (service, call.key), f"{call.agent}:{call.name}"
        text = ""
        if call.operation is AgentOperation.STATUS:
            is_degraded = call.agent.startswith(PREFIX) and exit_code in DEGRADED
            text = f"{name} {TEXT}" if is_degraded else "; ".join(warnings)
        self._update_start_warnings(service, call, exit_code, note, warnings)
        self._full.pop(place, "")
        if has_full_disk:
            self._full[place] = text
        if text:
            if place not in self._degraded and note is not None:
                note("resource.degraded", service, text)
            self._degraded[place] = text
        elif self._degraded.pop(place, "") and exit_code in (0, RUNNING_PROMOTED) and note is not None:
            note("resource.well", service, f"{name} is no longer degraded")

    def _update_start_warnings(
        self,
        service: ServiceName,
        call: RunAgent,
        exit_code: int | None,
        note: Note | None,
        warnings: tuple[str, ...],
    ) -> None:
        place = (service, call.key)
        standing = self._start_warnings.pop(place, ())
        if call.operation is AgentOperation.START:
            standing = warnings if exit_code == 0 else ()
            if warnings and note is not None:
                note(START_WARNING, service, "; ".join(warnings))
        elif call.operation is AgentOperation.STOP:
            standing = ()
        else:
            standing = tuple(text for text in standing if text not in warnings)
        if standing:
            self._start_warnings[place] = standing

    def find_full_disk_warning(self, service: ServiceName, keys: Collection[ResourceKey]) -> str:
        """Return the disk-full warning from the last check of one of these file systems, or "" if none is full."""
        return next((text for (name, key), text in self._full.items() if name == service and key in keys), "")

    def get_warnings(self) -> dict[ServiceName, str]:
        """Return the combined warning text for each service that has warnings."""
        found: dict[ServiceName, list[str]] = {}
        for (service, _), text in self._degraded.items():
            found.setdefault(service, []).append(text)
        for (service, _), texts in self._start_warnings.items():
            found.setdefault(service, []).append(f"during start: {'; '.join(texts)}")
        return {service: "; ".join(texts) for service, texts in found.items()}
