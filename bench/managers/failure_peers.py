"""keepalived and Patroni in the failure table, as systemd units with their default timers.

Source: keepalived.conf(5); the Patroni documentation, "YAML Configuration Settings" and "Patroni REST API".
"""

import json
import re
import sys
from contextlib import suppress
from pathlib import Path
from typing import override

from bench.managers.databases import (
    PatroniDatabase,
    build_etcd_command,
    build_patroni_config,
    install_patroni,
)
from tests.corosync.booted import BootedMachine
from tests.scorecard.failure_lab import Advice
from tests.scorecard.failure_setups import CREATE_TABLE, PSQL, Setup
from tests.scorecard.lab import Lab, run_in_parallel
from tests.support.waiting import eventually

_INSTANCE = """
vrrp_instance service {{
    interface eth1
    virtual_router_id 51
    priority {priority}
{settings}}}
"""
_CHECK = """global_defs {{
    script_user root
}}
vrrp_script check {{
    script "/usr/bin/curl -fso /dev/null {url}"
    interval 1
    timeout 2
    fall 2
}}
"""
_CHECKED_ADDRESS = """    virtual_ipaddress {
        10.1.4.150/24
    }
    track_script {
        check
    }
"""
_GATEWAY = """    virtual_ipaddress {
        10.1.4.151/24
        192.0.2.1/24 dev eth2
    }
    virtual_routes {
        0.0.0.0/0 via 192.0.2.254 dev eth2 metric 10
    }
"""
_INSTALL = """
dpkg --no-triggers --force-unsafe-io --install /root/packages/*.deb
cp /root/keepalived.conf /etc/keepalived/
systemctl disable --now corosync
systemctl enable --now {units}
"""
_UNIT = """[Service]
User=postgres
StateDirectory={name}
Environment=PYTHONPATH={installation}/python
ExecStart={command}
Restart=on-failure
KillMode=process
TimeoutSec=30
[Install]
WantedBy=multi-user.target
"""
_INSTALLATION = Path("/opt/patroni")


class KeepalivedPeer:
    """See `FailureManager`. VRRP uses the clients' network, and vapp1 preempts. `packages` is from `download`."""

    name = "keepalived"
    daemon = "keepalived"
    sends_alerts = False
    status = "ip -brief address"
    move = restart = standby = unstandby = cleanup = "false"  # the failure table has no planned operations
    units = "keepalived"

    def __init__(self, packages: Path, setup: Setup) -> None:
        self._packages, self._setup = packages, setup

    def install(self, lab: Lab, node: BootedMachine) -> None:
        """Copy the packages and the configuration."""
        node.install_system()
        node.put_folder("/root/packages", self._packages)
        node.put("/root/keepalived.conf", self.render_config(priority=101 - lab.nodes.index(node)))

    def render_config(self, priority: int) -> str:
        """Return keepalived.conf."""
        if self._setup.has_uplink:
            return _INSTANCE.format(priority=priority, settings=_GATEWAY)
        check = _CHECK.format(url="http://127.0.0.1/health")
        return check + _INSTANCE.format(priority=priority, settings=_CHECKED_ADDRESS)

    def create_services(self, lab: Lab) -> None:
        """Install the packages, and start the units."""
        run_in_parallel(lambda node: lab.run_script(node, _INSTALL.format(units=self.units)), lab.nodes)

    def forget_failures(self, lab: Lab) -> None:
        """Do nothing, because no failure is remembered."""

    def is_healthy(self, lab: Lab) -> bool:
        """Whether the first node has last logged the state MASTER, and the other BACKUP."""
        states = [re.findall(r"Entering (\w+) STATE", node.journal("keepalived"))[-1:] for node in lab.nodes]
        return states == [["MASTER"], ["BACKUP"]]

    def list_failed(self, node: BootedMachine) -> str:  # noqa: ARG002
        """Return nothing, because there is no status of services."""
        return ""

    def read_advice(self, node: BootedMachine) -> list[Advice]:  # noqa: ARG002
        """Return nothing, because no status gives remedies."""
        return []


class PatroniPeer(KeepalivedPeer):
    """Patroni in synchronous mode, with an etcd member on each node's system disk, and without a watchdog.

    Patroni has no virtual IP, so keepalived holds one wherever `/primary` answers. Only one node passes that check, so
    VRRP can have timers that add less than a second on average.
    """

    name = "Patroni"
    daemon = "patroni"
    status = f"curl -s http://127.0.0.1:{PatroniDatabase.api_port}/cluster"
    units = "etcd patroni keepalived"

    @override
    def install(self, lab: Lab, node: BootedMachine) -> None:
        """Also copy Patroni and etcd."""
        super().install(lab, node)
        node.put_folder(f"{_INSTALLATION}/python", install_patroni() / "python")
        node.put_folder(f"{_INSTALLATION}/usr/bin", install_patroni() / "usr/bin")
        addresses = {member.name: member.address for member in lab.nodes}
        config = build_patroni_config(PatroniDatabase, node.name, addresses, {})
        config["restapi"]["listen"] = f"0.0.0.0:{PatroniDatabase.api_port}"
        config["postgresql"] |= {"listen": "0.0.0.0:5432", "connect_address": f"{node.address}:5432"}
        node.put("/etc/patroni.yml", json.dumps(config))
        commands = {
            "etcd": build_etcd_command(_INSTALLATION, node.name, addresses, "/var/lib/etcd/data"),
            "patroni": f"{Path(sys.executable).resolve()} -m patroni /etc/patroni.yml",
        }
        for name, command in commands.items():
            unit = _UNIT.format(name=name, installation=_INSTALLATION, command=command)
            node.put(f"/etc/systemd/system/{name}.service", unit)

    @override
    def render_config(self, priority: int) -> str:
        """Return keepalived.conf."""
        check = _CHECK.format(url=f"http://127.0.0.1:{PatroniDatabase.api_port}/primary")
        timers = "    version 3\n    advert_int 0.1\n"
        return check + _INSTANCE.format(priority=priority, settings=timers + _CHECKED_ADDRESS)

    @override
    def create_services(self, lab: Lab) -> None:
        """Also create the client's table."""
        super().create_services(lab)
        create = (*PSQL.split(), "--command", CREATE_TABLE.replace("table", "table if not exists"))
        eventually(lambda: lab.owner.run(*create).returncode == 0, what="a primary", within_s=180)
        for node in lab.nodes:
            node.must("sync", "--file-system", self._setup.data_directory)  # initdb has run with --no-sync

    @override
    def is_healthy(self, lab: Lab) -> bool:
        """Whether both standbys stream, and one of them is synchronous."""
        with suppress(ValueError, KeyError):
            members = json.loads(lab.spare.run(*self.status.split(), "--max-time", "2").stdout)["members"]
            return sorted((member["role"], member["state"]) for member in members) == [
                ("leader", "running"),
                ("replica", "streaming"),
                ("sync_standby", "streaming"),
            ]
        return False
