"""Binary search, update and comparison of tuples of records that are sorted by name.

A cluster may have thousands of services, while a log entry concerns only one of them.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Mapping
from itertools import compress
from operator import attrgetter, is_not
from typing import Protocol

from standfast.services.identity_cache import cache_by_identity


class Named(Protocol):
    """A record with a unique name."""

    @property
    def name(self) -> str:
        """The record's unique name."""
        ...


CACHE_THRESHOLD = 100  # with at least this many records, caching is faster than a full scan

_name = attrgetter("name")


def find_by_name[R: Named](records: tuple[R, ...], name: str) -> R | None:
    """Return the record with this name, or None."""
    at = bisect_left(records, name, key=_name)
    return records[at] if at < len(records) and records[at].name == name else None


def upsert_record[R: Named](records: tuple[R, ...], record: R) -> tuple[R, ...]:
    """Return the records with `record` inserted, replacing any record of the same name."""
    at = bisect_left(records, record.name, key=_name)
    rest = at + 1 if at < len(records) and records[at].name == record.name else at
    listed = list(records)
    listed[at:rest] = (record,)
    return tuple(listed)


def remove_by_name[R: Named](records: tuple[R, ...], name: str) -> tuple[R, ...]:
    """Return the records without the one that has this name."""
    at = bisect_left(records, name, key=_name)
    return (*records[:at], *records[at + 1 :]) if at < len(records) and records[at].name == name else records


def select_by_names[R: Named](records: tuple[R, ...], names: Iterable[str]) -> tuple[R, ...]:
    """Return the records with these names. Every update copies its tuple, so batch updates work on such a subset."""
    found = (find_by_name(records, name) for name in sorted(set(names)))
    return tuple(record for record in found if record is not None)


def select_by_prefix[R: Named](records: tuple[R, ...], prefix: str) -> tuple[R, ...]:
    """Return the records whose names begin with a non-empty prefix."""
    end = prefix[:-1] + chr(ord(prefix[-1]) + 1)
    return records[bisect_left(records, prefix, key=_name) : bisect_left(records, end, key=_name)]


def replace_subset[R: Named](
    records: tuple[R, ...], before: tuple[R, ...], after: tuple[R, ...]
) -> tuple[R, ...]:
    """Return the records with the subset `before` replaced by `after`."""
    if before is after:
        return records
    listed = list(records)
    updates = {record.name: record for record in after}
    for name in updates.keys() | map(_name, before):
        at = bisect_left(listed, name, key=_name)
        rest = at + 1 if at < len(listed) and listed[at].name == name else at
        listed[at:rest] = (updates[name],) if name in updates else ()
    return tuple(listed)


def find_changed_records[R: Named](before: tuple[R, ...], after: tuple[R, ...]) -> list[R]:
    """Return the records in `after` that are not in `before`, compared by identity; usually there are few."""
    if len(before) == len(after):
        return [after[at] for at in _find_changed_indexes(before, after)]
    same = set(map(id, before))
    return [record for record in after if id(record) not in same]


def find_incremental_changes[R: Named](before: tuple[R, ...], after: tuple[R, ...]) -> list[R] | None:
    """Return the added and changed records, or None if one was removed and derived data must be rebuilt."""
    if before is after:
        return []
    if len(before) == len(after):
        updates = []
        for at in _find_changed_indexes(before, after):
            if before[at].name != after[at].name:
                break
            updates.append(after[at])
        else:
            return updates
    updates = find_changed_records(before, after)
    added = sum(find_by_name(before, new.name) is None for new in updates)
    return updates if len(before) + added == len(after) else None


def make_earliest_time_finder[R: Named](
    time_of: Callable[[R], int | None],
) -> Callable[[tuple[R, ...], int], int | None]:
    """Return a function that finds the earliest `time_of` after a given time. Few of the records have one.

    For large tuples, the function examines only the records that changed since its previous call.
    """
    # The cache is replaced atomically, because another thread may call concurrently.
    last: tuple[tuple[R, ...], Mapping[str, int]] = (
        (),
        {},
    )

    def of(records: tuple[R, ...], after: int) -> int | None:
        nonlocal last
        if len(records) < CACHE_THRESHOLD:
            return min((time for time in filter(None, map(time_of, records)) if time > after), default=None)
        before, known = last
        updates = find_incremental_changes(before, records)
        times = {} if updates is None else dict(known)
        for record in records if updates is None else updates:
            if time := time_of(record):
                times[record.name] = time
            else:
                times.pop(record.name, None)
        last = records, times
        return min((time for time in times.values() if time > after), default=None)

    return of


def _find_changed_indexes(before: tuple[Named, ...], after: tuple[Named, ...]) -> tuple[int, ...]:
    """Return the indexes at which two equally long tuples hold different objects.

    The result is cached for large tuples, because several daemon subsystems need it after each log entry.
    """
    return (_compare_cached if len(after) >= CACHE_THRESHOLD else _compare_by_identity)(before, after)


def _compare_by_identity(before: tuple[Named, ...], after: tuple[Named, ...]) -> tuple[int, ...]:
    return tuple(compress(range(len(after)), map(is_not, before, after, strict=False)))


_compare_cached = cache_by_identity(_compare_by_identity)
