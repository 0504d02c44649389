"""The commands with which a console or a boot server starts and follows `standfast cluster rollout --reboot` on a node."""

from collections.abc import Collection, Iterable

from standfast.decoding import UnreadableError, from_json
from standfast.wire.control.protocol import LINE_BYTES_MAX, Moves, Status
from standfast.wire.control.rollout import Rollout

START = ("standfast", "cluster", "rollout", "--reboot", "--no-wait")
QUERY = ("standfast", "cluster", "rollout", "--json")
RESUME = ("standfast", "cluster", "rollout", "--continue", "--no-wait")
CANCEL = ("standfast", "cluster", "rollout", "--cancel")


def list_rollout_nodes(status: Status) -> tuple[str, ...]:
    """Return the nodes that a rollout can reboot. Any other node has to be rebooted directly.

    A rollout needs a second node to keep its state.
    """
    if len(status.nodes) < 2:
        return ()
    return tuple(node.name for node in status.nodes if node.manager)


def build_drain_plan_command(node: str) -> tuple[str, ...]:
    """Return the command that predicts what draining `node` would do."""
    return "standfast", "node", "standby", node, "-n", "--json"


def build_start_command(
    status: Status, nodes: Collection[str], plans: Iterable[str], limit_s: int
) -> tuple[str, ...]:
    """Return the command that starts a rolling reboot of `nodes`. `plans` is the output of their plan commands.

    A service that can run nowhere else may stop with its node, unless one of its resources objects.
    """
    stranded, objecting = set[str](), set[str]()
    for plan in map(parse_drain_plan, plans):
        stops = (move for move in plan.moves if move.source and move.target is None)
        stranded.update(move.service for move in stops if not move.is_redundant)
        objecting.update(objection.service for objection in plan.objections)
    options = {
        "without": ",".join(
            node.name for node in status.nodes if node.name not in nodes and not node.estranged
        ),
        "may-stop": ",".join(sorted(stranded - objecting)),
        "limit": str(limit_s),
    }
    return *START, *(f"--{name}={value}" for name, value in options.items() if value)


def parse_drain_plan(output: str) -> Moves:
    """Parse the output of a plan command. An unreadable plan counts as empty, so that no service may stop."""
    try:
        return from_json(_get_last_line(output), Moves, bytes_max=LINE_BYTES_MAX)
    except UnreadableError:
        return Moves(())


def parse_rollout(output: str) -> Rollout | None:
    """Parse the output of QUERY. Return None if the cluster has no rollout. Raises UnreadableError."""
    line = _get_last_line(output)
    return None if line == "null" else from_json(line, Rollout, bytes_max=LINE_BYTES_MAX)


def _get_last_line(output: str) -> str:
    """Skip anything that a login script printed before the command's JSON."""
    return output.rstrip("\n").rpartition("\n")[2]
