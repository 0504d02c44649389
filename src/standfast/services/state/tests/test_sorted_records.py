"""Records that are sorted by name, against a plain dict."""

from hypothesis import given
from hypothesis import strategies as st

from standfast.ids import ServiceName
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.services.state.sorted_records import (
    CACHE_THRESHOLD,
    find_by_name,
    find_changed_records,
    find_incremental_changes,
    make_earliest_time_finder,
    remove_by_name,
    replace_subset,
    select_by_names,
    upsert_record,
)

names = st.text("abc", max_size=2).map(ServiceName)


@given(st.lists(names), st.lists(names))
def test_changes_of_an_entry_are_found(first: list[ServiceName], more: list[ServiceName]) -> None:
    before: tuple[ServiceRecord, ...] = ()
    for name in first:
        before = upsert_record(before, ServiceRecord(name=name))
    after = before
    for name in more:
        after = upsert_record(after, ServiceRecord(name=name, generation=1))
    assert [record.name for record in find_changed_records(before, after)] == sorted(set(more))


@given(st.lists(names), names)
def test_records_are_found_replaced_and_taken_out_as_in_a_dict(
    added: list[ServiceName], name: ServiceName
) -> None:
    records: tuple[ServiceRecord, ...] = ()
    for generation, each in enumerate(added):
        records = upsert_record(records, ServiceRecord(name=each, generation=generation))
    last = {each: generation for generation, each in enumerate(added)}
    assert [(r.name, r.generation) for r in records] == sorted(last.items())
    found = find_by_name(records, name)
    assert (None if found is None else found.generation) == last.pop(name, None)
    assert [r.name for r in remove_by_name(records, name)] == sorted(last)


@given(st.lists(names), st.lists(st.tuples(names, st.booleans())))
def test_changes_to_a_part_are_those_to_the_whole(
    there: list[ServiceName], changes: list[tuple[ServiceName, bool]]
) -> None:
    def after_changes(records: tuple[ServiceRecord, ...]) -> tuple[ServiceRecord, ...]:
        for name, stays in changes:
            new = ServiceRecord(name=name, generation=1)
            records = upsert_record(records, new) if stays else remove_by_name(records, name)
        return records

    whole = tuple(ServiceRecord(name=name) for name in sorted(set(there)))
    part = select_by_names(whole, (name for name, _ in changes))
    assert replace_subset(whole, part, after_changes(part)) == after_changes(whole)


@given(st.lists(st.integers(0, CACHE_THRESHOLD - 1), min_size=1))
def test_changes_among_many_records_are_found_by_whoever_asks(numbers: list[int]) -> None:
    first = records = tuple(
        ServiceRecord(name=ServiceName(f"s{n:03}"), state=ServiceState.STOPPED)
        for n in range(CACHE_THRESHOLD)
    )
    for number in numbers:
        before, new = records, ServiceRecord(name=records[number].name, state=ServiceState.STARTED)
        records = upsert_record(before, new)
        assert find_changed_records(before, records) == find_incremental_changes(before, records) == [new]
        assert {record.name for record in find_changed_records(first, records)} >= {new.name}
    assert find_incremental_changes(first, records) == [records[number] for number in sorted(set(numbers))]
    assert (
        find_incremental_changes(
            records, (*records[1:], ServiceRecord(name=ServiceName("t"), state=ServiceState.STOPPED))
        )
        is None
    )


@given(st.lists(st.tuples(st.sampled_from(["set", "drop", "back"]), names, st.none() | st.integers(1, 9))))
def test_earliest_time_is_that_of_a_look_at_all_whatever_was_asked_before(steps) -> None:
    first_retry_ms = make_earliest_time_finder(lambda record: record.retry_at_ms)
    history = [
        tuple(ServiceRecord(name=ServiceName(f"b{number:03}")) for number in range(CACHE_THRESHOLD - 1))
    ]
    for verb, name, time in steps:
        if verb == "back":  # another node of a simulation, which is behind
            records = history[-min(len(history), time or 1)]
        elif verb == "drop":
            records = remove_by_name(history[-1], name)
        else:
            records = upsert_record(history[-1], ServiceRecord(name=name, retry_at_ms=time))
        history.append(records)
        times = [record.retry_at_ms for record in records if record.retry_at_ms is not None]
        assert first_retry_ms(records, 3) == min((time for time in times if time > 3), default=None)
