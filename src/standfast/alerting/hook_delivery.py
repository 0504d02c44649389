"""Tells another program of a problem, such as a chat: it gets a POST with JSON, whose `text` is for people."""

from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any
from urllib.parse import urlsplit

from msgspec import json

from standfast.alerting.alerts import News
from standfast.decoding import one_line

ANSWER_S = 10.0
HOOKS_MAX = 20
WAITING_MAX = 100  # news that one hook has not taken yet; then the oldest go


def is_address(url: str) -> bool:
    """Whether something can be sent there."""
    try:
        place = urlsplit(url)
    except ValueError:
        return False
    return place.scheme in {"http", "https"} and bool(place.hostname) and url.isascii() and url.isprintable()


def message(news: News) -> dict[str, Any]:
    """Return what is sent."""
    alert = news.alert
    text = f"{alert.cluster}: {'over: ' if news.is_over else ''}{alert.text}"
    return {
        "text": text,
        "cluster": alert.cluster,
        "severity": alert.severity.name.lower(),
        "is_over": news.is_over,
        "since_ms": alert.since_ms,
    }


def post(url: str, content: dict[str, Any]) -> str:
    """Send it, and return "" or why it did not arrive."""
    place = urlsplit(url)
    kind = HTTPSConnection if place.scheme == "https" else HTTPConnection
    assert place.hostname
    path = f"{place.path or '/'}{'?' if place.query else ''}{place.query}"
    try:
        connection = kind(place.hostname, place.port, timeout=ANSWER_S)
        try:
            connection.request("POST", path, json.encode(content), {"Content-Type": "application/json"})
            answer = connection.getresponse()
            return "" if answer.status < 300 else f"it answers with status {answer.status}"
        finally:
            connection.close()
    except (OSError, HTTPException, ValueError) as failure:
        return one_line(str(failure) or type(failure).__name__, 200)
