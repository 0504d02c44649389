"""Runs shell scripts on an installed system over virtio serial ports, which work without the network.

A request is the line `MARK INPUT_BYTES SCRIPT`, followed by the input. The reply has the output, the error output
and the exit status, delimited by the mark. The late reply to an abandoned request has another mark and is skipped.
"""

import fcntl
import itertools
import secrets
import socket
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from standfast.errors import StandfastError
from standfast.linux.waiting import pause

REPLY_BYTES_MAX = 64 * 1024 * 1024
_POLL_S = 0.01

# While the host is disconnected, reading a port returns end-of-file and writing to it blocks.
SERVER = r"""mkdir -p /run/lab
for port in /dev/vport*; do
  while :; do
    read -r mark bytes script <&3 || { echo >&3; continue; }
    job=/run/lab/$mark
    printf %b "$script" >$job.sh; printf %s $mark >$job.mark
    { [ $bytes = 0 ] || head -c $bytes <&3; } >$job.in
    {
      (set -e; . $job.sh) <$job.in >$job.out 2>$job.err 3>&-
      echo $mark$?$mark >$job.end
      cat $job.mark $job.out $job.mark $job.err $job.end >&3
      exec rm $job.*
    } &
    jobs >/dev/null
  done 3<>$port &
done
wait
"""


def run(
    ports: Sequence[Path], script: str, data: bytes, timeout_s: float
) -> subprocess.CompletedProcess[str]:
    """Run a script with `data` as its input, waiting for the machine to boot if necessary.

    Raises StandfastError if the machine is off, goes down or does not reply in time.
    """
    name, mark = ports[0].stem, secrets.token_hex(8)
    line = script.replace("\\", "\\\\").replace("\n", "\\n")
    reply = bytearray()
    try:
        with _reserve_port(ports, timeout_s) as port, socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(timeout_s)
            connection.connect(str(port))
            connection.sendall(f"{mark} {len(data)} {line}\n".encode() + data)
            while len(parts := reply.split(mark.encode())) < 5:
                if not (more := connection.recv(1024 * 1024)):
                    raise ConnectionResetError
                reply += more
                if len(reply) > REPLY_BYTES_MAX:
                    raise StandfastError(f"{name}: too much output from: {script}", code="lab-no-answer")
    except TimeoutError, BlockingIOError:
        raise StandfastError(
            f"{name}: no reply within {timeout_s:g} s to: {script}", code="lab-no-answer"
        ) from None
    except OSError as failure:
        raise StandfastError(f"{name} is off or was reset; command: {script}", code="lab-off") from failure
    output, errors, status = (part.decode(errors="replace") for part in parts[1:4])
    return subprocess.CompletedProcess(script, int(status), output, errors)


@contextmanager
def _reserve_port(ports: Sequence[Path], timeout_s: float) -> Iterator[Path]:
    """Yield a port that no other thread or process is using. Raises TimeoutError."""
    for port in itertools.islice(itertools.cycle(ports), int(timeout_s / _POLL_S)):
        with Path(f"{port}.lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                pause(_POLL_S)
                continue
            yield port
            return
    raise TimeoutError
