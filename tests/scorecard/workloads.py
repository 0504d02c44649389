"""The scorecard's workloads: Debian's servers as an administrator prepares them. Their services come from the manual."""

from collections.abc import Callable
from socket import socket
from typing import NamedTuple

from tests.manual.pages import read_example
from tests.scorecard import protocols

ANSWER_S_MAX = 5.0


class Workload(NamedTuple):
    """A server and its client. The scripts get the version of PostgreSQL in $PG, and the other nodes in $OTHERS."""

    name: str
    service: str
    program: str  # the name of its processes
    address: str
    port: int
    request: Callable[[socket], int | None]
    prepare: str  # a script for every node
    recipe: str  # a script for the first node, which creates the service
    package: str
    unit: str = ""  # which Debian enables and starts when it installs the package
    mountpoint: str = ""  # of a shared disk, whose label is the name of the service
    is_replicated: bool = False
    upgrade_starts: int = 0  # how often the scripts of its package start it during an upgrade
    is_down_for_upgrade: bool = False  # they keep it stopped while they work, so an alert is true
    answer_s_max: float = ANSWER_S_MAX  # how long its client waits for an answer


def read_recipe(service: str) -> str:
    """Return the manual's command that creates a service."""
    text = read_example("recipes-with-agents") + "\n" + read_example("recipes-with-endpoints")
    (command,) = (line for line in text.replace("\\\n", "").splitlines() if f" create {service} " in line)
    return command


_NGINX = """
mkdir -p /srv/www; echo page >/srv/www/index.html
echo 'server { listen 10.1.4.161:80; listen 127.0.0.1:80; root /srv/www; }' >/etc/nginx/sites-available/default
"""
_APACHE = """
printf 'ServerName apache\nListen 10.1.4.162:80\n' >/etc/apache2/ports.conf
"""
# The web servers share the nodes, so each has port 80 of one address. HAProxy can also listen where that is absent.
_HAPROXY = """
cat >>/etc/haproxy/haproxy.cfg <<END
frontend front
    bind 10.1.4.165:80 transparent
    no log
    monitor-uri /health
    http-request return status 200
END
"""
_APPLICATION = r"""
install /dev/stdin /usr/local/bin/{name} <<'END'
#!/usr/bin/python3
import os, signal, socketserver, sys
class Page(socketserver.BaseRequestHandler):
    def handle(self):
        self.request.recv(4096)
        self.request.sendall(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n")
class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address, request_queue_size = True, 128
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
Server(("", int(sys.argv[1])), Page).serve_forever()
END
"""
# The image is empty, and uses the node's programs.
_CONTAINER = """
cat >/etc/containers/containers.conf <<END
[containers]
cgroups = "disabled"
default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
volumes = ["/usr:/usr:ro", "/faults:/faults", "/etc/ld.so.preload:/etc/ld.so.preload:ro"]
[engine]
cgroup_manager = "cgroupfs"
runtime = "crun"
END
printf '[storage]\ndriver="vfs"\ngraphroot="/var/lib/images"\nrunroot="/run/images"\n' >/etc/containers/storage.conf
mkdir -p /tmp/image/usr; ln -s usr/bin usr/lib usr/lib64 /tmp/image/
tar -C /tmp/image -c . | podman import --quiet --change 'CMD ["/usr/local/bin/shop", "8080"]' - localhost/shop:1
"""
_MARIADB = """
cat >/etc/mysql/client.sql <<END
create database if not exists client;
create table if not exists client.counter (id int primary key, n int);
insert ignore into client.counter values (1, 0);
create user if not exists client;
grant all on client.* to client;
END
printf '[mysqld]\nskip-name-resolve\ninit-file=/etc/mysql/client.sql\n' \
    >/etc/mysql/mariadb.conf.d/90-client.cnf
"""
_REDIS = """
echo 'requirepass secret' >>/etc/redis/redis.conf
"""
_POSTGRESQL = """
pg_dropcluster $PG main
pg_createcluster $PG main --locale C -- --no-sync --wal-segsize=1
echo 'host all,replication postgres samenet trust' >>/etc/postgresql/$PG/main/pg_hba.conf
if [ $(hostname) = vapp1 ]; then
    systemctl start postgresql@$PG-main
    runuser -u postgres -- psql -c 'create table counter as select 0 as n'
fi
"""

WORKLOADS = (
    Workload(
        name="nginx",
        service="nginx",
        program="nginx",
        address="10.1.4.161",
        port=80,
        request=protocols.request_page,
        prepare=_NGINX,
        recipe=read_recipe("nginx").replace("/var/www", "/srv/www"),  # Apache has /var/www on the same nodes
        package="nginx",
        unit="nginx.service",
        upgrade_starts=1,  # a new master process takes over the sockets
        mountpoint="/srv/www",
    ),
    Workload(
        name="apache",
        service="apache",
        program="apache2",
        address="10.1.4.162",
        port=80,
        request=protocols.request_page,
        prepare=_APACHE,
        recipe=read_recipe("apache"),
        package="apache2",
        unit="apache2.service",
        mountpoint="/var/www",
    ),
    Workload(
        name="haproxy",
        service="haproxy",
        program="haproxy",
        address="10.1.4.165",
        port=80,
        request=protocols.request_page,
        prepare=_HAPROXY,
        recipe=read_recipe("haproxy"),
        package="haproxy",
        unit="haproxy.service",
    ),
    Workload(
        name="process",
        service="wiki",
        program="wiki",
        address="10.1.4.166",
        port=8000,
        request=protocols.request_page,
        prepare=_APPLICATION.format(name="wiki"),
        recipe=read_recipe("wiki"),
        package="python3-minimal",
    ),
    Workload(
        name="mariadb",
        service="mariadb",
        program="mariadbd",
        address="10.1.4.163",
        port=3306,
        request=protocols.increment_in_mariadb,
        prepare=_MARIADB,
        recipe=read_recipe("mariadb"),
        package="mariadb-server",
        unit="mariadb.service",
        upgrade_starts=1,  # they stop it before they open its data
        is_down_for_upgrade=True,
        mountpoint="/var/lib/mysql",
    ),
    Workload(
        name="redis",
        service="redis",
        program="redis-server",
        address="10.1.4.164",
        port=6379,
        request=protocols.increment_in_redis,
        prepare=_REDIS,
        recipe=read_recipe("redis"),
        package="redis-server",
        unit="redis-server.service",
        mountpoint="/var/lib/redis",
    ),
    Workload(
        name="container",
        service="shop",
        program="shop",
        address="10.1.4.167",
        port=8080,
        request=protocols.request_page,
        prepare=_APPLICATION.format(name="shop") + _CONTAINER,
        recipe=read_recipe("shop"),
        package="podman",
    ),
    Workload(
        name="postgresql",
        service="postgresql",
        program="postgres",
        address="10.1.4.150",
        port=5432,
        request=protocols.increment_in_postgresql,
        prepare=_POSTGRESQL,
        recipe="standfast service adopt postgresql --replicas $OTHERS --address 10.1.4.150 --yes",
        package="postgresql-$PG",
        unit="postgresql.service",
        is_replicated=True,
    ),
)
