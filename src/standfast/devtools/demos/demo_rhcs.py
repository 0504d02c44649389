"""Builds and operates a two-node cluster with the commands of Red Hat Cluster Suite."""

import time
from collections.abc import Callable
from pathlib import Path

from standfast.devtools.demos.demo_output import (
    EMBEDDED_TIMING_NOTE,
    Narrator,
    build_failover_timeline,
    fetch_history,
    wait_until,
)
from standfast.errors import StandfastError
from standfast.lab import address_ownership
from standfast.lab.client_protocol import DaemonAction
from standfast.lab.cluster import Lab, read_status
from standfast.lab.layout import SERVICE, add_example_service
from standfast.lab.prober_control import ProberSession

WAIT_S = 60.0  # timeout for each step
_POLL_S = 0.02


class RhcsDemo:
    """The steps of the demo. They need a lab with two booted nodes whose daemons are not running."""

    def __init__(self, narrator: Narrator, lab: Lab) -> None:
        self._narrator = narrator
        self._lab = lab
        self._nodes = {"vapp1": lab.node("vapp1"), "vapp2": lab.node("vapp2")}
        self._address = lab.network.service_address
        self._port = lab.network.web_port
        self._isolated = lab.layout().isolated
        self._corosync = lab.layout().corosync

    def run_steps(self) -> None:
        """Run all steps."""
        self._create_cluster_conf()
        self._start_cluster()
        self._add_service()
        with ProberSession(self._lab) as probing:
            self._show_service_operations(probing)
            if self._isolated:  # otherwise the nodes share the script
                self._show_readiness()
            self._power_on(self._kill_owner(probing))
            if self._corosync:
                self._drill_idle_node()
                self._power_on(self._kill_owner(probing, "Failover with the power probe"))
            self._cut_link(probing)

    def _create_cluster_conf(self) -> None:
        self._narrator.print_heading("Create the cluster configuration")
        vapp1, vapp2 = self._nodes["vapp1"], self._nodes["vapp2"]
        path = str(self._lab.place.cluster_conf("vapp1"))
        for name in self._nodes:
            self._lab.place.cluster_conf(name).unlink()
        self._narrator.run(vapp1, "ccs_tool", "create", "-2", "VMCluster")
        self._narrator.run(vapp1, "ccs_tool", "addfence", "-C", "manual", "fence_manual")
        self._narrator.run(vapp1, "ccs_tool", "addnode", "-C", "vapp1", "-n", "1", "-f", "manual")
        self._narrator.run(vapp1, "ccs_tool", "addnode", "-C", "vapp2", "-n", "2", "-f", "manual")
        shown = "/etc/cluster/cluster.conf" if self._isolated else path
        self._narrator.run(vapp1, "cat", shown)
        self._narrator.print_note(
            "Copying cluster.conf to vapp2. The running cluster will distribute later changes itself."
        )
        text = Path(path).read_text()
        target = self._lab.place.cluster_conf(vapp2.name)
        target.write_text(text)
        target.chmod(0o640)

    def _start_cluster(self) -> None:
        engine = "corosync 3" if self._corosync else "the embedded engine"
        self._narrator.print_heading(f"Start both nodes on {engine}")
        for name in self._nodes:
            self._lab.operate_daemon(name, DaemonAction.START)
        self._wait("both nodes have joined", self._have_both_joined)
        self._narrator.run(self._nodes["vapp1"], "clustat")

    def _add_service(self) -> None:
        self._narrator.print_heading(
            f"Add power fencing and the service {SERVICE}: a web server with a virtual IP"
        )
        path = self._lab.place.cluster_conf("vapp1")
        text = path.read_text()
        for old, new in (
            ('config_version="4"', 'config_version="5"'),
            ('agent="fence_manual"', f'agent="fence_lab" ipaddr="{self._lab.place.power_socket}"'),
            ('name="manual"', 'name="power"'),
        ):
            text = text.replace(old, new)
        text = add_example_service(text, self._address, self._lab.httpd_init_script)
        for name in self._nodes:
            text = text.replace(
                '<device name="power"/>', f'<device name="power" port="{name}" action="off"/>', 1
            )
        new_path = path.with_name("cluster.conf.new")
        new_path.write_text(text)
        vapp1 = self._nodes["vapp1"]
        shown = "/etc/cluster/cluster.conf.new" if self._isolated else str(new_path)
        self._narrator.run(vapp1, "cat", shown)
        self._narrator.run(vapp1, "ccs_tool", "update", shown)
        new_path.unlink()
        self._wait("the service is started", lambda: self._find_service_owner() is not None)
        self._narrator.run(vapp1, "clustat")
        owner = self._find_service_owner()
        assert owner is not None
        self._show_http_request()
        if self._isolated:
            self._narrator.run(self._nodes[owner], "ip", "addr", "list")
        else:
            self._narrator.print_note(
                "Without network namespaces, the virtual IP does not appear in ip addr list."
            )

    def _show_service_operations(self, probing: ProberSession) -> None:
        self._narrator.print_heading("Relocate, disable, enable, stop and restart the service")
        vapp1 = self._nodes["vapp1"]
        for words, answers in (
            (("-r", SERVICE, "-m", "vapp2"), True),
            (("-d", SERVICE), False),
            (("-e", SERVICE), True),
            (("-s", SERVICE), False),
            (("-R", SERVICE), True),
        ):
            self._narrator.run(vapp1, "clusvcadm", *words)
            since_ms = time.monotonic() * 1000
            if answers:
                probe = probing.wait_for_success(since_ms=since_ms, within_s=WAIT_S)
                self._narrator.print_note(f"A client's HTTP request succeeds: {probe.answer}")
            else:
                probe = probing.wait_for_failure(since_ms=since_ms, within_s=WAIT_S)
                self._narrator.print_note(f"A client's HTTP request fails, as expected: {probe.failure}")

    def _show_readiness(self) -> None:
        owner = self._find_service_owner()
        assert owner is not None
        active, idle = self._nodes[owner], self._nodes[self._get_peer(owner)]
        script = self._lab.httpd_init_script
        self._narrator.print_heading(f"Find in advance that a failover to {idle.name} would fail")
        self._narrator.run(idle, "mv", script, f"{script}.old")
        self._narrator.print_note("The nodes would notice within two minutes. This command checks at once.")
        self._narrator.run(active, "standfast", "service", "check", expect=1)
        self._narrator.run(active, "standfast", "status", expect=None)
        self._narrator.run(idle, "mv", f"{script}.old", script)
        self._narrator.run(active, "standfast", "service", "check")

    def _drill_idle_node(self) -> None:
        owner = self._find_service_owner()
        assert owner is not None
        idle = self._get_peer(owner)
        self._narrator.print_heading(f"Prove the fence device of {idle} with a drill")
        self._narrator.print_note(
            "That failover waited for corosync's timers, which cannot tell a crash from a stall. A proven device can."
        )
        self._narrator.run(self._nodes[owner], "standfast", "fence", "drill", idle, "--yes")
        self._narrator.run(self._nodes[owner], "standfast", "fence", "check")
        self._narrator.run(self._nodes[owner], "clusvcadm", "-r", SERVICE, "-m", idle)

    def _kill_owner(self, probing: ProberSession, title: str = "Failover") -> str:
        victim = self._find_service_owner()
        assert victim is not None
        survivor = self._get_peer(victim)
        self._narrator.print_heading(f"{title}: crash {victim}, which is running the service")
        probing.wait_for_success(victim, since_ms=time.monotonic() * 1000, within_s=WAIT_S)
        after_ms, since_ms = time.time() * 1000, time.monotonic() * 1000
        self._lab.kill(victim)
        answer = probing.wait_for_success(survivor, since_ms=since_ms, within_s=WAIT_S)
        self._narrator.print_note(
            f"{survivor} fenced {victim} through the power switch and took over the service: {answer.answer}"
        )
        moments = build_failover_timeline(
            fetch_history(self._nodes[survivor]),
            probing.probes(since_ms - 1000),
            victim=victim,
            survivor=survivor,
            after_ms=after_ms,
        )
        self._narrator.print_timeline(sorted(moments.rows(victim, survivor), key=lambda row: row[0]))
        gap_ms = moments.first_answer_ms - moments.fenced_ms
        self._narrator.print_note(f"The service responded {gap_ms:.0f} ms after fencing completed.")
        if self._corosync:
            outage_s = (moments.first_answer_ms - moments.last_answer_ms) / 1000
            self._narrator.print_note(f"The client saw an outage of {outage_s:.1f} s.")
        else:
            self._narrator.print_note(EMBEDDED_TIMING_NOTE)
        self._narrator.run(self._nodes[survivor], "clustat")
        return victim

    def _power_on(self, victim: str) -> None:
        self._narrator.print_heading(f"Power on {victim}, which rejoins the cluster")
        self._lab.power_on(victim)
        self._lab.operate_daemon(victim, DaemonAction.START)
        self._wait("both nodes have joined", self._have_both_joined)
        self._narrator.run(self._nodes[self._get_peer(victim)], "clustat")

    def _cut_link(self, probing: ProberSession) -> None:
        self._narrator.print_heading("Split-brain protection: cut the link between the nodes")
        self._lab.cut("vapp1", "vapp2")
        self._wait("one node is fenced", lambda: len(self._list_powered_nodes()) < 2)
        survivor = next(iter(self._list_powered_nodes()), None)
        if survivor is None:
            raise StandfastError("both nodes were fenced; expected exactly one", code="demo-failed")
        loser = self._get_peer(survivor)
        since_ms = time.monotonic() * 1000
        answer = probing.wait_for_success(survivor, since_ms=since_ms, within_s=WAIT_S)
        self._narrator.print_note(
            f"Both nodes kept quorum, but only {loser} was fenced. {survivor} runs the service: "
            f"{answer.answer}"
        )
        judgement = address_ownership.check_single_owner(self._lab.address_events(), self._address)
        if judgement.verdict is not address_ownership.Verdict.KEPT:
            raise StandfastError(f"{self._address}: {judgement.because}", code="demo-failed")
        self._narrator.print_note(f"Verified for the whole demo: the virtual IP {judgement.because}.")
        self._wait("the service is started", lambda: self._find_service_owner() == survivor)
        self._narrator.run(self._nodes[survivor], "clustat")

    def _show_http_request(self) -> None:
        port = "" if self._port == 80 else f":{self._port}"
        url = f"http://{self._address}{port}/"
        program = f'import urllib.request as r; print(r.urlopen("{url}", timeout=5).read().decode().strip())'
        self._narrator.run(self._lab.core, "python3", "-c", program)

    def _get_peer(self, name: str) -> str:
        return "vapp2" if name == "vapp1" else "vapp1"

    def _list_powered_nodes(self) -> set[str]:
        return {
            m.name for m in self._lab.status().machines if m.name in self._nodes and m.power.value != "off"
        }

    def _have_both_joined(self) -> bool:
        status = read_status(self._lab, min(self._list_powered_nodes()), WAIT_S)
        nodes = status.nodes if status and status.synced else ()
        return {node.name for node in nodes if node.manager and not node.victim} == self._nodes.keys()

    def _find_service_owner(self) -> str | None:
        status = read_status(self._lab, min(self._list_powered_nodes()), WAIT_S)
        services = (status.services or ()) if status else ()
        return next((service.owner for service in services if service.state == "started"), None)

    def _wait(self, what: str, condition: Callable[[], bool]) -> None:
        wait_until(what, condition, timeout_s=WAIT_S, pause_s=_POLL_S)
