"""Reads the plans that commands print with --json."""

import json
import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from tests.torture.clones.policy import PRIMARY
from tests.torture.commands.model import EXTRA, RENAMED

STOP, START, FENCE = "stop", "start", "fence"


class Planned(NamedTuple):
    """One planned action. For the primary role, a stop is a demotion and a start a promotion."""

    action: str
    service: str
    node: str


def read_plan(output: str) -> set[Planned]:
    """Return the actions in a command's standard output."""
    documents = [json.loads(line) for line in output.splitlines() if line.startswith("{")]
    return {one for document in documents for one in _read_document(document) if one.node}


def get_service(instance: str) -> str:
    """Return the model's name for a service, copy or primary."""
    if instance.startswith("primary"):
        return PRIMARY
    return instance.rpartition(":")[2].partition("@")[0].removesuffix(RENAMED)


def _read_document(document: dict[str, Any]) -> Iterator[Planned]:
    for move in document.get("moves", ()):
        if not move["keeps_running"]:
            yield from _read_move(move["service"], move["source"], move["target"])
    for step in (document.get("plan") or document).get("services", ()):
        if step["what"] == "change":
            yield from _read_change(step["service"], step["after"], step["stops"], step["starts"])
        elif step["what"] not in ("tell", "release"):
            yield from _read_move(step["service"], step["before"], step["after"])
    for one in document.get("differences", ()):
        if match := re.search(r" on (.+?)( although .*)?; it will be stopped there", one["text"]):
            yield from (Planned(STOP, get_service(one["subject"]), node) for node in match[1].split(" and "))
    for line in (*document.get("actions", ()), *document.get("changes", ())):
        if match := re.fullmatch(
            r"change (\w+:\S+) on ([\w.-]+): (?:stop (.+?))?(?:(?:; )?start (.+))?", line
        ):
            instance, node, stops, starts = match.groups("")
            yield from _read_change(instance, node, stops.split(), starts.split())
        elif match := re.match(r"(start|stop|change) (\w+:\S+) on ([\w.-]+)", line):
            action, instance, node = match.groups()
            yield from _read_move(instance, node * (action != START), node * (action != STOP))
        elif match := re.match(r"fence ([\w.-]+)", line):
            yield Planned(FENCE, "", match[1])


def _read_change(instance: str, node: str, stops: list[str], starts: list[str]) -> Iterator[Planned]:
    """The journal follows a service's main resource only."""
    source, target = (node * any(EXTRA not in one for one in names) for names in (stops, starts))
    return _read_move(instance, source, target)


def _read_move(instance: str, source: str, target: str) -> Iterator[Planned]:
    yield Planned(STOP, get_service(instance), source or "")
    yield Planned(START, get_service(instance), target or "")
