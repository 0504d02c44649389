"""A cluster on corosync whose nodes each run an earlier release or the checkout."""

import re
import subprocess
import sys
import sysconfig
import tempfile
import venv
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.corosync.booted import ROOT
from tests.corosync.storm_lab import TOTEM, need_corosync, storm_rig
from tests.corosync.storm_rig import Rig
from tests.support.releases import CURRENT, extract_release, has_history
from tests.support.waiting import WAIT_S_MAX, eventually

from standfast.lab.client_protocol import DaemonAction

INSTALLED = "/etc/cluster/installed"  # on each node, a link to the source of its release
COMMANDS = ("standfast", "clustat", "clusvcadm", "ccs_tool", "cman_tool", "fence_node")


class Releases:
    """A Python that finds on each node the release which is installed there, for daemon, agents and commands alike."""

    def __init__(self, folder: Path) -> None:
        self.are_distinct = has_history()
        self._folder = folder
        venv.create(folder / "venv", symlinks=True)
        self.python = folder / "venv/bin/python"
        packages = folder / f"venv/lib/python{sys.version_info.major}.{sys.version_info.minor}/site-packages"
        (packages / "installed.pth").write_text(f"{INSTALLED}\n{sysconfig.get_path('purelib')}\n")
        entry_points = {name: ("cli.start", name) for name in COMMANDS}
        for name, (module, main) in (entry_points | {"standfast-ricci": ("ricci.program", "run")}).items():
            program = self.python.with_name(name)
            program.write_text(
                f"#!{self.python}\nfrom standfast.{module} import {main}\nraise SystemExit({main}())\n"
            )
            program.chmod(0o755)

    def prepare_source(self, release: int) -> Path:
        """Return the source of a release, which is extracted at its first use."""
        source = (ROOT if release == CURRENT else self._folder / str(release)) / "src"
        if not source.exists():
            extract_release(release, source.parent, "src")
            # On a busy machine, compiling would exceed a restart's grace period.
            words = (sys.executable, "-m", "standfast.node.daemon", "--help")
            subprocess.run(words, cwd=source, capture_output=True, check=True)
        return source


class MixedRig:
    """The rig, and what is done to its nodes' releases."""

    def __init__(self, rig: Rig, releases: Releases) -> None:
        self.rig = rig
        self.releases = releases
        self.installed: dict[str, int] = {}

    def typed(self, on: str, line: str) -> str:
        """Run a command of the release that a node has; it has to succeed."""
        path = f"PATH={self.releases.python.parent}:$PATH"
        done = self.rig.node(on).run(["sh", "-ec", f"{path}\n{line}"], timeout_s=WAIT_S_MAX)
        assert done.returncode == 0, f"{on}: {line}\n{done.stdout}{done.stderr}"
        return done.stdout

    def put(self, on: str, release: int) -> None:
        """Replace the files, as a package does; the daemon does not know yet."""
        self.rig.shell(on, f"ln -sfn {self.releases.prepare_source(release)} {INSTALLED}")
        self.installed[on] = release

    def install(self, on: str, release: int) -> None:
        """Replace the files and the daemon. The one before may have begun a moment ago, and still read its files."""
        self.releases.prepare_source(release)
        eventually(lambda: self._has_loaded_its_agents(on), what=f"the agents' server of {on}")
        self.put(on, release)
        self.typed(on, "standfast node restart-daemon")
        self.all_take_part()

    def install_all(self, releases: Sequence[int]) -> None:
        """Give each node its release, restarting only the daemons whose release changes."""
        for name, release in zip(self.rig.names, releases, strict=True):
            if self.installed[name] != release:
                self.install(name, release)

    def _has_loaded_its_agents(self, on: str) -> bool:
        """Whether the fork server, under the name that it has in any release, waits for work.

        Up to 0.3.0, it imports the unused agents 10 s after its start, and fails if its files are replaced then.
        """
        states = (
            self.rig.node(on).run(["ps", "-e", "-ww", "-o", "stat,etimes,args"], timeout_s=WAIT_S_MAX).stdout
        )
        found = re.search(r"^S\S* +(\d+) .* -m standfast\.agents\.(fork_)?server( |$)", states, re.MULTILINE)
        return found is not None and not 5 <= int(found[1]) <= 12

    def start(self, release: int) -> None:
        """Start all daemons, of this release."""
        for name in self.rig.names:
            self.put(name, release)
        for name in self.rig.names:
            self.rig.lab.operate_daemon(name, DaemonAction.START)
        self.all_take_part()

    def comes_back(self, name: str) -> None:
        """Switch a node on once it has been fenced, and start its daemon."""
        eventually(lambda: ("fence.done", name) == self._last_of_fencing(name), what=f"the fencing of {name}")
        self.rig.lab.power_on(name)
        self.rig.lab.operate_daemon(name, DaemonAction.START)
        self.all_take_part()

    def _last_of_fencing(self, name: str) -> tuple[str, str] | None:
        events = reversed(self.rig.events(self.rig.others(name)[0]))
        return next(
            (one for one in events if one[1] == name and one[0].startswith(("fence.", "member."))), None
        )

    def all_take_part(self) -> None:
        def are_all_seen(on: str) -> bool:
            status = self.rig.status(on)
            return (
                status is not None and status.synced and all(n.manager and not n.victim for n in status.nodes)
            )

        eventually(lambda: all(are_all_seen(name) for name in self.rig.names), what="a whole cluster")


@contextmanager
def mixed_rig(
    release: int,
    *,
    agent: str = "",
    more: str = "",
    nodes: int = 3,
    totem: str = TOTEM,
    edit: str = "",
    watchdogs: bool = False,
) -> Iterator[MixedRig]:
    """Nodes of one release, whose service runs. `edit` is a sed script for their cluster.conf."""
    need_corosync()
    with tempfile.TemporaryDirectory(prefix="sf-releases-", dir="/tmp") as folder:
        Path(folder).chmod(0o755)
        releases = Releases(Path(folder))
        with storm_rig(
            nodes,
            totem=totem,
            start=False,
            python=str(releases.python),
            agent=agent,
            more=more,
            watchdogs=watchdogs,
        ) as rig:
            mixed = MixedRig(rig, releases)
            for name in rig.names if edit else ():
                rig.shell(name, f"sed -i '{edit}' /etc/cluster/cluster.conf")
            mixed.start(release)
            rig.owner()
            yield mixed
