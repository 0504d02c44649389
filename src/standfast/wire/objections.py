"""Asking a node's resources whether the node can be spared, with the optional agent action `can-spare`."""

from msgspec import Struct

from standfast.decoding import UnreadableError, from_json

AGENTS_S_MAX = 30.0  # for all agents of a node together
NODE_S_MAX = AGENTS_S_MAX + 10  # how long a daemon waits for another node's answer
CALL_S_MAX = NODE_S_MAX + 5  # how long a command waits for its daemon
PLAN_BYTES_MAX = 16 * 1024 * 1024


class Objection(Struct, frozen=True):
    """One reason why a node must stay up. `service` is empty if the node could not be asked."""

    service: str
    text: str

    def describe(self, node: str) -> str:
        """Return the objection as a sentence about `node`."""
        return f"{self.service} needs {node}: {self.text}" if self.service else self.text


class GetObjections(Struct, frozen=True, tag="objections"):
    """Ask the resources on a node (None: the local one) whether it can be shut down now."""

    nodename: str | None = None


class Objections(Struct, frozen=True, tag="objections"):
    """The answer to GetObjections. It is empty if the node can be spared."""

    objections: tuple[Objection, ...] = ()


class _DrainPlan(Struct, frozen=True):
    objections: tuple[Objection, ...] = ()


def build_plan_command(node: str) -> tuple[str, ...]:
    """Return the command with which a console or boot server asks. Every release accepts it."""
    return "standfast", "drain", node, "-n", "--json"


def read_plan_objection(node: str, output: str, errors: str) -> str:
    """Return why `node` cannot be spared according to the output of `build_plan_command`, or "" if it can."""
    try:
        plan = from_json(output.rstrip("\n").rpartition("\n")[2], _DrainPlan, bytes_max=PLAN_BYTES_MAX)
    except UnreadableError:
        return f"cannot tell whether {node} can be spared: {errors.strip() or 'its answer is unreadable'}"
    return next((objection.describe(node) for objection in plan.objections), "")
