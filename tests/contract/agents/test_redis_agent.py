"""Debian's Redis with a copy of Debian's file, and its data on a small disk."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.apart import ADDRESS, main_process, server_apart, shell
from tests.contract.agents.standing import Bench
from tests.processes.daemon.marked_processes import is_alive
from tests.support.waiting import eventually

from standfast.wire.resource_state import ResourceState, find_resource_state

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")

REDIS = {"config_file": "/etc/redis/redis.conf", "directory": "/mnt/data"}
CACHE = REDIS | {"durable": "0"}
PREPARE = """
install -d -o redis /var/log/redis; cp -a /etc/redis /mnt; mount --bind /mnt/redis /etc/redis
mkdir /mnt/data; mount -t tmpfs -o size=16m,uid=$(id -u redis) none /mnt/data
printf 'requirepass secret\\nsave ""\\nenable-debug-command yes\\n' >>/etc/redis/redis.conf
"""
CLIENT = f"redis-cli --no-auth-warning -a secret -h {ADDRESS}"
CONVERT_UNTIL = """
import itertools, os, sys
from standfast.agents.servers.redis_persistence import Persistence
persistence, steps = Persistence("/etc/redis/redis.conf", ("--dir", "/mnt/data")), itertools.count()
def crash(event, arguments):
    is_change = event in {"os.link", "os.rename"} or (event == "open" and arguments[2] & os.O_WRONLY)
    if is_change and next(steps) == int(sys.argv[1]):
        os._exit(1)
sys.addaudithook(crash)
persistence.prepare_start_with_aof()
"""


@pytest.fixture(name="bench")
def _bench(tmp_path: Path) -> Iterator[Bench]:
    with server_apart(PREPARE) as server:
        bench = Bench(tmp_path, server)
        bench.addresses, bench.given_s = ADDRESS, 55
        yield bench
        bench.agent("redis", "stop", **REDIS, kill="yes", shutdown_wait="1")


def crash(bench: Bench) -> None:
    """Kill the server, and stop the resource as a recovery does."""
    pid = main_process(bench, "redis")
    os.kill(pid, signal.SIGKILL)
    assert eventually(lambda: not is_alive(pid))
    assert bench.agent("redis", "stop", **REDIS)[0] == 0


def start(bench: Bench, **parameters: str) -> None:
    status, text = bench.agent("redis", "start", **parameters)
    assert status == 0, text


def save_order(bench: Bench, number: int, **parameters: str) -> None:
    """Start the server, write a key, and stop the server."""
    start(bench, **parameters)
    assert shell(bench, f"{CLIENT} set order {number}") == "OK\n"
    assert bench.agent("redis", "stop", **parameters) == (0, "")


def read_state(bench: Bench, **parameters: str) -> ResourceState | None:
    status, text = bench.agent("redis", "status", 10, **parameters)
    assert status == 0, text
    return find_resource_state(text)


def test_server_in_a_copied_directory_saves_a_snapshot_at_its_stop(bench: Bench) -> None:
    copied = REDIS | {"copied_paths": "/srv/other\n/mnt"}
    save_order(bench, 17, **copied)
    assert shell(bench, "ls /mnt/data") == "dump.rdb\n"
    start(bench, **copied)
    assert shell(bench, f"{CLIENT} get order; {CLIENT} config get save") == "17\nsave\n60 1\n"


def test_acknowledged_write_survives_a_crash(bench: Bench) -> None:
    start(bench, **REDIS)
    settings = f"{CLIENT} config get appendfsync; {CLIENT} set order 17"
    assert shell(bench, settings) == "appendfsync\nalways\nOK\n"
    crash(bench)
    start(bench, **REDIS)
    assert shell(bench, f"{CLIENT} get order") == "17\n"


@pytest.mark.parametrize(
    ("parameters", "expected"),
    [
        (CACHE, "no everysec"),
        (REDIS | {"redis_options": "--appendfsync everysec"}, "yes everysec"),
        (REDIS | {"redis_options": "--appendonly no"}, "no always"),
    ],
)
def test_explicit_settings_are_respected(bench: Bench, parameters: dict[str, str], expected: str) -> None:
    start(bench, **parameters)
    assert (
        shell(bench, f"{CLIENT} config get appendonly; {CLIENT} config get appendfsync").split()[1::2]
        == expected.split()
    )


def test_data_survive_each_change_between_cache_and_durable(bench: Bench) -> None:
    for number, parameters in enumerate((CACHE, REDIS, CACHE, REDIS, REDIS), 1):
        start(bench, **parameters)
        assert shell(bench, f"{CLIENT} incr order") == f"{number}\n"
        assert f"aof_enabled:{int(parameters is REDIS)}" in shell(bench, f"{CLIENT} info persistence")
        assert bench.agent("redis", "stop", **parameters) == (0, "")


def test_cache_loads_the_aof_after_a_crash_of_the_durable_server(bench: Bench) -> None:
    save_order(bench, 16, **CACHE)
    start(bench, **REDIS)
    shell(bench, f"{CLIENT} incr order")
    crash(bench)
    start(bench, **CACHE)
    assert shell(bench, f"{CLIENT} incr order") == "18\n"
    bench.agent("redis", "stop", **CACHE)
    start(bench, **CACHE)
    assert shell(bench, f"{CLIENT} get order; {CLIENT} config get appendonly") == "18\nappendonly\nno\n"


def test_conversion_survives_a_crash_at_each_step(bench: Bench) -> None:
    """The agent is killed before each system call that changes the data directory, which also has an outdated AOF."""
    save_order(bench, 16, **REDIS)
    save_order(bench, 17, **CACHE)
    shell(bench, "cp -a /mnt/data /mnt/before")
    for step in range(20):
        shell(bench, "find /mnt/data -mindepth 1 -delete; cp -a /mnt/before/. /mnt/data")
        words = bench.command(sys.executable, "-c", CONVERT_UNTIL, str(step))
        if subprocess.run(words, check=False).returncode == 0:
            break
        start(bench, **REDIS)
        assert (step, shell(bench, f"{CLIENT} get order")) == (step, "17\n")
        bench.agent("redis", "stop", **REDIS)
    assert 5 <= step < 19


def test_server_from_outside_the_cluster_keeps_its_snapshot_despite_an_old_aof(bench: Bench) -> None:
    save_order(bench, 16, **REDIS)
    save_order(bench, 17, **CACHE)
    shell(bench, "rm /mnt/data/.standfast-*")
    start(bench, **REDIS)
    assert shell(bench, f"{CLIENT} get order") == "17\n"


@pytest.mark.parametrize(("size", "cause"), [(0, "dump.rdb is empty"), (40, "Short read or OOM loading DB")])
def test_damaged_snapshot_fails_the_start_until_it_is_restored(bench: Bench, size: int, cause: str) -> None:
    save_order(bench, 17, **CACHE)
    shell(bench, f"cp -a /mnt/data/dump.rdb /mnt/backup; truncate -s {size} /mnt/data/dump.rdb")
    status, text = bench.agent("redis", "start", **REDIS)
    assert (status, cause in text.splitlines()[-1]) == (1, True), text
    shell(bench, "mv /mnt/backup /mnt/data/dump.rdb")
    start(bench, **REDIS)
    assert shell(bench, f"{CLIENT} get order") == "17\n"


def test_failed_start_quotes_the_error_from_the_log(bench: Bench) -> None:
    shell(bench, "touch /mnt/data/dump.rdb")
    status, text = bench.agent("redis", "start", **CACHE)
    assert (status, "Short read or OOM loading DB" in text.splitlines()[-1]) == (1, True), text


def test_restored_snapshot_is_not_ignored(bench: Bench) -> None:
    save_order(bench, 16, **REDIS)
    shell(bench, "cp /mnt/data/dump.rdb /mnt/backup")
    save_order(bench, 17, **REDIS)
    shell(bench, "cp /mnt/backup /mnt/data/dump.rdb")
    status, text = bench.agent("redis", "start", **REDIS)
    assert (status, "remove /mnt/data/appendonlydir to load it" in text) == (6, True)
    shell(bench, "rm -r /mnt/data/appendonlydir")
    start(bench, **REDIS)
    assert shell(bench, f"{CLIENT} get order") == "16\n"


@pytest.mark.parametrize(
    ("started", "stopped", "expected"),
    [
        (REDIS, REDIS, 0),
        pytest.param(REDIS, REDIS | {"kill": "no"}, 150, marks=pytest.mark.long),
        (CACHE, REDIS, 150),
        pytest.param(CACHE, CACHE, 0, marks=pytest.mark.long),
    ],
    ids=["durable", "kill=no", "started without an AOF", "cache"],
)
def test_hung_server_is_killed_only_if_that_loses_no_durable_write(
    bench: Bench, started: dict[str, str], stopped: dict[str, str], expected: int
) -> None:
    start(bench, **started)
    commands = "echo multi; yes debug sleep 1 | head -50; echo exec"  # a signal ends only one sleep
    shell(bench, f"( ({commands}) | {CLIENT} ) >/mnt/replies 2>&1 &")
    assert eventually(lambda: shell(bench, "cat /mnt/replies").count("QUEUED") == 50)
    assert bench.agent("redis", "stop", **stopped, shutdown_wait="1")[0] == expected
    if expected:
        crash(bench)


def test_durable_server_stops_on_a_full_disk(bench: Bench) -> None:
    start(bench, **REDIS)
    shell(bench, f"{CLIENT} set order 17; cat /dev/zero >/mnt/data/full")
    assert bench.agent("redis", "stop", **REDIS) == (0, "")
    shell(bench, "rm /mnt/data/full")
    start(bench, **CACHE)
    assert shell(bench, f"{CLIENT} get order") == "17\n"


def test_durable_server_on_a_full_disk_is_down_and_fails_only_once_there_is_space(bench: Bench) -> None:
    start(bench, **REDIS)
    pid = main_process(bench, "redis")
    shell(bench, f"cat /dev/zero >/mnt/data/full; {CLIENT} set order 17")
    assert eventually(lambda: not is_alive(pid))
    state = read_state(bench, **REDIS)
    assert state is not None
    assert (state.is_outage, state.problem) == (True, "Redis has exited because /mnt/data is full")
    shell(bench, "rm /mnt/data/full")
    assert bench.agent("redis", "status", **REDIS)[0] == 7


def test_server_that_refuses_writes_is_down_until_it_can_save(bench: Bench) -> None:
    start(bench, **CACHE, redis_options="--save 3600 1")
    shell(bench, f"cat /dev/zero >/mnt/data/full; {CLIENT} bgsave")
    assert eventually(lambda: "MISCONF" in shell(bench, f"{CLIENT} set order 17"))
    state = read_state(bench, **CACHE)
    assert state is not None
    assert (state.is_outage, "refuses writes" in state.problem) == (True, True)
    shell(bench, f"rm /mnt/data/full; {CLIENT} save")
    assert read_state(bench, **CACHE) == ResourceState()


def test_data_are_saved_at_a_stop_although_its_file_asks_for_none(bench: Bench) -> None:
    assert bench.agent("redis", "start", **CACHE)[0] == 0
    assert shell(bench, f"{CLIENT} set order 17; ss -Hltn | awk '{{print $4}}'") == f"OK\n{ADDRESS}:6379\n"
    assert bench.agent("redis", "status", 10, **CACHE) == (0, "")
    assert bench.agent("redis", "stop", **CACHE) == (0, "")
    assert bench.agent("redis", "status", **CACHE)[0] == 7
    bench.agent("redis", "start", **CACHE)
    assert shell(bench, f"{CLIENT} get order") == "17\n"


def test_one_that_cannot_save_is_not_killed_and_ends_when_it_can(bench: Bench) -> None:
    bench.agent("redis", "start", **CACHE)
    shell(bench, f"{CLIENT} set order 17; cat /dev/zero >/mnt/data/full")
    status, text = bench.agent("redis", "stop", **CACHE, shutdown_wait="1")
    assert (status, "see its log for the cause (a full disk" in text) == (150, True)
    assert shell(bench, f"{CLIENT} get order; rm /mnt/data/full") == "17\n"
    assert bench.agent("redis", "stop", **CACHE) == (0, "")
    bench.agent("redis", "start", **CACHE)
    assert shell(bench, f"{CLIENT} get order") == "17\n"


def test_start_is_over_when_it_has_read_its_data(bench: Bench) -> None:
    bench.agent("redis", "start", **CACHE)
    shell(bench, f"{CLIENT} debug populate 2000; sed -i /^requirepass/d /etc/redis/redis.conf")
    bench.agent("redis", "stop", **CACHE)
    slowly = "--key-load-delay 500 --loading-process-events-interval-bytes 1024 --protected-mode no"
    assert bench.agent("redis", "start", **CACHE, redis_options=slowly)[0] == 0
    assert shell(bench, f"redis-cli -h {ADDRESS} dbsize") == "2000\n"


def test_one_that_refuses_everybody_is_reported(bench: Bench) -> None:
    shell(bench, "sed -i /^requirepass/d /etc/redis/redis.conf")
    assert bench.agent("redis", "start", **REDIS)[0] == 0
    status, text = bench.agent("redis", "status", **REDIS)
    assert (status, "warning: redis:one refuses all clients" in text) == (0, True)


@pytest.mark.parametrize(
    ("edit", "copied_paths", "address"),
    [
        ("/^requirepass/d", "", "127.0.0.1"),
        ("", "/mnt", "127.0.0.1"),
        ("", "", ADDRESS),
        ("s/^requirepass.*/user default on >secret +@all/", "", ADDRESS),
    ],
)
def test_cache_of_an_application_keeps_its_configured_address(
    bench: Bench, edit, copied_paths, address
) -> None:
    shell(bench, f"sed -i '{edit}' /etc/redis/redis.conf")
    given = REDIS | {"has_application": "1", "copied_paths": copied_paths}
    start(bench, **given)
    assert shell(bench, f"redis-cli -h {address} -a secret ping 2>/dev/null") == "PONG\n"
    status, text = bench.agent("redis", "status", **given)
    assert (status, "warning" in text) == (0, False)


def test_one_that_refuses_connections_briefly_passes_its_monitor(bench: Bench) -> None:
    bench.agent("redis", "start", **REDIS)
    commands = "echo config set port 0; sleep 2; echo config set port 6379"
    shell(bench, f"( ({commands}) | {CLIENT} ) >/mnt/replies 2>&1 &")
    assert eventually(lambda: "OK" in shell(bench, "cat /mnt/replies"))
    assert bench.agent("redis", "status", 10, **REDIS) == (0, "")


def test_one_that_speaks_tls_only_is_healthy(bench: Bench) -> None:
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
def test_node_with_the_previous_appendonly_mode_loads_the_current_data(
    bench: Bench, old: str, new: str, crashes: bool
) -> None:
    shell(bench, f"echo 'include /mnt/*.conf' >>/etc/redis/redis.conf; echo appendonly {old} >/mnt/mode.conf")
    start(bench, **CACHE)
    shell(bench, f"{CLIENT} set order 16; {CLIENT} config set appendonly {new}")
    assert eventually(lambda: "aof_rewrite_in_progress:0" in shell(bench, f"{CLIENT} info persistence"))
    shell(bench, f"{CLIENT} set order 17")
    if crashes:
        crash(bench)
    assert bench.agent("redis", "stop", **CACHE)[0] == 0
    start(bench, **CACHE)
    assert shell(bench, f"{CLIENT} get order") == "17\n"


def test_cancelled_shutdown_is_requested_again(bench: Bench) -> None:
    bench.agent("redis", "start", **CACHE)
    shell(bench, f"{CLIENT} debug populate 3; {CLIENT} config set rdb-key-save-delay 1000000")
    shell(bench, f"{CLIENT} config set appendonly yes; {CLIENT} config set rdb-key-save-delay 0")
    assert bench.agent("redis", "stop", **CACHE) == (0, "")
    assert bench.agent("redis", "start", **CACHE, redis_options="--appendonly yes")[0] == 0
    assert shell(bench, f"{CLIENT} dbsize") == "3\n"


def test_snapshot_is_not_world_readable(bench: Bench) -> None:
    bench.agent("redis", "start", **REDIS)
    assert shell(bench, f"{CLIENT} save; stat -c %a /mnt/data/dump.rdb") == "OK\n660\n"
