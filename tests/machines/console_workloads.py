"""Services for the console's scenario tests. They log their own starts and stops, so a test does not rely on the cluster."""

import re
import sys
from collections import Counter

from tests.machines.console_site import ONE, WAIT_S, Site
from tests.support.waiting import eventually

NODES = ("vapp1", "vapp2", "vapp3")
_SERVER = """import os, signal, socket, sys
log, name, *ports = sys.argv[1:]
def record(event):
    with open(log, "a") as file:
        file.write(f"{event} {name} {socket.gethostname()} {os.getpid()}\\n")
signal.signal(signal.SIGTERM, lambda *_: (record("stop"), os._exit(0)))
listeners = [socket.create_server(("", int(port))) for port in ports]
record("start")
while listeners:
    with listeners[0].accept()[0] as client:
        client.recv(4096)
        client.sendall(f"HTTP/1.0 200 OK\\r\\n\\r\\n{name} {socket.gethostname()}".encode())
signal.pause()
"""
_SCRIPT = """#!/bin/sh
on=/run/${0##*/}.on
case $1 in
start) [ ! -f $0.bad-start ] || { cat $0.bad-start; exit 1; }; touch $on ;;
stop) [ -f $on ] || exit 0; [ ! -f $0.bad-stop ] || { cat $0.bad-stop; exit 1; }; rm $on ;;
status) [ -f $on ] || exit 3 ;;
esac
"""


class Workloads:
    """Adds services to the lab's configuration, and restores the cluster afterwards."""

    def __init__(self, site: Site) -> None:
        self.site, self.directory = site, site.lab.place.directory
        self.original = site.run("vapp1", "standfast", "config", "show", "--show-secrets")
        self._log, self._killed = self.directory / "workloads.log", set[str]()
        self._log.write_text("")
        (self.directory / "server.py").write_text(_SERVER)

    def build_command(self, name: str, port: str = "") -> str:
        return f"{sys.executable} -IS {self.directory}/server.py {self._log} {name} {port}".strip()

    def build_service(self, name: str, rules: str = "", *, port: str = "") -> str:
        """Return a service with one server process."""
        process = f'<process name="{name}" command="{self.build_command(name, port)}"/>'
        return f'<service name="{name}">{rules}{process}</service>'

    def build_script_service(self, name: str) -> str:
        """Return a service whose start or stop prints the file NAME.bad-start or NAME.bad-stop, and fails."""
        script = self.directory / name
        script.write_text(_SCRIPT)
        script.chmod(0o755)
        return f'<service name="{name}"><script name="{name}" file="{script}"/></service>'

    def add(self, *services: str) -> None:
        self.apply(self.original.replace("</rm>", "\n".join((*services, "</rm>"))), "--wait")

    def apply(self, text: str, *options: str) -> None:
        """Activate a configuration, and wait until the console has it."""
        file = self.directory / "next.conf"
        file.write_text(text)
        self.site.run("vapp1", "standfast", "config", "apply", str(file), "--auto-version", "--yes", *options)
        version = int(re.search(r'config_version="(\d+)"', self.site.fetch_config())[1])
        eventually(lambda: self.site.fetch_cluster()["config_version"] == version, within_s=WAIT_S)

    def list_events(self, name: str) -> list[list[str]]:
        """Return the event, the node and the process ID of each start and stop."""
        lines = (line.split() for line in self._log.read_text().splitlines())
        return [[event, *rest] for event, logged, *rest in lines if logged == name]

    def count_starts(self, name: str) -> int:
        return sum(event == "start" for event, *_ in self.list_events(name))

    def map_processes(self, name: str) -> dict[str, str]:
        """Return the process ID on each node where the server's last event is a start."""
        last = {node: (event, pid) for event, node, pid in self.list_events(name)}
        return {node: pid for node, (event, pid) in last.items() if event == "start"}

    def await_copies(self, name: str, count: int) -> dict[str, str]:
        eventually(lambda: len(self.map_processes(name)) == count, what=f"{count} of {name}", within_s=WAIT_S)
        return self.map_processes(name)

    def find_node(self, name: str) -> str:
        (node,) = self.await_copies(name, 1)
        return node

    def count_fewest_copies(self, name: str, since: int) -> int:
        """Return the lowest number of running copies after the first `since` events."""
        events = [event for event, *_ in self.list_events(name)]
        counts = (Counter(events[:end]) for end in range(since, len(events) + 1))
        return min(count["start"] - count["stop"] for count in counts)

    def crash(self, name: str) -> None:
        node = self.find_node(name)
        self.site.run(node, "sh", "-c", f"kill -KILL {self.map_processes(name)[node]}")
        self._record_stop(name, node)

    def kill_node(self, node: str, *names: str) -> None:
        """Cut the power of a node, which ends the named servers on it."""
        self.site.lab.kill(node)
        self._killed.add(node)
        for name in names:
            self._record_stop(name, node)

    def _record_stop(self, name: str, node: str) -> None:
        with self._log.open("a") as file:
            file.write(f"stop {name} {node} -\n")

    def fetch(self, address: str, port: str) -> str:
        """Return the name and the node of the server at an address, or ""."""
        command = ("curl", "--noproxy", "*", "-sf", "-m", "20", f"http://{address}:{port}/")
        return self.site.lab.core.run(command).stdout

    def restore(self) -> None:
        """Undo everything that a test can leave behind, also if it has failed."""
        site = self.site
        for file in self.directory.glob("*.bad-st*"):
            file.unlink()
        for node in self._killed:
            site.lab.power_on(node)
        site.api.get(ONE)
        site.api.send(f"{ONE}/configuration/discard")
        site.await_nodes(len(NODES))
        if site.fetch_cluster()["status"]["maintenance"]:
            site.run("vapp1", "standfast", "cluster", "maintenance", "off", "--yes", "--force")
        self.apply(self.original)
        site.await_members(len(NODES))
