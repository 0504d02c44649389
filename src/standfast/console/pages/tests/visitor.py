"""Somebody who looks at the console's pages, in this process: the real application, with clusters that a test gives.

What nodes are asked, they answer as real ones did: `recorded` has the output of the suite's commands in a lab.
"""

import asyncio
from collections.abc import Mapping, Sequence
from pathlib import Path
from urllib.parse import unquote, urlencode

from msgspec import json
from msgspec.structs import replace

from standfast.cli.config.check import build_finding_rows
from standfast.conf.checks.machine import MachineFacts
from standfast.conf.edit.diff import diff_configurations
from standfast.conf.load import load
from standfast.conf.syntax.document import Document
from standfast.console import pages
from standfast.console.accounts.account import Account
from standfast.console.certificate import make_certificate
from standfast.console.cluster_picture import ClusterPicture
from standfast.console.config.configurations import ConfigurationManager
from standfast.console.config.drafts import parse_draft_text
from standfast.console.console import Console
from standfast.console.http_errors import NodeError
from standfast.console.nodes.clusters import ClusterRegistry
from standfast.console.nodes.connection import ClientIdentity
from standfast.console.permissions import EVERYTHING, Grants
from standfast.console.serving import ROUTES
from standfast.console.status_source import NodeObservation
from standfast.console.store.database import Database
from standfast.console.web.endpoint import Endpoint
from standfast.console.web.request_context import get_cookie_name
from standfast.console.web.server import build_application
from standfast.console.work.commands import CommandRunner, Requester
from standfast.wire.control.config_plan import Plan

RECORDED = {
    "ccs --json --lsfenceopts": "fence-agents.json",
    "ccs --json --lsfenceopts fence_ipmilan": "fence-ipmilan.json",
    **{
        f"ccs --json --lsresourceopts {kind}": f"agent-{kind}.json"
        for kind in ("cron", "iscsi-export", "iscsi-import", "nginx", "postgresql-replica", "redis")
    },
    "ccs --json --lsresourceopts": "resource-agents.json",
    "standfast boot status": "boot-status.json",
    "standfast why ": "why.json",
    "standfast why service:mail": "why-failed.json",
    "standfast doctor": "doctor.json",
    "standfast why --node": "why-fenced.json",
    "standfast report --events": "history.json",
    "standfast report": "report.json",
    "standfast forecast": "forecast.json",
    "standfast node standby": "drain.json",
    "standfast service move": "move.json",
    "standfast config history": "config-history.json",
    "standfast config show 2": "config-show-2.txt",
    "standfast config show": "config-show-3.txt",
    "standfast config show 2026": "config-show-3.txt",
    "standfast config rollback": "rollback.json",
    "standfast service": "restart.json",
    "clusvcadm": "restart.json",
}
LAB_FACTS = MachineFacts(addresses={f"vapp{number}": (f"10.1.4.20{number}",) for number in (1, 2, 3)})


class ShownClusters(ClusterRegistry):
    """Clusters as a test gives them."""

    shown: tuple[ClusterPicture, ...] = ()
    observations: Sequence[NodeObservation] = ()  # of each of them

    def ids(self) -> tuple[str, ...]:
        return tuple(cluster.id for cluster in self.shown)

    def get_status(self, key: str) -> ClusterPicture:
        found = [cluster for cluster in self.shown if cluster.id == key]
        return found[0] if found else super().get_status(key)

    def list_observations(self, key: str) -> list[NodeObservation]:
        return [*self.observations] if key in self.ids() else super().list_observations(key)

    def find_last_service_report(self, key: str) -> NodeObservation | None:
        return None if key in self.ids() else super().find_last_service_report(key)


class RecordedCommands(CommandRunner):
    """Nodes that say what real ones have said; `silent` ones say nothing."""

    silent = False
    outputs: Mapping[str, str] = {}  # by the start of a command; they take precedence over the recordings

    async def run(
        self,
        cluster: str,
        arguments: Sequence[str],
        asker: Requester,
        *,
        within_s: float,
        node: str = "",
        stdin: str = "",
    ) -> tuple[str, str, int]:
        if self.silent:
            raise NodeError("10.1.4.201:11111: timed out; check that the node is up", code="node-silent")
        typed = " ".join(arguments)
        if typed.startswith("standfast config check --json "):
            rows = build_finding_rows(load("cluster.conf", stdin.encode(), machine=LAB_FACTS))
            return json.encode(rows).decode(), "", 0
        for start, output in self.outputs.items():
            if typed.startswith(start):
                return output, "", 0
        found = max((start for start in RECORDED if typed.startswith(start)), key=len)
        return (Path(__file__).parent / "recorded" / RECORDED[found]).read_text(encoding="utf-8"), "", 0


class RecordedConfigurations(ConfigurationManager):
    """The file that a real cluster had."""

    version = 2  # the active one; version 3 is recorded too

    async def _fetch_document(self, cluster: str, asker: Requester, version: int | None = None) -> Document:
        path = Path(__file__).parent / f"recorded/config-show-{version or self.version}.txt"
        return parse_draft_text(path.read_text(encoding="utf-8"))

    async def _run_plan_command(self, cluster: str, text: str, asker: Requester) -> tuple[str, str, int]:
        recorded = (Path(__file__).parent / "recorded/rollback.json").read_bytes()
        loaded = load("cluster.conf", text.encode())
        errors = "".join(f"{line}\n" for line in loaded.lines)
        if loaded.cluster is None:
            return "", errors, 1
        changes = diff_configurations(await self._fetch_document(cluster, asker), loaded.document)
        return json.encode(replace(json.decode(recorded, type=Plan), changes=changes)).decode(), errors, 0


class Visitor:
    """A client that is signed in as jo. `headers` has its credentials, and `now_ms` is the console's time."""

    def __init__(
        self,
        folder: Path,
        clusters: tuple[ClusterPicture, ...],
        now_ms: int,
        grants: Grants = EVERYTHING,
        url: str = "",
        *,
        routes: Sequence[Endpoint] = ROUTES,
    ) -> None:
        make_certificate(folder / "client.pem", "console")
        identity = ClientIdentity(folder / "client.pem", "console")
        self.now_ms = now_ms
        self.database = Database(folder / "console.db")
        self.database.execute("PRAGMA synchronous=OFF")
        self.console = Console(self.database, identity, lambda: self.now_ms, url)
        shown = ShownClusters(self.database, identity, self.console.changes, lambda: self.now_ms)
        shown.shown = clusters
        self.console.clusters = shown
        self.commands = RecordedCommands(shown, self.console.tasks)
        self.console.commands = self.commands
        self.console.configurations = RecordedConfigurations(shown, self.commands)
        self.console.accounts.put("jo", Account(name="jo", grants=grants))
        self.sign_in("jo")
        self.came_from = ""  # the page on which the link or the form was
        self._app = build_application(self.console, routes, Path(pages.__file__).parent)

    def sign_in(self, account: str) -> None:
        """Start a new session."""
        code, session = self.console.sessions.create_session(account, "10.1.4.9")
        self.headers = {
            "cookie": f"{get_cookie_name(self.console)}={code}",
            "x-forgery-token": session.forgery_token,
        }

    def get(self, path: str) -> tuple[int, str]:
        """Return status and text of a page."""
        return asyncio.run(self.request("GET", path))

    def send(self, path: str, **fields: str) -> tuple[int, str]:
        """Send a form; return the status, and the page or where it leads."""
        return asyncio.run(self.request("POST", path, urlencode(fields).encode()))

    def call(self, path: str, **fields: object) -> tuple[int, str]:
        """POST a JSON object; return the status and the response body."""
        return asyncio.run(self.request("POST", path, json.encode(fields)))

    async def request(self, method: str, path: str, body: bytes = b"") -> tuple[int, str]:
        """Return the status, and the response body or the target of a redirect."""
        status, text, leads_to = 0, b"", ""
        address, _, query = path.partition("?")

        async def receive() -> dict[str, object]:
            return {"type": "http.request", "body": body}

        async def send(message: dict[str, object]) -> None:
            nonlocal status, text, leads_to
            status = message.get("status", status)
            text += message.get("body", b"")
            headers = dict(message.get("headers", ()))
            leads_to = headers.get(b"location", leads_to.encode()).decode()
            if cookie := headers.get(b"set-cookie"):
                self.headers["cookie"] = cookie.decode().partition(";")[0]

        headers = {
            "host": "console",
            "referer": self.came_from,
            "content-type": "application/x-www-form-urlencoded",
            **self.headers,
        }
        scope = {
            "type": "http",
            "http_version": "1.1",
            "method": method,
            "path": unquote(address),
            "raw_path": address.encode(),
            "query_string": query.encode(),
            "headers": [(name.encode(), value.encode()) for name, value in headers.items()],
            "client": ("10.1.4.9", 4711),
            "server": ("console", 443),
            "scheme": "https",
        }
        await self._app(scope, receive, send)
        return status, leads_to or text.decode()
