"""Tracks running resources that their agents report as degraded, and logs when that condition begins and ends.

A warning from a start remains until the stop. If a status check repeats the warning, the checks decide when it is
cleared.
"""

from collections.abc import Callable, Collection

from msgspec.structs import replace

from standfast.ids import ServiceName
from standfast.node.services.address_conflicts import explain_address_conflict
from standfast.node.services.agent_delays import AgentDelays
from standfast.node.services.hangs import ObservedHangs
from standfast.resources.agent_call import DEGRADED, RUNNING_PROMOTED, AgentOperation
from standfast.resources.ocf_agents import PREFIX
from standfast.resources.resource import ResourceKey
from standfast.resources.walk import RunAgent
from standfast.wire.health import WarningFields, decode_agent_message
from standfast.wire.resource_state import ResourceState, find_resource_state

TEXT = "is running but degraded"
START_WARNING = "start.warning"

Note = Callable[[str, str, str], None]


class ResourceWarnings:
    """The current agent warnings and reported states for the resources on this node."""

    def __init__(self) -> None:
        self.delays = AgentDelays()
        self.hangs = ObservedHangs()
        self._degraded: dict[tuple[ServiceName, ResourceKey], tuple[WarningFields, ...]] = {}
        self._start_warnings: dict[tuple[ServiceName, ResourceKey], tuple[WarningFields, ...]] = {}
        self._waits: dict[ServiceName, tuple[WarningFields, ...]] = {}
        self._full: dict[tuple[ServiceName, ResourceKey], str] = {}
        self.states: dict[tuple[ServiceName, str], ResourceState] = {}
        self.on_state_change: Callable[[], None] = lambda: None
        self.explain_conflict: Callable[[str], WarningFields] = explain_address_conflict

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
        decoded = tuple(map(decode_agent_message, warnings))
        current: tuple[WarningFields, ...] = ()
        if call.operation is AgentOperation.STATUS:
            is_degraded = call.agent.startswith(PREFIX) and exit_code in DEGRADED
            current = (WarningFields(f"{name} {TEXT}"),) if is_degraded else decoded
        text, _ = combine_warnings(current)
        self._update_start_warnings(service, call, exit_code, note, decoded)
        self._full.pop(place, "")
        if has_full_disk:
            self._full[place] = text
        if text:
            if place not in self._degraded and note is not None:
                note("resource.degraded", service, text)
            self._degraded[place] = current
        elif self._degraded.pop(place, ()) and exit_code in (0, RUNNING_PROMOTED) and note is not None:
            note("resource.well", service, f"{name} is no longer degraded")

    def record_state(
        self, service: ServiceName, call: RunAgent, exit_code: int | None, note: Note | None, output: str
    ) -> None:
        """Update a resource's own state from its agent's output, and add each change of its problem to the history."""
        name = f"{call.agent}:{call.name}"
        state, has_failed = find_resource_state(output), exit_code not in (0, RUNNING_PROMOTED)
        if has_failed or call.operation in (AgentOperation.STOP, AgentOperation.MIGRATE):
            if state is not None and state.disks is not None:  # they may have changed since the last monitor
                last = self.states.get((service, name), ResourceState(service=service, resource=name))
                self.states[service, name] = replace(last, disks=state.disks)
                self.on_state_change()
            if self.states.pop((service, name), ResourceState()).disks is not None:
                self.on_state_change()
        elif state is not None:
            earlier = self.states.get((service, name), ResourceState())
            self.states[service, name] = replace(state, service=service, resource=name)
            if self.states[service, name] != earlier:
                self.on_state_change()  # at once, so that a command that waits for this call sees the state
            if note is not None and state.problem != earlier.problem:
                event = "resource.degraded" if state.problem else "resource.well"
                note(event, service, state.problem or f"{name} is no longer degraded")

    def _update_start_warnings(
        self,
        service: ServiceName,
        call: RunAgent,
        exit_code: int | None,
        note: Note | None,
        warnings: tuple[WarningFields, ...],
    ) -> None:
        place = (service, call.key)
        standing = self._start_warnings.pop(place, ())
        if call.operation is AgentOperation.START:
            standing = warnings if exit_code == 0 else ()
            if warnings and note is not None:
                note(START_WARNING, service, combine_warnings(warnings)[0])
        elif call.operation is AgentOperation.STOP:
            standing = ()
        else:
            standing = tuple(warning for warning in standing if warning not in warnings)
        if standing:
            self._start_warnings[place] = standing

    def record_wait(self, service: ServiceName, text: str) -> None:
        """Show what the running stop of a service is waiting for."""
        self._waits[service] = (WarningFields(text),)
        self.on_state_change()

    def end_wait(self, service: ServiceName) -> None:
        """Withdraw the warning of `record_wait`, if there is one."""
        if self._waits.pop(service, ()):
            self.on_state_change()

    def record_address_conflict(self, service: ServiceName, message: str, note: Note | None) -> None:
        """Show that a start waits for an address. `message` is the agent's, and `note` adds it to the history."""
        conflict = self.explain_conflict(decode_agent_message(message).problem)
        earlier = self.delays.address_conflicts.get(service)
        self.delays.address_conflicts[service] = conflict
        if conflict != earlier:
            self.on_state_change()
        if earlier is None and note is not None:
            note("agent.slow", service, f"the start is waiting: {conflict.problem}")

    def end_address_conflict(self, service: ServiceName) -> None:
        """Withdraw the warning of `record_address_conflict`, if there is one."""
        if self.delays.address_conflicts.pop(service, None):
            self.on_state_change()

    def find_full_disk_warning(self, service: ServiceName, keys: Collection[ResourceKey]) -> str:
        """Return the disk-full warning from the last check of one of these file systems, or "" if none is full."""
        return next((text for (name, key), text in self._full.items() if name == service and key in keys), "")

    def list_states(self) -> tuple[ResourceState, ...]:
        """Return the states that agents have reported, and those that the daemon has observed."""
        return tuple((self.states | self.hangs.states).values())

    def get_warnings(self) -> dict[ServiceName, tuple[WarningFields, ...]]:
        """Return the warnings of each service that has any."""
        found = dict(self._waits)
        for (service, _), warnings in self._degraded.items():
            found[service] = (*found.get(service, ()), *warnings)
        for (service, _), (first, *others) in self._start_warnings.items():
            labelled = replace(first, problem=f"during start: {first.problem}")
            found[service] = (*found.get(service, ()), labelled, *others)
        return found


def combine_warnings(warnings: Collection[WarningFields]) -> tuple[str, WarningFields]:
    """Return several warnings as one text, and as one problem with one remedy."""
    remedies = dict.fromkeys(warning.remedy for warning in warnings if warning.remedy)
    fields = WarningFields("; ".join(warning.problem for warning in warnings), "; ".join(remedies))
    return "; ".join(warning.text for warning in warnings), fields
