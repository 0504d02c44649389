"""The attributes of <service> and <vm>. Validation, the model, agent metadata and forms derive from this table."""

from collections.abc import Callable
from typing import Any

from msgspec import Struct

from standfast.conf.model import Recovery
from standfast.conf.policy_model import OnFail
from standfast.conf.syntax.document import BLANKS, Element
from standfast.conf.syntax.grammar import COUNT, FLAG, INTEGER, OWN, TEXT, AttributeSchema, AttributeType
from standfast.conf.syntax.values import parse_duration_s, read_exclusive_rank, read_flag, read_integer

NO_EFFECT = "Without effect"  # the description of an ignored parameter, which editors hide unless it is set


class ServiceAttribute(Struct, frozen=True):
    """One attribute of a service.

    `parse` converts its text to the value of a field of `model.Service`, or to None for the field's default.
    """

    name: str
    description: str
    syntax: AttributeSchema = TEXT
    default: str | None = None
    content: str = "string"  # the type in the agent's metadata
    parse: Callable[[str], object] | None = None
    field: str = ""  # the field's name, if it is not `name`
    reconfig: bool = True  # a change does not restart the service
    is_for_vm: bool = True  # the vm agent declares it too


def parse_dependency(text: str) -> str | None:
    """Return the full name of the service that `depend` names, or None if it is empty."""
    name = text.strip(BLANKS)
    return f"service:{name}" if name and ":" not in name else name or None


_RECOVERIES = {one.value: one for one in Recovery}
_FAILURE_RESPONSES = {one.value: one for one in OnFail}

SERVICE_ATTRIBUTES = (
    ServiceAttribute("domain", "Failover domain of the service"),
    ServiceAttribute(
        "autostart", "Start the service when the cluster starts", FLAG, "1", "boolean", parse=read_flag
    ),
    ServiceAttribute("hardrecovery", "Fence the node if the service fails to stop", FLAG, "0", "boolean"),
    ServiceAttribute(
        "exclusive",
        "Run only on a node that has no other services",
        OWN,
        "0",
        "boolean",
        parse=lambda text: (read_exclusive_rank(text) or 0) > 0,
    ),
    ServiceAttribute(
        "nfslock",
        "Make the NFS server release the file systems before unmounting them",
        FLAG,
        "0",
        "boolean",
        reconfig=False,
        is_for_vm=False,
    ),
    ServiceAttribute("nfs_client_cache", NO_EFFECT, INTEGER, "0", "integer", is_for_vm=False),
    ServiceAttribute(
        "recovery",
        "Recovery policy: restart, relocate, disable or restart-disable",
        AttributeSchema(AttributeType.WORD, tuple(_RECOVERIES)),
        "restart",
        parse=lambda text: _RECOVERIES.get(text.strip(BLANKS).lower()),
    ),
    ServiceAttribute(
        "on_fail",
        "After a failure: recover (apply the recovery policy), fence (the node) or block (wait for an operator)",
        AttributeSchema(AttributeType.WORD, tuple(_FAILURE_RESPONSES)),
        parse=lambda text: _FAILURE_RESPONSES.get(text.strip(BLANKS).lower()),
    ),
    ServiceAttribute(
        "requires",
        "What a failover from a lost node waits for: fencing (the default), or only quorum (the service may then run twice)",
        AttributeSchema(AttributeType.WORD, ("fencing", "quorum")),
        parse=lambda text: text.strip(BLANKS).lower() != "quorum",
        field="requires_fencing",
        is_for_vm=False,
    ),
    ServiceAttribute("depend", "Service that this service depends on", parse=parse_dependency),
    ServiceAttribute(
        "depend_mode",
        "hard: stop with the other service; soft: only start after it",
        AttributeSchema(AttributeType.WORD, ("hard", "soft")),
        "hard",
        parse=lambda text: text.strip(BLANKS).lower() != "soft",
        field="depend_hard",
    ),
    ServiceAttribute(
        "max_restarts",
        "Restarts allowed within restart_expire_time before the service is relocated; an explicit 0 means no limit",
        COUNT,
        "0",
        parse=read_integer,
    ),
    ServiceAttribute(
        "restart_expire_time",
        "How long a restart counts towards max_restarts",
        OWN,
        "0",
        parse=parse_duration_s,
        field="restart_expire_time_s",
    ),
    ServiceAttribute(
        "failback_delay",
        "How long a node must have been a member before the service moves back to it",
        OWN,
        parse=parse_duration_s,
        field="failback_delay_s",
    ),
    ServiceAttribute(
        "priority",
        "Start order: services with lower numbers start first",
        INTEGER,
        "0",
        "integer",
        parse=read_integer,
        is_for_vm=False,
    ),
    ServiceAttribute("description", "What the service is for; every user can read it in the status"),
)


def parse_service_fields(element: Element) -> dict[str, Any]:
    """Return the fields of `model.Service` that the attributes of a <service> or <vm> set."""
    return {
        one.field or one.name: value
        for one in SERVICE_ATTRIBUTES
        if one.parse and (text := element.get(one.name)) and (value := one.parse(text)) is not None
    }
