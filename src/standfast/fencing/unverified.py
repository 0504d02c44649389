"""Fence devices whose success cannot be verified, so that a check must not call them proven. No I/O is performed.

Source: the agents of fence-agents 4.12.1, and fence_aws since commit 302baae5;
docs/reference/fencing-details.md has the results for each.
"""

from standfast.conf.fencing.fence_agent_quirks import agent_name
from standfast.conf.fencing.fence_option_names import normalize_option_name
from standfast.fencing.arguments import translate_arguments
from standfast.fencing.metadata import AgentMetadata
from standfast.fencing.method import DeviceTask

_AGENTS = {
    "fence_crosslink": "it does not control power, and reports a node as off if its cable is unplugged",
    "fence_dummy": "it does not control power; it is meant for tests",
    "fence_evacuate": "it does not control power; it asks OpenStack to evacuate the host",
}
_OPTIONS = {
    "missing_as_off": "a machine that the device does not find counts as off, even if it runs elsewhere",
    "earlyexit": "the agent may report success before the reset is complete",
    "warntimeout": "the agent may report success before the reset is complete",
}


def explain_unverified(task: DeviceTask, metadata: AgentMetadata) -> str:
    """Return why a node may still be running after this task has succeeded, or "" if no reason is known."""
    if text := _AGENTS.get(agent_name(task.device.agent)):
        return text
    if agent_name(task.device.agent) == "fence_aws" and metadata.find_parameter("identity_method"):
        return (
            "this version of the agent reports an instance as off while it is stopping, or if it is not found"
        )
    for key, _ in translate_arguments(task.device.arguments, metadata).arguments:
        if text := _OPTIONS.get(normalize_option_name(key)):
            return f"with {key}, {text}"
    if task.confirm:
        return ""
    advice = (
        '; set method="onoff"' if "status" in metadata.actions and metadata.find_parameter("method") else ""
    )
    return f"it responds, but fencing through it cannot be verified{advice}"
