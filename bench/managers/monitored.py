"""Apache with a virtual IP under each manager, with the checks that can detect partial failures.

Source: the metadata of Debian 12's resource-agents and pacemaker-resource-agents.
"""

import re

from bench.managers.manager import Site, must
from bench.managers.ours import Standfast
from bench.managers.pacemaker import Pacemaker, render_attributes
from tests.corosync.storm_lab import ADDRESS, configuration
from tests.corosync.storm_rig import SERVICE
from tests.support.daemon_calls import status_at

from standfast.lab.cluster import Node
from standfast.wire.health import Severity
from standfast.wire.ledger import PART_DOWN
from standfast.wire.paths import paths_under

PAGE = "/srv/web/index.html"
PATTERN = "served"
STOP_S = 32  # the apache agent kills a hung server after half of this time and 13 s

_PREPARE = """
mkdir -p /etc/web {state}
echo "{pattern} by $(hostname)" >{page}
cat >/etc/web/httpd.conf <<END
LoadModule mpm_event_module /usr/lib/apache2/modules/mod_mpm_event.so
LoadModule authz_core_module /usr/lib/apache2/modules/mod_authz_core.so
LoadModule dir_module /usr/lib/apache2/modules/mod_dir.so
ServerName web
ServerRoot /etc/web
Listen 80
User www-data
Group www-data
PidFile /run/web.pid
ErrorLog /var/log/web.log
DocumentRoot /srv/web
END
ln -s shared{number} /dev/state
mkfs.ext4 -qF -b 4096 -m 0 -E nodiscard,lazy_itable_init=0 /dev/state 128M
mount /dev/state {state}
"""


class MonitoredStandfast(Standfast):
    """Monitors every 2 s, and an endpoint that recovers its service as soon as Pacemaker would."""

    state_dir = "/var/lib/standfast"
    small_change = f"standfast service set {SERVICE} max_restarts=5 --yes"

    def reset_node(self, site: Site, node: Node) -> None:
        """Give a machine that has just booted an empty state disk and the initial configuration."""
        _prepare_machine(site, node, self.state_dir)
        check = '<action name="status" depth="0" interval="2"/>'
        service = (
            f'<ip address="{ADDRESS}">{check}</ip>'
            f'<apache name="web" server_root="/etc/web" config_file="httpd.conf">{check}</apache>'
            f'<endpoint name="front" url="http://{ADDRESS}/" pattern="{PATTERN}" timeout="5" '
            'recover="1" recover_after="1"/>'
        )
        power = str(site.folder / "switch.sock")
        text = configuration(site.names, power, fence='action="off"', totem=self.totem, service=service)
        text = text.replace("<rm>", '<rm status_poll_interval="2">')
        node.run(("tee", "/etc/cluster/cluster.conf"), text=text, check=True)

    def find_report(self, site: Site, node: Node) -> str:
        """Return a warning, a failure or a problem above a notice that the node knows, or ""."""
        status = status_at(site.folder / f"{node.name}/control.sock")
        if status is None:
            return ""
        reports = [one.text for one in status.problems or () if one.severity < Severity.HINT]
        reports += [one.line for one in status.health]
        reports += [f"{one.name} has failed" for one in status.services or () if one.fail_count]
        # A resource that is repaired in place has no fail count, but is in every node's event log.
        search = ("grep", "-rhFm1", PART_DOWN, paths_under("").ledger)
        return reports[0] if reports else node.run(search).stdout.strip()


class MonitoredPacemaker(Pacemaker):
    """A check of the page, and health agents on every node, at the intervals of Standfast's checks."""

    state_dir = "/var/lib/pacemaker"
    small_change = "crm_resource --resource web --meta --set-parameter failure-timeout --parameter-value 1h"

    def reset_node(self, site: Site, node: Node) -> None:
        """Give a machine that has just booted an empty state disk and the initial configuration."""
        _prepare_machine(site, node, self.state_dir)
        text = (site.folder / "cib.xml").read_text()
        text = re.sub("<group .*</group>", self._render_resources(site), text)
        strategy = '<nvpair id="health" name="node-health-strategy" value="migrate-on-red"/>'
        script = (
            f"cd {self.state_dir}; mkdir blackbox cib cores pengine; cat >cib/cib.xml; chown -R hacluster: ."
        )
        node.run(
            ("sh", "-ec", script), text=re.sub("(?=</cluster_property_set>)", strategy, text), check=True
        )

    def find_report(self, site: Site, node: Node) -> str:  # noqa: ARG002 - as the other manager
        """Return a failure, a bad health or ping attribute, or a lost node from the node's CIB, or ""."""
        status = node.run(("cibadmin", "--query", "--local", "--scope=status", "--timeout=2")).stdout
        signs = (
            r'name="fail-count-\S+',
            r'name="#health\S+ value="red"',
            r'name="pingd" value="[012]"',
            r'crmd="offline"|in_ccm="false"',
        )
        found = re.search("|".join(signs), status)
        return found[0] if found else ""

    def _render_resources(self, site: Site) -> str:
        address = _render_primitive(
            "address", "heartbeat:IPaddr2", 2, ip=ADDRESS, cidr_netmask="24", nic="eth0"
        )
        page = {"statusurl": f"http://{ADDRESS}/", "testregex": PATTERN}
        web = _render_primitive("web", "heartbeat:apache", 2, configfile="/etc/web/httpd.conf", **page)
        # Of 10 full-sized pings that are sent at once, 9 must be answered.
        pings = {
            "options": "-4 -s 1472 -M do -l 10 -i 2 -w 1",
            "attempts": "9",
            "dampen": "0",
            "use_fping": "0",
        }
        mount = {
            "device": "/dev/state",
            "directory": self.state_dir,
            "fstype": "ext4",
            "force_clones": "true",
        }
        checks = {
            "ping": _render_primitive("ping", "pacemaker:ping", 2, host_list=" ".join(site.names), **pings),
            "read": _render_primitive(
                "read", "heartbeat:storage-mon", 10, drives="/dev/state", io_timeout="3"
            ),
            "space": _render_primitive(
                "space", "pacemaker:SysInfo", 10, disks=self.state_dir, disk_unit="M", min_disk_free="10"
            ),
            "write": _render_primitive("write", "heartbeat:Filesystem", 10, OCF_CHECK_LEVEL="20", **mount),
        }
        text = (
            f'<group id="service">{_render_options("service", migration_threshold="2")}{address}{web}</group>'
        )
        for name, primitive in checks.items():
            # A recovery of the write test would unmount Pacemaker's own files.
            options = _render_options(
                name, allow_unhealthy_nodes="true", is_managed=str(name != "write").lower()
            )
            text += f'<clone id="{name}-clone">{options}{primitive}</clone>'
        return text


def _prepare_machine(site: Site, node: Node, state_dir: str) -> None:
    number = site.names.index(node.name) + 1
    must(node, ("sh", "-ec", _PREPARE.format(state=state_dir, number=number, page=PAGE, pattern=PATTERN)))
    run = site.folder / node.name  # makes the control socket visible outside the machine
    must(
        node, ("sh", "-ec", f"rm -rf {run}; mkdir -p {run} /run/standfast; mount --bind {run} /run/standfast")
    )


def _render_options(owner: str, **values: str) -> str:
    options = {name.replace("_", "-"): value for name, value in values.items()}
    return render_attributes(f"{owner}-meta", **options).replace("instance_", "meta_")


def _render_primitive(name: str, agent: str, interval_s: int, /, **parameters: str) -> str:
    provider, kind = agent.split(":")
    return f"""<primitive id="{name}" class="ocf" provider="{provider}" type="{kind}">
{render_attributes(name, **parameters)}<operations>
<op id="{name}-monitor" name="monitor" interval="{interval_s}s" timeout="{5 if name in ("web", "write") else 20}s"/>
<op id="{name}-stop" name="stop" interval="0" timeout="{STOP_S}s"/></operations></primitive>"""
