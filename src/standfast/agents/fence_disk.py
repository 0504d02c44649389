"""fence_disk: writes a reset message to a node's slot on shared disks, and waits until the node must have reset."""

from functools import partial

from msgspec.structs import replace

from standfast.agents.contract import log_line
from standfast.agents.fence import fence_agent
from standfast.agents.fence.fence_agent import FenceError, FenceOption, Options
from standfast.agents.fence_watchdog import UNDECIDED, WAIT, WATCHDOG_TIMEOUT
from standfast.errors import StandfastError
from standfast.linux.child_call import call_in_child
from standfast.linux.waiting import pause

NODE = FenceOption("nodename", "n", "Name of the node; set by the daemon")
AGENT = fence_agent.FenceAgentMetadata(
    name="fence_disk",
    shortdesc="Fencing through shared disks and the node's watchdog",
    longdesc="fence_disk writes a message to one to three shared disks in the format of sbd. The node resets itself when "
    "it reads the message, or is reset by its watchdog if it cannot read. Only the daemon can run this agent.",
    options=(
        fence_agent.ACTION,
        FenceOption("devices", "d", "Paths of one to three shared disks, comma-separated", required=True),
        FenceOption("uuids", "u", "UUIDs of the disks, in the same order", required=True),
        WATCHDOG_TIMEOUT,
        replace(fence_agent.DELAY, short="f"),
        NODE,
        WAIT,
        FenceOption("plan", "p", "Digest of the settings that the node must enforce; set by the daemon"),
        FenceOption("sender", "s", "Name of the node that fences; set by the daemon"),
        FenceOption("boot_id", "b", "Boot ID of the node, if it is a member; set by the daemon"),
    ),
    actions=("reboot", "off", "monitor", "metadata", "validate-all"),
)


def _perform_action(action: str, options: Options, streams: fence_agent.Streams) -> int:
    if not options.keys() >= {NODE.name, WAIT.name, "plan", "sender"}:
        raise FenceError(UNDECIDED)
    node, wait_s = options[NODE.name], fence_agent.read_seconds_option(options, WAIT)
    if action != "monitor":
        pause(fence_agent.read_seconds_option(options, fence_agent.DELAY))
    try:
        failure = call_in_child(partial(_access_disks, action, options))
    except StandfastError as error:
        failure = str(error)
    if failure:
        raise FenceError(failure)
    if action == "monitor":
        log_line(streams.out, f"{node} watches the disks, and is reset within {wait_s:.0f} s of a message")
    else:
        pause(wait_s)
        log_line(streams.out, f"Success: the message for {node} was stored {wait_s:.0f} s ago")
    return fence_agent.FenceExit.SUCCESS


def _access_disks(action: str, options: Options) -> str:
    """Deliver the message to enough disks, or with `monitor` check that this is possible. Return "" or the errors."""
    # Imported here, because the fork server of every node loads this module.
    from standfast.conf.fencing.self_fencing import count_required_writes, parse_disks
    from standfast.linux.fence_disk_io import run_procedures
    from standfast.wire import fence_disk_format, fence_mailbox

    try:
        disks = parse_disks(options["devices"], options["uuids"])
    except ValueError as failure:
        return str(failure)
    node, boot_id = options[NODE.name], options.get("boot_id") if action == "monitor" else None
    target = (node, options["plan"], options["sender"])
    command = fence_disk_format.OFF if action == "off" else fence_disk_format.RESET
    procedures = {
        disk.path: fence_mailbox.find_watched_slot(disk.uuid, *target)
        if action == "monitor"
        else fence_mailbox.deliver_message(disk.uuid, *target, command)
        for disk in disks
    }
    missing, errors = count_required_writes(len(disks)), []
    for path, result in run_procedures(procedures):
        if isinstance(result, str):
            errors.append(f"{path}: {result}")
        elif boot_id and result.announcement.boot_id != boot_id:
            errors.append(f"{path}: {node} has not reached it since it booted, or sees a copy of it")
        elif (missing := missing - 1) == 0:
            return ""
    return "; ".join(sorted(errors))


main = partial(fence_agent.perform_fencing, AGENT, _perform_action)
run = partial(fence_agent.run_fence_agent, main)


if __name__ == "__main__":
    run()
