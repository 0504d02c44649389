"""Passes one Pacemaker command line to the daemon and prints the answer.

Agents make dozens of calls per action, so this script runs without site-packages and imports as little as possible.
During a downgrade, the distribution's Python runs it.
"""

import _socket
import json
import os
import re
import sys
import time

NOT_CONNECTED = 102
WAIT_S = 30.0
ANSWER_BYTES_MAX = 32 * 1024 * 1024


def _exchange_line(request: bytes) -> bytes:
    connection, answer = _socket.socket(_socket.AF_UNIX), b""
    try:
        connection.settimeout(WAIT_S)
        connection.connect("../control.sock")
        connection.sendall(request)
        while not answer.endswith(b"\n"):
            if len(answer) > ANSWER_BYTES_MAX or not (chunk := connection.recv(1024 * 1024)):
                raise ConnectionError("incomplete response")
            answer += chunk
    finally:
        connection.close()
    return answer


def run_command(path: str, *arguments: str) -> int:
    """Run the command that was invoked as `path`, and return its exit status."""
    directory, _, program = path.rpartition("/")
    environment = {
        k: v for k, v in os.environ.items() if k.startswith(("OCF_RESOURCE_", "OCF_RESKEY_CRM_meta_"))
    }
    call = {
        "type": "pacemaker-command",
        "program": program,
        # JSON cannot carry invalid UTF-8. The daemon rejects the substitute character.
        "arguments": [re.sub(r"[\ud800-\udfff]", "\x1a", word) for word in arguments],
        "environment": environment,
    }
    # An agent could mistake a failed query for a missing value, so its calls outlast a daemon restart.
    deadline = time.monotonic() + (WAIT_S if environment else 0)
    answer = None
    while answer is None:
        try:
            os.chdir(directory)
            answer = json.loads(_exchange_line(json.dumps({"v": 1, "call": call}).encode() + b"\n"))["answer"]
        except (OSError, ValueError) as error:
            if time.monotonic() >= deadline:
                answer = {
                    "text": f"not connected to the daemon ({error}); start it with: standfast node start"
                }
            else:
                time.sleep(0.2)  # noqa: TID251 - this script cannot import standfast
    if message := answer.get("stderr") or answer.get("text"):
        sys.stderr.write(f"{program}: {message}\n")
    try:
        with open(1, "wb", closefd=False) as output:
            output.write(answer.get("stdout", "").encode())
    except OSError:
        return 1
    return int(answer.get("status", NOT_CONNECTED))


if __name__ == "__main__":
    sys.exit(run_command(*sys.argv[1:]))
