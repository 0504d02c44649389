"""Reads the state of multipath devices from the device mapper, without disk I/O and without asking multipathd."""

import re

from standfast.linux.programs import FULL_PATH, run_program

STATUS_BYTES_MAX = 1 << 20
_QUERY_S_MAX = 20.0


def parse_path_states(text: str) -> dict[str, dict[str, bool]]:
    """Return for each map in the output of `dmsetup status` whether each path, as `major:minor`, works."""
    rows = (re.fullmatch(r"(\S+): \d+ \d+ multipath( .*)", line) for line in text.splitlines())
    return {
        row[1]: {number: state == "A" for number, state in re.findall(r" (\d+:\d+) ([AF])\b", row[2])}
        for row in rows
        if row
    }


def read_path_states() -> dict[str, dict[str, bool]]:
    """Return the paths of this node's maps, as `parse_path_states` does. Raises OSError, SubprocessError."""
    words = ("dmsetup", "status", "--noflush", "--target", "multipath")
    done = run_program(words, timeout_s=_QUERY_S_MAX, env={"PATH": FULL_PATH}, bytes_max=STATUS_BYTES_MAX)
    done.check_returncode()
    return parse_path_states(done.stdout)
