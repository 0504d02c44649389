"""Calls the copier of this node, for the `directory` agent and the commands."""

import socket

from msgspec import json

from standfast.decoding import UnreadableError
from standfast.wire.directories import (
    LINE_BYTES_MAX,
    CopierAnswer,
    CopierCall,
    decode_line,
    locate_copier_socket,
)


def call_copier(prefix: str, call: CopierCall, timeout_s: float | None) -> CopierAnswer:
    """Return the answer to a call. Raises OSError."""
    with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as answers:
        connection.settimeout(timeout_s)
        connection.connect(locate_copier_socket(prefix))
        connection.sendall(json.encode(call) + b"\n")
        try:
            return decode_line(answers.readline(LINE_BYTES_MAX), CopierAnswer)
        except UnreadableError as error:
            raise ConnectionResetError(0, "it has exited") from error
