"""Reports about the notifications of a clone. `service` names a copy or a primary."""

from msgspec import Struct

from standfast.ids import ServiceName


class ActionReady(Struct, frozen=True, tag=True, kw_only=True):
    """Report: only the notification barrier holds back the action that this generation calls for."""

    service: ServiceName
    generation: int


class ActionWithdrawn(Struct, frozen=True, tag=True, kw_only=True):
    """Report: the sender will not run its action in the phase that began with the notification `key`."""

    service: ServiceName
    key: str


class CopyNotified(Struct, frozen=True, tag=True, kw_only=True):
    """Report: the sender has finished the notification with this key."""

    service: ServiceName
    key: str


BarrierFact = ActionReady | ActionWithdrawn | CopyNotified
