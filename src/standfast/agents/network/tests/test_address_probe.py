"""The probe for an address, on a pair of sockets in place of a link."""

import socket
import time
from ipaddress import IPv4Address

from standfast.agents.network.address_claims import CLAIM_WAIT_MS, Claim, probe
from standfast.agents.network.arp_packets import build_arp_announcements, parse_mac
from standfast.agents.network.interfaces import Interface

ADDRESS = IPv4Address("192.0.2.7")
OWN, OTHER = "02:00:00:00:00:01", "02:00:00:00:00:02"


class HeldUp(socket.socket):
    """Whoever sends on it loses the processor for longer than the whole probe."""

    def send(self, data, flags=0):
        sent = super().send(data, flags)
        time.sleep(2 * CLAIM_WAIT_MS / 1000)
        return sent


def test_delayed_agent_receives_an_answer_queued_behind_others() -> None:
    near, far = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with HeldUp(fileno=near.detach()) as held_up, far:
        claim = Claim(Interface(name="eth0", mac=OWN), ADDRESS, held_up)
        probe([claim])
        assert claim.claimant is None
        for address in (ADDRESS + 1, ADDRESS + 2, ADDRESS):
            far.send(build_arp_announcements(parse_mac(OTHER), address)[0])
        probe([claim])
        assert claim.claimant == OTHER
