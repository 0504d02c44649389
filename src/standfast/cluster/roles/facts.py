"""Reports about the notifications of a clone. `service` names a copy or a primary."""

from msgspec import Struct

from standfast.ids import ServiceName


class ActionReady(Struct, frozen=True, tag=True, kw_only=True):
    """Report: whether only the notification barrier holds back the action that this generation calls for."""

    service: ServiceName
    generation: int
    is_ready: bool


class CopyNotified(Struct, frozen=True, tag=True, kw_only=True):
    """Report: the sender has finished the notification with this key."""

    service: ServiceName
    key: str


BarrierFact = ActionReady | CopyNotified
