"""Records that are sorted by name, against a plain dict."""

from hypothesis import given
from hypothesis import strategies as st

from standfast.ids import ServiceName
from standfast.services.record import ServiceRecord, ServiceState
from standfast.services.sorted_records import (
    MANY,
    changed,
    earliest,
    find,
    followed,
    part_of,
    with_part,
    with_record,
    without,
)

names = st.text("abc", max_size=2).map(ServiceName)


@given(st.lists(names), st.lists(names))
def test_what_an_entry_has_changed_is_found(first: list[ServiceName], more: list[ServiceName]) -> None:
    before: tuple[ServiceRecord, ...] = ()
    for name in first:
        before = with_record(before, ServiceRecord(name=name))
    after = before
    for name in more:
        after = with_record(after, ServiceRecord(name=name, generation=1))
    assert [record.name for record in changed(before, after)] == sorted(set(more))


@given(st.lists(names), names)
def test_records_are_found_replaced_and_taken_out_as_in_a_dict(
    added: list[ServiceName], name: ServiceName
) -> None:
    records: tuple[ServiceRecord, ...] = ()
    for generation, each in enumerate(added):
        records = with_record(records, ServiceRecord(name=each, generation=generation))
    last = {each: generation for generation, each in enumerate(added)}
    assert [(r.name, r.generation) for r in records] == sorted(last.items())
    found = find(records, name)
    assert (None if found is None else found.generation) == last.pop(name, None)
    assert [r.name for r in without(records, name)] == sorted(last)


@given(st.lists(names), st.lists(st.tuples(names, st.booleans())))
def test_changes_to_a_part_are_those_to_the_whole(
    there: list[ServiceName], changes: list[tuple[ServiceName, bool]]
) -> None:
    def after_changes(records: tuple[ServiceRecord, ...]) -> tuple[ServiceRecord, ...]:
        for name, stays in changes:
            new = ServiceRecord(name=name, generation=1)
            records = with_record(records, new) if stays else without(records, name)
        return records

    whole = tuple(ServiceRecord(name=name) for name in sorted(set(there)))
    part = part_of(whole, (name for name, _ in changes))
    assert with_part(whole, part, after_changes(part)) == after_changes(whole)


@given(st.lists(st.integers(0, MANY - 1), min_size=1))
def test_changes_among_many_records_are_found_by_whoever_asks(numbers: list[int]) -> None:
    first = records = tuple(
        ServiceRecord(name=ServiceName(f"s{n:03}"), state=ServiceState.STOPPED) for n in range(MANY)
    )
    for number in numbers:
        before, new = records, ServiceRecord(name=records[number].name, state=ServiceState.STARTED)
        records = with_record(before, new)
        assert changed(before, records) == followed(before, records) == [new]
        assert {record.name for record in changed(first, records)} >= {new.name}
    assert followed(first, records) == [records[number] for number in sorted(set(numbers))]
    assert (
        followed(records, (*records[1:], ServiceRecord(name=ServiceName("t"), state=ServiceState.STOPPED)))
        is None
    )


@given(st.lists(st.tuples(st.sampled_from(["set", "drop", "back"]), names, st.none() | st.integers(1, 9))))
def test_earliest_time_is_that_of_a_look_at_all_whatever_was_asked_before(steps) -> None:
    first_retry_ms = earliest(lambda record: record.retry_at_ms)
    history = [tuple(ServiceRecord(name=ServiceName(f"b{number:03}")) for number in range(MANY - 1))]
    for verb, name, time in steps:
        if verb == "back":  # another node of a simulation, which is behind
            records = history[-min(len(history), time or 1)]
        elif verb == "drop":
            records = without(history[-1], name)
        else:
            records = with_record(history[-1], ServiceRecord(name=name, retry_at_ms=time))
        history.append(records)
        times = [record.retry_at_ms for record in records if record.retry_at_ms is not None]
        assert first_retry_ms(records) == min(times, default=None)
