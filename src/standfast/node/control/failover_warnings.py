"""Tells in a plan which services would not fail over, because they require fencing and their nodes have none.

Pure.
"""

from shlex import quote

from standfast.alerting.problem_builder import format_names
from standfast.conf.checks.quorum_services import select_quorum_candidates
from standfast.conf.model import Cluster, list_allowed_nodes
from standfast.ids import ServiceName

_ADD_DEVICE = "add one with: standfast fence device add"


def list_missing_failovers(old: Cluster, new: Cluster) -> list[str]:
    """Return warnings about the services that a change adds without a failover, or deprives of it.

    requires=quorum is suggested only where the cluster would accept it.
    """
    known = _index_unfenceable_hosts(old)
    hosts = {name: nodes for name, nodes in _index_unfenceable_hosts(new).items() if name not in known}
    candidates = select_quorum_candidates(new, hosts)
    warnings = []
    for names in filter(None, (sorted(candidates), sorted(hosts.keys() - candidates))):
        nodes = list(dict.fromkeys(node for name in names for node in hosts[name]))
        remedy = _ADD_DEVICE
        if names[0] in candidates:
            target = "SERVICE" if names[1:] else quote(names[0].removeprefix("service:"))
            remedy = (
                "add one, or if it is safe to run twice while a node is unreachable, run: "
                f"standfast service set {target} requires=quorum"
            )
        warnings.append(
            f"{format_names(names)} will not fail over: requires=fencing needs a fence device for "
            f"{format_names(nodes)}; {remedy}"
        )
    return warnings


def _index_unfenceable_hosts(config: Cluster) -> dict[ServiceName, list[str]]:
    """Return the nodes from which each service could fail over only after an operator's confirmation."""
    unfenceable = [node.name for node in config.nodes if not node.methods]
    found = {}
    for service in config.rm.services if unfenceable else ():
        has_single_owner = service.clone is None or bool(service.clone.primaries)
        hosts = list_allowed_nodes(config, service)
        nodes = [node for node in unfenceable if node in hosts]
        if service.requires_fencing and has_single_owner and len(hosts) > 1 and nodes:
            found[service.name] = nodes
    return found
