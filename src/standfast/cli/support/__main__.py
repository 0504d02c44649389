"""Collects this node's part of a support bundle for another node.

The daemon runs it with the time window in seconds and the size limit in bytes. The last output line is the result.
"""

import os
import sys

from standfast.cli.support.node_diagnostics import collect_node_diagnostics
from standfast.cli.support.passwords import collect_local_passwords
from standfast.conf.redact_output import make_redactor
from standfast.wire.control.support import pack_files_within

WITHIN_S = 7.0  # slower items are omitted
LOG_CHARS_MAX = 2 * 1024 * 1024  # of each log, before it is compressed and cut
NICENESS = 10  # the node's services come first


def main(past_s: int, bytes_max: int) -> str:
    """Return this node's encoded part of the support bundle. Raises OSError."""
    known = collect_local_passwords(os.environ).known
    files = collect_node_diagnostics(
        os.environ, make_redactor(known), past_s=past_s, within_s=WITHIN_S, chars_max=LOG_CHARS_MAX
    )
    return pack_files_within(files, bytes_max)


if __name__ == "__main__":
    os.nice(NICENESS)
    try:
        print(main(int(sys.argv[1]), int(sys.argv[2])), flush=True)
    except OSError as failure:
        sys.exit(str(failure))
    os._exit(0)  # do not wait for hung threads
