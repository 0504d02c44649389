"""Servers that `standfast service adopt` has taken in lose nothing, whatever happens to them while their clients write."""

import json
import re
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any

import pytest
from tests.corosync.adopted_shop import WAIT_S, Shop, address_of, adopted_shop, main_process, processes, shell
from tests.corosync.booted import CONF, BootedMachine
from tests.corosync.debian_servers import SERVERS, Server
from tests.support.distribution import POSTGRESQL_CONFIG, POSTGRESQL_UNIT
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.long]

# What root may take beyond others, too; the last blocks go to small files.
FILL = """mkdir {point}/filler; cd {point}/filler; fallocate -l 1G most || true
n=0; while head -c 1024 /dev/zero >$n; do n=$((n + 1)); done 2>&1"""
each = pytest.mark.parametrize("server", SERVERS, ids=lambda server: server.word)


@pytest.fixture(scope="module", name="shop")
def _shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    with adopted_shop(tmp_path_factory.mktemp("disks")) as shop:
        yield shop


@pytest.fixture(autouse=True)
def _nothing_runs_twice(shop: Shop) -> Iterator[None]:
    yield
    assert shop.watch.take_overlaps() == []


def test_looking_changes_nothing(shop: Shop) -> None:
    assert shop.changed == ""


def test_output_has_the_service_its_obstacles_and_their_remedies(shop: Shop) -> None:
    told = shop.lacked["asked redis"].stdout
    assert '<redis name="redis" config_file="/etc/redis/redis.conf" directory="/var/lib/redis" ' in told
    assert "specify a free one with --address" in told
    assert "systemctl disable --now redis-server.service" in told
    assert "secret" not in told + json.dumps(shop.found)


@pytest.mark.parametrize(
    ("word", "answer"),
    [
        ("postgresql.service", f"only starts other units; specify one: {POSTGRESQL_UNIT}"),
        ("nothing", "there is no unit nothing.service"),
    ],
)
def test_unsupported_server_is_refused_with_the_supported_ones(shop: Shop, word: str, answer: str) -> None:
    ended = shop.lacked[f"asked {word}"]
    assert (ended.returncode, ended.stdout, answer in ended.stderr) == (2, "", True), ended.stderr


def test_disk_of_its_own_is_taken_as_it_is(shop: Shop) -> None:
    wanted = r'<fs name="postgresql" mountpoint="/var/lib/postgresql" fstype="ext4" device="UUID=\S+" options="noatime"'
    assert re.search(wanted, shop.found["postgresql"]["service"])


@pytest.mark.parametrize(
    ("word", "lack"),
    [
        ("postgresql", f"{POSTGRESQL_CONFIG}/pg_hba.conf differs from the copy on vapp1"),
        ("postgresql", "is started outside the cluster\n    systemctl disable --now postgresql.service"),
        ("samba", "there is no user alice\n    useradd -u 4321 alice"),
        ("samba", "disk LABEL=samba was not found"),
        ("ledger", "/usr/local/bin/ledger is missing"),
        ("ledger", "ledger.service is not-found"),
    ],
)
def test_other_node_is_told_what_it_lacks(shop: Shop, word: str, lack: str) -> None:
    ended = shop.lacked[word]
    assert (ended.returncode, lack in ended.stdout) == (1, True), ended.stdout


@each
def test_other_node_is_ready_when_all_is_done(shop: Shop, server: Server) -> None:
    ended = shop.lacked[f"after {server.word}"]
    assert (ended.returncode, ended.stdout) == (0, f"vapp2 is ready for {server.word}\n")


def test_check_has_nothing_against_the_services(shop: Shop) -> None:
    before = json.loads(shop.first.run("standfast", "config", "check", "--json").stdout)
    assert [finding for finding in before if finding["line"] >= CONF.count("\n") - 1] == []


def test_proposed_endpoints_answer(shop: Shop) -> None:
    proposed = {word for word, found in shop.found.items() if "<endpoint" in found["service"]}
    assert shop.found.keys() - proposed == {"mariadb"}

    def list_answering() -> set[str]:
        rows = json.loads(shop.first.run("standfast", "status", "--json").stdout)["services"]
        return {one["name"] for row in rows for one in row["endpoints"] if one["condition"] == "answers"}

    eventually(lambda: list_answering() == {f"{word}-endpoint" for word in proposed}, within_s=WAIT_S)


def await_watch(shop: Shop, machine: BootedMachine, server: Server) -> None:
    """The watch knows the server as it runs now. It knows more runs than there were starts: `nginx -t` listens, too."""
    main = int(main_process(machine, server))
    eventually(lambda: shop.watch.counts(machine.name, main), what=f"{server.word} is seen on {machine.name}")


@each
def test_server_is_moved_and_killed_and_has_all_that_it_acknowledged(shop: Shop, server: Server) -> None:
    with shop.clients[server.word]:
        shop.await_records(server.word)
        for machine in (shop.second, shop.first):
            shop.move(server.word, machine)
            shop.await_records(server.word)
            await_watch(shop, machine, server)
        old = processes(shop.first, server)
        shop.first.must("kill", "-9", min(old, key=int))
        eventually(
            lambda: old.isdisjoint(processes(shop.first, server)),
            what="its workers are gone",
            within_s=WAIT_S,
        )
        shop.await_records(server.word)
    assert shop.missing(server.word) == set()
    # A readiness check briefly runs the server's program to validate its files.
    eventually(lambda: not processes(shop.second, server), what="no process is left on the other node")
    await_watch(shop, shop.first, server)


def test_server_that_ran_twice_would_be_seen(shop: Shop) -> None:
    shop.move("ledger", shop.first)
    shop.second.must(
        "systemd-run", "--unit=twice", "--property=StateDirectory=ledger", "/usr/local/bin/ledger"
    )
    try:
        eventually(shop.watch.take_overlaps, what="it is seen")
    finally:
        shop.second.must("systemctl", "stop", "twice")


def test_server_of_the_cluster_is_not_adopted_again(shop: Shop) -> None:
    assert (
        "the cluster already runs nginx.service"
        in shop.first.run("standfast", "service", "adopt", "nginx").stderr
    )


@contextmanager
def all_write(shop: Shop) -> Iterator[None]:
    """All servers run on the first machine, while their clients write; afterwards each runs once, and lacks nothing."""
    with ExitStack() as stack:
        for client in shop.clients.values():
            client.pause_s = 1
            stack.enter_context(client)
        for word in shop.clients:
            shop.move(word, shop.first)
        shop.await_records(*shop.clients)
        yield
        shop.await_records(*shop.clients)
    assert {word: shop.missing(word) for word in shop.clients} == {word: set() for word in shop.clients}
    for server in SERVERS:
        family = shop.first.must("ps", "-C", server.process, "-o", "pid=,ppid=").splitlines()
        parents = dict(map(str.split, family))
        leaders = [pid for pid, parent in parents.items() if parent not in parents]
        assert (len(leaders), processes(shop.second, server)) == (1, set()), server.word


def main_processes(shop: Shop) -> dict[str, str]:
    return {server.word: main_process(shop.first, server) for server in SERVERS}


def outages(shop: Shop) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads(shop.first.must("standfast", "report", "--json"))["outages"]
    return found


def test_servers_are_reloaded_as_their_administrators_do_it_and_run_on(shop: Shop) -> None:
    with all_write(shop):
        before = main_processes(shop)
        for server in SERVERS:
            shell(shop.first, server.reload.format(at=address_of(server)))
        for server in SERVERS:
            look = partial(shop.first.run, "sh", "-c", server.is_reloaded.format(at=address_of(server)))
            eventually(
                lambda look=look: look().returncode == 0, what=f"{server.word} is reloaded", within_s=WAIT_S
            )  # type: ignore[misc]
    assert main_processes(shop) == before


def test_suspended_servers_are_noticed_and_end_in_order_and_restart(shop: Shop) -> None:
    with all_write(shop):
        known, killed = len(outages(shop)), shop.first.journal().count("stop.warning")
        old = [pid for server in SERVERS for pid in processes(shop.first, server)]
        shop.first.run("kill", "-STOP", *old)  # one that served a client may have ended
        eventually(
            lambda: not shop.first.run("ps", "-o", "pid=", *old).stdout,
            what="they have ended",
            within_s=WAIT_S,
        )
    told = {
        one["service"]: any(text in one["why"] for text in ("is suspended by a signal", "timed out"))
        and one["unsure_ms"] > 0
        for one in outages(shop)[known:]
    }
    assert told == {f"service:{word}": True for word in shop.clients}
    assert shop.first.journal().count("stop.warning") == killed


def test_servers_stay_beside_their_full_disks_and_continue_when_there_is_room(shop: Shop) -> None:
    disks = {
        word: re.findall(r'<fs .*?mountpoint="(.*?)"', found["service"])[0]
        for word, found in shop.found.items()
    }

    def are_told() -> bool:
        said = shop.first.run("standfast", "status").stdout
        return all(re.search(rf"{point} is (100 % )?full", said) for point in disks.values())

    with all_write(shop):
        stops = shop.first.journal().count("service.stopping")
        for point in disks.values():
            assert "No space left on device" in shell(shop.first, FILL.format(point=point))
        for word in ("apache", "nginx"):  # each record of theirs needs a new block
            client = shop.clients[word]
            eventually(lambda c=client: "error: 50" in c.last_words, what=f"{word} refuses a record")  # type: ignore[misc]
        eventually(are_told, what="each is told to be full", within_s=WAIT_S)
        # PostgreSQL has room in its log for a while, and none for a start.
        shop.first.must("kill", "-9", main_process(shop.first, SERVERS[0]))
        waits = "postgres-8:postgresql is waiting for disk space"
        eventually(
            lambda: waits in shop.first.run("standfast", "status").stdout, what="it waits", within_s=WAIT_S
        )
        shop.first.must("rm", "-r", *(f"{point}/filler" for point in disks.values()))
    assert shop.first.journal().count("service.stopping") == stops
    eventually(
        lambda: all(one["until_ms"] for one in outages(shop)), what="none is said to be down", within_s=WAIT_S
    )


def test_disk_of_another_service_is_not_offered_for_a_copy(shop: Shop) -> None:
    shop.second.must(
        "systemd-run",
        "--unit=other",
        "--service-type=exec",
        "--property=StateDirectory=other",
        "sleep",
        "infinity",
    )
    ended = shop.second.run("standfast", "service", "adopt", "other", "--name", "redis")
    assert (ended.returncode, 'the label "redis" is already in use' in ended.stderr) == (2, True)


def await_job(machine: BootedMachine) -> None:
    last = ("tail", "-1", "/srv/ledger/ticks")
    eventually(lambda: machine.name in machine.run(*last).stdout, what="the job runs there", within_s=WAIT_S)


def test_node_dies_and_nothing_that_was_acknowledged_is_missing_and_no_job_ran_twice(shop: Shop) -> None:
    with ExitStack() as stack:
        for client in shop.clients.values():
            stack.enter_context(client)
        for word in shop.clients:
            shop.move(word, shop.first)
        shop.await_records(*shop.clients)
        await_job(shop.first)
        shop.first.close()
        eventually(
            lambda: shop.second.run(f"{sys.prefix}/bin/fence_ack_manual", "-O", "vapp1").returncode == 0,
            what="it is known to be off",
            within_s=WAIT_S,
        )
        shop.await_records(*shop.clients)
    assert {word: shop.missing(word) for word in shop.clients} == {word: set() for word in shop.clients}
    for server in SERVERS:
        await_watch(shop, shop.second, server)
    await_job(shop.second)
    # The full disk has cut a line short.
    firsts = re.findall(r"(\S{25}) 0 vapp", shop.second.must("cat", "/srv/ledger/ticks"))
    assert firsts
    assert firsts == sorted(set(firsts))
