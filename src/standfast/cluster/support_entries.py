"""How nodes tell one of them what only they have, for somebody who helps from outside; no state comes of it.

Pure.
"""

from msgspec import Struct

from standfast.cluster.ledger_sharing_entries import LedgerTalk
from standfast.cluster.objection_entries import ObjectionsAnswered, ObjectionsAsked


class SupportAsked(Struct, frozen=True, tag=True, kw_only=True):
    """A node asks all others what they have to tell of the last `past_s` seconds, at most `bytes_max` long."""

    id: str
    past_s: int
    bytes_max: int


class SupportPage(Struct, frozen=True, tag=True, kw_only=True):
    """A piece of the answer to the request `id`, in order. `trouble`: why there is nothing to tell."""

    id: str
    piece: str
    is_last: bool
    trouble: str = ""


SupportTalk = SupportAsked | SupportPage
Talk = LedgerTalk | SupportTalk | ObjectionsAsked | ObjectionsAnswered
"""All entries of which no state comes."""
