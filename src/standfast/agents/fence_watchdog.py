"""fence_watchdog: waits until a node's own watchdog must have reset it.

The daemon passes that time as `wait`, but only if the node's watchdog was armed when it was last seen.
Without `wait` the agent fails, because waiting alone fences nothing. See docs/operate/fencing.md.
"""

from functools import partial

from msgspec.structs import replace

from standfast.agents.contract import log_line
from standfast.agents.fence import fence_agent
from standfast.linux.waiting import pause

UNDECIDED = "a quorate cluster must decide the fencing; on one of its members, run: standfast fence node NODE"
_OFF = replace(fence_agent.ACTION, default="off")
NODE = fence_agent.FenceOption("nodename", "n", "Name of the node", old=("port", "plug"))
WAIT = fence_agent.FenceOption(
    "wait", "w", "Maximum time until the watchdog resets the node; set by the daemon", content="second"
)
WATCHDOG_TIMEOUT = fence_agent.FenceOption(
    "watchdog_timeout", "t", "Timeout of the node's watchdog, 5 to 120 s", content="second", default="5"
)
_LEASE = fence_agent.FenceOption(
    "lease",
    "l",
    "Reset a node when its lease expires; faster, and works with a quorum device",
    content="boolean",
)
_LEASE_MARGIN = fence_agent.FenceOption(
    "lease_margin",
    "m",
    'How long a lease outlasts a membership change: "auto" for the slowest recovery, or 2 to 10 s',
    default="10",
)
_DRIVER = fence_agent.FenceOption(
    "driver", "d", 'With lease, let each node choose its watchdog: "hardware", or "any" to allow softdog'
)
_ACCEPT_RISK = fence_agent.FenceOption(
    "accept_risk", "r", "Allow softdog and virtual machines despite shared disks or guests", content="boolean"
)

AGENT = fence_agent.FenceAgentMetadata(
    name="fence_watchdog",
    shortdesc="Fencing by the node's own watchdog",
    longdesc="fence_watchdog waits until a node that the cluster has lost has stopped its services or was reset by its own "
    "watchdog. Without lease, it refuses unless the node's daemon had an armed watchdog, and in clusters where a "
    "lost node may have quorum of its own.",
    options=(_OFF, NODE, WAIT, _LEASE, WATCHDOG_TIMEOUT, _LEASE_MARGIN, _DRIVER, _ACCEPT_RISK),
    actions=("off", "monitor", "list", "metadata", "validate-all"),
)


def _perform_action(action: str, options: fence_agent.Options, streams: fence_agent.Streams) -> int:
    node = options.get(NODE.name, "the node")
    if action == "list":
        log_line(streams.out, f"{node},{node}")
        return fence_agent.FenceExit.SUCCESS
    if WAIT.name not in options and _LEASE.name in options:
        raise fence_agent.FenceError(UNDECIDED)
    if WAIT.name not in options:
        raise fence_agent.FenceError(
            f"{node} is not known to have an armed watchdog, or could have quorum alone; start its daemon with "
            "--watchdog, or give it another fence device"
        )
    wait_s = fence_agent.read_seconds_option(options, WAIT)
    if action == "monitor":
        log_line(streams.out, f"{node} is reset by its watchdog within {wait_s:.0f} s")
        return fence_agent.FenceExit.SUCCESS
    pause(wait_s)
    log_line(
        streams.out, f"Success: {wait_s:.0f} s have passed, in which the watchdog of {node} must reset it"
    )
    return fence_agent.FenceExit.SUCCESS


main = partial(fence_agent.perform_fencing, AGENT, _perform_action)
run = partial(fence_agent.run_fence_agent, main)


if __name__ == "__main__":
    run()
