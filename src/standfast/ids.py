"""Identifier types for nodes, services, daemon runs and machine boots."""

from enum import Enum
from functools import lru_cache
from typing import NewType

NodeId = NewType("NodeId", int)
"""A clusternode's nodeid, 1..65535."""

ServiceName = NewType("ServiceName", str)
"""A top-level group's full name, `type:name`, such as `service:VirtualHTTP`."""

Incarnation = NewType("Incarnation", str)
"""One run of a node's daemon; a new one each time the daemon starts."""

BootId = NewType("BootId", str)
"""One boot of a machine; a new one each time the machine starts."""


class InstanceKind(Enum):
    """What a ServiceName stands for. Logs and messages encode that as the part of the name before the colon."""

    SERVICE = "service"
    VM = "vm"
    COPY = "copy"  # of a clone, on one node: copy:db@node1
    PRIMARY = "primary"  # a role of a clone: primary:db, primary2:db


@lru_cache(maxsize=65536)
def get_instance_kind(name: str) -> InstanceKind:
    """Return the kind of an instance. A group of any other type counts as a service."""
    if name.startswith("copy:"):
        return InstanceKind.COPY
    if name.startswith("primary"):
        return InstanceKind.PRIMARY
    return InstanceKind.VM if name.startswith("vm:") else InstanceKind.SERVICE
