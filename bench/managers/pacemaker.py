"""Pacemaker's fastest commands for the comparison, from Debian's packages on the lab machines.

`dc-deadtime` is lowered to shorten the first start. `load-threshold` is raised because all machines see the
host's load, which would throttle Pacemaker. Timers are otherwise the defaults. Source: Pacemaker Explained
2.1.
"""

import re
import subprocess
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import datetime
from hashlib import md5
from pathlib import Path
from typing import override

from bench.managers.constrained import NODES, SITES, Scene
from bench.managers.manager import (
    DERIVED_PINGS,
    INTERVAL_S,
    WEB_SCRIPT,
    Command,
    Site,
    install_packages,
    must,
)

from standfast.lab.cluster import Node

PACKAGES = ("pacemaker", "pacemaker-cli-utils", "resource-agents")
LOG = "/var/log/pacemaker/pacemaker.log"

# Pacemaker answers some failures by a write to this file, which would restart the host: it does not run where that is open.
_START = """
[ ! -e /proc/sysrq-trigger ] || mount --bind /dev/null /proc/sysrq-trigger
mkdir -p /run/resource-agents
exec pacemakerd
"""
_CIB = """<cib validate-with="pacemaker-3.9" crm_feature_set="3.16.1" admin_epoch="1" epoch="0" num_updates="0"{more}>
<configuration>
<crm_config><cluster_property_set id="cib-bootstrap-options">
<nvpair id="action" name="stonith-action" value="off"/>
<nvpair id="deadtime" name="dc-deadtime" value="5s"/>
<nvpair id="load" name="load-threshold" value="10000%"/>
</cluster_property_set></crm_config>
<nodes>{nodes}</nodes>
<resources>{resources}</resources>
<constraints/>
<rsc_defaults><meta_attributes id="defaults">
<nvpair id="stay" name="resource-stickiness" value="1"/>
</meta_attributes></rsc_defaults>
</configuration>
<status>{status}</status>
</cib>
"""
_POWER = '<primitive id="power" class="stonith" type="fence_lab">{}</primitive>'
_PLANNED = ' have-quorum="1" dc-uuid="1"'


def download(folder: Path, packages: Sequence[str] = PACKAGES) -> None:
    """Download those of the packages and their dependencies that the host lacks, without installing them."""
    (folder / "partial").mkdir(parents=True)
    command = ("apt-get", "install", "--download-only", "--yes", "--no-install-recommends")
    options = ("-o", f"Dir::Cache::archives={folder}", "-o", "Debug::NoLocking=1")
    done = subprocess.run((*command, *options, *packages), capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise SystemExit(f"{done.stderr}{', '.join(packages)} could not be fetched; try: apt-get update")


class Pacemaker:
    """See `Manager`. `packages` is the folder of `download`."""

    name = "Pacemaker"
    daemon: tuple[str, ...] = ("/bin/sh", "-ec", _START)
    status: Command = ("crm_mon", "-1")
    totem = f'<totem token="3000" token_coefficient="650">{DERIVED_PINGS}</totem>'  # corosync's defaults

    def __init__(self, packages: Path) -> None:
        self._packages = packages
        self._mark = ""

    def install(self, site: Site, node: Node) -> None:
        """By dpkg, with a first configuration on the disk."""
        install_packages(node, self._packages)
        first = self._write(site, ())
        must(
            node,
            [
                "install",
                "-o",
                "hacluster",
                "-g",
                "haclient",
                "-m",
                "0600",
                first,
                "/var/lib/pacemaker/cib/cib.xml",
            ],
        )

    def enable_power_probe(self, site: Site) -> bool:  # noqa: ARG002 - as all managers
        """It has none."""
        return False

    def delay_fencing(self, site: Site, seconds: int) -> None:
        """The fencing of the first node waits. Source: pacemaker-fenced(7), `pcmk_delay_base`."""
        first, second = site.names
        setting = ("--set-parameter=pcmk_delay_base", f"--parameter-value={first}:{seconds}s;{second}:0s")
        must(site.first, ("crm_resource", "--resource=power", *setting))

    def is_own(self, command_line: str) -> bool:
        """pacemakerd, and the six that it starts."""
        return Path(command_line.split(maxsplit=1)[0]).name.startswith("pacemaker")

    def is_whole(self, site: Site) -> bool:
        """By what `crm_mon` shows on each node, and by its own wait for the end of all actions."""
        online = f"Online: [ {' '.join(site.names)} ]"
        if not all(online in site.lab.node(name).run(self.status).stdout for name in site.names):
            return False
        return site.first.run(["crm_resource", "--wait", "--timeout=60"]).returncode == 0

    def load(self, site: Site, idle: Sequence[str]) -> Command:
        """The section of the resources is replaced."""
        path = site.folder / "resources.xml"
        path.write_text(f"<resources>{_resources(site, idle)}</resources>")
        return ("cibadmin", "--replace", "--scope=resources", f"--xml-file={path}")

    def add(self, site: Site, name: str) -> Command:  # noqa: ARG002 - as all managers
        """One element is sent."""
        return ("cibadmin", "--create", "--scope=resources", f"--xml-text={_idle(name)}")

    def change(self, site: Site) -> Command:  # noqa: ARG002 - as all managers
        """One property is set."""
        self._mark = f"mark{time.monotonic_ns()}"
        return ("crm_attribute", "--name=bench", f"--update={self._mark}")

    def changed_at_s(self, site: Site, node: Node) -> float | None:  # noqa: ARG002 - as all managers
        """By the log of the daemon that keeps the configuration; its lines have no year."""
        line = node.run(["grep", "-m1", f"pacemaker-based.*{self._mark}", LOG]).stdout
        found = re.match(r"\w+ \d+ [\d:.]+", line)
        if found is None:
            return None
        year = datetime.now().astimezone().year
        return datetime.strptime(f"{year} {found[0]}", "%Y %b %d %H:%M:%S.%f").astimezone().timestamp()

    def plan(self, site: Site, nodes: int, services: int, *, is_new: bool) -> Command:
        """`crm_simulate`, which computes the next transition and does not play it."""
        trial = must(site.first, (*self._scene(site, nodes, nodes, is_new=is_new), "--run"))
        assert "Restart" not in trial, f"this Pacemaker rejects the generated operation history:\n{trial}"
        return (
            *self._scene(site, nodes, services, is_new=is_new),
            "--quiet",
            f"--save-graph={site.folder}/graph.xml",
        )

    def plan_constrained(self, site: Site, scene: Scene) -> Command:
        """`crm_simulate`, with so much stickiness that only the lost services move."""
        scores = {f"master-{clone}": "1" for clone in scene.promotable}
        nodes = "".join(
            f'<node id="{number}" uname="{name}">{render_attributes(name, site=SITES[name], **scores)}'
            f"{_render_cpus(name, scene.cpus)}</node>"
            for number, name in enumerate(NODES, 1)
        )
        running = dict.fromkeys(scene.clones, NODES) | {one.name: (one.node,) for one in scene.services}
        status = "".join(_node_states(NODES, running, scene.promotable))
        text = _CIB.format(
            more=_PLANNED, nodes=nodes, resources="".join(_render_resources(scene)), status=status
        )
        text = text.replace(
            "<constraints/>", f"<constraints>{''.join(_render_constraints(scene))}</constraints>"
        )
        text = text.replace('stickiness" value="1"', 'stickiness" value="1000"')
        strategy = '<nvpair id="strategy" name="placement-strategy" value="utilization"/>'
        path = site.folder / "plan.xml"
        path.write_text(text.replace("</cluster_property_set>", f"{strategy}</cluster_property_set>"))
        return ("crm_simulate", f"--xml-file={path}", "--quiet", f"--save-graph={site.folder}/graph.xml")

    def list_planned(self, site: Site, scene: Scene, output: str) -> list[str]:  # noqa: ARG002 - as all managers
        """Read the saved transition graph."""
        graph = (site.folder / "graph.xml").read_text()
        return re.findall(
            r'<action_set>\s*<rsc_op [^>]* operation_key="(\w+)(?::\d+)?_(?:start|promote)_0"', graph
        )

    def _scene(self, site: Site, nodes: int, services: int, *, is_new: bool) -> Command:
        names = [f"vapp{number}" for number in range(1, nodes + 1)]
        idle = [f"idle{number}" for number in range(services)]
        path = site.folder / "plan.xml"
        resources = _POWER.format("") + "".join(map(_idle, idle))
        running = {name: [names[number % nodes]] for number, name in enumerate(idle)}
        status = "".join(_node_states(names, {} if is_new else running))
        path.write_text(_CIB.format(more=_PLANNED, nodes=_nodes(names), resources=resources, status=status))
        return ("crm_simulate", f"--xml-file={path}")

    def _write(self, site: Site, idle: Sequence[str]) -> str:
        path = site.folder / "cib.xml"
        path.write_text(
            _CIB.format(more="", nodes=_nodes(site.names), resources=_resources(site, idle), status="")
        )
        return str(path)


class PacemakerWithPcs(Pacemaker):
    """Pacemaker with pcs on its first node. pcsd does not run. The packages are downloaded into `folder`."""

    everyday_status: Command = ("pcs", "status")

    def __init__(self, folder: Path) -> None:
        super().__init__(folder / "packages")
        self._with_pcs = folder / "pcs"
        self.version = ""  # known once it is installed
        download(folder / "packages")
        download(self._with_pcs, (*PACKAGES, "pcs"))

    @override
    def install(self, site: Site, node: Node) -> None:
        """The first node gets the packages that pcs adds."""
        super().install(site, node)
        if node.name == site.first.name:
            for package in self._packages.glob("*.deb"):
                (self._with_pcs / package.name).unlink(missing_ok=True)
            install_packages(node, self._with_pcs)
            self.version = must(node, ("pacemakerd", "--version")).split()[1]

    def set_option(self, seconds: int) -> Command:
        """Return the command with which an administrator sets a cluster-wide time."""
        return ("pcs", "property", "set", f"cluster-recheck-interval={seconds}s")


def render_empty_cib(names: Sequence[str]) -> str:
    """Return a configuration with these nodes and no resources."""
    return _CIB.format(more="", nodes=_nodes(names), resources="", status="")


def _render_cpus(owner: str, cpus: int) -> str:
    return f'<utilization id="{owner}-use"><nvpair id="{owner}-cpu" name="cpu" value="{cpus}"/></utilization>'


def _render_resources(scene: Scene) -> Iterator[str]:
    yield _POWER.format("")
    for name in scene.clones:
        options = render_attributes(
            f"{name}-set", promotable=str(name in scene.promotable).lower(), interleave="true"
        )
        yield f'<clone id="{name}-set">{options.replace("instance_", "meta_")}{_idle(name)}</clone>'
    for one in scene.services:
        yield _idle(one.name).replace("</primitive>", f"{_render_cpus(one.name, 1)}</primitive>")


def _render_constraints(scene: Scene) -> Iterator[str]:
    for one in scene.services:
        name, leader = one.name, f"{one.leader}-set" if one.leader in scene.clones else one.leader
        if leader:
            role, action = ("Promoted", "promote") if one.leader in scene.promotable else ("Started", "start")
            yield f'<rsc_colocation id="{name}-w" rsc="{name}" with-rsc="{leader}" with-rsc-role="{role}" score="INFINITY"/>'
            yield f'<rsc_order id="{name}-o" first="{leader}" first-action="{action}" then="{name}" then-action="start"/>'
        if one.apart:
            yield f'<rsc_colocation id="{name}-apart" rsc="{name}" with-rsc="{one.apart}" score="-INFINITY"/>'
        if one.site:
            yield (
                f'<rsc_location id="{name}-at" rsc="{name}"><rule id="{name}-rule" score="-INFINITY">'
                f'<expression id="{name}-site" attribute="site" operation="ne" value="{one.site}"/></rule></rsc_location>'
            )


def _nodes(names: Sequence[str]) -> str:
    return "".join(f'<node id="{number}" uname="{name}"/>' for number, name in enumerate(names, 1))


def _resources(site: Site, idle: Sequence[str]) -> str:
    power = render_attributes(
        "power", ip=str(site.folder / "switch.sock"), pcmk_host_list=" ".join(site.names)
    )
    address = render_attributes("address", ip="10.1.4.150", cidr_netmask="24", nic="eth0")
    return (
        f'{_POWER.format(power)}<group id="service">'
        f'<primitive id="address" class="ocf" provider="heartbeat" type="IPaddr2">{address}{_checked("address")}</primitive>'
        f'<primitive id="web" class="lsb" type="{Path(WEB_SCRIPT).name}">{_checked("web")}</primitive>'
        f"</group>{''.join(map(_idle, idle))}"
    )


def _idle(name: str) -> str:
    inside = render_attributes(name, mark=name) + _checked(name)
    return f'<primitive id="{name}" class="ocf" provider="bench" type="Idle">{inside}</primitive>\n'


def render_attributes(owner: str, **values: str) -> str:
    """Return a set of instance attributes whose IDs begin with `owner`."""
    pairs = "".join(
        f'<nvpair id="{owner}-{name}" name="{name}" value="{value}"/>' for name, value in values.items()
    )
    return f'<instance_attributes id="{owner}-attributes">{pairs}</instance_attributes>'


def _checked(owner: str) -> str:
    return f'<operations><op id="{owner}-check" name="monitor" interval="{INTERVAL_S}s"/></operations>'


def _node_states(
    names: Sequence[str], running: Mapping[str, Sequence[str]], promotable: Collection[str] = ()
) -> Iterator[str]:
    """Yield what each node has done; where anything runs, it was looked for on all nodes, and the last node is lost."""
    for number, name in enumerate(names, 1):
        is_lost = bool(running) and name == names[-1]
        there = (
            'in_ccm="false" crmd="offline" join="down"'
            if is_lost
            else 'in_ccm="true" crmd="online" join="member"'
        )
        yield f'<node_state id="{number}" uname="{name}" {there} expected="member"><lrm id="{number}"><lrm_resources>'
        for service, hosts in running.items():
            yield f'<lrm_resource id="{service}" class="ocf" provider="bench" type="Idle">'
            if is_lost and service in promotable:
                yield _done(service, "promote", 0, 0)
            elif name in hosts:
                yield _done(service, "start", 0, 0) + _done(service, "monitor", INTERVAL_S * 1000, 0)
            else:
                yield _done(service, "monitor", 0, 7)
            yield "</lrm_resource>\n"
        yield "</lrm_resources></lrm></node_state>"


def _done(service: str, operation: str, interval_ms: int, code: int) -> str:
    """One operation in a node's history. With another digest Pacemaker would take its parameters for changed."""
    timeout = 'CRM_meta_timeout="20000" ' if interval_ms else ""
    digest = md5(f' <parameters {timeout}mark="{service}"/>\n'.encode(), usedforsecurity=False).hexdigest()
    key = f"1:0:{code}:00000000-0000-0000-0000-000000000000"
    return (
        f'<lrm_rsc_op id="{service}_{operation}_{interval_ms}" operation="{operation}" interval="{interval_ms}"'
        f' call-id="{2 if interval_ms else 1}" rc-code="{code}" op-status="0" crm_feature_set="3.16.1"'
        f' transition-key="{key}" transition-magic="0:{code};{key}" op-digest="{digest}"/>'
    )
