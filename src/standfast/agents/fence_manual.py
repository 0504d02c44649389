"""fence_manual: the fence agent for clusters without a fence device; a person switches the node off.

It cannot fence by itself and says so at once. The daemon keeps the victim waiting, tries again, and takes the
acknowledgement of fence_ack_manual at any time.
"""

from functools import partial

from standfast.agents.contract import log_line
from standfast.agents.fence import fence_agent

_NODE = fence_agent.FenceOption(
    "nodename", "n", "Name of the node to power off manually", old=("ipaddr", "port", "plug")
)

AGENT = fence_agent.FenceAgentMetadata(
    name="fence_manual",
    shortdesc="Manual fencing; not for production",
    longdesc="fence_manual never succeeds by itself: an operator must power off the node and then run "
    "standfast fence confirm NODE. Until then, services that may still be running on the node do not fail "
    "over.",
    options=(fence_agent.ACTION, _NODE),
    actions=("off", "reboot", "status", "monitor", "list", "metadata", "validate-all"),
)


def _perform_action(action: str, options: fence_agent.Options, streams: fence_agent.Streams) -> int:
    if action == "monitor":
        return fence_agent.FenceExit.SUCCESS
    node = options.get(_NODE.name)
    if node is None:
        raise fence_agent.FenceError("fence_manual no node name; add nodename to the device of the node")
    if action == "list":
        log_line(streams.out, f"{node},{node}")
        return fence_agent.FenceExit.SUCCESS
    if action == "status":
        raise fence_agent.FenceError(f"the power state of {node} must be checked manually")
    log_line(
        streams.err,
        f"{node} must be powered off manually; then acknowledge it with: standfast fence confirm {node}",
    )
    return fence_agent.FenceExit.FAILURE


main = partial(fence_agent.perform_fencing, AGENT, _perform_action)
run = partial(fence_agent.run_fence_agent, main)


if __name__ == "__main__":
    run()
