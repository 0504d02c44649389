"""Pacemaker in the scorecard, with the operations that each agent declares.

Monitors send a request where a declared operation or a parameter provides for it. `ethmonitor` watches the service
link, because `IPaddr2` does not. Source: the metadata of Debian 12's resource-agents, and Pacemaker Explained 2.1.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree as ET

from bench.managers.pacemaker import render_attributes, render_empty_cib
from tests.corosync.booted import BootedMachine
from tests.scorecard.lab import Lab, run_in_parallel
from tests.scorecard.workloads import Workload
from tests.support.waiting import eventually

from standfast.lab.postgresql import find_version

AGENTS = {
    "nginx": (
        "ocf:heartbeat:nginx",
        {"configfile": "/etc/nginx/nginx.conf", "status10url": "http://127.0.0.1/", "status10regex": "page"},
    ),
    "apache": (
        "ocf:heartbeat:apache",
        {"configfile": "/etc/apache2/apache2.conf", "statusurl": "http://{address}/"},
    ),
    "haproxy": ("systemd:haproxy", {}),
    "process": ("ocf:heartbeat:anything", {"binfile": "/usr/local/bin/wiki", "cmdline_options": "8000"}),
    "mariadb": ("ocf:heartbeat:mysql", {"log": "/var/lib/mysql/error.log"}),
    "redis": ("ocf:heartbeat:redis", {}),
    "container": (
        "ocf:heartbeat:podman",
        {
            "image": "localhost/shop:1",
            "run_opts": "--network host",
            "monitor_cmd": "curl -fs http://{address}:8080/health",
        },
    ),
    "postgresql": (
        "ocf:heartbeat:pgsql",
        {
            "pgctl": "/usr/lib/postgresql/{version}/bin/pg_ctl",
            "pgdata": "/var/lib/postgresql/{version}/main",
            "config": "/etc/postgresql/{version}/main/postgresql.conf",
            "tmpdir": "/var/lib/postgresql/tmp",
            "socketdir": "/var/run/postgresql",
            "xlog_check_count": "0",  # the default delays an election by three monitor intervals
            "rep_mode": "sync",
            "node_list": "{nodes}",
            "master_ip": "{address}",
            "restore_command": "false",
        },
    ),
}

_COROSYNC = """totem {{
version: 2
cluster_name: scorecard
}}
quorum {{
provider: corosync_votequorum
two_node: {is_pair:d}
}}
nodelist {{
{nodes}}}
"""
_NODE = "node {{\nname: vapp{0}\nnodeid: {0}\nring0_addr: 10.77.0.{0}\n}}\n"
# What Standfast's agents set by themselves.
_SERVER_SETTINGS = """
printf 'bind 0.0.0.0\\nappendonly yes\\nappendfsync always\\n' >>/etc/redis/redis.conf
printf '[mysqld]\\nbind-address=0.0.0.0\\n' >/etc/mysql/mariadb.conf.d/91-listen.cnf
"""
_INSTALL = """
printf '#!/bin/sh\nexit 101\n' | install /dev/stdin /usr/sbin/policy-rc.d
dpkg --no-triggers --force-depends --unpack /root/packages/*.deb
dpkg --no-triggers --configure --pending
install -o hacluster -g haclient -m 600 /root/cib.xml /var/lib/pacemaker/cib/
rm /usr/sbin/policy-rc.d
systemctl enable --now pacemaker
"""
# Debian 12's pgsql agent cannot start as shipped: crm_attribute reads "-p -v -INFINITY" as a node named FINITY.
_SEED = """
sed -i 's/ocf_promotion_score -v /ocf_promotion_score --update=/' /usr/lib/ocf/resource.d/heartbeat/pgsql
pg_conftool $PG main set listen_addresses '*'
pg_conftool $PG main set wal_keep_size 64MB
echo manual >/etc/postgresql/$PG/main/start.conf
if [ $(hostname) = vapp1 ]; then
    systemctl restart postgresql@$PG-main
else
    rm -r /var/lib/postgresql/$PG/main
    runuser -u postgres -- pg_basebackup --host vapp1 --checkpoint fast --pgdata /var/lib/postgresql/$PG/main
fi
"""
# Skips the first election, which takes several monitor intervals.
_PROMOTE = """
until attrd_updater --query --name postgresql-server-status | grep HS:alone; do sleep 1; done
crm_attribute --lifetime reboot --name master-postgresql-server --update 1000
"""
_RESEED = """
[ -e /var/lib/postgresql/tmp/PGSQL.lock ] || exit 0
rm -r /var/lib/postgresql/$PG/main
runuser -u postgres -- pg_basebackup --host {primary} --checkpoint fast --pgdata /var/lib/postgresql/$PG/main
rm /var/lib/postgresql/tmp/PGSQL.lock
"""
_WAIT = "crm_resource --wait --timeout 120s"


class DeclaredPacemaker:
    """See the scorecard's `Manager`. `packages` is the directory of `download`."""

    name = "Pacemaker"
    sends_alerts = False
    move = (
        "crm_resource --move -r {service} --node {node} $([ {service} != postgresql ] || echo --promoted)\n"
        f"{_WAIT}; crm_resource --clear -r {{service}}"
    )
    # Between the stop and the start, `--wait` would also wait for the slow starts of the other services.
    restart = (
        "crm_resource -r {service} --meta --set-parameter target-role -v Stopped\n"
        "while crm_resource -r {service} --locate 2>&1 | grep -q 'is running'; do sleep 1; done\n"
        f"crm_resource -r {{service}} --meta --delete-parameter target-role; {_WAIT}"
    )
    standby = f"crm_standby --node {{node}} --update on; {_WAIT}"
    unstandby = "crm_standby --node {node} --delete"
    cleanup = "crm_resource --cleanup"
    status = "crm_mon --one-shot --inactive --show-node-attributes --failcounts"

    def __init__(self, packages: Path) -> None:
        self._packages = packages

    def install(self, lab: Lab, node: BootedMachine) -> None:
        """Configure corosync with its default timers."""
        node.install_system()
        cib = render_empty_cib([one.name for one in lab.nodes])
        node.put("/root/cib.xml", cib.replace('stickiness" value="1"', 'stickiness" value="100"'))
        node.put_folder("/root/packages", self._packages)
        nodes = "".join(_NODE.format(number + 1) for number in range(len(lab.nodes)))
        node.put("/etc/corosync/corosync.conf", _COROSYNC.format(is_pair=len(lab.nodes) == 2, nodes=nodes))

    def create_services(self, lab: Lab) -> None:
        """Install the packages, seed the replicas, and load the configuration."""
        first = lab.nodes[0]
        run_in_parallel(lambda node: lab.run_script(node, _INSTALL + _SERVER_SETTINGS), lab.nodes)
        if any(one.name == "postgresql" for one in lab.workloads):
            for node in lab.nodes:
                lab.run_script(node, _SEED)
            lab.run_script(first, "systemctl stop postgresql@$PG-main")
        power = render_attributes("power", ip=f"{lab.directory}/power", pcmk_host_list=_join_names(lab))
        link = _render_primitive(first, "link", "ocf:heartbeat:ethmonitor", interface="eth1")
        text = f"""<configuration><resources>
<primitive id="power" class="stonith" type="fence_lab">{power}</primitive><clone id="links">{link}</clone>
{"".join(_render_service(lab, one) for one in lab.workloads)}</resources>
<constraints>{"".join(text for one in lab.workloads for text in _render_constraints(one))}</constraints>
</configuration>"""
        eventually(
            lambda: f"Online: [ {_join_names(lab)} ]" in first.run("crm_mon", "-1").stdout, what="the cluster"
        )
        first.must("cibadmin", "--modify", "--allow-create", "--scope=configuration", f"--xml-text={text}")
        if any(one.name == "postgresql" for one in lab.workloads):
            lab.run_script(first, _PROMOTE)

    def forget_failures(self, lab: Lab) -> None:
        """Also seed a demoted primary again, which the agent leaves to the operator."""
        for workload, primaries in lab.locate_services().items():
            for node in lab.nodes if workload.name == "postgresql" and primaries else ():
                if node not in primaries:
                    lab.run_script(node, _RESEED.format(primary=primaries[0].name))
        lab.run_script(lab.spare, self.cleanup)

    def is_healthy(self, lab: Lab) -> bool:
        """Read the output of `crm_mon`."""
        status = lab.spare.run(*self.status.split()).stdout
        return (
            f"Online: [ {_join_names(lab)} ]" in status
            and not re.search("Stopped|Starting|Stopping|FAILED|fail-count", status)
            and ("postgresql" not in status or "HS:sync" in status)
        )

    def list_failed(self, node: BootedMachine) -> str:
        """Return the resources that have a fail count."""
        status = node.run("cibadmin", "--query", "--local", "--scope=status", "--timeout=2").stdout
        return " ".join(re.findall(r'name="fail-count-(\S+)#', status))


def _join_names(lab: Lab) -> str:
    return " ".join(node.name for node in lab.nodes)


def _render_service(lab: Lab, workload: Workload) -> str:
    name, node = workload.service, lab.owner
    agent, templates = AGENTS[workload.name]
    values = {"address": workload.address, "version": find_version(), "nodes": _join_names(lab)}
    parameters = {key: text.format(**values) for key, text in templates.items()}
    server = _render_primitive(node, f"{name}-server", agent, **parameters)
    address = _render_primitive(node, f"{name}-ip", "ocf:heartbeat:IPaddr2", ip=workload.address)
    if workload.is_replicated:
        options = render_attributes(name, promotable="true", notify="true").replace("instance_", "meta_")
        return f'<clone id="{name}">{options}{server}</clone>{address}'
    mount = {"device": f"-L {name}", "directory": workload.mountpoint, "fstype": "ext4"}
    disk = workload.mountpoint and _render_primitive(node, f"{name}-fs", "ocf:heartbeat:Filesystem", **mount)
    server = re.sub(r'<op [^>]*(role=|name="(promote|demote|notify)").*?</op>', "", server)
    return f'<group id="{name}">{disk}{address}{server}</group>'


def _render_constraints(workload: Workload) -> Iterator[str]:
    name = workload.service
    yield f'<rsc_location id="{name}-first" rsc="{name}" node="vapp1" score="1"/>'
    yield f"""<rsc_location id="{name}-link" rsc="{name}"><rule id="{name}-rule" score="-INFINITY">
<expression id="{name}-down" attribute="ethmonitor-eth1" operation="eq" value="0"/></rule></rsc_location>"""
    if workload.is_replicated:
        yield f"""<rsc_colocation id="{name}-with" rsc="{name}-ip"
with-rsc="{name}" with-rsc-role="Promoted" score="INFINITY"/>"""
        for first, then, kind in (("promote", "start", "Mandatory"), ("demote", "stop", "Optional")):
            yield f"""<rsc_order id="{name}-{first}" first="{name}" first-action="{first}"
then="{name}-ip" then-action="{then}" kind="{kind}" symmetrical="false"/>"""


def _render_primitive(node: BootedMachine, name: str, agent: str, /, **parameters: str) -> str:
    metadata = ET.fromstring(node.must("crm_resource", "--show-metadata", agent))
    operations = ""
    for number, action in enumerate(metadata.iter("action")):
        is_monitor = action.get("name") == "monitor" and action.get("interval")
        if is_monitor or action.get("name") in ("start", "stop", "promote", "demote", "notify"):
            values = {"id": f"{name}-{number}", "interval": "0", **action.attrib}
            depth = values.pop("depth", "0")
            level = "" if depth == "0" else render_attributes(values["id"], OCF_CHECK_LEVEL=depth)
            attributes = " ".join(f'{key}="{value}"' for key, value in values.items())
            operations += f"<op {attributes}>{level}</op>"
    standard, *provider, kind = agent.split(":")
    source = f'class="{standard}"' + "".join(f' provider="{one}"' for one in provider)
    content = f"{render_attributes(name, **parameters)}<operations>{operations}</operations>"
    return f'<primitive id="{name}" {source} type="{kind}">{content}</primitive>'
