"""A console that runs as its users run it, and a small browser that knows its certificate."""

import contextlib
import json
import re
import ssl
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

from msgspec import Struct

ANSWER_S_MAX = 60.0
FORM = "application/x-www-form-urlencoded"


class Answer(Struct, frozen=True):
    """What came back."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def text(self) -> str:
        return self.body.decode()

    @property
    def json(self) -> Any:
        return json.loads(self.body)


class Browser:
    """It keeps cookies, and sends the anti-forgery token that its last page had, as a page's own script would."""

    def __init__(self, address: str, certificate: Path) -> None:
        self.address = urlsplit(address)
        self.cookies: dict[str, str] = {}
        self.forgery_token = ""
        self.bearer = ""  # an API token, sent instead of cookies
        self._certificate = certificate
        self._context = ssl.create_default_context(cafile=str(certificate))

    def another(self) -> Browser:
        """Return a browser of somebody else, who has not signed in."""
        return Browser(self.address.geturl(), self._certificate)

    def ask(self, method: str, path: str, body: bytes | None = None, **headers: str) -> Answer:
        """Send one request; underscores in names of headers are dashes."""
        connection = self._connect()
        with contextlib.closing(connection):
            given = {name.replace("_", "-"): value for name, value in headers.items()}
            connection.request(method, path, body, {**self._credentials(), **given})
            answer = connection.getresponse()
            for cookie in answer.msg.get_all("set-cookie", []):
                name, _, value = cookie.partition(";")[0].partition("=")
                self.cookies[name] = value
            return Answer(answer.status, dict(answer.getheaders()), answer.read())

    def _connect(self) -> HTTPSConnection:
        assert self.address.hostname
        return HTTPSConnection(
            self.address.hostname, self.address.port, timeout=ANSWER_S_MAX, context=self._context
        )

    def _credentials(self) -> dict[str, str]:
        if self.bearer:
            return {"Authorization": f"Bearer {self.bearer}"}
        cookies = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        return {"Cookie": cookies} if cookies else {}

    def get(self, path: str) -> Answer:
        answer = self.ask("GET", path)
        if found := re.search(rb'name="forgery_token"[^>]* value="([^"]+)"', answer.body):
            self.forgery_token = found[1].decode()
        return answer

    def send(self, path: str, **fields: str) -> Answer:
        """Send a form."""
        token = {"forgery_token": self.forgery_token} if self.forgery_token else {}
        return self.ask("POST", path, urlencode({**token, **fields}).encode(), Content_Type=FORM)

    def call(self, path: str, **fields: Any) -> Answer:
        """Send a record to the interface for programs, as a script of a page does."""
        token = {"X-Forgery-Token": self.forgery_token or self.get("/api/me").json["forgery_token"]}
        return self.ask("POST", path, json.dumps(fields).encode(), Content_Type="application/json", **token)

    def status(self, method: str, path: str) -> int:
        """Return how a request is answered, whose answer may have no end; it has an empty body."""
        connection = self._connect()
        with contextlib.closing(connection):
            connection.request(
                method, path, headers={**self._credentials(), "X-Forgery-Token": self.forgery_token}
            )
            return connection.getresponse().status

    @contextlib.contextmanager
    def events(self, path: str) -> Iterator[Iterator[tuple[str, str]]]:
        """Open a stream; give its events, each with its name and its data, until it ends."""
        connection = self._connect()
        with contextlib.closing(connection):
            connection.request("GET", path, headers=self._credentials())
            answer = connection.getresponse()
            assert answer.status == 200, answer.read()
            yield _events(answer)


def _events(lines: Iterable[bytes]) -> Iterator[tuple[str, str]]:
    name = ""
    for line in lines:
        field, _, value = line.decode().rstrip("\n").partition(": ")
        if field == "event":
            name = value
        elif field == "data":
            yield name, value


def build_console_command(data: Path) -> list[str]:
    """Return the command that runs the console on a free port of this machine."""
    return [sys.executable, "-m", "standfast.console", "--listen", "127.0.0.1:0", "--data", str(data)]


@contextlib.contextmanager
def running_console(data: Path, *options: str) -> Iterator[list[str]]:
    """Start `standfast console` on a free port of this machine; give the lines that it prints first."""
    with subprocess.Popen(
        [*build_console_command(data), *options], stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None
        try:
            yield [process.stdout.readline() for _ in range(3)]
        finally:
            process.terminate()
            try:
                process.wait(timeout=ANSWER_S_MAX)
            finally:
                process.kill()


def signed_in(data: Path, lines: list[str]) -> Browser:
    """Return a browser that has used the one-time login which a console has printed."""
    address = urlsplit(lines[0].strip())
    browser = Browser(f"https://{address.netloc}", data / "server.pem")
    answer = browser.send("/login", code=address.query.removeprefix("code="))
    assert answer.status == 303, answer.text
    return browser
