"""dlm_controld's fence agent. It fences nothing itself: it waits until the cluster has fenced the node.

dlm_controld discards the output, and kills the agent if the node rejoins with a clean state. Source: dlm.conf(5).
"""

import os
import re
import sys
import syslog

from standfast.errors import StandfastError
from standfast.ids import NodeId
from standfast.linux.control_client import send_daemon_request
from standfast.linux.waiting import pause
from standfast.wire.control.fencing import ConfirmFenced
from standfast.wire.control.protocol import Acknowledged, Failure
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

INPUT_BYTES_MAX = 4096
POLL_S = 0.2
CALL_S_MAX = 10.0


def parse_node_id(data: bytes) -> NodeId | None:
    """Return the node that dlm_controld's request names, or None if the request is invalid."""
    found = re.findall(rb"^node=([1-9]\d{0,9})$", data, re.MULTILINE)
    return NodeId(int(found[0])) if len(found) == 1 and len(data) <= INPUT_BYTES_MAX else None


def main() -> int:
    """Return 0 once the node's locks may be recovered. After a 1, dlm_controld asks the next node."""
    syslog.openlog("standfast-dlm-fence", syslog.LOG_PERROR, syslog.LOG_DAEMON)
    nodeid = parse_node_id(sys.stdin.buffer.read(INPUT_BYTES_MAX + 1))
    if nodeid is None:
        syslog.syslog("expected one line node=ID on standard input")
        return 1
    path, logged = paths_under(os.environ.get(PREFIX_VARIABLE, "")).control_socket, None
    while True:
        try:
            answer = send_daemon_request(ConfirmFenced(nodeid), socket_path=path, timeout_s=CALL_S_MAX)
        except StandfastError as failure:
            syslog.syslog(f"cannot confirm the fencing of node {nodeid}: {failure}")
            return 1
        if isinstance(answer, Acknowledged):
            syslog.syslog(f"node {nodeid} is fenced or holds no locks")
            return 0
        if isinstance(answer, Failure) and answer != logged:
            syslog.syslog(f"lock recovery is waiting: {answer.text}")
            logged = answer
        pause(POLL_S)


if __name__ == "__main__":
    sys.exit(main())
