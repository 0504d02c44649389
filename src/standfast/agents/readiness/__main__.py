"""The readiness checker: reads a batch of services, and prints whether each would start here (wire/readiness.py)."""

import os
import sys

from standfast.agents.readiness.workers import check_in_workers
from standfast.decoding import UnreadableError, from_json
from standfast.wire.readiness import CheckRequest

REQUEST_BYTES_MAX = 64 * 1024 * 1024


def main() -> None:
    """Answer the request on standard input."""
    try:
        request = from_json(sys.stdin.buffer.read(), CheckRequest, bytes_max=REQUEST_BYTES_MAX)
    except UnreadableError as error:
        sys.exit(f"invalid readiness request: {error}")
    os.environ["PATH"] = request.path
    os.chdir("/")
    for line in check_in_workers(request):
        sys.stdout.buffer.write(line)
        sys.stdout.buffer.flush()


if __name__ == "__main__":
    main()
