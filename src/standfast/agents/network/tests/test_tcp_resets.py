"""The reset that answers a segment for an address which has left. A real client is in tests/contract/agents."""

import struct
from ipaddress import IPv4Address

from hypothesis import given
from hypothesis import strategies as st

from standfast.agents.network.tcp_resets import build_reset
from standfast.linux.icmp_echo import checksum

VIP, CLIENT = IPv4Address("10.1.4.150"), IPv4Address("10.1.4.9")
NUMBERS = st.integers(0, 2**32 - 1)


def build_frame(sequence, acknowledged, flags, payload=b"", target=VIP):
    tcp = struct.pack("!HHIIBBHHH", 40000, 5432, sequence, acknowledged, 0x50, flags, 0, 0, 0) + payload
    ip = struct.pack(
        "!BBHHHBBH4s4s", 0x45, 0, 20 + len(tcp), 0, 0x4000, 64, 6, 0, CLIENT.packed, target.packed
    )
    return b"server" + b"client" + b"\x08\x00" + ip + tcp


@given(NUMBERS, NUMBERS, st.sampled_from((0x02, 0x10, 0x18)), st.binary(max_size=9))
def test_reset_has_the_numbers_that_its_client_accepts(sequence, acknowledged, flags, payload):
    reset = build_reset(build_frame(sequence, acknowledged, flags, payload), VIP)

    expected = (acknowledged, 0, 0x04) if flags & 0x10 else (0, (sequence + len(payload) + 1) % 2**32, 0x14)
    assert struct.unpack_from("!HHIIxB", reset, 34) == (5432, 40000, *expected)
    assert (reset[:12], reset[26:34]) == (b"clientserver", VIP.packed + CLIENT.packed)
    assert checksum(reset[14:34]) == checksum(reset[26:34] + struct.pack("!HH", 6, 20) + reset[34:]) == 0


@given(st.integers(0, 53))
def test_resets_other_addresses_and_truncated_frames_get_no_answer(length):
    frames = (
        build_frame(1, 1, 0x14),
        build_frame(1, 0, 0x02, target=CLIENT),
        build_frame(1, 0, 0x02)[:length],
    )
    assert [build_reset(frame, VIP) for frame in frames] == [None] * 3
