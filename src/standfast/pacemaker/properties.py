"""Translates the cluster properties that no other step needs, and alerts, ACLs and tickets."""

from standfast.pacemaker.cib import Setting, flatten_settings
from standfast.pacemaker.draft import Draft
from standfast.pacemaker.values import parse_boolean

_INTERNAL = (
    *("dc-version", "cluster-infrastructure", "last-lrm-refresh", "expected-quorum-votes", "dc-deadtime"),
    *(
        "cluster-recheck-interval",
        "election-timeout",
        "join-integration-timeout",
        "join-finalization-timeout",
    ),
    *("crmd-integration-timeout", "crmd-finalization-timeout", "transition-idle-timeout", "cluster-delay"),
    *(
        "pe-error-series-max",
        "pe-warn-series-max",
        "pe-input-series-max",
        "cluster-ipc-limit",
        "load-threshold",
    ),
    *("node-pending-timeout", "fence-remote-without-quorum", "remove-after-stop", "shutdown-lock-limit"),
    *("node-health-base", "node-health-green", "node-health-yellow", "node-health-red"),
    *("stop-orphan-actions", "cancel-removed-actions"),
)
_DIFFERENCES: dict[tuple[str, ...], tuple[object, str]] = {
    ("start-failure-is-fatal",): (True, "after a failed start, the next node is always tried"),
    ("enable-startup-probes",): (True, "a starting node always stops or adopts what it finds running"),
    ("stop-orphan-resources", "stop-removed-resources"): (
        True,
        "a service that is removed is always stopped",
    ),
    ("shutdown-lock",): (False, "services always move off a node that shuts down"),
    ("concurrent-fencing",): (True, "Standfast decides which nodes it fences at the same time"),
    ("batch-limit", "node-action-limit"): ("0", "a node runs up to 128 agents at once"),
    ("migration-limit",): ("-1", "a node handles two live migrations at a time"),
    ("transition-delay", "crmd-transition-delay"): ("0", "decisions are not delayed"),
    ("shutdown-escalation",): (None, "a shutdown waits until all services have stopped"),
    ("fencing-max-attempts", "stonith-max-attempts"): (None, "failed fencing is retried until it succeeds"),
    ("fencing-reaction", "fence-reaction"): (
        "stop",
        "a fenced node that still runs stops its services and restarts",
    ),
    ("priority-fencing-delay",): (
        "0",
        "the node with more primaries, then more services, gets a head start",
    ),
}
"""For each option, the value that matches Standfast's behavior, and that behavior."""


def translate_properties(draft: Draft) -> None:
    """Report on the remaining cluster properties. Call it after all steps that take one."""
    log, take = draft.log, draft.properties.take
    for setting in filter(None, map(take, _INTERNAL)):
        log.add_exact(setting.source, "concerns only Pacemaker's own daemons")
    for names, (same, behavior) in _DIFFERENCES.items():
        for setting in filter(None, map(take, names)):
            value = (
                parse_boolean(setting.value) if isinstance(same, bool) else setting.value.removesuffix("s")
            )
            if value == same:
                log.add_exact(setting.source, "Standfast does the same")
            else:
                log.add_difference(setting.source, f"{setting.name} is left out: {behavior}")
    if (mode := take("maintenance-mode")) and parse_boolean(mode.value):
        draft.state.is_in_maintenance = True
        log.add_difference(
            mode.source,
            "maintenance mode is not part of cluster.conf; start every node with: standfast node start --maintenance",
        )
    if (health := take("node-health-strategy")) and health.value != "none":
        log.add_placement_difference(
            health.source,
            "node-health-strategy is left out: #health attributes move nothing until you add <require> or <prefer>",
            [
                member.resource.id
                for service in draft.services
                for member in service.members
                if not member.meta.is_true("allow-unhealthy-nodes")
            ],
        )
    _translate_access_control(draft, take("enable-acl"))
    for name, value in flatten_settings(draft.cib.properties).items():
        if not draft.properties.is_used(name) and (other := take(name)):
            draft.state.cluster_attributes[name] = value
            log.add_state_difference(
                other.source,
                "this is not a Pacemaker option, so it is treated as an agent's state, which cluster.conf does not "
                "hold; --takeover transfers it, or use: standfast node attribute set --cluster",
            )


def translate_alerts_and_tickets(draft: Draft) -> None:
    """Report on the constructs that have no counterpart in cluster.conf."""
    for alert in draft.cib.alerts:
        draft.log.add_difference(
            alert.source,
            f'the alert agent "{alert.path}" is not run; for email and webhooks use "standfast alert add", and for '
            "other actions an event script",
        )
    for ticket in draft.cib.tickets:
        ids = [
            primitive_id
            for resource in ticket.resources
            for primitive_id in draft.list_primitive_ids(resource)
        ]
        draft.log.add_unsupported(ticket.source, "tickets of multi-site clusters are not supported", ids)


def _translate_access_control(draft: Draft, enabled: Setting | None) -> None:
    for source in draft.cib.acls:
        if enabled and parse_boolean(enabled.value):
            draft.log.add_unsupported(
                source, "ACLs are not supported; use the group standfast, or the console's permissions"
            )
        else:
            draft.log.add_exact(source, "has no effect without enable-acl")
