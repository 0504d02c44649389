"""The setups of the failure table. Each has the settings of its recipe in the manual, and no others."""

import shlex
from collections.abc import Mapping
from enum import Enum, auto
from typing import NamedTuple

from tests.fencing.rack import OFF_DELAY_S, build_device_command
from tests.manual.pages import read_example
from tests.scorecard import protocols, shop
from tests.scorecard.workloads import WORKLOADS, Workload

ANSWER_S_MAX = 1.0  # a hung server accepts connections, so this is the resolution of an outage
SLOW_STOP_S = 60
REMOTE_SERVER = "198.51.100.1"  # beyond the gateway
PSQL = "psql --host 10.1.4.150 --username postgres --no-psqlrc --quiet --set ON_ERROR_STOP=1"
CREATE_TABLE = "create table numbers (n int primary key)"


class Storage(Enum):
    """Where a setup keeps its data."""

    NONE = auto()
    LOCAL = auto()  # each node has a data disk
    SHARED = auto()  # one disk, which requires fencing


class Setup(NamedTuple):
    """A cluster with one service. Its scripts run on the node that serves."""

    name: str
    title: str
    description: str  # Markdown, for a page in docs/operate
    nodes: int
    workload: Workload
    virtual_ip: str
    reaction_s: float  # a cluster that has not reacted to a fault by then is assumed not to react
    settle_s: float = 0  # from a boot to the next fault
    storage: Storage = Storage.NONE
    data_directory: str = ""  # the mount point of the data disk
    has_watchdogs: bool = False
    has_bmcs: bool = False
    has_uplink: bool = False
    default_route: str = "via 10.1.4.254"
    arrange: str = ""  # prepares a healthy cluster for the next failure
    begin_batch: str = ""  # leaves work open for a power cut
    use_space: str = ""  # writes until the server needs more room on its disk
    slow_down_stop: str = ""  # makes the next clean stop of the server take SLOW_STOP_S
    targets_s: Mapping[str, float] = {}  # the longest outage, by failure


_SERVERS = {workload.name: workload._replace(answer_s_max=ANSWER_S_MAX) for workload in WORKLOADS}
_ROUTER_PROBE_S = 35  # a node probes its default router every 30 s
_HAPROXY = """
cat >>/etc/haproxy/haproxy.cfg <<END
frontend front
    bind :80
    no log
    monitor-uri /health
    http-request return status 200
END
systemctl enable --now haproxy
"""
_GATEWAY = """
standfast service create gateway requires=quorum --resource ip address=10.1.4.151/24 \
    --resource ip address=192.0.2.1/24 prefer_interface=eth2 \
    --resource route name=uplink destination=default gateway=192.0.2.254 metric=10 --wait
"""
_POSTGRESQL = f"""
rm -r /etc/postgresql/$PG/main
pg_createcluster $PG main --locale C -- --no-sync --wal-segsize=1
echo 'host all postgres samenet trust' >>/etc/postgresql/$PG/main/pg_hba.conf
sync --file-system /var/lib/postgresql
if [ $(hostname) = vapp1 ]; then
    systemctl start postgresql@$PG-main
    runuser -u postgres -- psql -c '{CREATE_TABLE}'
fi
"""
# More subtransactions than a snapshot can list, open across a checkpoint: no standby can then open for reading.
_BATCH = f"""
{PSQL} -c 'set client_min_messages = warning' -c 'create table if not exists batch (n int)'
cat >/run/batch.sql <<'END'
begin;
do $$ begin for n in 1..100 loop
    begin insert into batch values (n); exception when others then null; end;
end loop; end $$;
\\! touch /run/batch.open
select pg_sleep(600);
END
systemd-run --quiet {PSQL} --file /run/batch.sql
until [ -e /run/batch.open ]; do sleep 0.1; done
{PSQL} -c checkpoint
"""
# The server first uses up its recycled WAL segments.
_WRITE_WAL = f"""
yes "select pg_logical_emit_message(true, 'load', repeat('x', 1000000));" | head -100 | timeout 20 {PSQL} || true
"""
_REDIS = _SERVERS["redis"]._replace(request=protocols.NumberedWrites(protocols.store_in_redis))
# Redis saves a snapshot before it exits, and answers nobody meanwhile.
_SLOW_SNAPSHOT = f"""
export REDISCLI_AUTH=secret
keys=$(redis-cli -h {_REDIS.address} dbsize)
redis-cli -h {_REDIS.address} config set rdb-key-save-delay $(({SLOW_STOP_S} * 1000000 / keys)) | grep -x OK
"""

ADDRESS = Setup(
    name="address",
    title="A virtual IP for HAProxy",
    description="Two nodes without a fence device, with the [recipe](../workloads/virtual-ip.md#a-virtual-ip-for-haproxy) "
    "that replaces keepalived. The client requests a page.",
    nodes=2,
    workload=_SERVERS["haproxy"]._replace(
        service="vip", address="10.1.4.150", prepare=_HAPROXY, recipe=read_example("floating-address")
    ),
    virtual_ip="10.1.4.150",
    reaction_s=30,
    settle_s=_ROUTER_PROBE_S,
    targets_s={"hang": 20},
)
GATEWAY = Setup(
    name="gateway",
    title="A gateway pair",
    description="Two nodes without a fence device. One [service](../migrate/keepalived.md#addresses-and-routes) has an "
    "inner address, an outer address and the default route, and the standby's own default route is the inner "
    "address. The client requests a page from a server beyond the gateway.",
    nodes=2,
    workload=ADDRESS.workload._replace(
        name="gateway", service="gateway", address=REMOTE_SERVER, prepare="", recipe=_GATEWAY
    ),
    virtual_ip="10.1.4.151",
    reaction_s=30,
    settle_s=_ROUTER_PROBE_S,
    has_uplink=True,
    default_route="via 10.1.4.151 metric 100",
    targets_s={"hang": 20},
)
POSTGRESQL = Setup(
    name="postgresql",
    title="Replicated PostgreSQL",
    description="Three nodes [without a fence device](../workloads/postgresql.md#without-a-fence-device), each with "
    "its own data disk. The client inserts rows through the virtual IP. At the power cut, a transaction with 100 "
    "subtransactions is open.",
    nodes=3,
    workload=_SERVERS["postgresql"]._replace(
        request=protocols.NumberedWrites(protocols.store_in_postgresql),
        prepare=_POSTGRESQL,
        recipe=read_example("postgresql-unfenced").splitlines()[-1] + " --yes",
    ),
    virtual_ip="10.1.4.150",
    reaction_s=45,
    storage=Storage.LOCAL,
    data_directory="/var/lib/postgresql",
    begin_batch=_BATCH,
    use_space=_WRITE_WAL,
    targets_s={"hang": 10, "hung-data-disk": 45},
)
STACK = Setup(
    name="stack",
    title="A web application",
    description="Three nodes without a fence device, each with one disk, run the "
    "[guide's stack](../workloads/web-application.md). The active node also has the database's primary. "
    "Each request stores an upload, a member in Redis and a row. Only the rows are checked for losses, because a "
    "failure loses the last uploads and members by design.",
    nodes=3,
    workload=_SERVERS["postgresql"]._replace(
        name="shop",
        service="shop",
        address=shop.ADDRESS,
        port=443,
        request=protocols.NumberedWrites(shop.store_in_shop),
        prepare=shop.INSTALL,
        recipe=shop.read_commands("stack-database", "stack-service", "stack-certificate"),
        unit="",
    ),
    virtual_ip=shop.ADDRESS,
    reaction_s=45,
    arrange="standfast service move postgresql $(hostname) --wait",
)
POWER = Setup(
    name="power",
    title="A service with power fencing",
    description="Two nodes with [BMCs](fencing.md#adding-a-fence-device) and `fence_ipmilan`, and "
    "[Redis on a shared disk](../workloads/servers.md#recipes). The client adds members to a set. "
    f"The BMCs cut the power {OFF_DELAY_S:g} s after the command, keep their own power, and have not been drilled.",
    nodes=2,
    workload=_REDIS._replace(
        recipe=f"{shlex.join(build_device_command(('vapp1', 'vapp2')))}\n{_REDIS.recipe}"
    ),
    virtual_ip=_REDIS.address,
    reaction_s=30,
    settle_s=_ROUTER_PROBE_S,
    storage=Storage.SHARED,
    data_directory=_REDIS.mountpoint,
    has_bmcs=True,
    slow_down_stop=_SLOW_SNAPSHOT,
    use_space=f"head -c 100000 /dev/zero | timeout 5 redis-cli -h {_REDIS.address} -a secret -x set load || true",
)
WATCHDOG = POWER._replace(
    name="watchdog",
    title="A service with watchdogs",
    description="Three nodes with [only watchdogs](fencing.md#with-only-a-watchdog), and "
    "[Redis on a shared disk](../workloads/servers.md#recipes). The client adds members to a set. "
    "The simulated watchdogs keep counting during a pause. **That of a paused virtual machine does not, and the "
    "service can then run twice.**",
    nodes=3,
    workload=_REDIS._replace(recipe=f"standfast fence watchdog enable --yes\n{_REDIS.recipe}"),
    reaction_s=50,
    settle_s=0,
    has_watchdogs=True,
    has_bmcs=False,
)
SETUPS = (ADDRESS, GATEWAY, POSTGRESQL, STACK, WATCHDOG, POWER)
