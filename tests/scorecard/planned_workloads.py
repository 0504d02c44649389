"""The workloads of the planned operations: how each is changed and broken, and how the effect shows on its node."""

import shlex
from typing import NamedTuple

from tests.manual.pages import read_example
from tests.scorecard import protocols
from tests.scorecard.workloads import WORKLOADS, Workload


class Change(NamedTuple):
    """A change, and a script that succeeds only if the running server has it."""

    text: str
    probe: str


class Defect(NamedTuple):
    """Scripts that break and repair something on a node."""

    cause: str
    repair: str


class Subject(NamedTuple):
    """A workload with what the planned events need to know about it."""

    workload: Workload
    parameter: Change  # the resource and the setting for `resource set`
    file: str = ""  # its configuration
    line: Change | None = None  # a valid addition to that file, if the server can reload it
    defect: Defect | None = None  # what makes a node a broken target, if not an invalid file
    is_clone: bool = False

    @property
    def invalid_file(self) -> Defect:
        return Defect(f"echo 'misspelled = 1' >>{self.file}", f"sed -i '/^misspelled/d' {self.file}")


def _read_example(name: str) -> str:
    """Return an example of the manual with the lab's password and node addresses."""
    return read_example(name).replace("CHOOSE-A-PASSWORD", "secret").replace("10.1.4.20", "10.1.4.")


def _build_recipe(example: str, service: str, address: str) -> str:
    """Return a script that adds the XML of an example to the cluster, with its own names and virtual IP."""
    services = _read_example(example).replace("10.1.4.150", address)
    services = services.replace('"db"', f'"{service}"').replace('"vip"', f'"{service}-ip"')
    return f"""
sed -z 's|<rm/>.*|<rm>|; s|</rm>.*||' /etc/cluster/cluster.conf >/tmp/new.conf
cat >>/tmp/new.conf <<END
{services.replace("vapp2 vapp3", "$(echo $OTHERS | tr , ' ')")}</rm></cluster>
END
standfast config apply /tmp/new.conf --auto-version --yes
"""


def _prepare_mariadb(example: str, sql: str = "") -> str:
    return f"""
install -d -o mysql /run/mysqld
printf '[mysqld]\nskip-name-resolve\ninnodb_log_file_size=8M\nwsrep_provider_options=gcache.size=8M\n' \
    >/etc/mysql/mariadb.conf.d/60-lab.cnf
rm -rf /var/lib/mysql/*
mariadb-install-db --user=mysql --skip-test-db --debug-no-sync
mariadbd --user=mysql &
until mariadb-admin ping; do sleep 0.5; done
mariadb <<END
create database client;
create table client.counter (id int primary key, n int) select 1 as id, 0 as n;
create user client;
grant all on client.* to client;
{sql}shutdown;
END
wait
sed -E "/^(server_id|wsrep_node_address)/s/1$/$(hostname | tr -d a-z)/" >{_MARIADB_FILE} <<END
{_read_example(example)}END
"""


def _build_unit_subject(name: str, resource: str, file: str, line: str) -> Subject:
    """Return a web server whose new parameter is a copy of its unit, and whose new line opens port 81."""
    workload = _SERVERS[name]
    copy = f"sed /^Restart=/d /lib/systemd/system/{name}.service >/etc/systemd/system/{name}2.service\n"
    return Subject(
        workload._replace(prepare=workload.prepare + copy),
        Change(f"{resource} unit={name}2.service", f"systemctl is-active {name}2"),
        file,
        Change(line.format(f"{workload.address}:81"), f"curl -sm5 {workload.address}:81"),
    )


def _block_port(port: int) -> Defect:
    """Return a firewall rule that keeps a secondary from reaching its primary."""
    table, rule = f"table ip block{port}", f"oif != lo tcp dport {port} drop"
    return Defect(
        f"nft '{table} {{ chain out {{ type filter hook output priority 0; {rule}; }}; }}'",
        f"nft delete {table}",
    )


_SERVERS = {workload.name: workload for workload in WORKLOADS}
_MARIADB_FILE = "/etc/mysql/mariadb.conf.d/70-cluster.cnf"
_MARIADB_PROBE = "mariadb -Ne 'select @@max_connections' | grep -x 77"
_MARIADB_PARAMETER = Change("sql additional_parameters=--max-connections=77", _MARIADB_PROBE)
_MARIADB_REPLICA = f"""
echo {shlex.quote(_read_example("mariadb-client"))} | install -m 700 /dev/stdin /etc/mysql/cluster-client
echo $OTHERS | grep , || echo {shlex.quote(_read_example("mariadb-pair-settings"))} >>{_MARIADB_FILE}
"""
_REDIS = f"""
echo {shlex.quote(_read_example("redis-settings"))} >>/etc/redis/redis.conf
"""
# The lab's directory, which is the parent of /faults, has the guest's files and an SSH key.
_HYPERVISOR = """
mkdir -p /etc/libvirt /etc/guests /root/.ssh
cp /faults/../guest1.xml /etc/guests
mount -t tmpfs -o mode=700 none /root/.ssh
cd /root/.ssh
cp /faults/../key id_ed25519; cp /faults/../key.pub authorized_keys; echo "* $(cat authorized_keys)" >known_hosts
printf 'HostKey /root/.ssh/id_ed25519\nKexAlgorithms curve25519-sha256\n' >/etc/ssh/sshd_config
usermod -p '*' root
id libvirt-qemu || useradd -r -U libvirt-qemu
printf 'auth_unix_rw="none"\nauth_unix_ro="none"\nhost_uuid_source="machine-id"\n' >/etc/libvirt/libvirtd.conf
printf '%s\n' 'user="root"' 'group="root"' 'stdio_handler="file"' 'namespaces=[]' 'cgroup_controllers=[]' \
    'remember_owner=0' 'security_driver="none"' >/etc/libvirt/qemu.conf
printf '[Service]\nType=notify\nExecStart=/usr/sbin/libvirtd\nKillMode=process\n' >/etc/systemd/system/libvirtd.service
systemctl daemon-reload; systemctl start ssh libvirtd
virsh capabilities
"""

SERVERS = (
    _build_unit_subject(
        "nginx", "nginx:nginx", "/etc/nginx/sites-available/default", "server {{ listen {}; }}"
    ),
    Subject(
        _SERVERS["apache"],
        Change("apache:apache httpd_options=-DChanged", "pgrep -ax apache2 | grep Changed"),
        "/etc/apache2/apache2.conf",
        Change("Redirect 410 /gone", "curl -sIm5 10.1.4.162/gone | grep '410 Gone'"),
    ),
    _build_unit_subject("haproxy", "systemd", "/etc/haproxy/haproxy.cfg", "    bind {}"),
    Subject(
        _SERVERS["process"],
        Change("process environment=CHANGED=1", "grep CHANGED /proc/$(pgrep -ox wiki)/environ"),
        defect=Defect("chmod -x /usr/local/bin/wiki", "chmod +x /usr/local/bin/wiki"),
    ),
    Subject(
        _SERVERS["mariadb"],
        Change("mariadb:mariadb mysqld_options=--max-connections=77", _MARIADB_PROBE),
        "/etc/mysql/mariadb.conf.d/90-client.cnf",
    ),
    Subject(
        _SERVERS["redis"],
        Change(
            "redis:redis 'redis_options=--maxclients 77'",
            "redis-cli -h 10.1.4.164 -a secret config get maxclients | grep -x 77",
        ),
        "/etc/redis/redis.conf",
    ),
    Subject(
        _SERVERS["container"],
        Change(
            "podman 'run_opts=--network host -e CHANGED=1'", "grep CHANGED /proc/$(pgrep -ox shop)/environ"
        ),
        defect=Defect("podman tag shop:1 shop:0; podman untag shop:0 shop:1", "podman tag shop:0 shop:1"),
    ),
    Subject(
        _SERVERS["postgresql"],
        Change(
            "postgresql-replica listen_addresses=0.0.0.0",
            "runuser -u postgres -- psql -c 'show listen_addresses' | grep -F 0.0.0.0",
        ),
        "/etc/postgresql/$PG/main/postgresql.conf",
        Change("work_mem = 77MB", "runuser -u postgres -- psql -c 'show work_mem' | grep 77MB"),
        _block_port(5432),
        is_clone=True,
    ),
)
REPLICATED_MARIADB = Subject(
    _SERVERS["mariadb"]._replace(
        name="replicated-mariadb",
        service="db",
        prepare=_prepare_mariadb("mariadb-settings", _read_example("mariadb-sql")) + _MARIADB_REPLICA,
        recipe=_build_recipe("mariadb-services", "db", _SERVERS["mariadb"].address),
        unit="",  # the recipes for OCF agents disable it
        mountpoint="",
    ),
    _MARIADB_PARAMETER,
    _MARIADB_FILE,
    defect=Defect("mariadb -e 'stop slave sql_thread'", "mariadb -e 'start slave'"),
    is_clone=True,
)
GALERA = REPLICATED_MARIADB._replace(
    workload=REPLICATED_MARIADB.workload._replace(
        name="galera",
        prepare=_prepare_mariadb("galera-settings"),
        recipe=_build_recipe("galera-services", "db", _SERVERS["mariadb"].address),
    ),
    defect=Defect(
        f"{REPLICATED_MARIADB.invalid_file.cause}; mariadb-admin shutdown",
        REPLICATED_MARIADB.invalid_file.repair,
    ),
)
REPLICATED_REDIS = Subject(
    _SERVERS["redis"]._replace(
        name="replicated-redis",
        service="cache",
        prepare=_REDIS,
        recipe=_build_recipe("redis-services", "cache", _SERVERS["redis"].address),
        unit="",
        mountpoint="",
    ),
    Change("cache socket_name=changed.sock", "redis-cli -s /run/redis/changed.sock -a secret ping"),
    "/etc/redis/redis.conf",
    defect=_block_port(6379),
    is_clone=True,
)
GUEST = Subject(
    Workload(
        name="guest",
        service="vm:guest1",
        program="",
        address="",  # it has no network; its client reads the serial port
        port=0,
        request=protocols.request_page,
        prepare=_HYPERVISOR,
        recipe="standfast service create vm:guest1 path=/etc/guests",
        package="",
    ),
    Change("migrate_options=--auto-converge", "grep auto-converge /etc/cluster/cluster.conf"),
    "/etc/guests/guest1.xml",
    defect=Defect("systemctl stop ssh", "systemctl start ssh"),
)

# Two workloads with the same server cannot share a cluster.
CLUSTERS = {"servers": SERVERS, "mariadb": (REPLICATED_MARIADB,), "mixed": (GALERA, REPLICATED_REDIS, GUEST)}
