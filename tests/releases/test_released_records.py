"""The control socket and the management agent stay compatible with the previous release."""

import re
from pathlib import Path
from typing import get_args

import pytest
from msgspec import Struct
from msgspec.structs import fields
from tests.support.releases import PREVIOUS

from standfast.wire.control import protocol as control
from standfast.wire.management import ricci

RELEASED = Path(__file__).parents[1] / "golden/control_socket"
"""A file for each interface, a line for each record: name, tag, and fields with types; `!`: required.

They omit the records that the previous release uses only with still earlier ones.
"""

INTERFACES = {f"released-{PREVIOUS}": control, f"ricci-{PREVIOUS}": ricci}

RELEASED_NAMES = {
    "ServiceOperationResult": "Operated",
    "StatusUpdate": "StatusNews",
    "RolloutStatus": "RolloutStanding",
    "NodeSupportData": "NodePart",
    "ClusterSupportData": "NodeParts",
    "GetAlternativeNodes": "GetOtherPlaces",
    "AlternativeNode": "OtherPlace",
    "AlternativeNodes": "OtherPlaces",
    "CommandExited": "Ended",
    "SubscribeToReports": "Follow",
    "ServiceForecast": "Fate",
}
"""The names that the files use for records that were renamed later. Class names are not sent."""


def use_released_names(text: str) -> str:
    return re.sub(r"\w+", lambda word: RELEASED_NAMES.get(word[0], word[0]), text)


def records(kind: object) -> dict[str, type[Struct]]:
    """Return the records of which a type consists, by name."""
    found: dict[str, type[Struct]] = {}
    left = [kind]
    while left:
        one = left.pop()
        left += get_args(one)
        if isinstance(one, type) and issubclass(one, Struct) and one.__name__ not in found:
            found[one.__name__] = one
            left += [field.type for field in fields(one)]
    return {use_released_names(name): record for name, record in found.items()}


def described(record: type[Struct]) -> set[str]:
    """Return a record's fields as they stand in the file."""
    named = (
        (field, re.sub(r"\b(\w+\.)+", "", _name(field.type)).replace(" ", "")) for field in fields(record)
    )
    return {f"{field.encode_name}{'!' * field.required}:{use_released_names(kind)}" for field, kind in named}


def _name(kind: object) -> str:
    name = kind.__name__ if isinstance(kind, type) and not get_args(kind) else str(kind)
    return re.sub(r"^(typing\.Annotated\[.*\]) \| None$", r"Optional[\1]", name)  # as before Python 3.14


@pytest.mark.parametrize("file", INTERFACES)
def test_released_records_are_still_understood(file: str) -> None:
    current = records(INTERFACES[file].Call | INTERFACES[file].Answer)
    for line in (RELEASED / f"{file}.txt").read_text().splitlines():
        name, tag, *released = line.split()
        now = current[name]
        assert str(now.__struct_config__.tag) == tag, name
        assert set(released) - described(now) == set(), name
        assert [field for field in described(now) - set(released) if "!" in field] == [], name
