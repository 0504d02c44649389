"""The attributes of <service> and <vm>. Validation, the model, agent metadata and forms derive from this table."""

from collections.abc import Callable, Sequence
from typing import Any

from msgspec import Struct, structs

from standfast.conf.model import Recovery, Service
from standfast.conf.policy_model import OnFail
from standfast.conf.syntax.document import BLANKS, Element
from standfast.conf.syntax.grammar import (
    COUNT,
    DURATION,
    FLAG,
    INTEGER,
    OWN,
    TEXT,
    AttributeSchema,
    AttributeType,
)
from standfast.conf.syntax.values import parse_duration_s, read_exclusive_rank, read_flag, read_integer

NO_EFFECT = "Without effect"  # the description of an ignored parameter, which editors hide unless it is set


class ServiceAttribute(Struct, frozen=True):
    """One attribute of a service.

    `syntax` gives its validation, its stored spelling and its parser. `parse` replaces that parser; it converts the text
    to the value of `field`, or to None for the field's default.

    `since` is the protocol version that added the attribute, or 0 if the previous release has it. While its field has
    another value than the default, the cluster refuses nodes of that release, which would ignore it.
    """

    name: str
    description: str
    syntax: AttributeSchema = TEXT
    default: str | None = None
    content: str = "string"  # the type in the agent's metadata
    parse: Callable[[str], object] | None = None
    field: str = ""  # of `model.Service`; "" if only agents and views read the attribute
    reconfig: bool = True  # a change does not restart the service
    is_for_vm: bool = True  # the vm agent declares it too
    since: int = 0
    usage: str = ""  # how a message names such a value, if not by the attribute's name


def parse_dependency(text: str) -> str | None:
    """Return the full name of the service that `depend` names, or None if it is empty."""
    name = text.strip(BLANKS)
    return f"service:{name}" if name and ":" not in name else name or None


_PARSERS: dict[AttributeType, Callable[[str], object]] = {
    AttributeType.TEXT: str,
    AttributeType.INTEGER: read_integer,
    AttributeType.FLAG: read_flag,
    AttributeType.DURATION: parse_duration_s,
}
_RECOVERIES = {recovery.value: recovery for recovery in Recovery}
_FAILURE_RESPONSES = {response.value: response for response in OnFail}

SERVICE_ATTRIBUTES = (
    ServiceAttribute("domain", "Failover domain of the service"),
    ServiceAttribute(
        "autostart", "Start the service when the cluster starts", FLAG, "1", "boolean", field="autostart"
    ),
    ServiceAttribute(
        "hardrecovery",
        "Fence the node after every failed stop (1) or after none (0), instead of only after one that hung storage "
        "or an unkillable process blocks",
        FLAG,
        content="boolean",
    ),
    ServiceAttribute(
        "exclusive",
        "Run only on a node that has no other services",
        OWN,
        "0",
        "boolean",
        parse=lambda text: (read_exclusive_rank(text) or 0) > 0,
        field="exclusive",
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
        field="recovery",
    ),
    ServiceAttribute(
        "on_fail",
        "After a failure: recover (apply the recovery policy), fence (the node) or block (wait for an operator)",
        AttributeSchema(AttributeType.WORD, tuple(_FAILURE_RESPONSES)),
        parse=lambda text: _FAILURE_RESPONSES.get(text.strip(BLANKS).lower()),
        field="on_fail",
    ),
    ServiceAttribute(
        "requires",
        "What a failover from a lost node waits for: fencing (the default), or only quorum (the service may then run twice)",
        AttributeSchema(AttributeType.WORD, ("fencing", "quorum")),
        parse=lambda text: text.strip(BLANKS).lower() != "quorum",
        field="requires_fencing",
        is_for_vm=False,
    ),
    ServiceAttribute(
        "local_data",
        "Data on a node's own disk: needed (the default), or disposable (the service may move without them)",
        AttributeSchema(AttributeType.WORD, ("needed", "disposable")),
        parse=lambda text: text.strip(BLANKS).lower() == "disposable",
        field="has_disposable_data",
        is_for_vm=False,
        since=8,
    ),
    ServiceAttribute(
        "depend", "Service that this service depends on", parse=parse_dependency, field="depend"
    ),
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
        field="max_restarts",
    ),
    ServiceAttribute(
        "restart_expire_time",
        "How long a restart counts towards max_restarts",
        DURATION,
        "0",
        field="restart_expire_time_s",
    ),
    ServiceAttribute(
        "failback_delay",
        "How long a node must have been a member before the service moves back to it",
        DURATION,
        field="failback_delay_s",
    ),
    ServiceAttribute(
        "priority",
        "Start order: services with lower numbers start first",
        INTEGER,
        "0",
        "integer",
        field="priority",
        is_for_vm=False,
    ),
    ServiceAttribute("description", "What the service is for; every user can read it in the status"),
)

LATER_ATTRIBUTES = tuple(attribute for attribute in SERVICE_ATTRIBUTES if attribute.field and attribute.since)
"""The attributes whose fields the previous release lacks."""

_FIELD_DEFAULTS = {field.name: field.default for field in structs.fields(Service)}


def parse_service_fields(element: Element) -> dict[str, Any]:
    """Return the fields of `model.Service` that the attributes of a <service> or <vm> set."""
    fields = {}
    for attribute in SERVICE_ATTRIBUTES:
        if attribute.field and (text := element.get(attribute.name)):
            parse = attribute.parse or _PARSERS[attribute.syntax.kind]
            if (value := parse(text)) is not None:
                fields[attribute.field] = value
    return fields


def list_later_attributes_in_use(services: Sequence[Service]) -> list[ServiceAttribute]:
    """Return those of `LATER_ATTRIBUTES` that some service sets to another value than the default."""
    return [
        attribute
        for attribute in LATER_ATTRIBUTES
        if any(getattr(service, attribute.field) != _FIELD_DEFAULTS[attribute.field] for service in services)
    ]
