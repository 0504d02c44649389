"""The HTTP service to which booting machines submit their secret (once) and their progress.

No known machine needs it in order to boot.
"""

import socket
import sys
import threading
from collections.abc import Callable
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import override
from urllib.parse import parse_qsl, urlsplit

from msgspec import Struct

from standfast.boot.identity.admission import CallerAddress
from standfast.errors import StandfastError

CALL_S_MAX = 30.0
CALLERS_MAX = 64  # at once
BODY_BYTES_MAX = 4096
NEIGHBOURS = Path("/proc/net/arp")


class RequestHandlers(Struct, frozen=True):
    """The request handlers. Both receive the caller, and raise StandfastError with the message for the caller."""

    admit: Callable[[CallerAddress, str], str]
    stage: Callable[[CallerAddress, dict[str, str]], None]


def listen(address: tuple[str, int], answers: RequestHandlers) -> ThreadingHTTPServer:
    """Return the service, which takes calls once `serve_forever` runs. Raises OSError."""
    places = threading.BoundedSemaphore(CALLERS_MAX)
    handler = type("Handler", (_Handler,), {"answers": answers, "places": places})
    return _HttpServer(address, handler)


class _HttpServer(ThreadingHTTPServer):
    daemon_threads = True

    @override
    def handle_error(
        self, request: socket.socket | tuple[bytes, socket.socket], client_address: object
    ) -> None:
        """Ignore clients that disconnect before the response."""
        if not isinstance(sys.exception(), OSError):
            super().handle_error(request, client_address)


class _Handler(BaseHTTPRequestHandler):
    answers: RequestHandlers
    places: threading.BoundedSemaphore
    timeout = CALL_S_MAX
    server_version = "standfast-boot"
    sys_version = ""

    @override
    def log_message(self, *_: object) -> None:
        """Disable the access log; the handlers log what matters."""

    def do_POST(self) -> None:
        """Handle an admission request."""
        length = self.headers.get("Content-Length", "")
        if self.path != "/admit" or not length.isdecimal() or int(length) > BODY_BYTES_MAX:
            self._send_text(HTTPStatus.NOT_FOUND, "there is no such page")
            return
        body = self.rfile.read(int(length)).decode(errors="replace")
        self._run_handler(lambda caller: self.answers.admit(caller, body))

    def do_GET(self) -> None:
        """Handle a boot progress report."""
        address = urlsplit(self.path)
        if address.path != "/stage":
            self._send_text(HTTPStatus.NOT_FOUND, "there is no such page")
            return
        words = dict(parse_qsl(address.query))  # the line is at most 64 KiB long

        def stage(caller: CallerAddress) -> str:
            self.answers.stage(caller, words)
            return ""

        self._run_handler(stage)

    def _run_handler(self, answer: Callable[[CallerAddress], str]) -> None:
        if not self.places.acquire(blocking=False):
            self._send_text(HTTPStatus.SERVICE_UNAVAILABLE, "too many concurrent requests; try again")
            return
        host, port = self.client_address[:2]
        try:
            text = answer(CallerAddress(address=host, port=port, mac=_look_up_mac(host)))
        except StandfastError as failure:
            self._send_text(HTTPStatus.FORBIDDEN, str(failure))
        except OSError as failure:
            self._send_text(
                HTTPStatus.SERVICE_UNAVAILABLE,
                f"the boot server cannot store the request: {failure.strerror}",
            )
        else:
            self._send_text(HTTPStatus.OK if text else HTTPStatus.NO_CONTENT, text)
        finally:
            self.places.release()

    def _send_text(self, status: HTTPStatus, text: str) -> None:
        data = f"{text}\n".encode() if text else b""
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(data)))
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.end_headers()
        self.wfile.write(data)


def _look_up_mac(address: str) -> str:
    """Return the MAC address of `address` from the neighbour table, or ""."""
    for line in NEIGHBOURS.read_text().splitlines()[1:]:
        fields = line.split()
        if fields[0] == address and fields[3] != "00:00:00:00:00:00":
            return fields[3].lower()
    return ""
