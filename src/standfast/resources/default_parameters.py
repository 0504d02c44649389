"""The safe defaults that the daemon passes to an agent, because the agent cannot choose them itself. Pure.

They are added to each call and not to the resource tree, so they never look like a changed definition.
"""

from msgspec.structs import replace

from standfast.resources.resource import ResourceNode, iter_subtree

COPIED_PATHS = "copied_paths"  # for redis: the paths of its service's directory resources, one on each line
HAS_APPLICATION = (
    "has_application"  # for redis: its service also runs a program, which may be its only client
)
_APPLICATION_TYPES = ("systemd", "process", "script")


def add_default_parameters(node: ResourceNode, service: ResourceNode) -> ResourceNode:
    """Return a resource of `service` with the defaults of the parameters that cluster.conf does not set."""
    defaults = {}
    if node.type.lower() == "ocf.heartbeat.redis":
        # Otherwise a cold start can promote a copy that lacks the last primary's writes.
        defaults["wait_last_known_master"] = "true"
    if node.type.lower() == "lvs" and service.get("recovery") == "relocate":
        # Only another node can help a director that reaches no real server.
        defaults["recover"] = "1"
    if node.type.lower() == "redis":
        paths = [other.name for other in iter_subtree(service) if other.type.lower() == "directory"]
        defaults |= {COPIED_PATHS: "\n".join(paths)} if paths else {}
        if any(other.type.lower() in _APPLICATION_TYPES for other in iter_subtree(service)):
            defaults[HAS_APPLICATION] = "1"
    missing = {name: value for name, value in defaults.items() if not node.get(name)}
    return replace(node, parameters=tuple((dict(node.parameters) | missing).items())) if missing else node
