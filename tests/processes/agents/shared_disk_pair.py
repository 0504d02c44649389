"""Two nodes in namespaces that share disks; all services begin on the first, which then loses its power."""

import shutil
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support.daemon_calls import status_at
from tests.support.lab_logs import report_lab_logs
from tests.support.waiting import eventually

from standfast.lab.cluster import Lab, LabOptions
from standfast.lab.layout import LabPaths, node_daemon_command

FIRST, SECOND = "vapp1", "vapp2"
AGENTS = "agents"  # the nodes look for agents in this folder, too
START_S_MAX = 100.0  # longest time until everything has started, on a loaded machine


def configuration(power: Path, services: str) -> str:
    """A cluster.conf of two nodes in which every service prefers the first."""
    nodes = "".join(
        f'<clusternode name="{name}" votes="1" nodeid="{number}"><fence><method name="power">'
        f'<device name="power" port="{name}"/></method></fence></clusternode>\n'
        for number, name in enumerate((FIRST, SECOND), 1)
    )
    return f"""<?xml version="1.0"?>
<cluster name="shelter" config_version="1">
<clusternodes>
{nodes}</clusternodes>
<cman two_node="1" expected_votes="1"/>
<fence_daemon post_join_delay="60"/>
<fencedevices><fencedevice name="power" agent="fence_lab" ipaddr="{power}"/></fencedevices>
<rm><failoverdomains><failoverdomain name="first" ordered="1" nofailback="1">
<failoverdomainnode name="{FIRST}" priority="1"/><failoverdomainnode name="{SECOND}" priority="2"/>
</failoverdomain></failoverdomains>
{services}
</rm></cluster>
"""


class Shelter:
    """The running cluster."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab

    def shell(self, on: str, *commands: str) -> str:
        """Have a node's shell run commands, all of which must work; returns what they print."""
        done = self.lab.node(on).run(["sh", "-ec", "\n".join(commands)], timeout_s=60)
        assert done.returncode == 0, f"{commands}: {done.stdout}{done.stderr}"
        return done.stdout.strip()

    def states(self, on: str) -> dict[str, tuple[str, str | None]]:
        """The state and the owner of each service, as a node sees it."""
        status = status_at(self.lab.place.control_socket(on))
        services = () if status is None else status.services or ()
        return {service.name: (service.state, service.owner) for service in services}

    def wait_for_all_on(self, name: str) -> None:
        """Wait until every service is started on this node."""
        seen: list[dict[str, tuple[str, str | None]]] = []

        def look() -> bool:
            seen[:] = [self.states(name)]
            return bool(seen[0]) and set(seen[0].values()) == {("started", name)}

        try:
            eventually(look, within_s=START_S_MAX)
        except AssertionError:
            raise AssertionError(f"not all are started on {name}: {seen}") from None

    def mounted(self, on: str) -> set[str]:
        """The loop devices that a node has mounted, except those that it has inherited from the host."""
        lines = self.shell(on, "cat /proc/self/mountinfo").splitlines()
        return _list_loop_devices(lines) - _list_loop_devices(
            Path("/proc/self/mountinfo").read_text().splitlines()
        )


def _list_loop_devices(mounts: list[str]) -> set[str]:
    return {source for line in mounts if (source := line.split(" - ")[1].split()[1]).startswith("/dev/loop")}


@contextmanager
def shelter(
    make_services: Callable[[Path, ExitStack], str], prepare: Sequence[str] = ()
) -> Iterator[Shelter]:
    """Make the cluster, with all services on the first node; everything goes away with the block.

    `make_services` gets a folder that both nodes see, and returns the services' elements. `prepare`: the words before the
    daemon's command, on each node.
    """
    folder = Path(tempfile.mkdtemp(prefix="sf-shelter-", dir="/tmp"))
    folder.chmod(0o755)
    with ExitStack() as stack:
        stack.callback(shutil.rmtree, folder, ignore_errors=True)
        config = folder / "cluster.conf"
        config.write_text(configuration(folder / "lab/power.sock", make_services(folder, stack)))
        command = node_daemon_command(LabPaths(directory=folder / "lab"))
        daemon = (*prepare, *command, "--agents", str(folder / AGENTS))
        lab = stack.enter_context(Lab.up(LabOptions(directory=folder / "lab", config=config, daemon=daemon)))
        with report_lab_logs(lab.place.directory):
            made = Shelter(lab)
            made.wait_for_all_on(FIRST)
            yield made
