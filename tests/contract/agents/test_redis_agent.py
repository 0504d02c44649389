"""Debian's Redis with a copy of Debian's file, and its data on a small disk."""

import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.apart import ADDRESS, main_process, server_apart, shell
from tests.contract.agents.standing import Bench
from tests.processes.daemon.marked_processes import is_alive
from tests.support.waiting import eventually

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")

REDIS = {"config_file": "/etc/redis/redis.conf", "directory": "/mnt/data"}
PREPARE = """
install -d -o redis /var/log/redis; cp -a /etc/redis /mnt; mount --bind /mnt/redis /etc/redis
mkdir /mnt/data; mount -t tmpfs -o size=16m,uid=$(id -u redis) none /mnt/data
printf 'requirepass secret\\nsave ""\\nenable-debug-command yes\\n' >>/etc/redis/redis.conf
"""
CLIENT = f"redis-cli --no-auth-warning -a secret -h {ADDRESS}"


@pytest.fixture(name="bench")
def _bench(tmp_path: Path) -> Iterator[Bench]:
    with server_apart(PREPARE) as server:
        bench = Bench(tmp_path, server)
        bench.addresses, bench.given_s = ADDRESS, 55
        yield bench
        bench.agent("redis", "stop", **REDIS, kill="yes", shutdown_wait="1")


def test_data_are_saved_at_a_stop_although_its_file_asks_for_none(bench: Bench) -> None:
    assert bench.agent("redis", "start", **REDIS)[0] == 0
    assert shell(bench, f"{CLIENT} set order 17; ss -Hltn | awk '{{print $4}}'") == f"OK\n{ADDRESS}:6379\n"
    assert bench.agent("redis", "status", 10, **REDIS) == (0, "")
    assert bench.agent("redis", "stop", **REDIS) == (0, "")
    assert bench.agent("redis", "status", **REDIS)[0] == 7
    bench.agent("redis", "start", **REDIS)
    assert shell(bench, f"{CLIENT} get order") == "17\n"


def test_one_that_cannot_save_is_not_killed_and_ends_when_it_can(bench: Bench) -> None:
    bench.agent("redis", "start", **REDIS)
    shell(bench, f"{CLIENT} set order 17; cat /dev/zero >/mnt/data/full")
    status, text = bench.agent("redis", "stop", **REDIS, shutdown_wait="1")
    assert (status, "see its log for the cause (a full disk" in text) == (150, True)
    assert shell(bench, f"{CLIENT} get order; rm /mnt/data/full") == "17\n"
    assert bench.agent("redis", "stop", **REDIS) == (0, "")
    bench.agent("redis", "start", **REDIS)
    assert shell(bench, f"{CLIENT} get order") == "17\n"


def test_start_is_over_when_it_has_read_its_data(bench: Bench) -> None:
    bench.agent("redis", "start", **REDIS)
    shell(bench, f"{CLIENT} debug populate 2000; sed -i /^requirepass/d /etc/redis/redis.conf")
    bench.agent("redis", "stop", **REDIS)
    slowly = "--key-load-delay 500 --loading-process-events-interval-bytes 1024 --protected-mode no"
    assert bench.agent("redis", "start", **REDIS, redis_options=slowly)[0] == 0
    assert shell(bench, f"redis-cli -h {ADDRESS} dbsize") == "2000\n"


def test_one_that_refuses_everybody_is_told(bench: Bench) -> None:
    shell(bench, "sed -i /^requirepass/d /etc/redis/redis.conf")
    assert bench.agent("redis", "start", **REDIS)[0] == 0
    status, text = bench.agent("redis", "status", **REDIS)
    assert (status, "warning: redis:one refuses all clients" in text) == (0, True)


def test_one_that_refuses_connections_briefly_passes_its_monitor(bench: Bench) -> None:
    bench.agent("redis", "start", **REDIS)
    commands = "echo config set port 0; sleep 2; echo config set port 6379"
    shell(bench, f"( ({commands}) | {CLIENT} ) >/mnt/replies 2>&1 &")
    assert eventually(lambda: "OK" in shell(bench, "cat /mnt/replies"))
    assert bench.agent("redis", "status", 10, **REDIS) == (0, "")


def test_one_that_speaks_tls_only_is_well(bench: Bench) -> None:
    shell(
        bench, "cd /mnt; openssl req -x509 -newkey ed25519 -nodes -subj /CN=x -keyout k -out c; chmod a+r k"
    )
    tls = "--port 0 --tls-port 6379 --tls-cert-file /mnt/c --tls-key-file /mnt/k --tls-auth-clients no"
    assert bench.agent("redis", "start", **REDIS, redis_options=tls)[0] == 0
    assert bench.agent("redis", "status", 10, **REDIS) == (0, "")


def test_one_that_was_restarted_by_hand_does_not_outlive_the_stop(bench: Bench) -> None:
    bench.agent("redis", "start", **REDIS)
    pid = main_process(bench, "redis")
    again = "redis-server /etc/redis/redis.conf --dir /mnt/data --pidfile /mnt/pid"
    wait = "until redis-cli ping >/dev/null 2>&1; do sleep 0.05; done"
    shell(bench, f"{CLIENT} shutdown; while [ -e /proc/{pid}/exe ]; do sleep 0.05; done; {again}; {wait}")
    status, text = bench.agent("redis", "stop", **REDIS)
    assert (status, "it is using the data" in text, shell(bench, "ss -Hltn")) == (0, True, "")


def test_disk_that_is_not_mounted_starts_nothing(bench: Bench) -> None:
    status, text = bench.agent("redis", "start", **REDIS | {"directory": "/mnt/other"})
    assert (status, "is its file system mounted?" in text) == (5, True)


@pytest.mark.parametrize(
    ("old", "new", "crashes"), [("no", "yes", False), ("no", "yes", True), ("yes", "no", False)]
)
def test_node_with_the_previous_appendonly_mode_is_refused(
    bench: Bench, old: str, new: str, crashes: bool
) -> None:
    shell(bench, f"echo 'include /mnt/*.conf' >>/etc/redis/redis.conf; echo appendonly {old} >/mnt/mode.conf")
    assert bench.agent("redis", "start", **REDIS)[0] == 0
    shell(bench, f"{CLIENT} set order 16; {CLIENT} config set appendonly {new}")
    assert eventually(lambda: "aof_rewrite_in_progress:0" in shell(bench, f"{CLIENT} info persistence"))
    shell(bench, f"{CLIENT} set order 17")
    if crashes:
        pid = main_process(bench, "redis")
        os.kill(pid, signal.SIGKILL)
        assert eventually(lambda: not is_alive(pid))
    assert bench.agent("redis", "stop", **REDIS)[0] == 0
    status, text = bench.agent("redis", "start", **REDIS)
    assert (status, f"set appendonly {new} in /etc/redis/redis.conf on every node" in text) == (6, True)
    shell(bench, f"echo appendonly {new} >/mnt/mode.conf")
    assert bench.agent("redis", "start", **REDIS)[0] == 0
    assert shell(bench, f"{CLIENT} get order") == "17\n"


def test_appendonly_is_refused_while_the_data_are_only_in_a_snapshot(bench: Bench) -> None:
    bench.agent("redis", "start", **REDIS)
    bench.agent("redis", "stop", **REDIS)
    status, text = bench.agent("redis", "start", **REDIS, redis_options="--appendonly yes")
    assert (status, "would start empty" in text) == (6, True)


def test_cancelled_shutdown_is_requested_again(bench: Bench) -> None:
    bench.agent("redis", "start", **REDIS)
    shell(bench, f"{CLIENT} debug populate 3; {CLIENT} config set rdb-key-save-delay 1000000")
    shell(bench, f"{CLIENT} config set appendonly yes; {CLIENT} config set rdb-key-save-delay 0")
    assert bench.agent("redis", "stop", **REDIS) == (0, "")
    assert bench.agent("redis", "start", **REDIS, redis_options="--appendonly yes")[0] == 0
    assert shell(bench, f"{CLIENT} dbsize") == "3\n"


def test_snapshot_is_not_world_readable(bench: Bench) -> None:
    bench.agent("redis", "start", **REDIS)
    assert shell(bench, f"{CLIENT} save; stat -c %a /mnt/data/dump.rdb") == "OK\n660\n"
