"""A directory that follows its service, on booted machines without a fence device, judged by a client's files.

STANDFAST_DIRECTORY_ROUNDS sets the length of each campaign, and STANDFAST_DIRECTORY_SEED its seed.
"""

import itertools
import os
import random
import signal
import threading

import pytest
from tests.corosync.directory_site import PATH, WAIT_S, open_site
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(7200)]
FAULTS = ("move", "move", "reboot", "power loss", "pause", "partition", "standby loses power")


def test_move_loses_nothing_and_a_failure_sets_the_unsent_file_aside():
    with open_site(2) as site:
        first = site.await_server()
        assert first.name == "vapp2"
        site.await_copies()
        assert site.request("PUT", "files/1/moved", b"moved")
        first.must("standfast", "service", "move", "shop", "vapp1", "--yes")
        second = site.await_server("vapp2")
        assert dict(site.read_files(second)) == {"files/0/first": b"first", "files/1/moved": b"moved"}
        site.await_copies()
        assert "may be missing" in first.must("standfast", "forecast")

        second.unplug()
        second.write(f"{PATH}/files/1/unsent", "unsent")
        second.cut_power()
        assert site.await_server("vapp1") is first
        second.power_on()
        eventually(
            lambda: "vapp1-" in first.run("standfast", "directory", "set-aside").stdout, within_s=WAIT_S
        )
        eventually(lambda: "set aside" in first.run("standfast", "status").stdout, within_s=WAIT_S)
        report = " ".join(first.must("standfast", "report").split())
        batch = first.must("standfast", "directory", "set-aside").split()[0]
        first.must("standfast", "directory", "set-aside", batch, "--restore")
        assert dict(site.read_files(first))["files/1/unsent"] == b"unsent"
        site.await_copies()

        for machine in (second, first):
            machine.unplug()
        for machine in (second, first):
            machine.close()
        second.power_on()
        eventually(lambda: "directory promote" in second.run("standfast", "status").stdout, within_s=WAIT_S)
        assert site.request("GET") is None
        second.must("standfast", "directory", "promote", "shop", "vapp1", "--force")
        assert site.await_server() is second
        assert "may be missing" in report, report


class Client(threading.Thread):
    """Uploads, overwrites and deletes. The contents of a file are its serial number, repeated."""

    def __init__(self, site, chance):
        super().__init__(daemon=True)
        self._site, self._chance = site, chance
        self.is_paused, self.has_ended = threading.Lock(), threading.Event()
        self.allowed = {}  # by name: the last acknowledged contents, then any later ones; None is a deletion
        self.count = 0

    def run(self):
        for serial in itertools.count():
            if self.has_ended.wait(0.2):
                return
            name = f"files/{serial % 5}/{serial}"
            data = b"%08d" % serial * self._chance.choice((1, 100, 20_000))
            with self.is_paused:
                if self.allowed and self._chance.random() < 0.4:
                    name, data = self._chance.choice(sorted(self.allowed)), self._chance.choice((data, None))
                if self._site.request("DELETE" if data is None else "PUT", name, data):
                    self.allowed[name], self.count = [data], self.count + 1
                else:
                    self.allowed.setdefault(name, [None]).append(data)

    def await_requests(self):
        target = self.count + self._chance.randint(2, 8)
        eventually(lambda: self.count >= target, within_s=WAIT_S)


def inject(site, client, fault, chance):
    server = site.await_server()
    other = chance.choice([machine for machine in site.machines.values() if machine is not server])
    if fault == "move":
        server.must("standfast", "service", "move", "shop", other.name, "--yes")
    elif fault == "reboot":
        server.run("systemctl", "poweroff")
        server.await_end()
        server.close()
    elif fault in ("power loss", "standby loses power"):
        (server if fault == "power loss" else other).cut_power()
    else:
        site.set_port(server, "nomaster")
        if fault == "pause":
            site.signal_all(server, signal.SIGSTOP)
    site.await_server(*([] if fault == "standby loses power" else [server.name]))
    client.await_requests()
    if fault in ("pause", "partition"):
        site.signal_all(server, signal.SIGCONT)
        site.set_port(server, "master", "net0")
    for machine in site.machines.values():
        if not machine.is_on:
            machine.power_on()


@pytest.mark.long
@pytest.mark.parametrize("count", [3, 2])
def test_campaign_serves_or_sets_aside_every_acknowledged_file(count):
    chance = random.Random(int(os.environ.get("STANDFAST_DIRECTORY_SEED", count)))
    with open_site(count) as site:
        site.await_copies()
        client = Client(site, random.Random(chance.random()))
        client.start()
        try:
            for number in range(int(os.environ.get("STANDFAST_DIRECTORY_ROUNDS", "10"))):
                client.await_requests()
                inject(site, client, fault := chance.choice(FAULTS), chance)
                with client.is_paused:
                    served = check_round(site, client.allowed, is_planned=fault in ("move", "reboot"))
                    client.allowed = {name: [data] for name, data in served.items()}
                print(
                    f"round {number}: {fault}; {client.count} requests, {len(site.read_set_aside())} set aside"
                )
        finally:
            client.has_ended.set()


def check_round(site, allowed, *, is_planned):
    """Return the served files once all copies are equal to them, after comparing them with what was acknowledged."""
    site.await_copies()
    machines = site.machines.values()
    eventually(
        lambda: len({frozenset(site.read_files(machine)) for machine in machines}) == 1, within_s=WAIT_S
    )
    served = dict(site.read_files(site.await_server()))
    assert [name for name, data in served.items() if data != data[:8] * max(1, len(data) // 8)] == []
    differing = {name: versions for name, versions in allowed.items() if served.get(name) not in versions}
    assert not (is_planned and differing), f"a planned move has lost {sorted(differing)}"

    def list_lost():
        kept = set(site.read_set_aside())
        # A lost deletion destroys nothing.
        return [
            n for n, versions in differing.items() if not any(v is None or (n, v) in kept for v in versions)
        ]

    eventually(lambda: not list_lost(), within_s=WAIT_S)
    return served
