"""Alerts reach chat receivers and a real Alertmanager, also with Basic authentication and through a real proxy."""

import asyncio
import io
import json
import shutil
import socket
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import quote

import msgspec
import pytest
from msgspec.structs import replace
from tests.monitoring.hook_receivers import CREDENTIALS, run_receiver
from tests.support.waiting import eventually

from standfast.alerting.alerts import Alert, News
from standfast.alerting.delivery_failures import read_delivery_failures
from standfast.alerting.webhook_delivery import HookTarget, post_webhook
from standfast.alerting.webhook_formats import HookFormat, detect_format
from standfast.boot.server_programs import is_listening
from standfast.checksums import compute_checksum
from standfast.command_line.dispatch import dispatch_command
from standfast.console.store.database import Database
from standfast.console.work.hooks import WebhookManager
from standfast.monitoring.alert_dispatcher import SavedAlertState
from standfast.monitoring.daemon_poll import now_ms
from standfast.monitoring.node_notifications import NodeAlertState
from standfast.wire.health import Severity

TEXT = 'my_db_1 failed: *é* "<!channel>" <users/all> @everyone &lt; \\'
ALERT = Alert(cluster="c", key="a\nb", severity=Severity.DOWN, text=TEXT, since_ms=1, seen_ms=2)
NEWS = [News(ALERT, is_over=False)]
LOGIN = quote(CREDENTIALS, safe=":")


def find_free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]


@contextmanager
def run_program(*command: str) -> Iterator[None]:
    if shutil.which(command[0]) is None:
        pytest.skip(f"needs {command[0]}")
    with subprocess.Popen(command) as process:
        try:
            yield
        finally:
            process.terminate()


def run_alert_service(prefix: Path, hook: str, alert: Alert) -> AbstractContextManager[None]:
    """Run `standfast alerts` on a node without a daemon, where an earlier run has already noticed that."""
    (prefix / "alerts.toml").write_text(f"[[hook]]\r\n{hook}", encoding="utf-16")
    (prefix / "alerts").mkdir()
    alert = replace(alert, key="node\nDOWN\nnodes\nown", seen_ms=now_ms())
    known = NodeAlertState(cluster="c", node="n1", own={alert.key: replace(alert, is_told=True)})
    queue = compute_checksum(tomllib.loads(hook)["url"].encode(), size=8)
    memory = SavedAlertState(
        known=known, waiting={} if alert.is_told else {queue: (News(alert, is_over=False),)}
    )
    (prefix / "alerts/memory.json").write_bytes(msgspec.json.encode(memory))
    program = (
        "env",
        f"STANDFAST_PREFIX={prefix}",
        sys.executable,
        "-m",
        "standfast.monitoring.alerts_program",
    )
    return run_program(*program, f"--settings={prefix}/alerts.toml", f"--data={prefix}/alerts")


@pytest.mark.parametrize(
    "kind", [HookFormat.SLACK, HookFormat.TEAMS, HookFormat.DISCORD, HookFormat.GOOGLE_CHAT]
)
def test_chat_shows_the_text_literally_only_in_its_own_format(kind: HookFormat) -> None:
    with run_receiver() as chat:
        hook = HookTarget(url=f"http://{chat.address}/{kind}?key=1", format=kind)
        post_webhook(replace(hook, format=HookFormat.JSON), NEWS)
        assert f"c: {TEXT}" not in chat.shown
        assert post_webhook(hook, NEWS) == ""
        assert chat.shown[-1] == f"c: {TEXT}"
        assert post_webhook(hook, [News(replace(ALERT, text="*" * 50_000), is_over=True)]) == ""
        assert chat.shown[-1].startswith("c: resolved: ***")


@pytest.mark.parametrize(
    ("url", "kind"),
    [
        ("https://hooks.slack.com/services/T/B/x", "slack"),
        ("https://discord.com/api/webhooks/1/x", "discord"),
        ("https://discord.com/api/webhooks/1/x/slack", "slack"),
        ("https://chat.googleapis.com/v1/spaces/A/messages?key=k", "google-chat"),
        ("http://am:9093/api/v2/alerts", "alertmanager"),
        ("https://example.com/discord.com/x", "json"),
    ],
)
def test_format_is_detected(url: str, kind: str) -> None:
    assert detect_format(url) == kind


@pytest.mark.parametrize("url", ["http://127.0.0.1:1/se cret", "http://127.0.0.1:secret/x@127.0.0.1/"])
def test_error_does_not_quote_the_url(url: str) -> None:
    assert post_webhook(HookTarget(url=url), NEWS).startswith("invalid URL: check")


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_basic_authentication_and_proxy(scheme: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    port, pem, conf = find_free_port(), tmp_path / "pem", tmp_path / "proxy.conf"
    request = (
        "openssl req -x509 -newkey ed25519 -nodes -subj /CN=t -addext subjectAltName=IP:127.0.0.1 -keyout -"
    )
    pem.write_bytes(subprocess.run(request.split(), capture_output=True, check=True).stdout)
    conf.write_text(f"Port {port}\nListen 127.0.0.1\nTimeout 30\nBasicAuth user secret\n")
    with (
        run_program("tinyproxy", "-d", "-c", str(conf)),
        run_receiver(pem if scheme == "https" else None) as chat,
    ):
        eventually(lambda: is_listening(("127.0.0.1", port)))
        hook = HookTarget(
            url=f"{scheme}://{LOGIN}@{chat.address}/basic", proxy=f"http://user:secret@127.0.0.1:{port}"
        )
        if scheme == "https":
            assert "CERTIFICATE_VERIFY_FAILED" in post_webhook(hook, NEWS)
            monkeypatch.setenv("SSL_CERT_FILE", str(pem))
        assert "through the proxy" in post_webhook(replace(hook, proxy=f"http://127.0.0.1:{port}"), NEWS)
        assert "401" in post_webhook(replace(hook, url=f"{scheme}://{chat.address}/basic"), NEWS)
        assert (post_webhook(hook, NEWS), post_webhook(replace(hook, proxy=""), NEWS)) == ("", "")
        assert len(chat.shown) == 2


@pytest.mark.lab
def test_alertmanager_fires_resolves_and_is_refreshed(tmp_path: Path) -> None:
    port = find_free_port()
    (tmp_path / "am.yml").write_text("route: {receiver: none}\nreceivers: [{name: none}]\n")
    options = (f"--config.file={tmp_path}/am.yml", f"--storage.path={tmp_path}", "--cluster.listen-address=")

    def list_firing(label: str = "alertname") -> list[str]:
        with closing(HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
            connection.request("GET", "/api/v2/alerts")
            return [alert["labels"].get(label) for alert in json.load(connection.getresponse())]

    with run_program("prometheus-alertmanager", *options, f"--web.listen-address=127.0.0.1:{port}"):
        eventually(lambda: is_listening(("127.0.0.1", port)))
        hook, told = HookTarget(url=f"http://127.0.0.1:{port}/api/v2/alerts"), replace(ALERT, is_told=True)
        assert (post_webhook(hook, []), post_webhook(hook, NEWS, "n1"), list_firing()) == (
            "",
            "",
            ["StandfastProblem"],
        )
        assert post_webhook(hook, [News(told, is_over=True)], "n2") == ""
        eventually(lambda: not list_firing())
        assert (post_webhook(hook, [News(ALERT, is_over=True)]), list_firing()) == ("", ["StandfastEvent"])
        with run_alert_service(tmp_path, f'url = "{hook.url}"', told):
            eventually(lambda: "n1" in list_firing("node"), what="the repetition of a reported problem")
        console = WebhookManager(Database(tmp_path / "db"))
        console.add(f"http://127.0.0.1:{port}", "alertmanager")
        asyncio.run(console.send_notifications([], [replace(told, cluster="other")]))
        assert "other" in list_firing("cluster")


@pytest.mark.lab
def test_failure_is_published_until_the_alert_arrives(tmp_path: Path) -> None:
    with run_receiver() as chat:
        chat.is_down = True
        with run_alert_service(tmp_path, f'url = "http://{chat.address}/slack/secret"', ALERT):
            (warning,) = eventually(lambda: read_delivery_failures(str(tmp_path)))
            assert warning.text.startswith("alert delivery to hook 1 fails: HTTP status 400;")
            chat.is_down = False
            eventually(lambda: not read_delivery_failures(str(tmp_path)))
            assert len(chat.shown) == 1


@pytest.mark.lab
def test_delivered_alert_is_listed(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    logged: list[str] = []

    def is_logged() -> bool:
        logged.append(capfd.readouterr().err)
        return "alerts.delivered" in "".join(logged) and "".join(logged).endswith("\n")

    with run_receiver() as chat, run_alert_service(tmp_path, f'url = "http://{chat.address}/slack"', ALERT):
        eventually(is_logged)
    time, journalctl, out = "2027-01-03T09:00:00+0000", tmp_path / "journalctl", io.StringIO()
    journal = "".join(f"{time} n1 standfast[7]: {line}\n" for line in "".join(logged).splitlines())
    journalctl.write_text(f"#!/bin/sh\n/bin/cat <<'END'\n{journal}END\n")
    words, environ = ("list", "--sent", "--json"), {"PATH": str(tmp_path), "STANDFAST_PREFIX": str(tmp_path)}
    assert dispatch_command("standfast alert", words, out, io.StringIO(), environ) == 1
    journalctl.chmod(0o755)

    assert dispatch_command("standfast alert", words, out, out, environ) == 0
    assert json.loads(out.getvalue())[0] == {"time": time, "receiver": "hook 1", "text": f"c: {TEXT}"}
