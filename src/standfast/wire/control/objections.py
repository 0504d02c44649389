"""Asking a node's resources whether the node can be spared, with the optional agent action `can-spare`."""

from msgspec import Struct

AGENTS_S_MAX = 30.0  # for all agents of a node together
NODE_S_MAX = AGENTS_S_MAX + 10  # how long a daemon waits for another node's answer
CALL_S_MAX = NODE_S_MAX + 5  # how long a command waits for its daemon


class Objection(Struct, frozen=True):
    """One reason why a node must stay up. `service` is empty if the node could not be asked."""

    service: str
    text: str
    is_sole_copy: bool = False  # no other node has complete data

    def describe(self, node: str) -> str:
        """Return the objection as a sentence about `node`."""
        return f"{self.service} needs {node}: {self.text}" if self.service else self.text


class GetObjections(Struct, frozen=True, tag="objections"):
    """Ask the resources on a node (None: the local one) whether it can be shut down now."""

    nodename: str | None = None
    promotes: str = ""  # a clone: ask instead whether the node's copy passes its replication checks now


class Objections(Struct, frozen=True, tag="objections"):
    """The answer to GetObjections. It is empty if the node can be spared."""

    objections: tuple[Objection, ...] = ()
