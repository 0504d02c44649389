"""Debian's nginx with a copy of Debian's files. With its unit, it is in tests/corosync/test_adopted_servers.py."""

import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.apart import ADDRESS, main_process, server_apart, shell
from tests.contract.agents.standing import Bench
from tests.support.waiting import eventually

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")

NGINX = {"config_file": "/etc/nginx/nginx.conf", "shutdown_wait": "20"}
PREPARE = "mkdir /var/log/nginx; cp -a /etc/nginx /mnt; mount --bind /mnt/nginx /etc/nginx"
GET = "curl -s --noproxy '*'"


@pytest.fixture(name="bench")
def _bench(tmp_path: Path) -> Iterator[Bench]:
    with server_apart(PREPARE) as server:
        bench = Bench(tmp_path, server)
        bench.given_s = 55
        yield bench
        bench.agent("nginx", "stop", **NGINX)


def workers(master: int) -> list[int]:
    return [int(pid) for pid in Path(f"/proc/{master}/task/{master}/children").read_text().split()]


def test_reload_and_rotation_of_the_administrator_reach_it(bench: Bench) -> None:
    assert bench.agent("nginx", "start", **NGINX)[0] == 0
    master = main_process(bench, "nginx")
    assert "Server: nginx" in shell(bench, f"{GET} -I {ADDRESS}")
    shell(
        bench, "echo 'server { listen 81; return 200 new; }' >/etc/nginx/sites-enabled/new; nginx -s reload"
    )
    assert eventually(lambda: shell(bench, f"{GET} {ADDRESS}:81") == "new")
    shell(
        bench, "mv /var/log/nginx/access.log /var/log/nginx/old; /etc/init.d/nginx rotate"
    )  # as logrotate does
    assert eventually(
        lambda: "/later" in shell(bench, f"{GET} {ADDRESS}:81/later; cat /var/log/nginx/access.log")
    )
    assert bench.agent("nginx", "status", 10, **NGINX) == (0, "")
    assert main_process(bench, "nginx") == master


def test_file_that_is_half_edited_fails_no_check_and_no_stop_and_is_named_at_the_start(bench: Bench) -> None:
    bench.agent("nginx", "start", **NGINX)
    shell(bench, "echo 'server { lisen 81; }' >/etc/nginx/sites-enabled/new")
    assert bench.agent("nginx", "status", 10, **NGINX) == (0, "")
    assert bench.agent("nginx", "stop", **NGINX) == (0, "")
    status, text = bench.agent("nginx", "start", **NGINX)
    assert (status, 'unknown directive "lisen" in /etc/nginx/sites-enabled/new:1' in text) == (6, True)


def test_workers_of_a_killed_master_go_with_the_stop(bench: Bench) -> None:
    bench.agent("nginx", "start", **NGINX)
    master = main_process(bench, "nginx")
    left = workers(master)
    os.kill(master, signal.SIGKILL)
    assert eventually(lambda: bench.agent("nginx", "status", **NGINX)[0] == 7)
    assert bench.agent("nginx", "stop", **NGINX)[0] == 0
    assert (len(left) > 0, [pid for pid in left if Path(f"/proc/{pid}/exe").exists()]) == (True, [])
    assert bench.agent("nginx", "start", **NGINX)[0] == 0


def test_workers_that_hang_fail_the_deep_check(bench: Bench) -> None:
    shell(
        bench,
        "echo 'server { listen 80; }' >/etc/nginx/sites-available/default; sed -i 's/es auto/es 1/' /etc/nginx/nginx.conf",
    )
    bench.agent("nginx", "start", **NGINX)
    (worker,) = workers(main_process(bench, "nginx"))
    os.kill(worker, signal.SIGSTOP)
    bench.given_s = 1
    found = bench.agent("nginx", "status", 10, **NGINX)
    bench.given_s = 55
    os.kill(worker, signal.SIGCONT)
    assert found == (1, "nginx:one: nginx is running but not responding\n")


@pytest.mark.parametrize(
    "site",
    [
        "listen 80; return 444;",
        "listen 80 proxy_protocol;",
        "listen 80; location / { proxy_pass http://127.0.0.1:9; }",
    ],
)
def test_site_that_refuses_unknown_clients_is_healthy(bench: Bench, site: str) -> None:
    shell(bench, f"echo 'server {{ {site} }}' >/etc/nginx/sites-available/default")
    assert bench.agent("nginx", "start", **NGINX)[0] == 0
    assert bench.agent("nginx", "status", 10, **NGINX) == (0, "")


@pytest.mark.parametrize(("word", "status"), [("off", 0), ("on", 6)])
def test_file_may_keep_it_in_the_foreground_but_not_send_it_away(
    bench: Bench, word: str, status: int
) -> None:
    shell(bench, f"echo 'daemon {word};' >>/etc/nginx/nginx.conf")
    assert bench.agent("nginx", "start", **NGINX)[0] == status
