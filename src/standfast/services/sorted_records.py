"""Records that are sorted by name: one is found, replaced or taken out without a look at all others.

Pure. A cluster may have thousands of services, and each entry of the log is about one of them.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Mapping
from itertools import compress
from operator import attrgetter, is_not
from typing import Protocol, TypeVar

from standfast.services.remembered import remembered


class Named(Protocol):
    """What has a name."""

    @property
    def name(self) -> str:
        """Its name, which no other has."""
        ...


R = TypeVar("R", bound=Named)

MANY = 100  # from so many records on, a look at all takes longer than remembering it

_name = attrgetter("name")


def find(records: tuple[R, ...], name: str) -> R | None:
    """Return the record with this name, None where there is none."""
    at = bisect_left(records, name, key=_name)
    return records[at] if at < len(records) and records[at].name == name else None


def with_record(records: tuple[R, ...], record: R) -> tuple[R, ...]:
    """Return the records with this one, in place of that of the same name where there is one."""
    at = bisect_left(records, record.name, key=_name)
    rest = at + 1 if at < len(records) and records[at].name == record.name else at
    listed = list(records)
    listed[at:rest] = (record,)
    return tuple(listed)


def without(records: tuple[R, ...], name: str) -> tuple[R, ...]:
    """Return the records but for that with this name."""
    at = bisect_left(records, name, key=_name)
    return (*records[:at], *records[at + 1 :]) if at < len(records) and records[at].name == name else records


def part_of(records: tuple[R, ...], names: Iterable[str]) -> tuple[R, ...]:
    """Return the records with these names: each change copies all, so many in a row are made to a part."""
    found = (find(records, name) for name in sorted(set(names)))
    return tuple(record for record in found if record is not None)


def with_part(records: tuple[R, ...], before: tuple[R, ...], after: tuple[R, ...]) -> tuple[R, ...]:
    """Return the records, of which the part `before` has become `after`."""
    if before is after:
        return records
    listed = list(records)
    news = {record.name: record for record in after}
    for name in news.keys() | map(_name, before):
        at = bisect_left(listed, name, key=_name)
        rest = at + 1 if at < len(listed) and listed[at].name == name else at
        listed[at:rest] = (news[name],) if name in news else ()
    return tuple(listed)


def changed(before: tuple[R, ...], after: tuple[R, ...]) -> list[R]:
    """Return the records of `after` that are not the same objects in `before`: those of an entry are a few."""
    if len(before) == len(after):
        return [after[at] for at in _other_places(before, after)]
    same = set(map(id, before))
    return [record for record in after if id(record) not in same]


def followed(before: tuple[R, ...], after: tuple[R, ...]) -> list[R] | None:
    """Return the same, None where one has gone: whoever kept something of each has to begin anew."""
    if before is after:
        return []
    if len(before) == len(after):
        news = []
        for at in _other_places(before, after):
            if before[at].name != after[at].name:
                break
            news.append(after[at])
        else:
            return news
    news = changed(before, after)
    added = sum(find(before, new.name) is None for new in news)
    return news if len(before) + added == len(after) else None


def earliest(time_of: Callable[[R], int | None]) -> Callable[[tuple[R, ...]], int | None]:
    """Return a function that finds the earliest time of records, of which few have one; of many it asks only the changed."""
    last: tuple[tuple[R, ...], Mapping[str, int]] = (
        (),
        {},
    )  # replaced whole: a thread may call at the same time

    def of(records: tuple[R, ...]) -> int | None:
        nonlocal last
        if len(records) < MANY:
            return min(filter(None, map(time_of, records)), default=None)
        before, known = last
        news = followed(before, records)
        times = {} if news is None else dict(known)
        for record in records if news is None else news:
            if time := time_of(record):
                times[record.name] = time
            else:
                times.pop(record.name, None)
        last = records, times
        return min(times.values(), default=None)

    return of


def _other_places(before: tuple[Named, ...], after: tuple[Named, ...]) -> tuple[int, ...]:
    """Return where the same number of records has other objects; after each entry, half a dozen parts of a daemon ask."""
    return (_remembered_places if len(after) >= MANY else _places)(before, after)


def _places(before: tuple[Named, ...], after: tuple[Named, ...]) -> tuple[int, ...]:
    return tuple(compress(range(len(after)), map(is_not, before, after)))


_remembered_places = remembered(_places)
