"""Ask an address for an ICMP echo, as `ping -c 1` does.

Source: RFC 792 and 4443.
"""

import os
import socket
import struct
import time
from ipaddress import IPv4Address, IPv6Address

ECHO_WAIT_MS = 1000  # a local address answers in microseconds


def checksum(data: bytes) -> int:
    """Return the internet checksum (RFC 1071)."""
    padded = data + b"\x00" * (len(data) % 2)
    total: int = sum(struct.unpack(f"!{len(padded) // 2}H", padded))
    total = (total & 0xFFFF) + (total >> 16)
    total += total >> 16
    return 0xFFFF - (total & 0xFFFF)


def answers_echo(address: IPv4Address | IPv6Address, wait_ms: int = ECHO_WAIT_MS) -> bool | None:
    """Return whether the address answers within `wait_ms`; None: this process may not ask (no CAP_NET_RAW)."""
    is_ipv4 = address.version == 4
    family = socket.AF_INET if is_ipv4 else socket.AF_INET6
    protocol = socket.IPPROTO_ICMP if is_ipv4 else socket.IPPROTO_ICMPV6
    request, reply = (8, 0) if is_ipv4 else (128, 129)
    identifier, sequence = struct.unpack("!HH", os.urandom(4))  # distinguishes concurrent requests
    packet = struct.pack("!BBHHH", request, 0, 0, identifier, sequence)
    if is_ipv4:  # for ICMPv6 the kernel fills it in
        packet = packet[:2] + struct.pack("!H", checksum(packet)) + packet[4:]
    expected = (reply, identifier, sequence)
    try:
        with socket.socket(family, socket.SOCK_RAW, protocol) as icmp:
            icmp.sendto(packet, (str(address), 0))
            return _await_echo_reply(icmp, expected, time.monotonic() + wait_ms / 1000)
    except PermissionError:
        return None
    except OSError:  # timeout, no route, interface down: not reachable is the answer
        return False


def _await_echo_reply(icmp: socket.socket, expected: tuple[int, int, int], deadline_s: float) -> bool:
    """Read ICMP packets until the expected (type, identifier, sequence) or the deadline."""
    while (left_s := deadline_s - time.monotonic()) > 0:
        icmp.settimeout(left_s)
        packet = icmp.recv(2048)
        if icmp.family == socket.AF_INET:
            packet = packet[(packet[0] & 0x0F) * 4 :]
        if len(packet) >= 8:
            kind, _code, _sum, identifier, sequence = struct.unpack_from("!BBHHH", packet)
            if (kind, identifier, sequence) == expected:
                return True
    return False
