"""Keeps the endpoints that name a virtual IP in step with a change of that address."""

import re
from collections.abc import Mapping

from standfast.conf.edit.element_paths import iter_descendants
from standfast.conf.edit.named_edits import Settings, update_element
from standfast.conf.syntax.document import Document, Element

_WORD = re.compile(r"\[[^][]*\]|[\w.]+")


def format_host(address: str) -> str:
    """Return a virtual IP, which may have a prefix length, as the host of a URL."""
    host = address.partition("/")[0]
    return f"[{host}]" if ":" in host else host


def replace_endpoint_hosts(element: Element, hosts: Mapping[str, str]) -> dict[str, str]:
    """Return the attributes of an endpoint that change if each key of `hosts` becomes its value."""
    targets = {key: element.get(key) or "" for key in ("url", "tcp", "command") if element.name == "endpoint"}
    replaced = {
        key: _WORD.sub(lambda word: hosts.get(word[0], word[0]), text) for key, text in targets.items()
    }
    return {key: text for key, text in replaced.items() if text != targets[key]}


def redirect_endpoints(document: Document, resource: Element, settings: Settings) -> Document:
    """Prepare for new settings of a resource: if its virtual IP changes, the endpoints that check it change too."""
    old, new = resource.get("address"), settings.get("address")
    if resource.name != "ip" or not old or not new:
        return document
    hosts = {format_host(old): format_host(new.strip())}
    for located in list(iter_descendants(document.root, "")):
        if values := replace_endpoint_hosts(located.element, hosts):
            document = update_element(document, located.place, values)
    return document
