"""A running diskless cluster with the example service, on container nodes or emulated machines."""

import re
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.lab_logs import report_lab_logs, report_node_journals
from tests.support.waiting import eventually

from standfast.boot.stages import JOINED
from standfast.devtools.demos.demo_output import Narrator
from standfast.devtools.emulated.boot_site import ADDRESS, WAIT_S
from standfast.devtools.emulated.diskless_lab import CLIENT, DisklessLab
from standfast.errors import StandfastError

OVERLAY = "/etc/cluster/overlay/all"
_CLONE_IMAGE = """
from msgspec.structs import replace
from standfast.boot.image.store import ImageStore, allocate_image_number, open_staging_directory, publish_image
from standfast.boot.settings_store import load_site
from standfast.boot.site.paths import boot_paths_under

paths = boot_paths_under("")
store = ImageStore(paths=paths, site=load_site(paths))
old = store.load_manifest(store.site.image)
with open_staging_directory(store) as image:
    for file in old.files:
        (image / file.name).hardlink_to(store.http_directory / str(old.number) / file.name)
    new = replace(old, number=allocate_image_number(store))
    print(publish_image(store, image, new, [layer.name for layer in old.layers]).number)
"""


class DisklessSite:
    """What a test does as the administrator and as a client."""

    def __init__(self, lab: DisklessLab, nodes: int) -> None:
        self.lab = lab
        self.nodes = list(lab.site.nodes)[:nodes]

    def attempt(self, machine: str, script: str) -> subprocess.CompletedProcess[str]:
        """Run a shell script on a node, on "core" or on "client". As with ssh, the status is 255 if it is off."""
        try:
            command = self.lab.build_command(machine, ("bash", "-ec", script))
        except StandfastError as error:
            if error.code != "lab-off":
                raise
            return subprocess.CompletedProcess(script, 255, "", str(error))  # a fencing may be in progress
        return self.lab.site.core.run(command, timeout_s=WAIT_S)

    def run(self, machine: str, script: str) -> str:
        """Run a script that must succeed, and return its output."""
        result = self.attempt(machine, script)
        assert result.returncode == 0, f"{machine}: {script}: {result.stdout}{result.stderr}"
        return result.stdout

    def wait[T](self, check: Callable[[], T | None], within_s: float = WAIT_S) -> T:
        """Return the first true result of `check`, which can occupy an emulated node's only processor for seconds."""
        return eventually(check, within_s=within_s, pause_s_max=6)

    def find_owner(self) -> str:
        """Return the node whose page the client gets, or ""."""
        return "".join(
            self.attempt(CLIENT, f"curl -fsm 2 --noproxy '*' http://{ADDRESS}/").stdout.split()[-1:]
        )

    def count_members(self, node: str) -> int:
        """Return how many nodes run services as this node sees it. A booting node is not asked, which would slow it."""
        if any(boot.last.word != JOINED for boot in self.lab.site.list_boots(node)[-1:]):
            return 0
        return len(re.findall(r"Online,.* rgmanager", self.attempt(node, "clustat").stdout))

    def await_service(self, within_s: float = WAIT_S) -> str:
        """Wait until all nodes are members and the client is served, and return the service's node."""
        for node in self.nodes:
            self.wait(lambda node=node: self.count_members(node) == len(self.nodes), within_s)
        return self.wait(self.find_owner, within_s)

    def await_stored(self, path: str) -> None:
        """Wait until every node would boot with the file that it has."""
        for node in self.nodes:
            text = self.run(node, f"cat {path}")
            show = f"standfast boot overlay show {node} {path}"
            self.wait(lambda show=show, text=text: self.attempt("core", show).stdout == text)

    def cut_all_power(self) -> None:
        """Cut the power of all nodes at once."""
        switch = f"{self.lab.site.lab.rack.directory}/switch"
        self.lab.site.run_quietly(
            "sh", "-c", "".join(f"{switch} {node} set power 0 & " for node in self.nodes) + "wait"
        )

    def switch_on(self, *nodes: str) -> None:
        """Restore the power of these nodes, by default all."""
        for node in nodes or self.nodes:
            self.lab.switch_on(node)

    def list_power_cuts(self) -> list[str]:
        """Return the node of each power-off since the lab has started."""
        events = self.lab.site.lab.list_power_events()
        return [event.split()[-1] for event in events if "powering off" in event]

    def clone_image(self) -> int:
        """Publish the selected image under a new number, which takes a second instead of a build's time."""
        return int(self.lab.site.run_quietly("python3", "-c", _CLONE_IMAGE))

    def request_identity(self, node: str) -> str:
        """Return the HTTP status that root on the client gets for a node's identity."""
        options = "-s -o /dev/null -w '%{http_code}' --noproxy '*' --local-port 600-1000"
        return self.run(CLIENT, f"curl {options} http://10.1.4.1/identity/{node}")


@contextmanager
def open_diskless_site(nodes: int, *, containers: bool = True) -> Iterator[DisklessSite]:
    """Build an image, and boot a cluster of it. With 0 nodes, only the boot server is set up."""
    with (
        tempfile.TemporaryDirectory(prefix="sfboot", dir="/var/tmp") as directory,
        DisklessLab.create(Narrator(), Path(directory, "lab"), nodes, containers=containers) as lab,
        report_lab_logs(Path(directory, "lab")),
        report_node_journals(lab.site.core),
    ):
        yield DisklessSite(lab, nodes)
