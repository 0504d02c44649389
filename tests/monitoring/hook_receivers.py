"""Local webhook receivers that enforce the documented request rules of each chat service."""

import json
import re
import ssl
import threading
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from html import unescape
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

CREDENTIALS = "ops:p@ss/wört"


class Receiver(ThreadingHTTPServer):
    """The first path segment selects the service. `shown` is what a reader of the channel sees."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.shown: list[str] = []
        self.is_down = False


class _Handler(BaseHTTPRequestHandler):
    server: Receiver

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        service = re.split(r"[/?]", self.path)[1].replace("-", "_")
        try:
            assert not self.server.is_down
            assert self.headers["Content-Type"] == "application/json"
            assert "Proxy-Authorization" not in self.headers
            self.server.shown.append(getattr(self, f"_show_{service}")(body))
            status = 200
        except AssertionError, KeyError:
            status = 401 if service == "basic" else 400
        self.send_response(202 if service == "teams" else status)  # a workflow fails only afterwards
        self.end_headers()

    def _show_basic(self, body: Any) -> str:
        assert self.headers["Authorization"] == f"Basic {b64encode(CREDENTIALS.encode()).decode()}"
        return body["text"]

    def _show_slack(self, body: Any) -> str:
        return unescape(re.sub("<.*?>", "MENTION", body["text"]))

    def _show_discord(self, body: Any) -> str:
        assert re.match(r"DiscordBot \(.+, .+\)", self.headers.get("User-Agent", ""))
        assert self.path.endswith("wait=true")
        assert 0 < len(body["content"]) <= 2000
        text = re.sub(r"\\(.)|[*_]", r"\1", body["content"])
        return text if body.get("allowed_mentions") == {"parse": []} else text.replace("@everyone", "MENTION")

    def _show_google_chat(self, body: Any) -> str:
        assert body.keys() <= {"text", "cardsV2", "thread"}
        return re.sub("<users/.*?>", "MENTION", body["text"]).replace("\u200b", "")

    def _show_teams(self, body: Any) -> str:
        (attachment,) = body["attachments"]
        card = attachment["content"]
        assert (body["type"], card["type"]) == ("message", "AdaptiveCard")
        assert attachment["contentType"] == "application/vnd.microsoft.card.adaptive"
        return "".join(run["text"] for block in card["body"] for run in block["inlines"])


@contextmanager
def run_receiver(certificate: Path | None = None) -> Iterator[Receiver]:
    """Serve on loopback, over TLS if a file with a certificate and its key is given."""
    with Receiver() as server:
        if certificate is not None:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
