"""The packets with which a port check completes the handshake of MySQL or MariaDB.

These servers block a host that has abandoned `max_connect_errors` handshakes. A refused login does not count, so the
check logs in as a user who does not exist. Pure. Source: MySQL's manual, on blocked hosts.
"""

import struct

MYSQL_PORT = 3306

_CAPABILITIES = 0x88201  # LONG_PASSWORD, PROTOCOL_41, SECURE_CONNECTION and PLUGIN_AUTH
_UTF8 = 33
_ED25519_SIGNATURE_BYTES = 64


def is_mysql_greeting(data: bytes) -> bool:
    """Return True if the data begins a short packet with sequence number 0 and protocol version 10."""
    return data[1:5] == b"\0\0\0\x0a"


def build_login_packet(user: bytes = b"standfast-check", plugin: bytes = b"mysql_native_password") -> bytes:
    """Return the reply to a greeting: a login without a password."""
    settings = struct.pack("<IIB23x", _CAPABILITIES, 2**24, _UTF8)
    return _build_packet(1, settings + user + b"\0\0" + plugin + b"\0")


def build_final_packet(reply: bytes) -> bytes:
    """Return the answer to the server's reply to the login; b"" if it expects none."""
    if reply[4:5] == b"\xfe":  # the server treats an unknown user like some account, which has another plugin
        return _build_packet(3, bytes(_ED25519_SIGNATURE_BYTES if b"client_ed25519" in reply else 0))
    return _build_packet(0, b"\x01") if reply[4:5] == b"\0" else b""  # COM_QUIT, as an anonymous account


def _build_packet(sequence: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3, "little") + bytes((sequence,)) + payload
