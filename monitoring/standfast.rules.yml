# Alert rules for Prometheus: docs/operate/monitoring.md.
# Every node reports on the whole cluster, so the rules aggregate across nodes to raise one alert per fault.
groups:
  - name: standfast
    rules:
      - alert: StandfastMetricsGone
        # Any target that exported daemon metrics within the last day, regardless of its job name.
        expr: up == 0 and on (job, instance) count_over_time(standfast_daemon_up[1d])
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
          description: "Check membership from another node: standfast status. If the node is a member, run on it: systemctl status standfast-metrics."

      - alert: StandfastDaemonDown
        expr: standfast_daemon_state{state="down"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The daemon is not running on {{ $labels.instance }}"
          description: "Services cannot fail over to this node. Find the cause: journalctl -u standfastd. Then start the daemon: standfast node start."

      - alert: StandfastDaemonHangs
        expr: standfast_daemon_state{state="silent"} == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The daemon on {{ $labels.instance }} is not responding"
          description: "The node's services are unmanaged, and it may be fenced. Check its load and disks, and run: journalctl -u standfastd."

      - alert: StandfastClusterGone
        expr: count by (cluster) (count_over_time(standfast_cluster_quorate[1d])) unless on (cluster) standfast_cluster_quorate
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No daemon of cluster {{ $labels.cluster }} is reachable"
          description: "All services may be down. Check that the nodes are powered on, then run on each: standfast status. To start a daemon: standfast node start."

      - alert: StandfastNoQuorum
        expr: max by (cluster) (standfast_cluster_quorate) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has no quorum and cannot run services"
          description: "Start more nodes or repair the cluster network. For the missing nodes and how to continue without them, run: standfast status."

      - alert: StandfastNodeAbsent
        expr: max by (cluster, node) (standfast_node_member) == 0 and on (cluster) max by (cluster) (standfast_cluster_quorate) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} is not an active member of cluster {{ $labels.cluster }}"
          description: "The next failure may cause a lasting outage. Find the cause: standfast report. Then run on that node: standfast node start."

      - alert: StandfastFencingStuck
        expr: max by (cluster, node) (standfast_node_victim) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Failover in cluster {{ $labels.cluster }} is waiting for {{ $labels.node }} to be fenced"
          description: "Find the cause: standfast why {{ $labels.node }}. Fix the fence device, or power the node off manually and only then run: standfast fence confirm {{ $labels.node }}."

      - alert: StandfastNodeWasFenced
        expr: max by (cluster, node) (standfast_node_fencings{window="1h"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of cluster {{ $labels.cluster }} was fenced within the last hour"
          description: "Find the cause before it happens again: standfast why {{ $labels.node }}."

      - alert: StandfastFenceDeviceFails
        expr: min by (cluster, node, device) (standfast_fence_device_ok) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Fence device {{ $labels.device }} of {{ $labels.node }} in cluster {{ $labels.cluster }} fails its check"
          description: "If the node fails now, failover may require manual fencing. Fix the device, its network or its password, then run: standfast fence check."

      - alert: StandfastServiceFailed
        expr: max by (cluster, service) (standfast_service_state{state="failed"})
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.service }} of cluster {{ $labels.cluster }} could not be stopped and cannot start on any node"
          description: "Find the cause: standfast why {{ $labels.service }}. Make sure that all its resources are stopped, then run: standfast service disable {{ $labels.service }}, and standfast service enable {{ $labels.service }}."

      - alert: StandfastServiceDown
        # An operator may stop a frozen service by hand. It then keeps its owner.
        expr: >-
          max by (cluster, service) (standfast_service_started) == 0
          unless on (cluster, service) standfast_service_state{state=~"disabled|failed|migrating"}
          unless on (cluster, service) (
            standfast_service_frozen == 1
            and on (cluster, service) standfast_service_state{state="stopped"}
            and on (cluster, service) (standfast_service_owner or standfast_clone_copies_wanted)
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.service }} of cluster {{ $labels.cluster }} is not running"
          description: "Find the cause: standfast why {{ $labels.service }}. If it should stay stopped: standfast service disable {{ $labels.service }}."

      - alert: StandfastServiceDisabled
        # Catches recovery="disable". The alert expires, because an operator may have disabled the service on purpose.
        expr: >-
          max by (cluster, service) (standfast_service_state{state="disabled"})
          and on (cluster, service) (
            max_over_time(standfast_service_started[1h]) == 1
            or max_over_time(standfast_service_state{service=~"copy:.*",state="started"}[1h])
          )
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} of cluster {{ $labels.cluster }} was disabled within the last hour"
          description: "Check whether an operator or a failure disabled it: standfast why {{ $labels.service }}. To start it: standfast service enable {{ $labels.service }}."

      - alert: StandfastCloneDegraded
        expr: max by (cluster, service) (standfast_clone_copies_wanted - (standfast_clone_copies > 0)) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} of cluster {{ $labels.cluster }} is missing {{ $value }} of its copies"
          description: "Find the cause: standfast why {{ $labels.service }}."

      - alert: StandfastReplicaCannotFailOver
        # Other rules cover a clone without a primary, and maintenance mode.
        expr: >-
          max by (cluster, service) (standfast_replica_failover{risk="unavailable"}) == 1
          and on (cluster, service) standfast_replica_state{state="primary"}
          unless on (cluster) standfast_cluster_maintenance == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "No standby could replace the primary of {{ $labels.service }} in cluster {{ $labels.cluster }}"
          description: "Writes are stored on too few nodes or are blocked, or too few nodes are online. For the cause, run: standfast replica status."

      - alert: StandfastEndpointDown
        expr: max by (cluster, problem) (standfast_problem{kind="endpoint-failed", severity="down"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "A running service of cluster {{ $labels.cluster }} does not serve its clients ({{ $labels.problem }})"
          description: "Check the server, its back ends and the firewall. For the error that each node gets, run: standfast status."

      - alert: StandfastEndpointAtRisk
        expr: max by (cluster, problem) (standfast_problem{kind=~"endpoint-.*", severity="danger", planned="false"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "An endpoint of cluster {{ $labels.cluster }} fails in part or cannot be checked ({{ $labels.problem }})"
          description: "Clients may not be served. For the error that each node gets, run: standfast status."

      - alert: StandfastResourceDown
        expr: max by (cluster, problem) (standfast_problem{kind="resource-degraded", severity="down"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "A running resource of cluster {{ $labels.cluster }} serves no client ({{ $labels.problem }})"
          description: "For example, all real servers of a load balancer are down. For the cause, run: standfast status."

      - alert: StandfastResourceDegraded
        expr: max by (cluster, problem) (standfast_problem{kind="resource-degraded", severity="danger"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A running resource of cluster {{ $labels.cluster }} is degraded ({{ $labels.problem }})"
          description: "For example, one real server of a load balancer is down. For the cause, run: standfast status."

      - alert: StandfastServicePartial
        expr: max by (cluster, service) (standfast_service_partial) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} of cluster {{ $labels.cluster }} is only partially running"
          description: "Find the failed resource: standfast why {{ $labels.service }}. Fix it, then run: standfast service repair {{ $labels.service }}."

      - alert: StandfastServiceFlaps
        expr: max by (cluster, service) (standfast_service_interruptions{window="1h"}) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} of cluster {{ $labels.cluster }} had {{ $value }} outages within an hour"
          description: "List the outages and their causes: standfast report."

      - alert: StandfastServiceLeftFrozen
        expr: max by (cluster, service) (standfast_service_frozen) == 1
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} of cluster {{ $labels.cluster }} has been frozen for hours"
          description: "The service will not be recovered if it fails. After maintenance, run: standfast service unfreeze {{ $labels.service }}."

      - alert: StandfastLeftInMaintenance
        expr: max by (cluster) (standfast_cluster_maintenance) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has been in maintenance mode for an hour"
          description: "No service is recovered and no node is fenced. End it with: standfast cluster maintenance off."

      - alert: StandfastServicesLeftLocked
        expr: max by (cluster) (standfast_cluster_locked) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The services of cluster {{ $labels.cluster }} have been locked for an hour"
          description: "No service can start, even after a node failure. After maintenance, run: standfast service unlock."

      - alert: StandfastLinkDown
        # Only while another link to the peer is up; other rules cover an unreachable node.
        expr: >-
          max by (cluster, node, peer, link) (standfast_link_connected) == 0
          and on (cluster, node, peer) standfast_link_connected == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Link {{ $labels.link }} from {{ $labels.node }} to {{ $labels.peer }} in cluster {{ $labels.cluster }} is down"
          description: "If the other link also fails, a node will be fenced. Check the cable, switch and firewall; on {{ $labels.node }}: corosync-cfgtool -s."

      - alert: StandfastLinkFlaps
        expr: max by (cluster, node, peer, link) (increase(standfast_link_downs_total[30m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "Link {{ $labels.link }} from {{ $labels.node }} to {{ $labels.peer }} in cluster {{ $labels.cluster }} is flapping"
          description: "A longer link failure can cause fencing. Check for packet loss and congestion; on {{ $labels.node }}: journalctl -u corosync."

      - alert: StandfastQuorumDeviceDown
        expr: min by (cluster) (standfast_quorum_device_votes) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The quorum device of cluster {{ $labels.cluster }} does not vote for every node"
          description: "The next node failure may stop all services. Run: standfast status for the affected nodes, then check corosync-qdevice and corosync-qnetd."

      - alert: StandfastStorageUnavailable
        expr: max by (cluster, kind, name) (standfast_storage_condition{kind=~"iscsi|lockspace|volume-group|gfs2", condition=~"blocked|failed"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.name }} of cluster {{ $labels.cluster }} is blocked or has failed"
          description: "Applications that use it hang or get errors. Run: standfast storage status to see what it waits for."

      - alert: StandfastStorageDegraded
        expr: >-
          min by (cluster, kind, name) (standfast_storage_ok) == 0
          unless on (cluster, kind, name) standfast_storage_condition{kind=~"iscsi|lockspace|volume-group|gfs2", condition=~"blocked|failed"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.name }} of cluster {{ $labels.cluster }} has a problem"
          description: "The cluster may not survive the next failure. Run: standfast storage status for the nodes and the cause."

      - alert: StandfastServiceNotReady
        expr: max by (cluster, problem) (standfast_problem{kind="service-not-ready", severity="danger", planned="false"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A service of cluster {{ $labels.cluster }} would not start on a node ({{ $labels.problem }})"
          description: "A failover to that node would fail. For the cause and the fix, run: standfast service check."

      - alert: StandfastNodeDegraded
        # Links, storage and the quorum device have their own rules. So has readiness, once all members are upgraded.
        expr: max by (cluster, node, check) (standfast_health_warnings{check!~"link|storage|quorum-device|names|pacemaker-commands|restart|start-at-boot"} unless (standfast_health_warnings{check="programs"} and on (cluster) standfast_problem{kind="service-not-ready"})) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of cluster {{ $labels.cluster }} fails the health check {{ $labels.check }}"
          description: "The cluster may not survive the next failure or restart. For the cause and the fix, run: standfast status."

      - alert: StandfastMaintenanceDue
        expr: max by (cluster, node, check) (standfast_health_warnings{check=~"names|restart"}) > 0
        for: 4h
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.node }} of cluster {{ $labels.cluster }} needs maintenance: {{ $labels.check }}"
          description: "A restart is due, or host names are missing from /etc/hosts. For details, run: standfast status."
