"""What the daemon itself has observed about hangs on this node, for the agent calls and the status that depend on it."""

from contextlib import suppress

from msgspec import Struct

from standfast.ids import ServiceName
from standfast.linux.process_table import read_process_stat
from standfast.node.agents.executor import AgentOutcome
from standfast.node.services.process_exit_watch import RecordedProcess
from standfast.resources.agent_call import AgentOperation, find_action
from standfast.resources.resource import ResourceNode
from standfast.wire.resource_state import ResourceState


class Hang(Struct, frozen=True):
    """A server that accepts no connections. With a `failure`, its monitor fails with that message."""

    process: RecordedProcess
    failure: str = ""


class ObservedHangs:
    """The findings of the port watch and of the endpoint checks. Resources are named TYPE:NAME."""

    def __init__(self) -> None:
        self.servers: dict[tuple[ServiceName, str], Hang] = {}
        self.saturated: dict[tuple[ServiceName, str], RecordedProcess] = {}  # a monitor's request must wait
        self.backlogged: set[tuple[ServiceName, str]] = set()  # likewise, in a queue that moves
        self.states: dict[tuple[ServiceName, str], ResourceState] = {}
        self.busy: set[ServiceName] = set()  # one of its servers lets clients wait, but works
        self.unanswering: set[ServiceName] = (
            set()
        )  # an endpoint has a lasting failure on this node, the owner

    def find_failure(self, service: ServiceName, node: ResourceNode) -> str:
        """Return why the resource's monitor must fail, or ""."""
        hang = self._find_hang(service, node)
        return hang.failure if hang else ""

    def is_saturated(self, service: ServiceName, node: ResourceNode) -> bool:
        """Return True if the server runs and serves others, but has no connection to spare for its monitor."""
        process = self.saturated.get((service, f"{node.type}:{node.name}"))
        return process is not None and _read_state(process) in {"R", "S", "D"}

    def excuse_timeout(self, service: ServiceName, node: ResourceNode) -> AgentOutcome | None:
        """Return the outcome of a monitor whose request has timed out behind other clients, or None for a hang."""
        resource = f"{node.type}:{node.name}"
        if (service, resource) in self.backlogged:
            warning = f"{resource} is overloaded, so new clients wait; raise the server's limit"
            return AgentOutcome(exit_code=0, warnings=(warning,))
        return AgentOutcome(exit_code=0) if self.is_saturated(service, node) else None

    def should_hurry_stop(self, service: ServiceName, node: ResourceNode) -> bool:
        """Return True if the resource may hang, and cluster.conf sets no timeout for its stop."""
        action = find_action(node, AgentOperation.STOP)
        if action is not None and action.timeout_written:
            return False
        return service in self.unanswering or self._find_hang(service, node) is not None

    def _find_hang(self, service: ServiceName, node: ResourceNode) -> Hang | None:
        """Return the resource's hang, unless its process has since been replaced, or a debugger holds it."""
        hang = self.servers.get((service, f"{node.type}:{node.name}"))
        return hang if hang and _read_state(hang.process) not in {"", "t"} else None


def _read_state(process: RecordedProcess) -> str:
    """Return the letter for the state of a process, or "" if it has exited."""
    with suppress(OSError):
        if (stat := read_process_stat(process[0])) and stat.start_time == process[1] and stat.is_alive:
            return stat.state
    return ""
