"""Detects another DHCP server on the nodes' network, which would compete with the boot server.

Source: RFC 2131, RFC 2132.
"""

import os
import socket
import struct
import time

WAIT_S = 6.0  # a server may probe an address before offering it
PROBE_MAC = "02:53:46:9d:c7:e1"  # locally administered, and fixed so that dnsmasq's log can be filtered
_HEAD = struct.Struct("!4B I 2H 16x 16s 192x")
_COOKIE = b"\x63\x82\x53\x63"
_DISCOVER = b"\x35\x01\x01"
_END = 255


def find_other_dhcp_server(interface: str) -> str:
    """Return the address of a DHCP server that answers an unknown MAC address, or "". Raises OSError."""
    card = bytes.fromhex(PROBE_MAC.replace(":", ""))
    number = int.from_bytes(os.urandom(4), "big")
    question = _HEAD.pack(1, 1, 6, 0, number, 0, 0x8000, card) + _COOKIE + _DISCOVER + bytes([_END])
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as connection:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode())
        connection.bind(("", 68))
        connection.sendto(question, ("255.255.255.255", 67))
        deadline = time.monotonic() + WAIT_S
        while (left_s := deadline - time.monotonic()) > 0:
            connection.settimeout(left_s)
            try:
                answer, (sender, _) = connection.recvfrom(4096)
            except TimeoutError:
                break
            if answer[4:8] == question[4:8] and answer[:1] == b"\x02":
                return str(sender)
    return ""
