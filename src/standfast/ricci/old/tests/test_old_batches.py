"""Batches: their order, what a failure does to the rest, and what a restart makes of them."""

import asyncio
from random import Random

import pytest

from standfast.ricci.old.batch import (
    Progress,
    build_batch_report,
    finish_module_call,
    read_batch,
    resume_after_restart,
    start_next_module,
)
from standfast.ricci.old.batches import BatchQueueFullError, BatchRunner
from standfast.ricci.old.call import FunctionError, build_string_variable
from standfast.ricci.old.document import Tag, serialize_document


def module(name, function, *variables):
    call = Tag("function_call", {"name": function}, variables)
    return Tag("module", {"name": name}, (Tag("request", {"API_version": "1.0"}, (call,)),))


def batch_of(*modules):
    return Tag("batch", {}, modules)


def progresses(tag):
    return [child.get("status") for child in tag.children]


class Diary:
    """Modules that write down what was asked of them."""

    def __init__(self):
        self.entries = []
        self.waits = asyncio.Event()
        self.gate = asyncio.Event()

    def modules(self):
        async def write_down(arguments):
            self.entries.append(arguments.get_string("what"))
            return (build_string_variable("seen", "yes"),)

        async def refuse(_):
            raise FunctionError("not <today>")

        async def fall(_):
            raise PermissionError(13, "Permission denied", "/x")

        async def wait(_):
            self.waits.set()
            await self.gate.wait()
            return ()

        return {"diary": {"write": write_down, "refuse": refuse, "fall": fall, "wait": wait}}


async def in_batches(folder, diary, work):
    """Do some work with batches, and then end them as a signal would."""
    async with asyncio.TaskGroup() as tasks:
        batches = BatchRunner(folder, diary.modules(), Random(1), tasks)
        batches.resume()
        result = await work(batches)
        for task in [*tasks._tasks]:
            task.cancel()
    return result


def entry(what):
    return module("diary", "write", build_string_variable("what", what))


async def carried_out(batches, batch):
    number = batches.start_batch(batch, "me")
    await batches.await_batch(number)
    return batches.report(number)


def test_a_failure_removes_the_rest(tmp_path) -> None:
    diary = Diary()
    batch = batch_of(entry("first"), module("diary", "refuse"), entry("third"))
    told = asyncio.run(in_batches(tmp_path, diary, lambda batches: carried_out(batches, batch)))
    assert (told.get("status"), progresses(told)) == ("4", ["0", "4", "5"])
    assert diary.entries == ["first"]


def test_a_report_has_the_bytes_that_clients_know(tmp_path) -> None:
    told = asyncio.run(
        in_batches(tmp_path, Diary(), lambda batches: carried_out(batches, batch_of(entry("x"))))
    )
    assert (
        serialize_document(told).decode()
        == f"""<?xml version="1.0"?>
<batch batch_id="{told.get("batch_id")}" status="0">
	<module name="diary" status="0">
		<response API_version="1.0" sequence="">
			<function_response function_name="write">
				<var mutable="false" name="seen" type="string" value="yes"/>
				<var mutable="false" name="success" type="boolean" value="true"/>
			</function_response>
		</response>
	</module>
</batch>
"""
    )


@pytest.mark.parametrize(
    ("call", "progress", "said"),
    [
        (module("diary", "refuse"), "4", 'value="not &lt;today&gt;"'),
        (module("diary", "fall"), "4", 'value="/x: Permission denied"'),
        (module("diary", "write"), "4", '<API_error description="missing what variable">'),
        (module("diary", "dance"), "4", "function &apos;dance&apos; not in API"),
        (Tag("module", {"name": "diary"}, (Tag("request"),)), "4", "unsupported API version"),
        (Tag("module", {"name": "diary"}), "0", ""),
        (module("storage", "report"), "3", ""),
    ],
)
def test_impossible_operation_is_reported(tmp_path, call, progress, said) -> None:
    told = asyncio.run(in_batches(tmp_path, Diary(), lambda batches: carried_out(batches, batch_of(call))))
    assert progresses(told) == [progress]
    assert said in serialize_document(told).decode()


def test_a_restart_continues_where_the_batch_was(tmp_path) -> None:
    diary = Diary()

    async def begin(batches):
        number = batches.start_batch(batch_of(entry("first"), module("diary", "wait"), entry("third")), "me")
        await diary.waits.wait()
        return number

    async def finish(batches):
        diary.gate.set()
        await batches.await_batch(number)
        return batches.report(number)

    number = asyncio.run(in_batches(tmp_path, diary, begin))
    diary.gate = asyncio.Event()
    assert progresses(asyncio.run(in_batches(tmp_path, diary, finish))) == ["0", "0", "0"]
    assert diary.entries == ["first", "third"]


def test_batch_is_forgotten_once_its_end_was_reported(tmp_path) -> None:
    async def work(batches):
        number = batches.start_batch(batch_of(entry("x")), "me")
        assert not batches.is_over(number)
        await batches.await_batch(number)
        assert batches.is_over(number)
        assert batches.report(number) is not None
        batches.forget(number)
        return batches.report(number)

    assert asyncio.run(in_batches(tmp_path, Diary(), work)) is None
    assert list(tmp_path.iterdir()) == []


def test_a_damaged_file_costs_one_batch(tmp_path) -> None:
    (tmp_path / "7.json").write_text("{")
    asyncio.run(in_batches(tmp_path, Diary(), lambda batches: carried_out(batches, batch_of(entry("x")))))
    assert not (tmp_path / "7.json").exists()


def test_there_is_an_end_to_what_is_taken(tmp_path) -> None:
    async def work(batches):
        with pytest.raises(BatchQueueFullError, match="modules"):
            batches.start_batch(batch_of(*[entry("x")] * 101), "me")
        for _ in range(30):
            batches.start_batch(batch_of(module("diary", "wait")), "me")
        with pytest.raises(BatchQueueFullError, match="already running"):
            batches.start_batch(batch_of(entry("x")), "me")

    asyncio.run(in_batches(tmp_path, Diary(), work))


def resumed(name, function, times=1):
    batch, _ = start_next_module(read_batch(1, "me", batch_of(module(name, function), entry("next"))))
    for _ in range(times):
        batch = resume_after_restart(batch)
    return progresses(build_batch_report(batch))


def test_a_reboot_that_was_in_progress_is_done() -> None:
    assert resumed("reboot", "reboot_now") == ["0", "1"]


def test_interrupted_unrepeatable_call_fails() -> None:
    assert resumed("cluster", "start_service") == ["4", "5"]


def test_batch_that_ended_ricci_twice_is_not_retried() -> None:
    assert resumed("cluster", "start_node") == ["2", "1"]
    assert resumed("cluster", "start_node", times=2) == ["3", "5"]


def test_a_batch_without_modules_is_done() -> None:
    batch, following = start_next_module(read_batch(1, "me", batch_of()))
    assert (batch.progress, following) == (Progress.DONE, None)
    assert (
        finish_module_call(
            start_next_module(read_batch(1, "me", batch_of(entry("x"))))[0], Progress.DONE, None
        ).is_over
        is False
    )
