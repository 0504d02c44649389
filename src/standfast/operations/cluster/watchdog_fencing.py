"""Enables and disables watchdog fencing while the services keep running.

Either is one configuration update. Each daemon arms its watchdog while it stages the update, or else rejects it.
"""

from collections.abc import Iterator

from msgspec import Struct

from standfast.conf.corosync.timers import compute_view_delay
from standfast.conf.edit.quorum_device_edits import add_quorum_device
from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.edit.storage_edits import change_section
from standfast.conf.edit.watchdog_edits import disable_watchdog_fencing, enable_watchdog_fencing
from standfast.conf.fencing import self_fencing
from standfast.conf.load import load_cluster
from standfast.conf.model import Cluster
from standfast.conf.syntax.document import Document
from standfast.linux.waiting import poll
from standfast.operations.cluster import preflight
from standfast.operations.cluster.context import ClusterContext, ClusterPlan, ClusterResult
from standfast.operations.cluster.maintenance import fetch_status
from standfast.operations.cluster.quorum_device import ChangeQuorumDevice
from standfast.operations.cluster.shell_transport import ShellTransport
from standfast.operations.config.change import ChangeConfig
from standfast.operations.config.documents import CONF_NAME
from standfast.wire.control.fencing import FenceReport, GetFencing
from standfast.wire.watchdog_facts import USE_FENCE_DEVICE, describe_undependable_watchdog

_WITNESS_TIMEOUT_MS_MIN = 3_000
_REPORT_S_MAX, _POLL_S = 10.0, 0.5


class EnableWatchdog(Struct, frozen=True, kw_only=True):
    """Enable watchdog fencing. A `witness` is first added as the quorum server, and `ssh` reaches it."""

    ssh: ShellTransport
    witness: str = ""
    accepts_risk: bool = False  # of softdog and virtual machines, even with shared disks

    def plan(self, context: ClusterContext) -> ClusterPlan:
        """Check the configuration. Before a witness is added, also check every node's watchdog."""
        document = context.coordinator.read_config(for_edit=True)
        facts: preflight.Facts = {}
        if self.witness and self._make_witness_change().plan(context).changed:
            facts = preflight.inspect_nodes(context, [node.name for node in _load(document.text).nodes])
        plan = self.plan_for(context, document, facts)
        if not facts:
            ChangeConfig(edit=self._edit).plan(context)
        return plan

    def plan_for(self, context: ClusterContext, document: Document, facts: preflight.Facts) -> ClusterPlan:
        """Return the plan for a configuration and the machines in `facts`, without asking a daemon."""
        witnessed = self._add_witness(document)
        _require_safe_lease(_load(witnessed.text))
        change = ChangeConfig(edit=lambda _: self._edit(witnessed)).validate(context, document)
        cluster = _load(change.text)
        nodeid = cluster.nodes[0].nodeid
        failover_ms = compute_view_delay(cluster).ms + self_fencing.estimate_wait_ms(cluster, nodeid)
        timing = f"services fail over about {round(failover_ms / 1000)} s after a power loss"
        summary = f"Watchdog fencing is enabled; {timing}"
        if not change.changed:
            return ClusterPlan(summary=summary)
        needs_hardware = self_fencing.needs_dependable_watchdog(cluster, nodeid)
        preflight.refuse_problems(list_watchdog_problems(facts, needs_hardware=needs_hardware))
        names = ", ".join(node.name for node in cluster.nodes)
        timeouts = self_fencing.find_plan(cluster, nodeid)
        assert timeouts is not None
        return ClusterPlan(
            summary=summary,
            changes=(
                *([] if witnessed is document else [f"add the quorum server {self.witness}"]),
                f"arm a hardware watchdog{'' if needs_hardware else ', or else softdog,'} on {names}",
                f"reset a node that stalls for {timeouts.watchdog_ms // 1000} s",
                f"fence a lost node by waiting for its watchdog, so that {timing}",
            ),
            consequence="is safe only if no node is ever paused, as a virtual machine can be"
            + ("" if needs_hardware else ", and no kernel with softdog locks up and then continues"),
            diff=change.diff,
        )

    def execute(self, context: ClusterContext, plan: ClusterPlan) -> ClusterResult:
        """Add the witness and wait for its vote, and then add the fence device."""
        if not plan.changes:
            return ClusterResult(plan.summary)
        if self.witness:
            operation = self._make_witness_change()
            operation.execute(context, operation.plan(context))
        context.coordinator.submit(self._edit)
        _report_drivers(context)
        _warn_of_unproven_watchdogs(context)
        return ClusterResult(plan.summary)

    def _edit(self, document: Document) -> Document:
        return enable_watchdog_fencing(document, accepts_risk=self.accepts_risk)

    def _make_witness_change(self) -> ChangeQuorumDevice:
        return ChangeQuorumDevice(edit=self._add_witness, ssh=self.ssh)

    def _add_witness(self, document: Document) -> Document:
        """Add the quorum server with a short timeout, of which fencing waits a multiple."""
        cluster = _load(document.text)
        device = cluster.messaging.device
        if not self.witness or (device is not None and device.host == self.witness):
            return document
        if device is not None or len(cluster.nodes) != 2:
            raise make_edit_error("--witness is only for two nodes without a quorum device; omit it")
        if self.witness.lower() in (node.name.lower() for node in cluster.nodes):
            raise make_edit_error(
                f"{self.witness} is a node of the cluster; give a third machine as --witness"
            )
        timeout = {"quorum_dev_poll": str(max(_WITNESS_TIMEOUT_MS_MIN, cluster.token_ms))}
        return change_section(add_quorum_device(document, {"host": self.witness}), "cman", timeout)


class DisableWatchdog(Struct, frozen=True):
    """Disable watchdog fencing. A quorum server stays."""

    def plan(self, context: ClusterContext) -> ClusterPlan:
        """Find the nodes that would be left without fencing."""
        change = ChangeConfig(edit=disable_watchdog_fencing).plan(context)
        unfenced = ", ".join(node.name for node in _load(change.text).nodes if not node.methods)
        return ClusterPlan(
            summary="Watchdog fencing is disabled",
            changes=("stop fencing nodes through their watchdogs",) if change.changed else (),
            consequence=unfenced and f"leaves {unfenced} without fencing",
            diff=change.diff,
        )

    def execute(self, context: ClusterContext, plan: ClusterPlan) -> ClusterResult:
        """Remove the fence device. The daemons then disarm the watchdogs that they opened for it."""
        context.coordinator.submit(disable_watchdog_fencing)
        if plan.changes and (lost := [node.name for node in fetch_status(context).nodes if node.victim]):
            context.reporter.warn(
                f"the watchdogs stay armed until {lost[0]} rejoins or is fenced; if it is off, run: "
                f"standfast fence confirm {lost[0]}"
            )
        return ClusterResult(plan.summary)


def list_watchdog_problems(facts: preflight.Facts, *, needs_hardware: bool = False) -> Iterator[str]:
    """Yield an error for each machine that could not begin to use a watchdog."""
    for node, found in facts.items():
        if (watchdog := found.watchdog).problem:
            yield f"{node}: {watchdog.problem}"
        elif watchdog.is_busy:
            yield f"{node}: another program uses {watchdog.device}; turn off its use by systemd, sbd or Patroni"
        elif needs_hardware and (problem := describe_undependable_watchdog(watchdog)):
            yield f"{node}: {problem}"


def _require_safe_lease(cluster: Cluster) -> None:
    if not (cause := self_fencing.explain_unsafe_lease(cluster)):
        return
    if len(cluster.nodes) == 1:
        raise make_edit_error(
            "a single node needs no fencing; add others first with: standfast node add NODE"
        )
    if len(cluster.nodes) == 2 and cluster.messaging.device is None:
        raise make_edit_error(
            "watchdog fencing needs a third vote, or both nodes would continue after a network partition; add --witness "
            "HOST, or give requires=quorum to services that may briefly run twice"
        )
    raise make_edit_error(f"watchdog fencing is not safe here: {cause}; {USE_FENCE_DEVICE}")


def _report_drivers(context: ClusterContext) -> None:
    """Show the watchdog that each member has chosen, and warn of nodes that could not be asked."""
    for _ in poll(_REPORT_S_MAX, _POLL_S):
        status = fetch_status(context)
        drivers = {
            report.node: item.driver for report in status.storage for item in report.items if item.driver
        }
        if all(node.name in drivers for node in status.nodes if node.online):
            context.reporter.report(
                "Watchdogs: " + ", ".join(f"{node} ({driver})" for node, driver in drivers.items())
            )
            break
    for node in fetch_status(context).nodes:
        if not node.online:
            context.reporter.warn(f"{node.name} is offline, and can rejoin only if it has a usable watchdog")


def _warn_of_unproven_watchdogs(context: ClusterContext) -> None:
    report = context.ask(GetFencing(), timeout_s=_REPORT_S_MAX)
    rows = report.nodes if isinstance(report, FenceReport) else ()
    if names := [row.name for row in rows if row.needs_watchdog_drill]:
        context.reporter.warn(
            f"the watchdog is unproven on {', '.join(names)}, and some never reset their machine; "
            "test one node at a time with: standfast fence drill NODE"
        )


def _load(text: str) -> Cluster:
    return load_cluster(CONF_NAME, text.encode())
