"""The default demonstration: create a service, find a doomed failover, lose a node, and read the incident."""

import re
import time
from collections.abc import Sequence

from standfast.devtools.demos.demo_output import (
    COMMAND_S_MAX,
    EMBEDDED_TIMING_NOTE,
    Narrator,
    build_failover_timeline,
    fetch_history,
)
from standfast.errors import StandfastError
from standfast.lab.address_ownership import Verdict, check_single_owner
from standfast.lab.client_protocol import DaemonAction
from standfast.lab.cluster import Lab, Node
from standfast.lab.prober_control import ProberSession


def run_failover_demo(narrator: Narrator, lab: Lab) -> None:
    """Run the demonstration in a lab of two stopped nodes. Raises StandfastError if a claim does not hold."""
    owner, peer = lab.node("vapp1"), lab.node("vapp2")
    _start_cluster(lab, (owner, peer))
    narrator.print_heading("Create a service: a web server with a virtual IP")
    narrator.run_on_terminal(
        owner,
        *("standfast", "service", "create", "web", "--wait"),
        *("--resource", "ip", f"address={lab.network.service_address}"),
        *("--resource", "script", "name=http", f"file={lab.httpd_init_script}"),
    )
    if lab.layout().isolated:  # otherwise the nodes share the script
        _find_doomed_failover(narrator, owner, peer, lab.httpd_init_script)
    _lose_node(narrator, lab, owner, peer)

    narrator.print_heading("Read what happened")
    narrator.run_on_terminal(peer, "standfast", "status", expect=None)
    narrator.run_on_terminal(peer, "standfast", "why", "web")
    narrator.run_on_terminal(peer, "standfast", "report")


def _start_cluster(lab: Lab, nodes: Sequence[Node]) -> None:
    """Start the daemons with the default timers, in place of the lab's short ones."""
    for node in nodes:
        path = lab.place.cluster_conf(node.name)
        text = re.sub(r" *<totem .*\n", "", path.read_text())
        path.write_text(text.replace(' port="', ' action="off" port="'))  # a fenced node stays off
        lab.operate_daemon(node.name, DaemonAction.START)
    nodes[0].run(("standfast", "wait"), timeout_s=COMMAND_S_MAX, check=True)


def _find_doomed_failover(narrator: Narrator, owner: Node, peer: Node, script: str) -> None:
    narrator.print_heading("Find out in advance that a failover would fail")
    narrator.run(peer, "mv", script, f"{script}.old")
    narrator.print_note("The status would show this within two minutes. This command checks at once:")
    narrator.run_on_terminal(owner, "standfast", "service", "check", expect=1)
    narrator.run(peer, "mv", f"{script}.old", script)
    owner.run(("standfast", "service", "check"), timeout_s=COMMAND_S_MAX, check=True)


def _lose_node(narrator: Narrator, lab: Lab, owner: Node, peer: Node) -> None:
    narrator.print_heading(f"Cut the power of {owner.name} while a client sends requests")
    with ProberSession(lab) as client:
        client.wait_for_success(owner.name, since_ms=time.monotonic() * 1000, within_s=COMMAND_S_MAX)
        after_ms, since_ms = time.time() * 1000, time.monotonic() * 1000
        lab.kill(owner.name)
        client.wait_for_success(peer.name, since_ms=since_ms, within_s=COMMAND_S_MAX)
        probes = client.probes(0)
    peer.run(("standfast", "wait", "web"), timeout_s=COMMAND_S_MAX, check=True)
    timeline = build_failover_timeline(
        fetch_history(peer), probes, victim=owner.name, survivor=peer.name, after_ms=after_ms
    )
    narrator.print_timeline(sorted(timeline.rows(owner.name, peer.name), key=lambda row: row[0]))
    judgement = check_single_owner(lab.address_events(), lab.network.service_address)
    if judgement.verdict is not Verdict.KEPT:
        raise StandfastError(f"{lab.network.service_address}: {judgement.because}", code="demo-failed")
    narrator.print_note(f"Verified from outside the cluster: the virtual IP {judgement.because}.")
    if not lab.layout().corosync:
        narrator.print_note(EMBEDDED_TIMING_NOTE)
