"""A command that makes a node's daemon leave the cluster and exit, while corosync keeps running."""

import sys

_PROGRAM = """import os, sys
from standfast.operations.daemon_client import make_daemon_client
from standfast.wire.control.protocol import Acknowledged, LeaveCluster
answer = make_daemon_client(os.environ)(LeaveCluster())
sys.exit(0 if isinstance(answer, Acknowledged) else repr(answer))
"""
LEAVE = (sys.executable, "-c", _PROGRAM)
