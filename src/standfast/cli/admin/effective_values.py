"""The effective values where cluster.conf sets none: cluster-wide settings, recovery policies and resource timeouts."""

from collections.abc import Iterator, Mapping

from standfast.command_line.declaration import Option
from standfast.conf.corosync.quorum import compute_expected_votes
from standfast.conf.corosync.timers import compute_effective_token_ms, compute_stall_tolerance_ms, tune_timers
from standfast.conf.load import load_document
from standfast.conf.model import Recovery, walk_resources
from standfast.conf.policy_model import OnFail
from standfast.conf.syntax.document import Document
from standfast.resources.agent_call import AgentOperation, find_action, get_action_timeout_s
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.endpoint import ENDPOINT, parse_endpoint
lazy from standfast.cli.config.installed_agents import query_agent_metadata
lazy from standfast.resources.checks import choose_round_ms
lazy from standfast.resources.order import start_order
lazy from standfast.resources.resource import ResourceNode
lazy from standfast.resources.tree import build_trees

EFFECTIVE = Option("--effective", "Include the defaults in force, as on a terminal")

_TIMED_ACTIONS = (
    AgentOperation.START,
    AgentOperation.STOP,
    AgentOperation.PROMOTE,
    AgentOperation.DEMOTE,
    AgentOperation.MIGRATE,
)


def compute_cluster_settings(document: Document) -> dict[str, str]:
    """Return the value of each setting whose default Standfast chooses, by key; nothing for an invalid file."""
    if (loaded := load_document("", document).cluster) is None:
        return {}
    cluster = tune_timers(loaded)
    messaging, totem, fencing = cluster.messaging, cluster.messaging.totem, cluster.fence_daemon
    values = {
        "totem.stall_tolerance": f"{compute_stall_tolerance_ms(cluster) // 100 / 10:g}s",
        "totem.token": cluster.token_ms,
        "totem.token_coefficient": totem.token_coefficient_ms,
        "totem.consensus": totem.consensus_ms or compute_effective_token_ms(cluster) * 12 // 10,
        "totem.join": totem.join_ms,
        "totem.fail_recv_const": totem.fail_recv_const,
        "totem.rrp_mode": totem.link_mode.value,
        "totem.crypto_cipher": totem.cipher,
        "totem.crypto_hash": totem.hash,
        **{f"totem.{name}": value for name, value in totem.settings},
        "cman.two_node": int(cluster.two_node),
        "cman.expected_votes": compute_expected_votes(cluster),
        "cman.port": messaging.port,
        "cman.wait_for_all": int(messaging.wait_for_all),
        "cman.auto_tie_breaker": int(messaging.auto_tie_breaker),
        "cman.last_man_standing": int(messaging.last_man_standing),
        "fence_daemon.post_join_delay": fencing.post_join_delay_s,
        "fence_daemon.post_fail_delay": fencing.post_fail_delay_s,
        "fence_daemon.clean_start": int(fencing.clean_start),
        "fence_daemon.skip_undefined": int(fencing.skip_undefined),
        "fence_daemon.override_time": fencing.override_time_s,
        "rm.status_poll_interval": cluster.rm.status_poll_interval_s,
        "rm.log_level": cluster.rm.log_level,
    }
    return {key: str(value) for key, value in values.items() if value is not None}


def compute_resource_times(
    document: Document, service: str, environ: Mapping[str, str]
) -> dict[str, dict[str, str]]:
    """Return the timeouts and monitor intervals of a service's resources, as settings of `standfast resource set`."""
    if (cluster := load_document("", document).cluster) is None:
        return {}
    kinds = {
        resource.type
        for resource in walk_resources(
            other.element for other in cluster.rm.services if other.name == service
        )
    }
    own = {kind.lower(): agent for kind in kinds if (agent := query_agent_metadata(kind, environ))}
    return {
        f"{node.type}:{node.name}": dict(_list_times(node, cluster.rm.status_poll_interval_s))
        for tree in build_trees(cluster.rm, {**BUILTIN_AGENTS, **own}).trees
        if tree.service == service and tree.root is not None
        for node in start_order(tree.root)
        if node.type != "service"
    }


def describe_recovery(document: Document, name: str) -> str:
    """Return what happens to a service after a failed monitor; "" for an invalid file."""
    if (cluster := load_document("", document).cluster) is None:
        return ""
    if (service := next((other for other in cluster.rm.services if other.name == name), None)) is None:
        return ""
    if service.on_fail is not OnFail.RECOVER:
        action = "fence its node" if service.on_fail is OnFail.FENCE else "mark it failed, and do not stop it"
        return f"{action} (on_fail={service.on_fail.value})"
    settings = f"recovery={service.recovery.value}"
    if service.recovery in (Recovery.RELOCATE, Recovery.DISABLE):
        return f"{'move' if service.recovery is Recovery.RELOCATE else 'disable'} it ({settings})"
    if limit := service.max_restarts:
        expiry_s = service.restart_expire_time_s
        count = f"{limit} restart{'s' * (limit > 1)}{f' within {expiry_s}s' if expiry_s else ''}"
        last = "move" if service.recovery is Recovery.RESTART else "disable"
        return f"restart it in place; after {count}, {last} it ({settings} max_restarts={limit})"
    own, reference = service.element, service.element.get("ref")
    shared = (
        e for e in cluster.rm.resources if reference and (e.type, e.get("name")) == (own.type, reference)
    )
    has_own_limit = next(shared, own).get("max_restarts") is not None
    if has_own_limit or service.recovery is Recovery.RESTART_DISABLE:
        return f"restart it in place, without a limit ({settings} max_restarts=0)"
    return f"restart it in place; after two restarts in a row that do not stay up, move it ({settings})"


def _list_times(node: ResourceNode, poll_s: int) -> Iterator[tuple[str, str]]:
    intervals_ms = (
        action.interval_s * 1000 for action in node.actions if action.name == AgentOperation.STATUS
    )
    interval_s_min = choose_round_ms(poll_s * 1000, intervals_ms) // 1000
    if node.type == ENDPOINT.type and not (endpoint := parse_endpoint(dict(node.parameters))).error:
        yield "interval", str(endpoint.interval_s)
        if endpoint.recover is not None:
            yield "recover", str(int(endpoint.recover))
        if endpoint.recover is not False:
            yield "recover_after", str(endpoint.recover_after_s)
    for operation in _TIMED_ACTIONS:
        if find_action(node, operation):
            yield f"{operation}.timeout", f"{get_action_timeout_s(node, operation)}s"
    for action in node.actions:
        if action.name == AgentOperation.STATUS:
            key = f"monitor.{action.depth}" if action.depth else "monitor"
            yield f"{key}.interval", f"{action.interval_s and max(action.interval_s, interval_s_min)}s"
            yield f"{key}.timeout", f"{get_action_timeout_s(node, AgentOperation.STATUS, action.depth)}s"
