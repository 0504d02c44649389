"""Runs shell commands over a machine's second serial port, which works without the network."""

import secrets
import socket
from contextlib import closing
from pathlib import Path

from standfast.errors import StandfastError

ANSWER_BYTES_MAX = 1024 * 1024


def run(port: Path, command: str, within_s: float) -> tuple[int, str]:
    """Run a line of shell on the machine and return its exit status and what it printed; raises StandfastError."""
    mark = secrets.token_hex(8)
    line = f"{command}\necho {mark} $?\n"
    said = b""
    try:
        with closing(socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)) as connection:
            connection.settimeout(within_s)
            connection.connect(str(port))
            connection.sendall(line.encode())
            while mark.encode() not in said or not said.endswith(b"\n"):
                more = connection.recv(4096)
                if not more or len(said) > ANSWER_BYTES_MAX:
                    raise StandfastError(
                        f"{port}: the shell exited or produced too much output", code="lab-no-answer"
                    )
                said += more
    except TimeoutError:
        raise StandfastError(f"{port}: no response within {within_s:g} s", code="lab-no-answer") from None
    except OSError as failure:
        raise StandfastError(
            f"{port}: could not connect: {failure.strerror}; check that the machine is on", code="lab-off"
        ) from failure
    output, _, status = said.decode(errors="replace").rpartition(mark)
    return int(status), output
