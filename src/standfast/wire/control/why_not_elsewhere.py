"""Why a service is not on the other nodes: part of the answer to `standfast why`."""

from msgspec import Struct

from standfast.ids import ServiceName


class GetAlternativeNodes(Struct, frozen=True, tag="other-places"):
    """Ask why a service is not on the other nodes at this moment."""

    service: ServiceName


class AlternativeNode(Struct, frozen=True):
    """Why a service is not running on a node. `could` is set if the node is eligible."""

    node: str
    because: str
    could: bool = False
    is_delayed: bool = False  # only `failback_delay` keeps the service from moving there


class AlternativeNodes(Struct, frozen=True, tag="other-places"):
    """The response to GetAlternativeNodes. It is empty for an unknown service."""

    places: tuple[AlternativeNode, ...]
