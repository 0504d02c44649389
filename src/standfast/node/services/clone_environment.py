"""The OCF_RESKEY_CRM_meta_* variables that describe a clone to its agents, as Pacemaker sets them."""

from collections.abc import Iterable, Sequence

from standfast.conf.model import Arguments
from standfast.resources.agent_call import AgentOperation, find_action
from standfast.resources.resource import ResourceNode
from standfast.services.clones.clone_plan import ClonePlan
from standfast.services.work.tasks import NotifyCopy


def build_clone_environment(
    resource: ResourceNode, nodename: str, nodes: Sequence[str], change: ClonePlan | NotifyCopy | None
) -> Arguments:
    """Return the variables for a resource of the copy on `nodename`. A copy's number is its node's index in `nodes`."""
    clone = resource.clone
    if clone is None:
        return ()
    meta = {
        "clone": str(_get_copy_number(nodename, nodes)),
        "clone_max": str(clone.copies),
        "clone_node_max": "1",
        "globally_unique": "false",
        "notify": str(clone.notify).lower(),
        "ordered": str(clone.ordered).lower(),
    }
    if find_action(resource, AgentOperation.PROMOTE):
        meta["promotable"] = "true"
        meta["promoted_max"] = meta["master_max"] = str(clone.primaries)
        meta["promoted_node_max"] = meta["master_node_max"] = "1"
    if isinstance(change, NotifyCopy):
        meta["notify_type"] = "pre" if change.is_pre else "post"
        meta["notify_operation"] = change.action.value
        change = change.plan
    if change is not None:
        meta |= _describe_plan(change, resource.instance or resource.name, nodes)
    return tuple((f"OCF_RESKEY_CRM_meta_{name}", value) for name, value in meta.items())


def _describe_plan(plan: ClonePlan, instance: str, nodes: Sequence[str]) -> dict[str, str]:
    groups = {
        "active": plan.active,
        "inactive": tuple(node for node in nodes if node not in plan.active),
        "promoted": plan.promoted,
        "master": plan.promoted,
        "unpromoted": plan.unpromoted,
        "slave": plan.unpromoted,
        "demote": plan.demote,
        "stop": plan.stop,
        "start": plan.start,
        "promote": plan.promote,
    }
    meta = {"notify_all_uname": _join_list(nodes), "notify_available_uname": _join_list(nodes)}
    for group, names in groups.items():
        meta[f"notify_{group}_uname"] = _join_list(names)
        meta[f"notify_{group}_resource"] = _join_list(
            f"{instance}:{_get_copy_number(n, nodes)}" for n in names
        )
    return meta


def _get_copy_number(node: str, nodes: Sequence[str]) -> int:
    return nodes.index(node) if node in nodes else len(nodes)


def _join_list(words: Iterable[str]) -> str:
    """Join words with spaces. Agents expect a single space for an empty list."""
    return " ".join(words) or " "
