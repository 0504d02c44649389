"""The console is reached over HTTPS from the first moment on, by whoever has its one-time login."""

import socket
import ssl
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from tests.console.browser import Browser, running_console, signed_in

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("console") / "data"


@pytest.fixture(scope="module")
def printed(data: Path) -> Iterator[list[str]]:
    with running_console(data) as lines:
        yield lines


def stranger(printed: list[str], data: Path) -> Browser:
    return Browser(f"https://{urlsplit(printed[0]).netloc}", data / "server.pem")


def test_one_time_login_signs_in_once(printed: list[str], data: Path) -> None:
    first = signed_in(data, printed)
    assert first.get("/").status == 200
    code = urlsplit(printed[0].strip()).query.removeprefix("code=")
    again = stranger(printed, data)
    assert again.get(f"/login?code={code}").status == 200
    answer = again.send("/login", code=code)
    assert (answer.status, again.get("/").status) == (401, 303)
    assert "standfast console --login" in answer.text


def login_of(data: Path) -> str:
    """A new one-time login for the console with these files."""
    command = [sys.executable, "-m", "standfast.console", "--data", str(data), "--login"]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def test_login_is_printed_for_a_console_that_runs(printed: list[str], data: Path) -> None:
    assert signed_in(data, [login_of(data)]).get("/").status == 200


def test_long_field_of_a_stranger_is_refused(printed: list[str], data: Path) -> None:
    assert stranger(printed, data).send("/login", user="x" * 100_000, password="y").status == 400


def test_stranger_is_sent_to_the_login_page(printed: list[str], data: Path) -> None:
    answer = stranger(printed, data).get("/")
    assert (answer.status, answer.headers["location"]) == (303, "/login?next=/")


def test_cross_site_request_is_refused(printed: list[str], data: Path) -> None:
    browser = stranger(printed, data)
    assert browser.ask("POST", "/login", b"", Origin="https://example.org").status == 403
    assert browser.ask("POST", "/login", b"", Sec_Fetch_Site="cross-site").status == 403


def test_second_console_with_the_same_files_is_refused(printed: list[str], data: Path) -> None:
    command = [sys.executable, "-m", "standfast.console", "--data", str(data), "--listen", "127.0.0.1:0"]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (result.returncode, result.stdout) == (1, "")
    assert "in use by another console" in result.stderr


def test_unknown_address_and_long_body_give_clear_errors(printed: list[str], data: Path) -> None:
    browser = stranger(printed, data)
    assert browser.get("/api/nothing").json["code"] == "address-unknown"
    assert browser.ask("POST", "/login", b"x" * 9_000_000, Content_Type="text/plain").status == 413


def test_form_does_not_pass_for_a_program(printed: list[str], data: Path) -> None:
    admin = signed_in(data, [login_of(data)])
    admin.forgery_token = admin.get("/api/me").json["forgery_token"]
    assert admin.send("/api/tokens", name="x").json["code"] == "forgery-token"


def test_idle_connection_is_closed(printed: list[str], data: Path) -> None:
    place = urlsplit(printed[0])
    context = ssl.create_default_context(cafile=str(data / "server.pem"))
    with (
        socket.create_connection((place.hostname, place.port), timeout=40) as connection,
        context.wrap_socket(connection, server_hostname=place.hostname) as silent,
    ):
        silent.sendall(b"GET / HTTP/1.1\r\n")
        assert silent.recv(100) == b""


def test_refusals_say_which_method_to_use_and_when_to_retry(tmp_path: Path) -> None:
    with running_console(tmp_path / "data") as lines:
        browser = signed_in(tmp_path / "data", lines)
        wrong = browser.get("/api/password")
        assert (wrong.status, wrong.headers["allow"]) == (405, "POST")
        stranger = browser.another()
        answers = (stranger.send("/login", user="nobody", password="wrong") for _ in range(20))
        delayed = next(answer for answer in answers if answer.status == 429)
        assert int(delayed.headers["retry-after"]) > 0
