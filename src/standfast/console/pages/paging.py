"""Splits long lists into pages.

Pure.
"""

from collections.abc import Mapping, Sequence
from urllib.parse import urlencode

from msgspec import Struct


class Page[T](Struct, frozen=True, kw_only=True):
    """Page `number` of `last`. `start` is the position of its first item among `total`; all count from 1."""

    items: Sequence[T]
    number: int
    last: int
    start: int
    total: int

    @property
    def nearby_numbers(self) -> list[int]:
        """The numbers of the first, the last and the neighbouring pages."""
        near = range(max(1, self.number - 2), min(self.last, self.number + 2) + 1)
        return sorted({1, *near, self.last})


def select_page[T](items: Sequence[T], requested: str, size: int) -> Page[T]:
    """Return the requested page. A list can shrink while it is displayed, so the nearest page is substituted."""
    last = max(1, -(-len(items) // size))
    is_number = requested.isascii() and requested.isdecimal() and len(requested) < 10
    number = min(last, max(1, int(requested))) if is_number else 1
    start = (number - 1) * size
    return Page(
        items=items[start : start + size], number=number, last=last, start=start + 1, total=len(items)
    )


def build_query_url(parameters: Mapping[str, str], **changes: object) -> str:
    """Return the relative URL of the same page with changed parameters. Empty ones are omitted."""
    return f"?{urlencode({name: value for name, value in {**parameters, **changes}.items() if value})}"
