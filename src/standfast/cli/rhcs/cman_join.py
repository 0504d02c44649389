"""cman_tool join and wait: start corosync and the daemon, and wait for the daemon or for quorum."""

from typing import TextIO

from standfast.cli.rhcs.cman_change import read_validated_conf
from standfast.cli.rhcs.cman_daemon_call import PROGRAM, TIMED_OUT, DaemonClient, StopError
from standfast.cli.rhcs.cman_options import Options
lazy from standfast.conf.load import load

UNSUPPORTED_OPTIONS = {
    "v": "votes come from cluster.conf; use 'cman_tool votes'",
    "2": 'two-node mode comes from cluster.conf: <cman two_node="1" expected_votes="1"/>',
    "X": "a node needs a cluster.conf; create one with: ccs_tool create",
    "N": "node ids come from cluster.conf: <clusternode nodeid=...>",
    "e": "expected votes come from cluster.conf; use 'cman_tool expected'",
    "k": "the key comes from cluster.conf: <cman keyfile=...>",
    "m": "addresses come from cluster.conf",
    "p": "the port comes from cluster.conf: <cman port=...>",
}
"""Rejected options, which would make this node differ from the cluster, and their alternatives."""


POLL_S = 1.0  # polling interval, as in RHCS
PAUSE_PER_ANSWER = 5  # back off from a slow daemon, which the node's boot may depend on


def wait_for_cluster(options: Options, daemon: DaemonClient) -> int:
    """Wait for the daemon, with the -t timeout if given. Raises StopError if it is not running."""
    limit_s = options.numbers.get("t", 0)
    deadline = daemon.clock() + limit_s if limit_s else None
    while True:
        began_s = daemon.clock()
        if _is_cluster_ready(daemon, needs_quorum=options.has("q")):
            return 0
        pause_s = max(POLL_S, PAUSE_PER_ANSWER * (daemon.clock() - began_s))
        left_s = pause_s if deadline is None else min(pause_s, deadline - daemon.clock())
        if left_s <= 0:
            raise StopError("Timed-out waiting for cluster", TIMED_OUT)
        daemon.pause(left_s)


def _is_cluster_ready(daemon: DaemonClient, *, needs_quorum: bool) -> bool:
    """Whether the daemon answers, and with quorum where that is needed."""
    try:
        cluster = daemon.fetch_status()
    except StopError as failure:
        if getattr(failure.__cause__, "code", "") == "daemon-timeout":
            return False  # running but overloaded
        raise
    return cluster.quorate or not needs_quorum


def join_cluster(options: Options, daemon: DaemonClient, conf: str, err: TextIO) -> int:
    """Check the command line and the file, start the node, and with -q wait for quorum. Raises StopError."""
    if options.has("2") and options.numbers.get("e", 1) != 1:
        text = f"expected_votes value ({options.numbers['e']}) invalid in two node mode"
        raise StopError(f"{PROGRAM}: {text}")
    for letter, text in UNSUPPORTED_OPTIONS.items():
        if options.has(letter):
            raise StopError(f"{PROGRAM}: cannot join: {text}")
    if _is_daemon_running(daemon):
        raise StopError(f"{PROGRAM}: Node is already active")
    name = options.names[0] if options.names else None
    _validate_conf_for_join(options, conf, name, err)
    reason = daemon.run("node start", ("--no-wait", *(("--name", name) if name is not None else ())))
    if reason:
        raise StopError(f"{PROGRAM}: cannot join: {reason}")
    if options.has("q"):
        return wait_for_cluster(options, daemon)
    return 0


def _is_daemon_running(daemon: DaemonClient) -> bool:
    try:
        daemon.fetch_status()
    except StopError as error:
        return getattr(error.__cause__, "code", "") not in {"daemon-down", "daemon-died"}
    return True


def _validate_conf_for_join(options: Options, conf: str, name: str | None, err: TextIO) -> None:
    text, _ = read_validated_conf(options, conf, err, "Not joining, configuration is not valid")
    cluster = load(conf, text.encode()).cluster
    assert cluster is not None
    if options.has("c") and options.texts["c"] != cluster.name:
        raise StopError(
            f"{PROGRAM}: cannot join: Cluster name in CCS does not match that passed to cman_tool"
        )
    if name is not None and all(node.name.lower() != name.lower() for node in cluster.nodes):
        raise StopError(f"{PROGRAM}: cannot join: Overridden node name is not in CCS")
