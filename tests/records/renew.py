"""Records the standard recordings of this directory again, with this checkout's daemons on corosync.

A release replays only its own recordings and those of the previous release, so run this for each release, as root:
python -m tests.records.renew
"""

import sys

from tests.corosync.machines import machines, short_folder
from tests.corosync.test_record import live_a_night, record_of
from tests.records.keep import HERE, SUFFIX, keep

NODE_BY_NAME = {"node-lost": 0, "daemon-restarted": 2}


def main() -> int:
    """Replace the recordings and their timelines, and return the exit status."""
    with short_folder() as folder, machines(folder, 3) as three:
        live_a_night(three)
        for name, index in NODE_BY_NAME.items():
            (HERE / f"{name}{SUFFIX}").unlink(missing_ok=True)
            if error := keep(record_of(three[index]), name):
                sys.stderr.write(f"{name}: {error}\n")
                return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
