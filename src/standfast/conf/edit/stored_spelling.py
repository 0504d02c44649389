"""Converts typed durations, sizes and flags to the spelling that every release reads in cluster.conf.

The parameters of resource agents are converted by their rules; see `Rule.normalize`.
"""

from collections.abc import Mapping

from standfast.conf.corosync.stall_tolerance import parse_stall_tolerance_ms
from standfast.conf.policy_build import CHECK_TIMES, parse_amount
from standfast.conf.service_attributes import SERVICE_ATTRIBUTES
from standfast.conf.syntax.grammar import FLAG, SHAPES, TIMER_MS_MAX
from standfast.conf.syntax.service_elements import CLONE, GROUPS
from standfast.conf.syntax.values import is_word_flag, parse_duration_s, read_flag
from standfast.quantities import convert_to_seconds, parse_duration_ms, parse_size

# The attributes of each element, by what they store.
_MILLISECONDS = {
    path.rpartition("/")[2]: {
        name for name, one in SHAPES[path].attributes.items() if one.most == TIMER_MS_MAX
    }
    for path in ("cman", "totem", "totem/interface")
}
_SECONDS = {
    "fence_daemon": ("post_join_delay", "post_fail_delay"),
    "import": ("timeout",),
    "rm": ("status_poll_interval",),
    **dict.fromkeys(("quorumd", "heuristic"), ("interval",)),
    **dict.fromkeys(
        ("fencedevice", "device"), ("delay", "login_timeout", "power_timeout", "power_wait", "shell_timeout")
    ),
}
_DURATIONS = {
    "action": ("interval", "timeout"),
    "healthcheck": CHECK_TIMES,
    **dict.fromkeys(GROUPS, ("restart_expire_time", "failback_delay")),
}
_FLAGS = {
    *(
        (path.rpartition("/")[2], name)
        for path, shape in SHAPES.items()
        for name, one in shape.attributes.items()
        if one == FLAG
    ),
    *((kind, one.name) for kind in GROUPS for one in SERVICE_ATTRIBUTES if one.syntax == FLAG),
}


def normalize_attributes(kind: str, values: Mapping[str, str]) -> dict[str, str]:
    """Return the attributes of an element as they are stored. Valid and unintelligible values stay unchanged."""
    return {name: normalize_attribute(kind, name, text) for name, text in values.items()}


def normalize_attribute(kind: str, name: str, text: str) -> str:
    """Return the stored spelling of one attribute."""
    if (kind, name) in _FLAGS and is_word_flag(text):
        return "1" if read_flag(text) else "0"
    if name in _SECONDS.get(kind, ()) or (
        name in _DURATIONS.get(kind, ()) and parse_duration_s(text) is None
    ):
        return convert_to_seconds(text)
    number, unit = None, ""
    if name in _MILLISECONDS.get(kind, ()) and text.rstrip()[-1:].isalpha():
        number = parse_duration_ms(text)
    elif (kind, name) == ("totem", "stall_tolerance") and parse_stall_tolerance_ms(text) is None:
        total_ms = parse_duration_ms(text)
        number, unit = parse_stall_tolerance_ms(f"{total_ms or 0}ms"), "ms"
    elif (kind in {"capacity", "demand"} or (kind, name) == (CLONE, "max_lag")) and parse_amount(
        text
    ) is None:
        number = parse_size(text)
    return text if number is None else f"{number}{unit}"
