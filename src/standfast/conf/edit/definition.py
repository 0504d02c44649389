"""The JSON definition that `standfast config declare` reads, and that the Ansible collection sends."""

from typing import Annotated, Literal

from msgspec import Meta, Struct

from standfast.conf.syntax.parse import BYTES_MAX
from standfast.decoding import from_json

# Fractions must be strings, because YAML would turn a version such as 2.10 into 2.1.
Values = dict[Annotated[str, Meta(pattern="^[^=@]+$")], str | int | bool | None]


class FenceDevice(Struct, frozen=True, forbid_unknown_fields=True):
    """The arguments of `fence device add`."""

    name: str
    agent: str
    settings: Values = {}
    nodes: dict[str, Values] = {}
    method: str = ""


class Domain(Struct, frozen=True, forbid_unknown_fields=True):
    """The arguments of `domain add`."""

    name: str
    nodes: tuple[str, ...]
    settings: Values = {}


class Resource(Struct, frozen=True, forbid_unknown_fields=True):
    """The arguments of `resource add`."""

    agent: str
    settings: Values = {}
    parent: str | None = None


class Constraint(Struct, frozen=True, forbid_unknown_fields=True):
    """The arguments of `constraint add`."""

    kind: Literal["prefer", "require", "colocate", "separate", "after"]
    targets: tuple[str, ...] = ()
    settings: Values = {}


class Service(Struct, frozen=True, forbid_unknown_fields=True):
    """A service with its resources and constraints."""

    name: str
    settings: Values = {}
    resources: tuple[Resource, ...] = ()
    constraints: tuple[Constraint, ...] = ()


class HealthCheck(Struct, frozen=True, forbid_unknown_fields=True):
    """The arguments of `node healthcheck add`. Without `services`, the constraints on the check stay as they are."""

    name: str
    settings: Values = {}
    services: tuple[str, ...] | None = None
    keep_running: bool = False

    def __post_init__(self) -> None:
        if self.keep_running and self.services is None:
            raise ValueError("keep_running needs services")


class Definition(Struct, frozen=True, forbid_unknown_fields=True):
    """The desired configuration. None leaves the existing items of that kind unchanged."""

    settings: Values = {}
    links: tuple[Values, ...] | None = None
    fence_devices: tuple[FenceDevice, ...] | None = None
    domains: tuple[Domain, ...] = ()
    services: tuple[Service, ...] | None = None
    health_checks: tuple[HealthCheck, ...] | None = None

    def __post_init__(self) -> None:
        if self.domains and self.services is None:
            raise ValueError("domains can only be declared together with services")
        for items in (self.fence_devices or (), self.domains, self.services or (), self.health_checks or ()):
            seen = set()
            for item in items:
                if item.name in seen:
                    raise ValueError(f'"{item.name}" is declared twice')
                seen.add(item.name)


def decode_definition(data: bytes) -> Definition:
    """Decode a definition in UTF-8, with or without a byte order mark. Raises UnreadableError."""
    return from_json(data.removeprefix(b"\xef\xbb\xbf"), Definition, bytes_max=BYTES_MAX)


def format_values(values: Values) -> list[str]:
    """Return KEY=VALUE arguments in sorted order. Booleans become 1 and 0, and None unsets the key."""
    return [
        f"{key}={int(value) if isinstance(value, int) else value or ''}"
        for key, value in sorted(values.items())
    ]
