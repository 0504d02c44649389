"""Servers that Debian's packages have set up are taken in as `standfast adopt` says, word for word, and lose nothing.

The machines have disks that both reach. A machine that dies here has still written what it held in memory for them.
"""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
from tests.corosync import waiting
from tests.corosync.booted import CONF, BootedMachine, eventually, two_machines
from tests.corosync.debian_servers import SERVERS, Client, Server

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

WAIT_S = 240.0
DISK_BYTES = 400 * 1024 * 1024  # of each service; the file is sparse
PATIENT = CONF.replace('token="1000"', 'token="8000"')  # ten servers that start keep the processors busy
JOB = '<cron name="tick" schedule="* * * * * *" path="/srv/ledger" command="/usr/local/bin/tick"/>'
TICK = '#!/bin/sh\necho "$STANDFAST_DUE $STANDFAST_AGAIN $(hostname)" >>/srv/ledger/ticks\n'
each = pytest.mark.parametrize("server", SERVERS, ids=lambda server: server.word)


class Shop:
    """Two machines, the servers' disks, and what adopt has said."""

    def __init__(
        self, machines: tuple[BootedMachine, BootedMachine], disks: dict[str, tuple[str, str]]
    ) -> None:
        self.first, self.second = self.machines = machines
        self.disks = disks
        network = ("nsenter", "--target", str(self.first.switch), "--net")
        subprocess.run((*network, "ip", "address", "add", "10.77.0.9/24", "dev", "net0"), check=True)
        self.clients = {server.word: Client(server, address_of(server), network) for server in SERVERS}
        self.found: dict[str, Any] = {}
        self.lacked: dict[str, subprocess.CompletedProcess[str]] = {}
        self.changed = ""

    def owner(self, word: str) -> BootedMachine | None:
        """The machine where a service is started."""
        shown = next(machine for machine in reversed(self.machines) if machine.is_on).run("clustat").stdout
        return next(
            (one for one in self.machines if re.search(rf":{word} +{one.name} +started", shown)), None
        )

    def await_records(self, word: str) -> None:
        """Wait until its client, who writes, has had two more acknowledged: one may have been under way."""
        client = self.clients[word]
        count = len(client.acknowledged)
        try:
            eventually(f"{word} takes records", lambda: len(client.acknowledged) >= count + 2, WAIT_S)
        except AssertionError:
            print(client.last_words, *(one.journal() for one in self.machines if one.is_on), sep="\n")
            raise

    def missing(self, word: str) -> set[int]:
        """The records that were acknowledged, and that the server does not have."""
        client = self.clients[word]
        text = waiting.eventually(client.read, what=f"{word} tells its records", within_s=WAIT_S)
        return set(client.acknowledged) - {int(number) for number in re.findall(r"\br(\d+)", text)}

    def move(self, word: str, machine: BootedMachine) -> None:
        """See that a service runs on a machine, and takes records there."""
        if (
            waiting.eventually(lambda: self.owner(word), what=f"{word} starts", within_s=WAIT_S)
            is not machine
        ):
            machine.must("clusvcadm", "-r", word, "-m", machine.name, timeout_s=WAIT_S)
        self.await_records(word)


def address_of(server: Server) -> str:
    return f"10.77.0.{50 + SERVERS.index(server)}"


def shell(machine: BootedMachine, script: str) -> str:
    return machine.must("sh", "-ec", script, timeout_s=WAIT_S)


@contextmanager
def partitions(image: Path) -> Iterator[dict[str, tuple[str, str]]]:
    """A disk for each server, by its path and its numbers: parts of one loop device, of which there are few."""
    with image.open("wb") as file:
        file.truncate(DISK_BYTES * len(SERVERS))
    words = ("losetup", "--find", "--show", "--partscan", str(image))
    loop = subprocess.run(words, check=True, capture_output=True, text=True).stdout.strip()
    try:
        disks, sectors = {}, DISK_BYTES // 512
        for number, server in enumerate(SERVERS, 1):
            subprocess.run(
                ("addpart", loop, *map(str, (number, (number - 1) * sectors, sectors))), check=True
            )
            numbers = Path(f"/sys/class/block/{Path(loop).name}p{number}/dev").read_text()
            disks[server.word] = (f"{loop}p{number}", numbers.strip().replace(":", " "))
        yield disks
    finally:
        subprocess.run(("losetup", "--detach", loop), check=True)
        image.unlink()


def boot(shop: Shop, machine: BootedMachine) -> None:
    machine.install(conf=PATIENT)
    machine.put("/usr/local/bin/tick", TICK, 0o755)
    machine.power_on()
    shell(machine, "\n".join(f"mknod {path} b {numbers}" for path, numbers in shop.disks.values()))
    eventually("it is up", lambda: "Quorate" in machine.run("clustat").stdout, WAIT_S)
    # As on a machine that is no container, init scripts have units and logrotate may call them; each costs systemctl time.
    shell(
        machine,
        "find /etc/init.d -type f ! -name slapd ! -name nginx -delete; "
        "rm -f /usr/sbin/policy-rc.d /etc/systemd/system-generators/*; systemctl daemon-reload",
    )


def set_up(shop: Shop) -> None:
    """The first machine runs all servers, PostgreSQL on a disk of its own; the second has only their packages."""
    own = shop.disks["postgresql"][0]
    shell(
        shop.first,
        f"mkfs.ext4 -q {own}; mount {own} /mnt; cp -a /var/lib/postgresql/. /mnt; umount /mnt; "
        f"echo '{own} /var/lib/postgresql ext4 defaults,noatime' >/etc/fstab; mount /var/lib/postgresql",
    )
    shell(shop.first, "\n".join(server.before for server in SERVERS))
    units = [server.unit for server in SERVERS]
    shop.first.must("systemctl", "enable", "--now", *units, "nmbd", timeout_s=WAIT_S)
    shop.second.must("systemctl", "enable", *(unit for unit in units if unit != "ledger"))
    shell(
        shop.first,
        "systemctl start postgresql@15-main slapd\n" + "\n".join(server.after for server in SERVERS),
    )
    eventually("Tomcat has started", lambda: shop.first.run("curl", "-fs", "127.0.0.1:8080").stdout, WAIT_S)


def take_in(shop: Shop) -> None:
    """Do what adopt says. Packages are there already, and files go from machine to machine without ssh."""
    for word, found in shop.found.items():
        for step in found["steps"]:
            for command in step["commands"]:
                if command.startswith("rsync"):
                    copy = command.replace(" /", f" {shop.first.seen('')}/./").replace(
                        "NODE:", str(shop.second.seen(""))
                    )
                    subprocess.run(("sh", "-c", copy), check=True)
                    shell(shop.second, "systemctl daemon-reload")
                elif not command.startswith("apt-get"):
                    for machine in shop.machines if step["where"] == "everywhere" else (shop.first,):
                        shell(machine, command.replace("/dev/SHARED-DISK", shop.disks[word][0]))
    shop.first.write("/etc/fstab", "")
    shell(shop.second, "groupadd -g 4321 alice; useradd -u 4321 -g alice alice")


def fingerprint(machine: BootedMachine) -> str:
    return shell(
        machine, "find /etc /srv /usr/local -printf '%p %C@\\n'; cat /proc/mounts; ip -br -4 address"
    )


@pytest.fixture(scope="module", name="shop")
def _shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    with ExitStack() as stack:
        if not Path("/dev/loop-control").exists():
            pytest.skip("there are no loop devices here")
        machines = stack.enter_context(two_machines())
        shop = Shop(machines, stack.enter_context(partitions(tmp_path_factory.mktemp("disks") / "all.img")))
        for machine in machines:
            stack.callback(machine.close)  # before their disks go
            boot(shop, machine)
        set_up(shop)
        before = fingerprint(shop.first)
        for server in SERVERS:
            told = shop.first.must(
                "standfast", "adopt", server.word, "--address", address_of(server), "--json"
            )
            shop.found[server.word] = json.loads(told)
            shop.second.write(f"/root/{server.word}.json", told)
        shop.changed = "\n".join(set(before.splitlines()) ^ set(fingerprint(shop.first).splitlines()))
        for word in ("postgresql", "samba", "ledger"):
            shop.lacked[word] = shop.second.run("standfast", "adopt", "--check", f"/root/{word}.json")
        for word in ("postgresql.service", "nothing", "redis"):
            shop.lacked[f"asked {word}"] = shop.first.run("standfast", "adopt", word)
        take_in(shop)
        services = "".join(found["service"] for found in shop.found.values())
        services = services.replace('<systemd name="ledger"', f'{JOB}<systemd name="ledger"')
        shop.first.write(
            "/root/new.conf", PATIENT.format(services=services).replace('version="1"', 'version="2"')
        )
        for server in SERVERS:
            shop.lacked[f"after {server.word}"] = shop.second.run(
                "standfast", "adopt", "--check", f"/root/{server.word}.json"
            )
        shop.first.must("standfast", "apply", "--yes", "/root/new.conf", timeout_s=WAIT_S)
        yield shop


def test_looking_changes_nothing(shop: Shop) -> None:
    assert shop.changed == ""


def test_person_is_told_the_service_what_is_in_its_way_and_what_to_do(shop: Shop) -> None:
    told = shop.lacked["asked redis"].stdout
    assert '<redis name="redis" config_file="/etc/redis/redis.conf" directory="/var/lib/redis"/>' in told
    assert "name a free one with --address" in told
    assert "systemctl disable --now redis-server.service" in told
    assert "secret" not in told + json.dumps(shop.found)


@pytest.mark.parametrize(
    ("word", "answer"),
    [
        ("postgresql.service", "only starts others; name one: postgresql@15-main.service"),
        ("nothing", "there is no unit nothing.service"),
    ],
)
def test_what_cannot_be_adopted_is_refused_with_what_can(shop: Shop, word: str, answer: str) -> None:
    ended = shop.lacked[f"asked {word}"]
    assert (ended.returncode, ended.stdout, answer in ended.stderr) == (2, "", True), ended.stderr


def test_disk_of_its_own_is_taken_as_it_is(shop: Shop) -> None:
    wanted = r'<fs name="postgresql" mountpoint="/var/lib/postgresql" fstype="ext4" device="UUID=\S+" options="noatime"'
    assert re.search(wanted, shop.found["postgresql"]["service"])


@pytest.mark.parametrize(
    ("word", "lack"),
    [
        ("postgresql", "/etc/postgresql/15/main/pg_hba.conf is not as on vapp1"),
        ("postgresql", "is started without the cluster\n    systemctl disable --now postgresql.service"),
        ("samba", "there is no user alice\n    useradd -u 4321 alice"),
        ("samba", "no disk here is LABEL=samba"),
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
    before = json.loads(shop.first.run("standfast", "check", "--json").stdout)
    assert [finding for finding in before if finding["line"] >= CONF.count("\n") - 1] == []


@each
def test_server_is_moved_and_killed_and_has_all_that_it_acknowledged(shop: Shop, server: Server) -> None:
    def processes(machine: BootedMachine) -> set[str]:
        return set(machine.run("pgrep", "-x", server.process).stdout.split())

    with shop.clients[server.word]:
        shop.await_records(server.word)
        shop.move(server.word, shop.second)
        shop.move(server.word, shop.first)
        old = processes(shop.first)
        shop.first.must("kill", "-9", min(old, key=int))
        eventually("its workers are gone", lambda: old.isdisjoint(processes(shop.first)), WAIT_S)
        shop.await_records(server.word)
    assert (shop.missing(server.word), processes(shop.second)) == (set(), set())


def test_nginx_is_reloaded_by_systemctl_and_its_logs_are_rotated(shop: Shop) -> None:
    eventually("it is started", lambda: shop.owner("nginx"), WAIT_S)
    node = shop.owner("nginx")
    assert node is not None
    master = node.unit("nginx", "MainPID")
    with shop.clients["nginx"]:
        shop.await_records("nginx")
        node.write("/etc/nginx/sites-enabled/new", "server { listen 8083; return 200 new; }\n")
        shell(node, "systemctl reload nginx; logrotate -f /etc/logrotate.d/nginx")
        eventually("the new site is there", lambda: node.run("curl", "-s", "127.0.0.1:8083").stdout == "new")
        eventually("the new log is written", lambda: "PUT" in node.must("cat", "/var/log/nginx/access.log"))
    assert node.unit("nginx", "MainPID") == master
    assert "the cluster runs nginx.service already" in node.run("standfast", "adopt", "nginx").stderr


def test_disk_of_another_service_is_not_offered_for_a_copy(shop: Shop) -> None:
    shop.second.must("systemd-run", "--unit=other", "--property=StateDirectory=other", "sleep", "infinity")
    ended = shop.second.run("standfast", "adopt", "other", "--name", "redis")
    assert (ended.returncode, 'the label "redis" is in use already' in ended.stderr) == (2, True)


def await_job(machine: BootedMachine) -> None:
    last = ("tail", "-1", "/srv/ledger/ticks")
    eventually("the job runs there", lambda: machine.name in machine.run(*last).stdout, WAIT_S)


def test_node_dies_and_nothing_that_was_acknowledged_is_missing_and_no_job_ran_twice(shop: Shop) -> None:
    with ExitStack() as stack:
        for client in shop.clients.values():
            stack.enter_context(client)
        for word in shop.clients:
            shop.move(word, shop.first)
        await_job(shop.first)
        shop.first.close()
        eventually(
            "it is known to be off",
            lambda: shop.second.run(f"{sys.prefix}/bin/fence_ack_manual", "-O", "vapp1").returncode == 0,
            WAIT_S,
        )
        for word in shop.clients:
            shop.await_records(word)
    assert {word: shop.missing(word) for word in shop.clients} == {word: set() for word in shop.clients}
    await_job(shop.second)
    runs = [line.split() for line in shop.second.must("cat", "/srv/ledger/ticks").splitlines()]
    firsts = [due for due, again, _ in runs if again == "0"]
    assert firsts == sorted(set(firsts))
