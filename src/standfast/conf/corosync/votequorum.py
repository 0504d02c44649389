"""Checks the votequorum options and the network quorum device.

Source: votequorum(5); corosync-qdevice(8).
"""

from collections.abc import Iterator

from standfast.conf.checks.findings import Finding, error, warning
from standfast.conf.checks.grammar_checks import report_ignored_setting
from standfast.conf.messaging import Algorithm, Tls
from standfast.conf.messaging_build import (
    find_quorum_device,
    is_flag_set,
    list_node_elements,
    read_keyword_attribute,
    read_number_attribute,
    read_text_attribute,
)
from standfast.conf.nodes import read_node_votes
from standfast.conf.syntax.document import Element
from standfast.conf.syntax.values import read_integer

MODELS = ("disk", "net")


def check_votequorum(root: Element) -> Iterator[Finding]:
    """Yield what is wrong with wait_for_all, last_man_standing and auto_tie_breaker, and with a device beside them."""
    cman = root.get_section("cman")
    last_man, tie_breaker = is_flag_set(cman, "last_man_standing"), is_flag_set(cman, "auto_tie_breaker")
    if last_man and not is_flag_set(cman, "wait_for_all"):
        yield error(
            cman.spot, "I95", 'last_man_standing is unsafe without wait_for_all; add wait_for_all="1" to cman'
        )
    if last_man and any(read_node_votes(node) != 1 for node in list_node_elements(root)):
        yield error(cman.spot, "I95", "last_man_standing needs 1 vote per node")
    if (
        tie_breaker
        and not is_flag_set(cman, "wait_for_all")
        and sum(read_node_votes(node) or 0 for node in list_node_elements(root)) % 2
    ):
        yield warning(
            cman.spot,
            "I95",
            "auto_tie_breaker has no effect: with an odd number of votes it requires wait_for_all; add "
            'wait_for_all="1" to cman, or remove auto_tie_breaker',
        )
    if is_flag_set(cman, "two_node"):
        for name in ("last_man_standing", "auto_tie_breaker"):
            if is_flag_set(cman, name):
                yield error(
                    cman.spot, "I95", f"two_node and {name} are mutually exclusive; remove one of them"
                )
    if root.find_child("quorumd") is not None and (last_man or tie_breaker):
        name = "last_man_standing" if last_man else "auto_tie_breaker"
        yield error(
            cman.spot, "I95", f"{name} and quorumd are mutually exclusive: corosync would disable the device"
        )
    if read_text_attribute(cman, "quorum_dev_poll") and find_quorum_device(root) is None:
        yield report_ignored_setting(cman.spot, "cman/@quorum_dev_poll", "cman/@quorum_dev_poll")


def check_quorum_device(root: Element) -> Iterator[Finding]:
    """Yield what is wrong with <quorumd model="net">."""
    for disk in root.elements("quorumd"):
        model = read_text_attribute(disk, "model")
        if model and model.lower() not in MODELS:
            yield _make_device_error(
                disk, f'unknown model "{model}"; use net, or omit model for a quorum disk'
            )
    device = find_quorum_device(root)
    if device is None:
        return
    for heuristic in device.elements("heuristic"):
        yield report_ignored_setting(heuristic.spot, "<heuristic>", "quorumd/heuristic")
    if not read_text_attribute(device, "host"):
        yield _make_device_error(device, "host is missing; set it to the server that runs corosync-qnetd")
    elif any(
        read_keyword_attribute(device, "host") == (node.get("name") or "").lower()
        for node in list_node_elements(root)
    ):
        yield _make_device_error(
            device, f"host {device.get('host')} is a node of this cluster; use another machine"
        )
    port = read_text_attribute(device, "port")
    if port and not 1 <= (read_integer(port) or 0) <= 65535:
        yield _make_device_error(device, f'port "{port}" must be 1..65535')
    yield from _check_keyword(device, "algorithm", tuple(Algorithm))
    yield from _check_keyword(device, "tls", tuple(Tls))
    if read_keyword_attribute(device, "tls") in {"off", "on"}:
        yield warning(
            device.spot,
            "I91",
            f'quorumd/@tls "{read_keyword_attribute(device, "tls")}" allows an attacker to impersonate the '
            'server; set tls="required"',
        )
    yield from _check_tie_breaker(root, device)
    yield from _check_quorum_device_votes(root, device)


def _check_keyword(device: Element, name: str, words: tuple[str, ...]) -> Iterator[Finding]:
    text = read_text_attribute(device, name)
    if text and text.lower() not in words:
        yield _make_device_error(device, f'invalid {name} "{text}"; use {" or ".join(words)}')


def _check_tie_breaker(root: Element, device: Element) -> Iterator[Finding]:
    word = read_keyword_attribute(device, "tie_breaker") or "lowest"
    ids = {read_number_attribute(node, "nodeid") for node in list_node_elements(root)}
    if word not in {"lowest", "highest"} and (not word.isdecimal() or read_integer(word) not in ids):
        yield _make_device_error(
            device, f'tie_breaker "{word}" is not a configured node id; use a node id, lowest or highest'
        )


def _check_quorum_device_votes(root: Element, device: Element) -> Iterator[Finding]:
    nodes = list_node_elements(root)
    if len(nodes) == 1:
        yield _make_device_error(device, "a cluster of one node has no ties to break; remove quorumd")
    if any(read_node_votes(node) != 1 for node in nodes):
        yield _make_device_error(device, "a quorum device needs 1 vote per node")
    votes = read_text_attribute(device, "votes")
    is_lms = read_keyword_attribute(device, "algorithm") == Algorithm.LMS
    own = len(nodes) - 1 if is_lms else 1
    if votes and read_integer(votes) != own:
        why = f"lms gives {own} with {len(nodes)} nodes" if is_lms else "ffsplit gives 1"
        yield _make_device_error(device, f'votes "{votes}" is not allowed: {why}; remove votes')
    if not is_lms and len(nodes) % 2 and len(nodes) > 1:
        yield warning(
            device.spot,
            "I97",
            f"quorumd: ffsplit is useful only with an even number of nodes, found {len(nodes)}; remove "
            "quorumd, or use lms",
        )
    cman = root.find_child("cman")
    expected = read_number_attribute(cman, "expected_votes") if cman else None
    if expected and cman and not is_flag_set(cman, "two_node") and expected != len(nodes) + own:
        yield warning(
            cman.spot,
            "I97",
            f"expected_votes {expected} ignored, {len(nodes) + own} used: the nodes' votes and the device's",
        )


def _make_device_error(device: Element, text: str) -> Finding:
    return error(device.spot, "I97", f"quorumd: {text}")
