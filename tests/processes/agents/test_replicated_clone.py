"""Real daemons and commands drive a third-party agent that implements the replication contract."""

import json
import shlex

from tests.processes.agents.ocf_cluster import MARKS, OcfCluster, open_ocf_cluster

pytestmark = MARKS

SERVICES = """<clone primaries="1" replication="degrade">
<service name="db"><ocf.test.idle name="db"/></service></clone>"""
# A database that receives no writes. Its data are the file /srv/idle, which holds the data_id.
AGENT = r"""#!/bin/bash
order=$STANDFAST_REPLICA_ORDER
case $1 in
meta-data)
    echo '<resource-agent name="idle"><parameters/><actions>'
    printf '<action name="%s"/>' start stop promote demote replicate
    echo '<action name="monitor" interval="10"/></actions></resource-agent>' ;;
start|demote) echo 0 >/run/idle ;;
promote) [ -e /run/busy ] && echo "ocf-exit-reason:the disk is busy" >&2 && exit 1
    [[ $order == *'"is_primary":true'* ]] && echo 8 >/run/idle ;;
stop) rm -f /run/idle ;;
monitor) exit "$(cat /run/idle || echo 7)" ;;
replicate)
    id=$(cat /srv/idle)
    if [[ $order == *may_rebuild* && (-z $id || $order == *"\"discard\":\"$id\""*) ]]; then
        id=$(tee /srv/idle </proc/sys/kernel/random/uuid)
    fi
    state='"standby"'
    [[ $order == *'"source"'* ]] && state='"streaming"'
    [[ $order == *is_primary* ]] && state='"primary","has_passed_barrier":true,"links":[{"node":"node1"},{"node":"node2"}]'
    [[ $id ]] || state='"empty"'
    [ -e /run/recovering ] && state='"recovering"'
    printf 'replica-report: {"state":%s,"identity":"x","data_id":"%s","history":[["1",0]],"position":9}\n' "$state" "$id"
esac
"""


def wait_for_status(cluster: OcfCluster, node: str, text: str) -> None:
    cluster.wait_for(lambda: text in (cluster.try_run(node, "standfast replica status db") or ""), text)


def run_refused(cluster: OcfCluster, node: str, command: str) -> str:
    return cluster.run(node, f"! standfast {command} 2>&1 </dev/null")


def test_seed_switchover_reseed_and_forced_promotion() -> None:
    with open_ocf_cluster(SERVICES, 2) as cluster:
        for node in cluster.nodes:
            path = "/usr/lib/ocf/resource.d/test"
            cluster.run(
                node, f"mkdir -p {path}", f"echo {shlex.quote(AGENT)} >{path}/idle", f"chmod +x {path}/idle"
            )
        cluster.run("node2", "echo original >/srv/idle")
        cluster.start()
        assert cluster.wait_for_primary("db") == "node2"
        wait_for_status(cluster, "node1", "Failover safe")

        assert "may still be running" in run_refused(
            cluster, "node1", "replica promote db node1 --force --yes"
        )
        assert "on another node" in run_refused(cluster, "node1", "replica reseed db node2 --yes")
        assert "choose one of node1, node2" in run_refused(cluster, "node1", "replica reseed db node9 --yes")
        assert "will be REPLACED" in cluster.run("node1", "standfast replica reseed db node1 --dry-run")
        cluster.run("node1", "touch /run/busy")
        assert "the disk is busy" in run_refused(cluster, "node1", "service move db node1")
        cluster.run("node1", "rm /run/busy", "standfast service cleanup db --wait")
        wait_for_status(cluster, "node1", "Failover safe")
        cluster.run("node1", "standfast service move db node1")
        assert cluster.find_primaries("db") == {"node1"}
        wait_for_status(cluster, "node1", "Failover safe")

        assert "has begun" in cluster.run("node1", "standfast replica reseed db node2 --yes")
        assert cluster.run("node2", "cat /srv/idle") not in ("", "original")

        cluster.run("node1", "clusvcadm -d copy:db@node2")
        wait_for_status(cluster, "node2", "if node1 fails, the cluster waits for it")
        run_refused(cluster, "node1", "service move db node2")
        run_refused(cluster, "node1", "service move db")
        (status,) = json.loads(cluster.run("node1", "standfast replica status --json"))
        assert (status["primary"], status["term"], status["failover"]) == ("node1", 4, "unavailable")

        cluster.crash("node1")
        cluster.run("node2", "touch /run/recovering", "clusvcadm -e copy:db@node2")
        wait_for_status(cluster, "node2", "recovering")
        assert "wait until" in run_refused(cluster, "node2", "replica promote db node2 --force --yes")
        cluster.run("node2", "rm /run/recovering")
        wait_for_status(cluster, "node2", "No primary: waiting for the data of node1")
        assert "waiting for the data of node1" in cluster.run("node2", "standfast why db")
        assert "will be LOST" in run_refused(cluster, "node2", "replica promote db node2 --force")
        assert not cluster.find_primaries("db")
        store = "/var/lib/standfast/store.json"
        cluster.run("node2", f"rm {store}", f"mkdir {store}")
        force = "replica promote db node2 --force --yes"
        assert "node2 cannot store" in run_refused(cluster, "node2", force)
        cluster.run("node2", f"rmdir {store}")
        wait_for_status(cluster, "node2", "No primary: waiting for node1")
        assert not cluster.find_primaries("db")
        assert "node2 is chosen as the primary" in cluster.run("node2", f"standfast {force}")
        assert cluster.wait_for_primary("db") == "node2"
