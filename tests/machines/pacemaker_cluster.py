"""Real Pacemaker clusters on booted machines, configured with pcs and fenced through emulated BMCs.

Standfast is installed from this checkout, but not configured. To get a cluster for manual tests, run as root:

    .venv/bin/python -m tests.machines.pacemaker_cluster web|ping|postgresql DIRECTORY

`DIRECTORY/vapp1 COMMAND` then runs a command on a node. A node that was fenced or rebooted is powered on again.
"""

import os
import shlex
import signal
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

from bench.managers.pacemaker import download
from tests.corosync.administered import (
    BMC_PASSWORD,
    COMMAND_S_MAX,
    boot_with_ssh,
    emulated_bmcs,
    get_ssh_key,
)
from tests.corosync.booted import BootedMachine, some_machines
from tests.support.waiting import eventually

PACKAGES = ("pacemaker", "pacemaker-cli-utils", "pcs", "resource-agents-paf")
ADDRESS = "10.77.0.150"
GATEWAY = "10.77.0.11"  # the first BMC
PSQL = "psql -XAtq -U postgres"

# Pacemaker reacts to some failures by writing to this file, which would restart the host.
_PROTECT_HOST = """[Service]
ExecStartPre=/bin/sh -c '[ ! -f /proc/sysrq-trigger ] || mount --bind /dev/null /proc/sysrq-trigger'
"""
# pcs does not need its daemon here, nor the daemon's Ruby. Configuring the other packages would only enable units.
_INSTALL = """
dpkg --force-unsafe-io --no-triggers --unpack $(ls {packages}/*.deb | grep -Ev '/(libruby|ruby|rake|puma)[^/]*$')
dpkg --force-depends --no-triggers --configure pacemaker-common
"""
# Without error_log, Debian's nginx keeps standard error open, and the OCF agent's start never returns.
_NGINX = """user root; pid /run/nginx.pid; error_log /var/log/nginx/error.log; events {}
http { access_log off; server { listen 80; root /srv/www; dav_methods PUT; } }
"""
_VIP = f"pcs resource create vip ocf:heartbeat:IPaddr2 ip={ADDRESS} cidr_netmask=24 op monitor interval=5s"
# The probe of ocf:pacemaker:attribute fails without its transient attribute.
_RESOURCES = {
    "web": f"""
pcs resource create files ocf:heartbeat:Filesystem device=$SHARED directory=/srv/www fstype=none options=bind --group site
{_VIP} --group site
pcs resource create web systemd:nginx op monitor interval=5s --group site
pcs resource create flag ocf:pacemaker:attribute name=flagged --group site
""",
    "ping": f"""
pcs resource create gateway ocf:pacemaker:ping host_list={GATEWAY} dampen=2s attempts=1 op monitor interval=5s clone
pcs resource create web ocf:heartbeat:nginx configfile=/etc/nginx/nginx.conf op monitor interval=5s clone interleave=true
{_VIP}
pcs constraint location vip rule score=-INFINITY not_defined pingd or pingd lt 1
pcs constraint colocation add vip with web-clone INFINITY
""",
    "postgresql": f"""
pcs resource defaults update resource-stickiness=10
pcs resource create pg ocf:heartbeat:pgsqlms bindir=/usr/lib/postgresql/15/bin pghost=/run/postgresql \
    pgdata=/etc/postgresql/15/main datadir=/var/lib/postgresql/15/main op promote timeout=60s \
    monitor interval=5s timeout=60s role=Promoted monitor interval=6s timeout=60s role=Unpromoted promotable notify=true
{_VIP}
pcs constraint colocation add vip with Promoted pg-clone INFINITY
pcs constraint order promote pg-clone then start vip symmetrical=false kind=Mandatory
pcs constraint order demote pg-clone then stop vip symmetrical=false kind=Mandatory
""",
}
_CREATE_SERVER = """
rm -rf /etc/postgresql/15 /var/lib/postgresql/15
pg_createcluster 15 main --start-conf=manual -o fsync=off -o ssl=off -o listen_addresses='*' -- --no-sync
cd /etc/postgresql/15/main
cat >conf.d/replication.conf <<EOF
wal_keep_size = 128MB
wal_retrieve_retry_interval = 500
primary_conninfo = 'host=vapp1,vapp2,vapp3 target_session_attrs=primary connect_timeout=2 application_name=$(hostname)'
synchronous_standby_names = 'ANY 1 (*)'
EOF
printf 'host %s postgres 10.77.0.0/24 trust\\n' all replication >>pg_hba.conf
"""
_COPY_DATA = """
rm -rf /var/lib/postgresql/15/main
su postgres -c "pg_basebackup -h {primary} -D /var/lib/postgresql/15/main --checkpoint=fast --no-sync"
su postgres -c "touch /var/lib/postgresql/15/main/standby.signal"
"""


def run_script(machine: BootedMachine, script: str) -> str:
    """Run a shell script that must succeed, and return its output."""
    return machine.must("sh", "-ec", script, timeout_s=COMMAND_S_MAX).strip()


class PacemakerCluster:
    """The machines of a cluster: three for PostgreSQL, otherwise two."""

    def __init__(self, machines: list[BootedMachine], directory: Path, pool: ThreadPoolExecutor) -> None:
        self.machines, self.directory, self._pool = machines, directory, pool
        self.shared = directory / "shared"

    def run_everywhere(self, script: str) -> list[str]:
        """Run a script on all machines at once."""
        return list(self._pool.map(lambda machine: run_script(machine, script), self.machines))

    def power_on(self, machine: BootedMachine) -> None:
        """Boot a machine that has been fenced or has shut down."""
        machine.close()
        machine.power_on()
        (self.directory / machine.name / "pid").write_text(str(machine.init_pid))
        (self.directory / machine.name / "power").write_text("1")
        eventually(
            lambda: machine.unit("ssh", "ActiveState") == "active", what="sshd runs", within_s=COMMAND_S_MAX
        )
        machine.must("systemctl", "start", "systemd-user-sessions")
        for peer in self.machines:  # each boot has a new MAC address
            if peer.is_on:
                peer.must("ip", "neighbor", "flush", "all")

    def copy_database(self, machine: BootedMachine, primary: str) -> None:
        """Replace a node's PostgreSQL data with a copy of the primary's."""
        run_script(machine, _COPY_DATA.format(primary=primary))

    def wait_for_pacemaker(self) -> None:
        """Wait until all nodes are online and Pacemaker is idle."""
        first, online = self.machines[0], f"Online: [ {' '.join(one.name for one in self.machines)} ]"
        eventually(
            lambda: online in first.run("crm_mon", "-1").stdout,
            what="all nodes are online",
            within_s=COMMAND_S_MAX,
        )
        run_script(first, "crm_resource --wait --timeout=300s")

    def configure(self, scenario: str) -> None:
        """Create and start the cluster, and then the resources of a scenario."""
        first = self.machines[0]
        nodes = " ".join(f"{one.name} addr={one.address}" for one in self.machines)
        conf = run_script(
            first,
            f"pcs cluster setup shop {nodes} totem token=10000 --corosync_conf /root/c >&2; cat /root/c",
        )
        key = os.urandom(256)
        for machine in self.machines:
            machine.write("/etc/corosync/corosync.conf", f"{conf}\n")
            machine.write("/etc/corosync/authkey", key, 0o400)
            machine.write("/etc/nginx/nginx.conf", _NGINX)
        self.run_everywhere("mkdir -p /srv/www; systemctl enable --now corosync pacemaker")
        if scenario == "postgresql":
            self._create_database()
        self.wait_for_pacemaker()
        # All machines see the host's load, which would throttle Pacemaker.
        script = "pcs property set load-threshold=1000%\n" + "".join(
            f"pcs stonith create bmc-{one.name} fence_ipmilan ip=10.77.0.1{one.name[-1]} lanplus=1 cipher=3 "
            f"username=admin password={BMC_PASSWORD} pcmk_host_list={one.name}\n"
            for one in self.machines
        )
        script = (script + _RESOURCES[scenario]).replace("pcs ", "pcs -f /root/cib ")
        run_script(first, f"SHARED={self.shared}; pcs cluster cib /root/cib\n{script}")
        run_script(first, "pcs cluster cib-push /root/cib --config")
        self.wait_for_pacemaker()
        eventually(
            lambda: "is running" in first.run("crm_resource", "--locate", "-r", "vip").stdout,
            what="the virtual IP is up",
            within_s=COMMAND_S_MAX,
        )

    def _create_database(self) -> None:
        first, *others = self.machines
        self.run_everywhere(_CREATE_SERVER)
        create = "set synchronous_commit = local; create table t (id int)"
        run_script(first, f"pg_ctlcluster 15 main start; {PSQL} -h vapp1 -c '{create}'")
        for machine in others:
            self.copy_database(machine, first.name)
        run_script(first, "pg_ctlcluster 15 main stop")


@contextmanager
def open_pacemaker_cluster(scenario: str, directory: Path) -> Iterator[PacemakerCluster]:
    """Yield a running cluster. `directory` must be empty."""
    packages, count = directory / "packages", 3 if scenario == "postgresql" else 2
    download(packages, PACKAGES)
    key = get_ssh_key(packages)

    def install(machine: BootedMachine) -> None:
        machine.install_free()
        machine.put("/etc/systemd/system/pacemaker.service.d/host.conf", _PROTECT_HOST)
        machine.put("/usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n", 0o755)
        machine.shown, machine.shared = (packages,), (cluster.shared,)
        boot_with_ssh(machine, key)
        run_script(machine, _INSTALL.format(packages=packages))

    # A machine dies with the thread that powered it on, so the pool must outlive the machines.
    with ThreadPoolExecutor(count) as pool, some_machines(count) as machines:
        cluster = PacemakerCluster(machines, directory, pool)
        cluster.shared.mkdir()
        list(pool.map(install, machines))
        with emulated_bmcs(machines, directory):
            cluster.configure(scenario)
            yield cluster


def _serve(scenario: str, directory: Path) -> None:
    (directory / "files").mkdir(parents=True)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with suppress(KeyboardInterrupt), open_pacemaker_cluster(scenario, directory / "files") as cluster:
        while True:
            for machine in cluster.machines:
                if not machine.is_on:
                    cluster.power_on(machine)
                (directory / machine.name).write_text(f'#!/bin/sh\nexec {shlex.join(machine.within)} "$@"\n')
                (directory / machine.name).chmod(0o755)
            print(
                f"Ready: {directory}/vapp1 pcs status. To remove the cluster: kill {os.getpid()}", flush=True
            )
            while all(machine.is_on for machine in cluster.machines):
                time.sleep(1)
            time.sleep(30)  # leave time for the fencing


if __name__ == "__main__":
    if len(sys.argv) != 3 or sys.argv[1] not in _RESOURCES:
        sys.exit(__doc__)
    _serve(sys.argv[1], Path(sys.argv[2]).resolve())
