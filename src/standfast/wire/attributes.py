"""Node attributes: named text values that placement rules and resource agents read."""

from enum import StrEnum

from msgspec import Struct

CLUSTER = ""  # in place of a node name: the attribute is cluster-wide


class AttributeKind(StrEnum):
    """Where an attribute is kept. For placement, transient overrides durable, which overrides static."""

    STATIC = "static"  # in cluster.conf
    DURABLE = "durable"  # in the durable store
    TRANSIENT = "transient"  # until the node leaves, is fenced or reboots
    PRIVATE = "private"  # transient, and invisible to placement


class NodeAttribute(Struct, frozen=True):
    """One attribute of the named node. In a write, the value None deletes it.

    While `damped_value` is set, placement still uses that earlier value, for up to `damping_ms`.
    """

    node: str
    name: str
    value: str | None
    kind: AttributeKind = AttributeKind.TRANSIENT
    damping_ms: int = 0
    damped_value: str | None = None


class SetAttribute(Struct, frozen=True, tag="set-attribute"):
    """Set or delete an attribute. The answer waits until the change is replicated, and stored if it is durable."""

    attribute: NodeAttribute


class RunPacemakerCommand(Struct, frozen=True, tag="pacemaker-command"):
    """Run an emulated Pacemaker command, with the caller's OCF variables."""

    program: str
    arguments: tuple[str, ...]
    environment: dict[str, str] = {}


class CommandOutput(Struct, frozen=True, tag="command-output"):
    """The answer to RunPacemakerCommand."""

    stdout: str = ""
    stderr: str = ""
    status: int = 0


AttributeCall = SetAttribute | RunPacemakerCommand
