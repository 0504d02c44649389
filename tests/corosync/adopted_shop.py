"""Two machines whose servers, set up by Debian's packages, are adopted exactly as `standfast service adopt` says.

The machines have disks that both reach. A machine that dies here has still written what it held in memory for them.
"""

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
from tests.corosync.booted import CONF, BootedMachine, two_machines
from tests.corosync.debian_servers import SERVERS, Client, Server
from tests.corosync.server_watch import ServerWatch
from tests.support.distribution import POSTGRESQL_UNIT
from tests.support.waiting import eventually

WAIT_S = 240.0
DISK_BYTES = 400 * 1024 * 1024  # of each service; the file is sparse
PATIENT = CONF.replace('token="3000"', 'token="8000"')  # ten servers that start keep the processors busy
JOB = '<cron name="tick" schedule="* * * * * *" path="/srv/ledger" command="/usr/local/bin/tick"/>'
TICK = '#!/bin/sh\necho "$STANDFAST_DUE $STANDFAST_AGAIN $(hostname)" >>/srv/ledger/ticks\n'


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
        self.watch = ServerWatch({}, ())  # until the cluster has the servers

    def owner(self, word: str) -> BootedMachine | None:
        """The machine where a service is started."""
        shown = next(machine for machine in reversed(self.machines) if machine.is_on).run("clustat").stdout
        return next(
            (one for one in self.machines if re.search(rf":{word} +{one.name} +started", shown)), None
        )

    def await_records(self, *words: str) -> None:
        """Wait until their clients, who write, have had two more acknowledged: one may have been under way."""
        wanted = {word: len(self.clients[word].acknowledged) + 2 for word in words}

        def late() -> list[str]:
            return [word for word, count in wanted.items() if len(self.clients[word].acknowledged) < count]

        try:
            eventually(lambda: not late(), what=f"{', '.join(words)}: records are taken", within_s=WAIT_S)
        except AssertionError:
            print({word: self.clients[word].last_words for word in late()})
            print(*(one.journal() for one in self.machines if one.is_on), sep="\n")
            raise

    def missing(self, word: str) -> set[int]:
        """The records that were acknowledged, and that the server does not have."""
        client = self.clients[word]
        text = eventually(client.read, what=f"{word} tells its records", within_s=WAIT_S)
        return set(client.acknowledged) - {int(number) for number in re.findall(r"\br(\d+)", text)}

    def move(self, word: str, machine: BootedMachine) -> None:
        """See that a service runs on a machine."""
        if eventually(lambda: self.owner(word), what=f"{word} starts", within_s=WAIT_S) is not machine:
            machine.must("clusvcadm", "-r", word, "-m", machine.name, timeout_s=WAIT_S)


def address_of(server: Server) -> str:
    return f"10.77.0.{50 + SERVERS.index(server)}"


def processes(machine: BootedMachine, server: Server) -> set[str]:
    return set(machine.run("pgrep", "-x", server.process).stdout.split())


def main_process(machine: BootedMachine, server: Server) -> str:
    """The oldest of a server's processes, "" where there is none."""
    return machine.run("pgrep", "--oldest", "-x", server.process).stdout.strip()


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
    eventually(lambda: "Quorate" in machine.run("clustat").stdout, what="it is up", within_s=WAIT_S)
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
        f"systemctl start {POSTGRESQL_UNIT} slapd\n" + "\n".join(server.after for server in SERVERS),
    )
    eventually(
        lambda: shop.first.run("curl", "-fs", "127.0.0.1:8080").stdout,
        what="Tomcat has started",
        within_s=WAIT_S,
    )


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
    """Without the folders that other tests make on the host, to mount their own there: they shine through."""
    files = "find /etc /srv /usr/local ! -path /etc/exports.d ! -path /etc/cluster -printf '%p %C@\\n'"
    return shell(machine, f"{files}; cat /proc/mounts; ip -br -4 address")


@contextmanager
def adopted_shop(folder: Path) -> Iterator[Shop]:
    """All servers, set up, adopted and given to the cluster; `folder` is for their disks."""
    with ExitStack() as stack:
        if not Path("/dev/loop-control").exists():
            pytest.skip("there are no loop devices here")
        machines = stack.enter_context(two_machines())
        shop = Shop(machines, stack.enter_context(partitions(folder / "all.img")))
        for machine in machines:
            stack.callback(machine.close)  # before their disks go
            boot(shop, machine)
        set_up(shop)
        before = fingerprint(shop.first)
        for server in SERVERS:
            told = shop.first.must(
                "standfast", "service", "adopt", server.word, "--address", address_of(server), "--json"
            )
            shop.found[server.word] = json.loads(told)
            shop.second.write(f"/root/{server.word}.json", told)
        shop.changed = "\n".join(set(before.splitlines()) ^ set(fingerprint(shop.first).splitlines()))
        for word in ("postgresql", "samba", "ledger"):
            shop.lacked[word] = shop.second.run(
                "standfast", "service", "adopt", "--check", f"/root/{word}.json"
            )
        for word in ("postgresql.service", "nothing", "redis"):
            shop.lacked[f"asked {word}"] = shop.first.run("standfast", "service", "adopt", word)
        take_in(shop)
        services = "".join(found["service"] for found in shop.found.values())
        services = services.replace('<systemd name="ledger"', f'{JOB}<systemd name="ledger"')
        shop.first.write(
            "/root/new.conf", PATIENT.format(services=services).replace('version="1"', 'version="2"')
        )
        for server in SERVERS:
            shop.lacked[f"after {server.word}"] = shop.second.run(
                "standfast", "service", "adopt", "--check", f"/root/{server.word}.json"
            )
        tables = {machine.name: machine.seen("/proc") for machine in machines}
        shop.watch = stack.enter_context(ServerWatch(tables, {server.process for server in SERVERS}))
        shop.first.must("standfast", "config", "apply", "--yes", "/root/new.conf", timeout_s=WAIT_S)
        yield shop
