"""Adds, changes or removes the quorum server while the services keep running."""

from msgspec import Struct

from standfast.conf.load import load_cluster
from standfast.conf.messaging import QuorumDevice, Tls
from standfast.conf.model import Cluster
from standfast.operations.cluster import live_change
from standfast.operations.cluster.context import ClusterContext
from standfast.operations.cluster.maintenance import fetch_status
from standfast.operations.cluster.quorum_certificates import issue_certificate, start_quorum_server
from standfast.operations.cluster.shell_transport import ShellTransport
from standfast.operations.config.change import ChangeConfig, ConfigChange, Edit
from standfast.operations.config.documents import CONF_NAME
from standfast.wire.control.protocol import Status
from standfast.wire.steps import node_steps

VOTE_S_MAX = 90.0


class ChangeQuorumDevice(Struct, frozen=True, kw_only=True):
    """Apply an edit of the quorum device through a restart of the stack. `ssh` reaches the quorum server."""

    edit: Edit
    ssh: ShellTransport
    keeps_certificates: bool = False  # the nodes have them, so the server is not contacted

    def plan(self, context: ClusterContext) -> ConfigChange:
        """Validate the edit, and check that the stack can be restarted on all nodes."""
        change = ChangeConfig(edit=self.edit).validate(
            context, context.coordinator.read_config(for_edit=True)
        )
        cluster = load_cluster(CONF_NAME, change.text.encode())
        if change.changed:
            live_change.check_stack_restart(fetch_status(context), cluster)
            context.access.connect(node.name for node in cluster.nodes)
        return change

    def execute(self, context: ClusterContext, plan: ConfigChange) -> ConfigChange:
        """Make the change. Even without one, wait for the device's vote, or remove the certificates of a former device."""
        access, cluster = context.access, load_cluster(CONF_NAME, plan.text.encode())
        device, nodes = cluster.messaging.device, [node.name for node in cluster.nodes]
        if plan.changed:
            if device is not None:
                self._prepare_nodes(context, cluster, device)
            live_change.apply_with_stack_restart(context, plan.text, "changing the quorum device")
        if device is None:
            access.connect(nodes)
            access.map(nodes, lambda node: access.run_step(node, node_steps.InstallQuorumCertificates({})))
        else:
            live_change.await_status(context, _describe_missing_vote, VOTE_S_MAX)
        return plan

    def _prepare_nodes(self, context: ClusterContext, cluster: Cluster, device: QuorumDevice) -> None:
        access, nodes = context.access, [node.name for node in cluster.nodes]
        uses_tls = device.tls is not Tls.OFF
        must_issue = uses_tls and not self.keeps_certificates
        if must_issue:
            context.reporter.report(f"Starting corosync-qnetd on {device.host}")
            start_quorum_server(self.ssh, device.host)
        check = node_steps.CheckQuorumServer(
            device.host, device.port, needs_certificates=uses_tls and not must_issue
        )
        access.map(nodes, lambda node: access.run_step(node, check))
        if must_issue:
            context.reporter.report(f"Installing a certificate on {', '.join(nodes)}")
            install = node_steps.InstallQuorumCertificates(
                issue_certificate(self.ssh, device.host, cluster.name)
            )
            access.map(nodes, lambda node: access.run_step(node, install))


def _describe_missing_vote(status: Status) -> str:
    if status.election is not None and status.election.device_votes:
        return ""
    return (
        "the quorum device is configured but gives no vote; see: journalctl -u corosync-qdevice, "
        "or undo this with: standfast cluster quorum device remove"
    )
