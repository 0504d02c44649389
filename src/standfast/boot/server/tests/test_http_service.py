"""What machines that boot hear from the boot server's own service."""

import threading
import urllib.error
import urllib.request

import pytest

from standfast.boot.server.http_service import BODY_BYTES_MAX, RequestHandlers, listen
from standfast.boot.site.paths import boot_paths_under
from standfast.boot.stages import BOOTS_MAX, read_boots, record_stage
from standfast.errors import RefusedError


@pytest.fixture
def service():
    heard = []

    def admit(caller, body):
        heard.append((caller.address, body))
        if "refuse" in body:
            raise RefusedError("not this one", code="boot-not-admitted")
        return "admitted"

    found = listen(("127.0.0.1", 0), RequestHandlers(admit, lambda _, words: heard.append(words)))
    threading.Thread(target=found.serve_forever, daemon=True).start()
    yield f"http://127.0.0.1:{found.server_port}", heard
    found.shutdown()
    found.server_close()


def call(address, body=None):
    try:
        with urllib.request.urlopen(address, data=body, timeout=10) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as refused:
        return refused.code, refused.read().decode()


def test_a_machine_is_told_whether_it_is_admitted_and_why_not(service) -> None:
    address, heard = service
    assert call(f"{address}/admit", b"node vapp1\n") == (200, "admitted\n")
    assert call(f"{address}/admit", b"refuse") == (403, "not this one\n")
    assert heard == [("127.0.0.1", "node vapp1\n"), ("127.0.0.1", "refuse")]


def test_stages_are_taken(service) -> None:
    address, heard = service
    assert call(f"{address}/stage?node=vapp1&stage=root&text=a%20b") == (204, "")
    assert heard == [{"node": "vapp1", "stage": "root", "text": "a b"}]


def test_everything_else_is_refused(service) -> None:
    address, heard = service
    assert call(f"{address}/admit", b"x" * (BODY_BYTES_MAX + 1))[0] == 404
    assert call(f"{address}/other")[0] == 404
    assert call(f"{address}/other", b"x")[0] == 404
    assert heard == []


def test_the_last_boots_of_a_node_are_kept(tmp_path) -> None:
    paths = boot_paths_under(str(tmp_path))
    for image in range(1, BOOTS_MAX + 3):
        for word, uptime in (("first", "3.1"), ("image", "5"), ("root", "7.5"), ("image", "6")):
            record_stage(paths, "vapp1", {"stage": word, "uptime": uptime, "image": str(image)})
    boots = read_boots(paths, "vapp1")
    assert [boot.image for boot in boots] == list(range(3, BOOTS_MAX + 3))
    assert [(stage.word, stage.uptime_s) for stage in boots[-1].stages] == [
        ("first", 3.1),
        ("image", 6.0),
        ("root", 7.5),
    ]


@pytest.mark.parametrize(
    "words", [{}, {"stage": "root"}, {"stage": "x", "uptime": "1", "image": "1"}, {"uptime": "nan"}]
)
def test_unknown_stage_is_refused(tmp_path, words) -> None:
    paths = boot_paths_under(str(tmp_path))
    with pytest.raises(RefusedError):
        record_stage(paths, "vapp1", {"stage": "root", "image": "1"} | words if "uptime" in words else words)
    assert read_boots(paths, "vapp1") == ()
