"""Functions available to templates: badges, actions, URLs and time formatting.

Pure.
"""

from collections.abc import Iterable, Mapping
from shlex import join
from time import gmtime, localtime, strftime
from urllib.parse import quote, urlencode

from msgspec import json

from standfast.alerting.problem_builder import format_names, shorten_service_name
from standfast.alerting.service_summary import ServiceSummary, count_running_services, summarize_services
from standfast.cli.fencing.fence_text import HOW
from standfast.cli.times import LOCAL_TIME
from standfast.console.cluster_picture import ClusterPicture, NodePicture
from standfast.console.pages import badges
from standfast.console.pages.actions import cluster_actions as actions
from standfast.console.pages.actions.action import (
    Action,
    format_equivalent_command,
    has_cluster_state,
)
from standfast.console.pages.actions.bulk_actions import (
    BULK_NODE_ACTIONS,
    BULK_SERVICE_ACTIONS,
)
from standfast.console.pages.actions.clone_actions import list_clone_actions, list_copy_actions
from standfast.console.pages.actions.consequences import summarize_interruptions
from standfast.console.pages.actions.problem_actions import find_acknowledgement_action
from standfast.console.pages.actions.service_actions import list_service_actions
from standfast.console.pages.actions.storage_actions import list_storage_actions
from standfast.console.pages.diagram import truncate_text
from standfast.console.pages.fencing.fence_table import fence_rows, list_recent_fencings, summarize_fencing
from standfast.console.pages.paging import build_query_url
from standfast.console.pages.problem_cards import (
    SHOWN_MAX,
    collect_explained,
    find_remedy_action,
    list_remedy_keys,
    pair_problems,
    select_problems,
)
from standfast.console.pages.service_table import find_copy
from standfast.text import format_bytes
from standfast.wire.health import Problem, Severity
from standfast.wire.management.ricci import Daemon, Right
from standfast.wire.storage import describe_kind
from standfast.wire.storage_overview import describe_locks, describe_properties

_TABS = ("Overview", "Services", "Nodes", "Constraints", "Fencing", "Storage", "Configuration", "History")
_TAB_PATHS = {"Overview": "", "History": "story"}


def quote_path_segment(name: str) -> str:
    """Quote a name as one URL path segment."""
    return quote(name, safe="")


def cluster_url(cluster: str, page: str = "") -> str:
    """Return the address of a cluster, or of one of its pages."""
    return f"/clusters/{quote_path_segment(cluster)}{f'/{page}' if page else ''}"


def node_url(cluster: str, name: str) -> str:
    """Return the address of a node."""
    return f"{cluster_url(cluster, 'nodes')}/{quote_path_segment(name)}"


def service_url(cluster: str, name: str) -> str:
    """Return the address of a service."""
    return f"{cluster_url(cluster, 'services')}/{quote_path_segment(name)}"


def problem_url(cluster: str, problem: Problem) -> str:
    """Return the URL of the page that has the details of a problem."""
    place = problem.place
    if place.name and place.page == "nodes":
        return node_url(cluster, place.name)
    if place.name and place.page == "services":
        return service_url(cluster, place.name)
    if problem.subjects and place.page == "services":
        return affected_url(cluster, problem)
    return cluster_url(cluster, place.page)


def affected_url(cluster: str, problem: Problem) -> str:
    """Return the URL of the list of services that a problem affects."""
    return f"{cluster_url(cluster, 'services')}?{urlencode({'cause': problem.key})}"


def action_url(cluster: str, action: Action) -> str:
    """Return the URL of an action's confirmation dialog."""
    wanted = {"name": action.name, "target": action.target, **action.preset}
    query = urlencode({key: value for key, value in wanted.items() if value})
    return f"{cluster_url(cluster, 'do')}/{action.key}{f'?{query}' if query else ''}"


def list_tabs(cluster: ClusterPicture, current: str) -> list[tuple[str, str]]:
    """Return the tabs of a cluster with their URLs. Storage is listed only if it has content or actions, or is open."""
    has_storage = cluster.status is not None and (
        cluster.status.storage or cluster.status.locks or list_storage_actions(cluster)
    )
    names = (name for name in _TABS if name != "Storage" or has_storage or name == current)
    return [(name, cluster_url(cluster.id, _TAB_PATHS.get(name, name.lower()))) for name in names]


def format_age(at_ms: int, now_ms: int) -> str:
    """Format the time elapsed since `at_ms`, in the same way as the browser script."""
    if not at_ms:
        return "never"
    seconds = max(0, now_ms - at_ms) // 1000
    if seconds < 2:
        return "just now"
    for length, word in ((86400, "d"), (3600, "h"), (60, "min")):
        if seconds >= 2 * length:
            return f"{seconds // length} {word} ago"
    return f"{seconds} s ago"


def format_iso_time(at_ms: int) -> str:
    """Format a timestamp as ISO 8601."""
    return strftime("%Y-%m-%dT%H:%M:%SZ", gmtime(at_ms // 1000))


def explain_missing_services(cluster: ClusterPicture) -> str:
    """Explain why there are no services to show."""
    if cluster.status is None:
        return "No node is reporting service status."
    return "The services are unknown." if cluster.status.services is None else "This cluster has no services."


def summarize_cluster_services(cluster: ClusterPicture) -> list[ServiceSummary]:
    """Return a summary of each service that the user created."""
    return summarize_services(cluster.status) if cluster.status else []


def can_read_logs(cluster: ClusterPicture, rights: frozenset[Right]) -> bool:
    """Whether the user may read the logs of services, and all members can send them."""
    return Right.SERVICE_CMD in rights and has_cluster_state(cluster)


def get_description(cluster: ClusterPicture, service: str) -> str:
    """Return the description of a configured service, or ""."""
    return cluster.status.descriptions.get(service, "") if cluster.status else ""


def filter_allowed_actions(offered: Iterable[Action], rights: frozenset[Right]) -> list[Action]:
    """Return the actions to offer to a user with these permissions."""
    return [action for action in offered if action.is_listed and action.allowed(rights)]


def summarize_health(clusters: Iterable[ClusterPicture]) -> str:
    """Summarize the health of all clusters in a few words."""
    known = list(clusters)
    if not known:
        return "No clusters yet"
    found = [problem.urgency for cluster in known for problem in cluster.problems]
    down, danger = found.count(Severity.DOWN), found.count(Severity.DANGER)
    if down:
        return "1 critical problem" if down == 1 else f"{down} critical problems"
    if danger:
        return "No outages, 1 warning" if danger == 1 else f"No outages, {danger} warnings"
    paused = sum(picture.status is not None and picture.status.maintenance is not None for picture in known)
    if paused:
        return "Maintenance" if paused == len(known) else f"{_pluralize(paused, 'cluster')} in maintenance"
    verdicts = set(map(badges.judge_cluster, known))
    return next((badges.HEALTH[health].word for health in badges.HEALTH if health in verdicts), "Healthy")


def summarize_cluster_sizes(clusters: Iterable[ClusterPicture]) -> str:
    """Summarize the number and size of the clusters."""
    known = list(clusters)
    nodes, services = sum(len(c.nodes) for c in known), sum(len(summarize_cluster_services(c)) for c in known)
    return (
        f"{_pluralize(len(known), 'cluster')}, {_pluralize(nodes, 'node')}, {_pluralize(services, 'service')}"
    )


def _pluralize(number: int, word: str) -> str:
    return f"{number} {word}{'' if number == 1 else 's'}"


def format_local_time(at_ms: int) -> str:
    """Return a time of the console's own clock; `ages.js` puts the reader's in its place."""
    return strftime("%d %b %H:%M:%S", localtime(at_ms // 1000))


def describe_time_zone(now_ms: int) -> str:
    """Name the console's own time zone; `ages.js` puts the reader's in its place."""
    return strftime("%Z (UTC%z)", localtime(now_ms // 1000)).removesuffix(" (UTC+0000)")


def describe_daemon_state(node: NodePicture) -> str:
    """Describe the state of a node's daemon."""
    match node.daemon:
        case None:
            return "unknown (node unreachable)"
        case Daemon.RUNNING:
            return "running"
        case Daemon.DOWN:
            return "not running"
        case Daemon.SILENT:
            return "running, not responding"


def format_remedy(problem: Problem) -> str:
    """Return a problem's command as it is typed."""
    return join(problem.remedy.command if problem.remedy else problem.cure)


TEMPLATE_GLOBALS: Mapping[str, object] = {
    "ago": format_age,
    "get_boot_server_badge": badges.get_boot_server_badge,
    "build_query_url": build_query_url,
    "count_running_services": count_running_services,
    "format_names": format_names,
    "affected_url": affected_url,
    "collect_explained": collect_explained,
    "pair_problems": pair_problems,
    "list_remedy_keys": list_remedy_keys,
    "can_read_logs": can_read_logs,
    "get_description": get_description,
    "find_copy": find_copy,
    "select_problems": select_problems,
    "list_copy_actions": list_copy_actions,
    "summarize_fencing": summarize_fencing,
    "describe_time_zone": describe_time_zone,
    "split_at_local_times": LOCAL_TIME.split,
    "format_remedy": format_remedy,
    "format_equivalent_command": format_equivalent_command,
    "format_bytes": format_bytes,
    "filter_allowed_actions": filter_allowed_actions,
    "clock": format_local_time,
    "list_clone_actions": list_clone_actions,
    "list_storage_actions": list_storage_actions,
    "list_cluster_actions": actions.list_cluster_actions,
    "get_cluster_badge": badges.get_cluster_badge,
    "cluster_url": cluster_url,
    "count_service_badges": badges.count_service_badges,
    "find_acknowledgement_action": find_acknowledgement_action,
    "find_remedy_action": find_remedy_action,
    "truncate_text": truncate_text,
    "describe_daemon_state": describe_daemon_state,
    "describe_kind": describe_kind,
    "describe_locks": describe_locks,
    "describe_properties": describe_properties,
    "get_storage_badge": badges.get_storage_badge,
    "action_url": action_url,
    "fence_rows": fence_rows,
    "fenced_how": HOW,
    "list_recent_fencings": list_recent_fencings,
    "list_fencing_actions": actions.list_fencing_actions,
    "grades": badges.GRADES,
    "headline": summarize_health,
    "is_silent": badges.is_silent,
    "iso": format_iso_time,
    "explain_missing_services": explain_missing_services,
    "list_node_actions": actions.list_node_actions,
    "get_node_badge": badges.get_node_badge,
    "node_url": node_url,
    "bulk_node_actions": BULK_NODE_ACTIONS,
    "path": quote_path_segment,
    "problem_url": problem_url,
    "problems_max": SHOWN_MAX,
    "program_badges": badges.PROGRAMS,
    "query": urlencode,
    "build_rollback_action": actions.build_rollback_action,
    "find_node_status": badges.find_node_status,
    "list_service_actions": list_service_actions,
    "get_service_badge": badges.get_service_badge,
    "summarize_services": summarize_cluster_services,
    "service_url": service_url,
    "bulk_service_actions": BULK_SERVICE_ACTIONS,
    "get_problem_badge": badges.get_problem_badge,
    "silent_ms": badges.SILENT_MS,
    "shell": join,
    "label_service": badges.label_service,
    "label_services_in": badges.label_services_in,
    "summarize_interruptions": summarize_interruptions,
    "short": shorten_service_name,
    "get_boot_stage_badge": badges.get_boot_stage_badge,
    "tabs": list_tabs,
    "task_badges": badges.TASKS,
    "task_words": json.encode(badges.TASKS).decode(),
    "waiting": badges.Badge("off", "pending"),
    "well": badges.Badge("good", "healthy"),
}
