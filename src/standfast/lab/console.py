"""Starts the web console for `standfast lab up --console`.

The console runs on `core`, which can reach the nodes, but listens on a socket of the host, which a browser
can reach.
"""

import contextlib
import os
import re
import socket
import ssl
from collections.abc import Mapping
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from urllib.parse import urlencode

from msgspec import Struct, json

from standfast.decoding import UnreadableError, from_json
from standfast.errors import StandfastError
from standfast.lab.cluster import Lab, fetch_pairing_code
from standfast.lab.layout import get_network
from standfast.linux.programs import build_module_command

HOST, PORT = "127.0.0.1", 8084
ANSWER_S = 60.0
_ANSWER_BYTES_MAX = 1024 * 1024


class _SessionInfo(Struct, frozen=True):
    forgery_token: str


def start_console(lab: Lab) -> str:
    """Start the console, pair every node with it, and return the address of a one-time login; raises StandfastError."""
    data = lab.place.directory / "console"
    with _open_listener() as listener, lab.place.log("console").open("ab") as log:
        readable, writable = os.pipe()
        with os.fdopen(readable, encoding="utf-8", errors="replace") as printed:
            command = (
                "nohup",
                *build_module_command("standfast.console"),
                "--listener",
                "0",
                "--data",
                str(data),
            )
            try:
                remote = lab.core.start(
                    command, stdin=listener.fileno(), stdout=writable, stderr=log.fileno()
                )
            finally:
                os.close(writable)
            address = printed.readline().strip()
        remote.close()  # nohup(1) keeps the console running
        port = listener.getsockname()[1]
    found = re.search(r"code=(\S+)", address)
    if found is None:
        raise StandfastError(f"the console did not start; see {lab.place.log('console')}", code="lab-console")
    try:
        _pair_nodes(lab, _Client(port, data / "server.pem", found[1]))
    except (OSError, HTTPException, UnreadableError) as failure:
        raise StandfastError(f"the console is not responding: {failure}", code="lab-console") from failure
    login = lab.core.run(
        build_module_command("standfast.console", "--data", str(data), "--login"), check=True
    )
    return login.stdout.strip()


def _pair_nodes(lab: Lab, client: _Client) -> None:
    layout = lab.layout()
    for machine in layout.machines:
        code = fetch_pairing_code(lab.node(machine.name))
        client.call("/api/clusters", {"address": get_network(layout).address(machine), "code": code})


class _HttpResponse(Struct, frozen=True):
    status: int
    cookie: str
    body: bytes


class _Client:
    """A logged-in client of the console's REST API."""

    def __init__(self, port: int, certificate: Path, code: str) -> None:
        self._port = port
        self._context = ssl.create_default_context(cafile=str(certificate))
        self._headers: dict[str, str] = {}
        login = self._send_request(
            "POST", "/login", urlencode({"code": code}).encode(), "application/x-www-form-urlencoded"
        )
        self._headers["Cookie"] = login.cookie
        me = from_json(self._send_request("GET", "/api/me").body, _SessionInfo, bytes_max=_ANSWER_BYTES_MAX)
        self._headers["X-Forgery-Token"] = me.forgery_token

    def call(self, path: str, fields: Mapping[str, str]) -> None:
        """POST the fields as JSON. Raises StandfastError if the console rejects them."""
        answer = self._send_request("POST", path, json.encode(fields), "application/json")
        if answer.status != 200:
            raise StandfastError(f"the console rejected a node: {answer.body.decode()}", code="lab-console")

    def _send_request(
        self, method: str, path: str, body: bytes = b"", kind: str = "text/plain"
    ) -> _HttpResponse:
        connection = HTTPSConnection(HOST, self._port, timeout=ANSWER_S, context=self._context)
        with contextlib.closing(connection):
            connection.request(method, path, body, {**self._headers, "Content-Type": kind})
            answer = connection.getresponse()
            cookie = (answer.getheader("set-cookie") or "").partition(";")[0]
            return _HttpResponse(answer.status, cookie, answer.read(_ANSWER_BYTES_MAX))


def _open_listener() -> socket.socket:
    """Listen on the default port, or on any free port if it is in use."""
    try:
        return socket.create_server((HOST, PORT))
    except OSError:
        return socket.create_server((HOST, 0))
