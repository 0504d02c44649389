"""What the clients of a virtual IP see when it leaves a node."""

import errno
import subprocess
import sys
from contextlib import contextmanager

import pytest
from tests.contract.agents.network import Cable
from tests.support.waiting import eventually

from standfast.agents.network.departure import RESETTER_NAME

VIP, VIP6 = "10.1.4.150", "fd00:4::150"
SERVER = """
import socket, sys
server = socket.create_server(("", 8080), family=socket.AF_INET6, dualstack_ipv6=True)
print("listening", flush=True)
sys.stdin.read()
"""
# Each line of input is a command. The timeout is shorter than the first retransmission of a SYN.
CLIENT = """
import socket, sys
for line in sys.stdin:
    try:
        if line == "connect\\n":
            connection = socket.create_connection((sys.argv[1], 8080), timeout=0.95)
        else:
            connection.recv(1)
        print("ok", flush=True)
    except OSError as error:
        print(type(error).__name__, flush=True)
"""


@contextmanager
def open_client(link: Cable, address: str):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with (
        subprocess.Popen([*link.node.enter, sys.executable, "-c", SERVER], **pipes) as server,
        subprocess.Popen([*link.peer.enter, sys.executable, "-c", CLIENT, address], **pipes) as client,
    ):
        assert server.stdout.readline() == "listening\n"

        def ask(command):
            print(command, file=client.stdin, flush=True)
            return client.stdout.readline().strip()

        yield ask


def has_resetter(link: Cable) -> bool:
    return (
        link.node.run(
            "pgrep", "--ns", str(link.node.pid), "--nslist", "net", "-r", "R,S,D", "-x", RESETTER_NAME
        ).returncode
        == 0
    )


@pytest.mark.parametrize("address", [VIP, VIP6])
def test_connections_are_reset_and_refused_until_the_address_is_back(link: Cable, address: str) -> None:
    with open_client(link, address) as ask:
        link.node.agent("ip", "start", address=address)
        assert ask("connect") == "ok"
        assert link.node.agent("ip", "stop", address=address).returncode == 0
        assert (ask("connect"), ask("read")) == ("ConnectionRefusedError", "ConnectionResetError")
        link.node.agent("ip", "start", address=address)
        assert (ask("connect"), ask("read")) == ("ok", "TimeoutError")
        assert not has_resetter(link)


@pytest.mark.parametrize("address", [VIP, VIP6])
def test_announcement_of_the_next_node_ends_the_resets(link: Cable, address: str) -> None:
    link.node.agent("ip", "start", address=address)
    link.node.agent("ip", "stop", address=address)
    assert has_resetter(link)
    assert link.peer.agent("ip", "start", address=address).returncode == 0
    assert eventually(lambda: not has_resetter(link), within_s=0.5)


def test_real_server_for_direct_routing_keeps_its_connections(link: Cable) -> None:
    with open_client(link, VIP) as ask:
        link.node.ip("address", "add", f"{VIP}/32", "dev", "lo")
        link.node.agent("ip", "start", address=VIP)
        assert ask("connect") == "ok"
        assert link.node.agent("ip", "stop", address=VIP).returncode == 0
        assert (ask("read"), has_resetter(link)) == ("TimeoutError", False)


def test_client_that_has_missed_the_announcement_is_still_refused(link: Cable) -> None:
    script = f"""if True:
        import ipaddress, socket, sys
        from standfast.agents.network.arp_packets import build_arp_announcements
        frame = build_arp_announcements(bytes([2] * 6), ipaddress.ip_address("{VIP}"))[0]
        raw, client = socket.socket(socket.AF_PACKET, socket.SOCK_RAW), socket.socket()
        client.settimeout(0.95)
        print(socket.socket().connect_ex(("{VIP}", 8080)), flush=True)
        sys.stdin.read()
        raw.sendto(frame, ("eth0", 0))
        sys.exit(client.connect_ex(("{VIP}", 8080)))
    """
    link.node.agent("ip", "start", address=VIP)
    words = [*link.peer.enter, sys.executable, "-c", script]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as client:
        assert client.stdout.readline()
        link.node.agent("ip", "stop", address=VIP)
    assert client.returncode == errno.ECONNREFUSED
