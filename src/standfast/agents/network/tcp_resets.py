"""Builds the TCP reset that answers a frame for an address which this node no longer has.

Pure: bytes in, bytes out. Source: RFC 9293, section 3.10.7.1; RFC 791 and 8200.
"""

import struct

from standfast.agents.network.interfaces import Address
from standfast.linux.icmp_echo import checksum

ETHERTYPE_IPV4 = 0x0800
PROTOCOL_TCP = 6

_ETHERNET_BYTES = 14
_IPV4 = struct.Struct("!BBHHHBBH4s4s")
_IPV6 = struct.Struct("!IHBB16s16s")
_TCP = struct.Struct("!HHIIBBHHH")
_FIN, _SYN, _RST, _ACK = 0x01, 0x02, 0x04, 0x10
_FRAGMENT_BITS = 0x3FFF
_HOP_LIMIT = 64


def build_reset(frame: bytes, address: Address) -> bytes | None:
    """Return the frame that resets the connection of a TCP segment for `address`; None for any other frame."""
    packet = frame[_ETHERNET_BYTES:]
    found = _split_ipv4(packet, address) if address.version == 4 else _split_ipv6(packet, address)
    if found is None or len(found[1]) < _TCP.size:
        return None
    client, segment, length = found
    source_port, target_port, sequence, acknowledged, offset, flags, *_ = _TCP.unpack_from(segment)
    if flags & _RST:
        return None
    used = length - (offset >> 4) * 4 + bool(flags & _SYN) + bool(flags & _FIN)
    numbers = (acknowledged, 0) if flags & _ACK else (0, (sequence + used) % 2**32)
    reset = _TCP.pack(
        target_port, source_port, *numbers, 5 << 4, _RST if flags & _ACK else _RST | _ACK, 0, 0, 0
    )
    summed = checksum(address.packed + client + struct.pack("!HH", PROTOCOL_TCP, len(reset)) + reset)
    reset = reset[:16] + struct.pack("!H", summed) + reset[18:]
    return frame[6:12] + frame[:6] + frame[12:14] + _build_ip_header(address, client, len(reset)) + reset


def _split_ipv4(packet: bytes, address: Address) -> tuple[bytes, bytes, int] | None:
    """Return the sender, the captured part of the segment, and its full length."""
    if len(packet) < _IPV4.size:
        return None
    first, _, length, _, fragment, _, protocol, _, source, target = _IPV4.unpack_from(packet)
    start = (first & 0x0F) * 4
    if first >> 4 != 4 or protocol != PROTOCOL_TCP or fragment & _FRAGMENT_BITS or target != address.packed:
        return None
    return source, packet[start:], length - start


def _split_ipv6(packet: bytes, address: Address) -> tuple[bytes, bytes, int] | None:
    if len(packet) < _IPV6.size:
        return None
    first, length, protocol, _, source, target = _IPV6.unpack_from(packet)
    if first >> 28 != 6 or protocol != PROTOCOL_TCP or target != address.packed:
        return None
    return source, packet[_IPV6.size :], length


def _build_ip_header(address: Address, client: bytes, length: int) -> bytes:
    if address.version == 6:
        return _IPV6.pack(6 << 28, length, PROTOCOL_TCP, _HOP_LIMIT, address.packed, client)
    header = _IPV4.pack(
        0x45, 0, _IPV4.size + length, 0, 0, _HOP_LIMIT, PROTOCOL_TCP, 0, address.packed, client
    )
    return header[:10] + struct.pack("!H", checksum(header)) + header[12:]
