"""Delivers notifications to a webhook, with Basic authentication and through an HTTP proxy if configured."""

import time
from base64 import b64encode
from collections.abc import Sequence
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPSConnection, InvalidURL
from urllib.parse import SplitResult, parse_qs, unquote_to_bytes, urlsplit

from msgspec import Struct, json

from standfast.alerting.alerts import News
from standfast.alerting.tls_context import create_client_context
from standfast.alerting.webhook_formats import HookFormat, build_body, detect_format
from standfast.decoding import collapse_to_line

PROXY_FORM = "http://HOST:PORT or http://USER:PASSWORD@HOST:PORT"
ANSWER_S = 10.0
HOOKS_MAX = 20


class HookTarget(Struct, frozen=True, kw_only=True):
    """A webhook receiver. Both URLs may contain secrets, and never appear in messages."""

    url: str
    format: HookFormat = HookFormat.AUTO
    proxy: str = ""

    @property
    def effective_format(self) -> HookFormat:
        """The configured format, or the one that the URL implies."""
        return detect_format(self.url) if self.format is HookFormat.AUTO else self.format


def is_webhook_url(url: str) -> bool:
    """Return True if the URL is a valid webhook URL."""
    try:
        place = urlsplit(url)
    except ValueError:
        return False
    return place.scheme in {"http", "https"} and bool(place.hostname) and url.isascii() and url.isprintable()


def is_proxy_url(url: str) -> bool:
    """Return whether a URL has the PROXY_FORM."""
    try:
        parts = urlsplit(url)
        return is_webhook_url(url) and parts.scheme == "http" and bool(parts.port) and parts.path in {"", "/"}
    except ValueError:
        return False


def post_webhook(hook: HookTarget, batch: Sequence[News], node: str = "") -> str:
    """Send notifications in the hook's format; return "" or why they did not arrive. Redirects are not followed."""
    url, kind = urlsplit(hook.url), hook.effective_format
    body = json.encode(build_body(kind, batch, node, time.time_ns() // 1_000_000))
    headers = {
        "Content-Type": "application/json",
        "User-Agent": "Standfast",
        **_build_basic_auth_header("Authorization", url),
    }
    if kind is HookFormat.DISCORD:
        headers["User-Agent"] = "DiscordBot (standfast, 1)"
        if "wait" not in parse_qs(url.query):  # without it, Discord does not report a message that it drops
            url = url._replace(query=f"{url.query}&wait=true".removeprefix("&"))
    elif kind is HookFormat.ALERTMANAGER and url.path in {"", "/"}:
        url = url._replace(path="/api/v2/alerts")
    route = " (through the proxy)" if hook.proxy else ""
    try:
        status = _send_request(url, hook.proxy, headers, body)
    except (OSError, HTTPException, ValueError) as failure:
        if isinstance(failure, InvalidURL | ValueError) and not isinstance(
            failure, OSError
        ):  # these quote the URL
            return "invalid URL: check its host and port, and percent-encode special characters"
        return collapse_to_line(str(failure) or type(failure).__name__, 200) + route
    return "" if status < 300 else f"HTTP status {status}{route}"


def _send_request(url: SplitResult, proxy_url: str, headers: dict[str, str], body: bytes) -> int:
    peer = urlsplit(proxy_url) if proxy_url else url
    assert url.hostname
    assert peer.hostname
    target = f"{url.path or '/'}{'?' if url.query else ''}{url.query}"
    with closing(_create_connection(url.scheme, peer.hostname, peer.port)) as connection:
        if proxy_url and url.scheme == "https":
            connection.set_tunnel(
                url.hostname,
                url.port or connection.default_port,
                _build_basic_auth_header("Proxy-Authorization", peer),
            )
        elif proxy_url:
            target = f"http://{url.netloc.rpartition('@')[2]}{target}"
            headers = {**headers, **_build_basic_auth_header("Proxy-Authorization", peer)}
        connection.request("POST", target, body, headers)
        with connection.getresponse() as response:
            return response.status


def _create_connection(scheme: str, host: str, port: int | None) -> HTTPConnection:
    if scheme != "https":
        return HTTPConnection(host, port or HTTPConnection.default_port, timeout=ANSWER_S)
    context = create_client_context()
    context.set_alpn_protocols(["http/1.1"])
    return HTTPSConnection(host, port or HTTPSConnection.default_port, timeout=ANSWER_S, context=context)


def _build_basic_auth_header(header: str, url: SplitResult) -> dict[str, str]:
    """Return the Basic authentication header for the credentials in a URL, if it has any."""
    if url.username is None:
        return {}
    credentials = unquote_to_bytes(f"{url.username}:{url.password or ''}")
    return {header: f"Basic {b64encode(credentials).decode()}"}
