"""A DHCP client for tests: asks once, as a machine's firmware would, and prints the answer as JSON.

Run as a program on the client's side: dhcp.py MAC ARCHITECTURE [USER-CLASS[:FEATURE,...]], or dhcp.py MAC renew ADDRESS.
Source: RFC 2131, 2132, 3004, 4578.
"""

import json
import socket
import struct
import sys

DISCOVER, REQUEST = 1, 3
WAIT_S = 5.0


def ask(mac: str, architecture: int, user_class: str) -> dict[str, str]:
    """Return what the server offers, nothing where it does not answer."""
    card = bytes.fromhex(mac.replace(":", ""))
    vendor = f"{'HTTPClient' if architecture == 16 else 'PXEClient'}:Arch:{architecture:05}".encode()
    user_class, _, features = user_class.partition(":")
    options = {
        53: bytes([DISCOVER]),
        55: bytes([1, 3, 6, 12, 15, 60, 66, 67]),
        60: vendor,
        93: struct.pack("!H", architecture),
        **({77: user_class.encode()} if user_class else {}),
        **({175: b"".join(bytes([int(code), 1, 1]) for code in features.split(","))} if features else {}),
    }
    return _exchange(card, options)


def renew(mac: str, address: str) -> dict[str, str]:
    """Return what is said to a machine that starts again with an address which another server once gave it."""
    return _exchange(
        bytes.fromhex(mac.replace(":", "")), {53: bytes([REQUEST]), 50: socket.inet_aton(address)}
    )


def _exchange(card: bytes, options: dict[int, bytes]) -> dict[str, str]:
    head = struct.pack("!4B I 2H 16x 16s 192x", 1, 1, 6, 0, 0x5F, 0, 0x8000, card)
    body = b"".join(bytes([code, len(value)]) + value for code, value in options.items())
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as connection:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
        connection.bind(("", 68))
        connection.settimeout(WAIT_S)
        connection.sendto(head + b"\x63\x82\x53\x63" + body + b"\xff", ("255.255.255.255", 67))
        try:
            return _read(connection.recv(4096))
        except TimeoutError:
            return {}


def _read(answer: bytes) -> dict[str, str]:
    options: dict[int, bytes] = {}
    rest = answer[240:]
    while rest and rest[0] != 255:
        options[rest[0]] = rest[2 : 2 + rest[1]]
        rest = rest[2 + rest[1] :]
    file = options.get(67, answer[108:236])
    if len(options.get(3, b"")) != 4:
        return {"refused": options.get(56, b"").decode()}
    return {
        "address": socket.inet_ntoa(answer[16:20]),
        "file": file.split(b"\0")[0].decode(),
        "name": options.get(12, b"").decode(),
        "router": socket.inet_ntoa(options[3]),
        "dns": socket.inet_ntoa(options[6]),
        "class": options.get(60, b"").decode(),
    }


if __name__ == "__main__":
    card, word, *rest = sys.argv[1:]
    print(json.dumps(renew(card, *rest) if word == "renew" else ask(card, int(word), "".join(rest))))
