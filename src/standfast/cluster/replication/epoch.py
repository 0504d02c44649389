"""The identifier of an epoch, as used in the replicated state, on disk and in Hellos.

Source: docs/dev/decisions/epochs.md.
"""

from msgspec import Struct


class Epoch(Struct, frozen=True, order=True, kw_only=True):
    """Identifies an epoch by the view in which it began and by a number that each successive epoch increments.

    Comparison is by view first. Partitions count independently, so a later epoch can have a lower number, whereas the
    view ids that a node sees increase. Number 0 means no epoch. View 0 marks an epoch that was stored before views were
    recorded.
    """

    view: int = 0
    number: int = 0


def proves_no_later_epoch(remembered: Epoch, than: Epoch) -> bool:
    """Return True if a node's `remembered` epoch proves that it was never a member of an epoch later than `than`.

    Both number and view must confirm this. The number still decides if the node has no stored view, or if all engines
    restarted with lower view ids. A node without a stored epoch proves nothing.
    """
    return 0 < remembered.number <= than.number and remembered.view <= than.view
