"""The readiness checker: reads a batch of services, and prints whether each would start here (wire/readiness.py)."""

import os
import sys

from msgspec import DecodeError, json

from standfast.agents.readiness.workers import check_in_workers
from standfast.wire.readiness import CheckRequest


def main() -> None:
    """Answer the request on standard input."""
    try:
        request = json.decode(sys.stdin.buffer.read(), type=CheckRequest)
    except DecodeError as error:
        sys.exit(f"invalid readiness request: {error}")
    os.environ["PATH"] = request.path
    os.chdir("/")
    for line in check_in_workers(request):
        sys.stdout.buffer.write(line)
        sys.stdout.buffer.flush()


if __name__ == "__main__":
    main()
