"""What to use instead of Pacemaker's meta attributes, cluster properties and fencing parameters."""

_SET = "standfast service set SERVICE"
_HINTS = {
    (
        "migration-threshold",
    ): f"use: {_SET} max_restarts=COUNT restart_expire_time=TIME, where COUNT is one less",
    ("failure-timeout",): f"use: {_SET} restart_expire_time=TIME",
    (
        "resource-stickiness",
        "default-resource-stickiness",
    ): "services never move to balance the load; to prevent "
    "failback, use: standfast constraint add SERVICE prefer NODE nofailback=1",
    ("clone-max",): f"use: {_SET} copies=COUNT",
    ("promotable", "promoted-max", "master-max"): f"use: {_SET} primaries=COUNT",
    (
        "clone-node-max",
        "promoted-node-max",
        "master-node-max",
        "globally-unique",
    ): "a node runs one copy of a clone; for another one, use: standfast service create",
    ("interleave",): "use: standfast constraint add SERVICE after OTHER local=1",
    (
        "target-role",
    ): "use: standfast service disable SERVICE, or enable; to create a service stopped, use autostart=0",
    ("is-managed",): "use: standfast service freeze SERVICE, or unfreeze",
    ("on-fail",): f"use: {_SET} on_fail=fence, on_fail=block or recovery=POLICY",
    ("allow-migrate",): "only virtual machines migrate live; use: standfast service create vm:NAME",
    (
        "multiple-active",
    ): "a service that is found on several nodes is always stopped on all but one; omit it",
    ("start-failure-is-fatal",): "after a failed start, the next node is always tried; omit it",
    ("maintenance-mode",): "use: standfast cluster maintenance on, or off",
    ("stop-all-resources",): "use: standfast cluster stop",
    (
        "stonith-enabled",
        "fencing-enabled",
    ): f"fencing is always on; for a service that may run twice, use: {_SET} requires=quorum",
    ("stonith-action", "pcmk_reboot_action"): "use: standfast fence device set DEVICE action=off",
    (
        "stonith-timeout",
        "fencing-timeout",
    ): "fencing waits for the agent's own timeouts; see: standfast agent describe AGENT",
    (
        "stonith-watchdog-timeout",
    ): "watchdog fencing is a fence device; see: standfast agent describe fence_watchdog",
    (
        "startup-fencing",
    ): "the wait before fencing at startup is set with: standfast config set post_join_delay=SECONDS",
    ("no-quorum-policy",): "a node without quorum always stops its services; for a tie-breaker, use: "
    "standfast cluster quorum device add HOST",
    (
        "symmetric-cluster",
    ): "to restrict a service to some nodes, use: standfast constraint add SERVICE require NODE...",
    (
        "placement-strategy",
    ): f"use: standfast node set NODE capacity.NAME=AMOUNT, and: {_SET} demand.NAME=AMOUNT",
    ("cluster-name",): "use: standfast config set cluster.name=NAME",
    (
        "pcmk_host_list",
        "pcmk_host_map",
        "pcmk_host_check",
    ): "name each node instead, with: --node NODE plug=OUTLET",
    (
        "pcmk_delay_base",
        "pcmk_delay_max",
        "priority-fencing-delay",
    ): "the node with more primaries or services already "
    "gets a head start; to choose one yourself, use: standfast fence device set DEVICE --node NODE delay=SECONDS",
}
_HINT_BY_NAME = {name: hint for names, hint in _HINTS.items() for name in names}


def explain_pacemaker_setting(key: str) -> str | None:
    """Return an error that names the equivalent of a Pacemaker setting, or None for any other key."""
    hint = _HINT_BY_NAME.get(key)
    return hint and f"{key} is a Pacemaker setting; {hint}"
