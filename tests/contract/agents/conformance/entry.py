"""What the conformance suite needs to know about an agent, and the freshly booted node on which it runs one."""

import shlex
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext

from msgspec import Struct
from msgspec.structs import replace
from tests.contract.agents.fork_server import ForkServer
from tests.corosync.booted import BootedMachine, some_machines
from tests.support.readiness_checks import build_request, build_service, run_checker, summarize
from tests.support.waiting import eventually

from standfast.resources.builtin import DECLARATIONS
from standfast.wire.agent_calls import ADDRESSES_VARIABLE, DEADLINE_VARIABLE, RunAgent

ADDRESS = "10.77.0.150"  # the service's virtual IP; the node has 10.77.0.1/24 on eth0
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"
TIMEOUT_S = 120

FREEZE = """group=$(readlink "$(ls -d /run/standfast/groups/* | head -1)"); echo 1 >"$group/cgroup.freeze"
(sleep 7; echo 0 >"$group/cgroup.freeze") >/dev/null 2>&1 &"""
"""A `slow_down` that blocks the resource's processes for 7 seconds."""


class Reload(Struct, frozen=True, kw_only=True):
    """Shell scripts for an agent that declares reload-server."""

    change: str  # edits the server's configuration
    is_changed: str  # succeeds once clients get that change
    invalidate: str  # makes the configuration invalid
    repair: str  # undoes that
    make_inapplicable: str = ""  # a valid change that the server discards at a reload


class Sample(Struct, frozen=True):
    """Text that is appended to a configuration file, and whether the server then starts."""

    path: str
    text: str
    starts: bool = False


class Entry(Struct, frozen=True, kw_only=True):
    """One way to use an agent. The scripts run on the node under `sh -e`, with the virtual IP in $ADDRESS."""

    type: str
    variant: str = ""  # distinguishes several entries of one type
    parameters: Mapping[str, str] = {}  # the others have their declared defaults
    variables: Mapping[str, str] = {}  # added to the agent's environment
    setup: str = ""  # only what the manual asks of an administrator, which is nothing below /run
    surroundings: Callable[[Node], AbstractContextManager[object]] = nullcontext  # entered before `setup`
    serves: str  # succeeds if, and only if, a client is served
    fault: str = ""  # takes away a disk or a daemon that the running resource uses
    slow_down: str = ""  # delays the next answer to the deepest monitor by more than 5 seconds
    logs: str = ""  # the files to which no monitor may add a line, as a shell pattern
    reload: Reload | None = None
    samples: tuple[Sample, ...] = ()  # for each, the readiness check must predict the start
    own_unit: str = ""  # the distribution's unit, under which `serves` must succeed too
    linger_s: float = 0  # how long a process that serves no client may outlive the stop
    is_stateless: bool = False  # the agent runs nothing, so its monitor and `serves` also pass after a stop
    is_long: bool = False  # a variation, for the long tier


def build_agent_environment(entry: Entry, depth: int, timeout_s: float) -> dict[str, str]:
    """Return the environment that the daemon would give the agent."""
    declared = DECLARATIONS[entry.type].parameters
    defaults = {one.name: one.default for one in declared if one.default is not None}
    values = {declared[0].name: "one", **defaults, **entry.parameters}
    return {
        **{f"OCF_RESKEY_{name}": value for name, value in values.items()},
        "PATH": PATH,
        "OCF_RESOURCE_TYPE": entry.type,
        "OCF_RESOURCE_INSTANCE": f"{entry.type}:{values[declared[0].name]}",
        "OCF_CHECK_LEVEL": str(depth),
        ADDRESSES_VARIABLE: ADDRESS,
        DEADLINE_VARIABLE: str(time.monotonic() + timeout_s),
        **entry.variables,
    }


class Node:
    """A booted machine on which agents run as they do under the daemon."""

    def __init__(self, machine: BootedMachine, server: ForkServer) -> None:
        self.machine = machine
        self._server = server

    def run_script(self, script: str) -> str:
        """Run a script that must succeed, and return its output."""
        return self.machine.must("env", f"ADDRESS={ADDRESS}", "sh", "-exc", script, timeout_s=TIMEOUT_S)

    def succeeds(self, script: str) -> bool:
        """Return whether a script succeeds."""
        return self.machine.run("env", f"ADDRESS={ADDRESS}", "sh", "-ec", script).returncode == 0

    def run_agent(
        self, entry: Entry, action: str, depth: int = 0, timeout_s: float = TIMEOUT_S
    ) -> tuple[int | None, str]:
        """Run an action, and return its exit status and output."""
        environment = build_agent_environment(entry, depth, timeout_s)
        request = RunAgent(id=1, agent=entry.type, operation=action, environment=tuple(environment.items()))
        _, exited, output = self._server.run(request)
        return exited.status, output

    def require(self, entry: Entry, action: str, depth: int = 0) -> str:
        """Run an action that must succeed, and return its output."""
        status, output = self.run_agent(entry, action, depth)
        assert status == 0, f"{action} of {entry.type} returned {status}: {output}"
        return output

    def check_readiness(self, entry: Entry, *, is_running: bool = False) -> str:
        """Return the verdict of the readiness check, and its first cause."""
        words = (entry.type, *(f"{name}={value}" for name, value in entry.parameters.items()))
        service = build_service(f"ip address={ADDRESS} --resource {shlex.join(words)}")
        request = build_request(replace(service, is_active_here=is_running))
        request = replace(request, running_here=frozenset([service.name] if is_running else ()))
        return summarize(run_checker(request, self.machine.within)[service.name])

    def list_processes_and_mounts(self) -> set[str]:
        """Return the node's mount points and live processes, except for those of systemd itself."""
        found = set(self.machine.must("awk", "{print $5}", "/proc/self/mountinfo").splitlines())
        for line in self.machine.must("ps", "-eww", "-o", "pid=,stat=,cgroup:200=,comm=").splitlines():
            pid, state, group, name = line.split(None, 3)
            is_system = "init.scope" in group or "/systemd-" in group or "/dbus." in group
            is_system |= name.startswith("systemd-")  # such as the generators during a reload
            if not is_system and state[0] not in "ZX" and name not in {"ps", "systemctl"}:
                found.add(f"{name} (process {pid})")
        return found


@contextmanager
def boot_node(entry: Entry) -> Iterator[Node]:
    """Boot a node with the distribution's packages and a new /run, and set it up for an entry."""
    with some_machines(1) as (machine,):
        machine.install_system()
        machine.put("/etc/systemd/system/corosync.service", "")  # masked
        machine.power_on()
        eventually(lambda: machine.unit("multi-user.target", "ActiveState") == "active", what="the boot")
        # Not fork_server(), whose cleanup would take the machine's PIDs for those of the host.
        server = ForkServer((*machine.within, "systemd-run", "--quiet", "--scope", "--property=Delegate=yes"))
        with server.process, server.daemon:
            server.daemon.settimeout(TIMEOUT_S + 10)
            node = Node(machine, server)
            node.run_script("ip address add $ADDRESS/24 dev eth0")
            with entry.surroundings(node):
                node.run_script(entry.setup)
                yield node
