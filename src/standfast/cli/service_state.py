"""Service and node names, and service states and flags, in the formats of the RHCS commands. Pure."""

from standfast.ids import InstanceKind, get_instance_kind
from standfast.wire.control.protocol import ServiceStatus

STATE_NUMBERS = {
    "stopped": 110,
    "starting": 111,
    "started": 112,
    "stopping": 113,
    "failed": 114,
    "uninitialized": 115,
    "checking": 116,
    "recoverable": 117,
    "recovering": 118,
    "disabled": 119,
    "migrating": 120,
}
SERVICE_NAME_MAX = 63  # characters, type included
UNKNOWN_STATE = 255  # of a state that only a newer daemon knows
PARENTHESISED_STATES = frozenset(
    {"stopped", "disabled", "recoverable", "failed"}
)  # the owner shown is the last one
RUNNING_STATES = frozenset({"starting", "started", "stopping"})


def qualify_service_name(name: str) -> str:
    """Return the service's name with its type, which is "service" where none is given."""
    if get_instance_kind(name) in (InstanceKind.COPY, InstanceKind.PRIMARY) and ":" in name:
        return name  # longer than the name of its clone
    return (name if ":" in name else f"service:{name}")[:SERVICE_NAME_MAX]


def get_state_number(state: str) -> int:
    """Return the number that scripts know a state by."""
    return STATE_NUMBERS.get(state, UNKNOWN_STATE)


def get_service_exit_status(service: ServiceStatus) -> int:
    """Return what `clustat -s` exits with: 0 while the service has an owner that works on it, else the state's number."""
    return 0 if service.state in RUNNING_STATES else get_state_number(service.state)


def encode_flag_bits(service: ServiceStatus) -> int:
    """Return the flags as bits: 1 frozen, 2 partial."""
    return int(service.frozen) + 2 * int(service.partial)


def format_flag_letters(service: ServiceStatus) -> str:
    """Return Z for frozen, P for partial."""
    return "Z" * service.frozen + "P" * service.partial


def format_flag_names(service: ServiceStatus, separator: str) -> str:
    """Return the flags as words, "" for none."""
    return separator.join(["frozen"] * service.frozen + ["partial"] * service.partial)
