"""The actual state of resources on simulated machines, and the service states derived from it."""

from collections import Counter, defaultdict

from standfast.conf.instances import get_configured_name, list_instances, make_primary_name
from standfast.conf.model import Cluster
from standfast.devtools.simulation.chronicle import (
    ActualState,
    ResourceStateChanged,
    RoleChanged,
    ServiceStateChanged,
    Step,
)
from standfast.devtools.simulation.machine import Machine, Resource
from standfast.devtools.simulation.timeline import Timeline
from standfast.devtools.simulation.trees import PART, STATEFUL, is_shared, list_exclusive_resources
from standfast.ids import ServiceName


class Resources:
    """Changes `Machine.resources`, derives `Machine.services`, and records both in the chronicle."""

    def __init__(self, time: Timeline, chronicle: list[Step], counts: Counter[str]) -> None:
        self._time = time
        self._chronicle = chronicle
        self._counts = counts
        self._definitions: defaultdict[ServiceName, set[frozenset[str]]] = defaultdict(set)
        self._homes: dict[ServiceName, tuple[Machine, int]] = {}

    def register_config(self, cluster: Cluster) -> None:
        """Register a configuration. A service is fully running when all resources of one of its definitions
        run.
        """
        for service in list_instances(cluster):
            self._definitions[service.name].add(list_exclusive_resources(cluster, service.name))
            if home := self._homes.get(service.name):  # what is left of it may be just the new definition
                self._derive_service_state(home[0], service.name)

    def set_resource_state(self, machine: Machine, name: str, resource: Resource) -> None:
        """Record that a resource is on a machine."""
        before = machine.resources.get(name, resource)
        machine.resources[name] = resource
        self._record_state_change(machine, name, resource.service, resource.truth)
        if before.service != resource.service:
            self._derive_service_state(machine, before.service)

    def remove(self, machine: Machine, name: str) -> None:
        """Record that nothing of a resource is left on a machine."""
        if (resource := machine.resources.pop(name, None)) is not None:
            if name.startswith(STATEFUL):
                self.set_role(machine, resource.service, None)
            self._record_state_change(machine, name, resource.service, None)

    def get_role(self, machine: Machine, copy: ServiceName) -> ActualState | None:
        """Return the state of a copy's primary role; None for a secondary."""
        return machine.roles.get(make_primary_name(get_configured_name(copy)))

    def set_role(self, machine: Machine, copy: ServiceName, truth: ActualState | None) -> None:
        """Record the state of a copy's primary role. DEAD means that it lost the role without a demotion."""
        name = make_primary_name(get_configured_name(copy))
        if machine.roles.pop(name, None) is not truth:
            self._chronicle.append(RoleChanged(self._time.now_ms, machine.nodeid, name, truth))
        if truth is not None:
            machine.roles[name] = truth

    def fail(self, machine: Machine, name: str) -> None:
        """Let a resource fail; it still needs a stop."""
        self.set_resource_state(machine, name, Resource(machine.resources[name].service, ActualState.DEAD))

    def kill_servers(self, machine: Machine) -> None:
        """Kill the processes of all services; addresses, mounts and guests stay."""
        for name in tuple(machine.resources):
            if name.startswith((PART, STATEFUL)):
                self.fail(machine, name)

    def _record_state_change(
        self, machine: Machine, name: str, service: ServiceName, truth: ActualState | None
    ) -> None:
        self._chronicle.append(ResourceStateChanged(self._time.now_ms, machine.nodeid, service, name, truth))
        self._derive_service_state(machine, service)

    def _derive_service_state(self, machine: Machine, service: ServiceName) -> None:
        own = {n: r.truth for n, r in machine.resources.items() if r.service == service and not is_shared(n)}
        before = machine.services.pop(service, None)
        if ActualState.DEAD in own.values():
            machine.services[service] = ActualState.DEAD
        elif own:
            is_whole = ActualState.PART not in own.values() and frozenset(own) in self._definitions[service]
            machine.services[service] = ActualState.WHOLE if is_whole else ActualState.PART
        if (truth := machine.services.get(service)) is not before:
            self._chronicle.append(ServiceStateChanged(self._time.now_ms, machine.nodeid, service, truth))
            if truth is ActualState.WHOLE:
                self.count_move(machine, service)

    def count_move(self, machine: Machine, service: ServiceName) -> None:
        """Count a failover or relocation if a service or primary has started on another machine than before."""
        home, boots = self._homes.get(service, (machine, machine.boots))
        if home is not machine:
            lost = not home.powered or home.boots != boots
            self._counts[f"moves: {'taken over' if lost else 'relocated'}"] += 1
        self._homes[service] = (machine, machine.boots)
