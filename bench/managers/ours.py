"""Standfast's commands for the comparison with Pacemaker."""

import re
import subprocess
from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import override

from bench.managers.constrained import NODES, SITES, Scene
from bench.managers.manager import WEB_SCRIPT, Command, Site, cluster_conf, must
from tests.corosync.mixed_rig import INSTALLED, Releases
from tests.corosync.storm_lab import ADDRESS, configuration
from tests.corosync.storm_rig import SERVICE
from tests.support.drills import drill_nodes

from standfast.lab.client_protocol import DaemonAction
from standfast.lab.cluster import Node
from standfast.lab.layout import corosync_daemon_command


class Standfast:
    """See `Manager`."""

    name = "Standfast"
    daemon = corosync_daemon_command()
    status: Command = ("clustat",)
    move: Command = ("standfast", "service", "move", SERVICE)
    totem = ""
    ccs_tool = "ccs_tool"

    def __init__(self) -> None:
        self._version = 1
        self._idle: list[str] = []

    def install(self, site: Site, node: Node) -> None:
        """Nothing is missing: each machine has the host's checkout, and the cluster.conf."""

    def enable_power_probe(self, site: Site) -> bool:
        """Drills enable the probe; nothing is set."""

        def bring_back(name: str) -> None:
            site.lab.power_on(name)
            site.lab.operate_daemon(name, DaemonAction.START)

        drill_nodes(site.lab, site.names, bring_back)
        report = site.first.run(("standfast", "doctor")).stdout
        assert "power probe" in report, report
        assert "not used for" not in report, report
        return True

    def delay_fencing(self, site: Site, seconds: int) -> None:
        """The node that runs the service has a head start by default."""

    def is_own(self, command_line: str) -> bool:
        """The daemon, and the server of its agents."""
        return "standfast.node.daemon" in command_line or "fork_server" in command_line

    def is_whole(self, site: Site) -> bool:
        """By what `clustat` shows on each node."""
        tables = (site.lab.node(name).run(self.status).stdout for name in site.names)
        whole = (len(site.names), 1 + len(self._idle))
        return all((table.count("rgmanager"), table.count(" started")) == whole for table in tables)

    def load(self, site: Site, idle: Sequence[str]) -> Command:
        """An edited file is proposed; so it is with each change."""
        self._idle = list(idle)
        self._version += 1
        text = cluster_conf(site.folder, site.names, _elements(idle))
        path = site.folder / "new.conf"
        path.write_text(text.replace('config_version="1"', f'config_version="{self._version}"'))
        path.chmod(0o640)
        return (self.ccs_tool, "update", str(path))

    def add(self, site: Site, name: str) -> Command:
        """The file has one service more."""
        return self.load(site, [*self._idle, name])

    def change(self, site: Site) -> Command:
        """The file has another version."""
        return self.load(site, self._idle)

    def changed_at_s(self, site: Site, node: Node) -> float | None:
        """By the daemon's log."""
        log = site.lab.place.log(node.name).read_text()
        found = re.search(rf"(\d{{4}}-\S+) \S+ +config\.activated .*\b{self._version}\b", log)
        return None if found is None else datetime.fromisoformat(found[1]).timestamp()

    def plan(self, site: Site, nodes: int, services: int, *, is_new: bool) -> Command:
        """`standfast forecast --file`."""
        names = [f"vapp{number}" for number in range(1, nodes + 1)]
        idle = [f"idle{number}" for number in range(services)]
        path = site.folder / "plan.conf"
        path.write_text(configuration(names, "/run/power.sock", service="", more=_elements(idle)))
        running = ",".join(f"{name}={names[number % nodes]}" for number, name in enumerate(idle))
        lost = () if is_new else (f"--online={','.join(names[:-1])}", f"--running={running}")
        return ("standfast", "forecast", "--file", str(path), *lost)

    def plan_constrained(self, site: Site, scene: Scene) -> Command:
        """`standfast forecast --file`."""
        text = configuration(NODES, "/run/power.sock", service="", more="".join(_render_scene(scene)))
        for node in NODES:
            content = f'<attribute name="site" value="{SITES[node]}"/><capacity cpu="{scene.cpus}"/>'
            text = re.sub(f'<clusternode name="{node}".*?>', rf"\g<0>{content}", text)
        path = site.folder / "plan.conf"
        path.write_text(text)
        running = [f"{service.name}={service.node}" for service in scene.services]
        running += (f"{clone}={node}" for clone in scene.clones for node in NODES)
        running += (f"primary:{clone}={NODES[-1]}" for clone in scene.promotable)
        return (
            "standfast",
            "forecast",
            "--file",
            str(path),
            f"--online={','.join(NODES[:-1])}",
            f"--running={','.join(running)}",
        )

    def list_planned(self, site: Site, scene: Scene, output: str) -> list[str]:  # noqa: ARG002 - as all managers
        """Compare the printed nodes with the scene."""
        before = {service.name: service.node for service in scene.services}
        after = re.findall(r"^(?:service|primary):((?:idle|clone)\d+): on (\w+)$", output, re.MULTILINE)
        return [name for name, node in after if node != before.get(name, NODES[-1])]


class StandfastRelease(Standfast):
    """The checkout or an earlier release. Both run in the same way, with compiled bytecode as in a package."""

    def __init__(self, name: str, releases: Releases, protocol: int) -> None:
        super().__init__()
        self._source = releases.prepare_source(protocol)
        subprocess.run(
            (releases.python, "-m", "compileall", "-qq", "-x", "/tests/", self._source), check=True
        )
        self._program = str(releases.python.with_name("standfast"))
        self.name = name
        self.daemon = (str(releases.python), *Standfast.daemon[1:])
        self.ccs_tool = str(releases.python.with_name("ccs_tool"))
        self.status = (str(releases.python.with_name("clustat")),)
        self.everyday_status: Command = (self._program, "status")

    @override
    def install(self, site: Site, node: Node) -> None:
        """Select the release."""
        must(node, ("ln", "-s", str(self._source), INSTALLED))

    def set_option(self, seconds: int) -> Command:
        """Return the command with which an administrator sets a cluster-wide time."""
        return (self._program, "config", "set", f"post_join_delay={seconds}")


class StandfastWithoutFencing(Standfast):
    """Moves only addresses, with no fence device. The web servers and the stall tolerance are as for keepalived."""

    name = "no device"
    daemon = ("/bin/sh", "-ec", f'{WEB_SCRIPT} start; exec "$@"', "sh", *Standfast.daemon)
    totem = '<totem stall_tolerance="2.6s"/>'

    def __init__(self, addresses: Sequence[str] = (ADDRESS,)) -> None:
        super().__init__()
        self._addresses = addresses

    @override
    def install(self, site: Site, node: Node) -> None:
        """Replace the cluster.conf."""
        text = re.sub(
            r"<(fence|fencedevices|script)\b.*?</\1>", "", (site.folder / "cluster.conf").read_text()
        )
        resources = "".join(f'<ip address="{address}"/>' for address in self._addresses)
        text = text.replace(f'<ip address="{ADDRESS}"/>', resources)
        path = site.folder / "unfenced.conf"
        path.write_text(text.replace("<service ", '<service requires="quorum" '))
        must(node, ("install", "-m", "0640", str(path), "/etc/cluster/cluster.conf"))


def _render_scene(scene: Scene) -> Iterator[str]:
    for name in scene.clones:
        roles = ' primaries="1" notify="0"' if name in scene.promotable else ""
        service = _elements([name]).replace(".Idle", ".Role" if roles else ".Idle")
        yield f'<clone copies="all"{roles}>{service}</clone>'
    for one in scene.services:
        leader = f'service="{one.leader}"' + (' role="primary"' if one.leader in scene.promotable else "")
        rules = one.leader and f"<colocate {leader}/><after {leader}/>"
        rules += one.apart and f'<separate service="{one.apart}"/>'
        rules += one.site and f'<require attribute="site" equals="{one.site}"/>'
        yield _elements([one.name]).replace("</service>", f'{rules}<demand cpu="1"/></service>')


def _elements(idle: Sequence[str]) -> str:
    return "".join(
        f'<service name="{name}"><ocf.bench.Idle name="{name}" mark="{name}"/></service>\n' for name in idle
    )
