"""What one daemon tells the next about the endpoints that have answered."""

from pathlib import Path

from standfast.ids import ServiceName
from standfast.node.services.answered_endpoints import FILE_NAME, AnsweredEndpoints
from standfast.resources.endpoint import Endpoint

WEB = ServiceName("service:web")
FRONT, BACK = Endpoint(name="front", command=("/bin/true",)), Endpoint(name="back", statuses=((200, 399),))


def save_answers(run_dir: Path, *configured: Endpoint) -> None:
    answers = AnsweredEndpoints(run_dir)
    answers.record(WEB, FRONT, has_answered=True)
    answers.record(WEB, BACK, has_answered=True)
    answers.save({WEB: configured})


def test_answer_is_inherited_once(tmp_path: Path) -> None:
    save_answers(tmp_path, FRONT, BACK)
    answers = AnsweredEndpoints(tmp_path)
    assert [answers.take_inherited(WEB, BACK) for _ in range(2)] == [True, False]


def test_removed_endpoint_is_forgotten(tmp_path: Path) -> None:
    save_answers(tmp_path, FRONT)
    assert not AnsweredEndpoints(tmp_path).take_inherited(WEB, BACK)


def test_new_run_withdraws_only_its_own_answer(tmp_path: Path) -> None:
    save_answers(tmp_path, FRONT, BACK)
    second = AnsweredEndpoints(tmp_path)
    second.record(WEB, FRONT, has_answered=False)
    second.save({WEB: (FRONT, BACK)})
    third = AnsweredEndpoints(tmp_path)
    assert (third.take_inherited(WEB, FRONT), third.take_inherited(WEB, BACK)) == (False, True)


def test_damaged_file_is_ignored(tmp_path: Path) -> None:
    (tmp_path / FILE_NAME).write_bytes(b'[["\xff", 1')
    assert not AnsweredEndpoints(tmp_path).take_inherited(WEB, FRONT)
