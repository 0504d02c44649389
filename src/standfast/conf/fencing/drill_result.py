"""The result of a drill of one fence method, and the settings to which that result belongs."""

from msgspec import Struct, json

from standfast.checksums import compute_checksum
from standfast.conf.fencing.fence_agent_quirks import MANUAL, WATCHDOG, agent_name
from standfast.conf.fencing.fence_option_names import PASSWORD_KEYS, normalize_option_name
from standfast.conf.fencing.self_fencing import is_self_fencing
from standfast.conf.model import Arguments, FenceMethod
from standfast.conf.redact import redact_arguments

# A new password belongs to the same account, and a check tests it. A delay changes when a device acts, but not what it does.
_UNTESTED_KEYS = PASSWORD_KEYS | {"delay"}


class DrillResult(Struct, frozen=True, kw_only=True):
    """The last drill of the method whose settings have this `digest`.

    `failure` is the cause, or "" if the drill has passed. `cut_ms` is the time from the start of the method until all its
    devices had confirmed that the node is off. It is 0 if the method does not switch power.
    """

    digest: str
    cut_ms: int = 0
    failure: str = ""


def can_be_drilled(method: FenceMethod) -> bool:
    """Return False if a method cannot fence a healthy node by itself.

    It may wait for an operator, for a crash dump, or for a watchdog without a lease, which a member keeps feeding.
    """
    agents = {agent_name(step.agent) for step in method.steps if not is_self_fencing(step)}
    return bool(method.steps) and agents.isdisjoint({*MANUAL, WATCHDOG, "fence_kdump"})


def list_tested_settings(method: FenceMethod) -> list[tuple[str, Arguments]]:
    """Return the agent of each device of a method, with the settings whose change calls for a new drill."""
    return [
        (
            step.agent,
            tuple(
                sorted(
                    pair for pair in step.arguments if normalize_option_name(pair[0]) not in _UNTESTED_KEYS
                )
            ),
        )
        for step in method.steps
    ]


def compute_method_digest(method: FenceMethod) -> str:
    """Return the key under which a method's drill is stored. It must never change, and reveals no secret."""
    public = [
        (agent, redact_arguments(settings, "device")) for agent, settings in list_tested_settings(method)
    ]
    return compute_checksum(json.encode(public), size=8)
