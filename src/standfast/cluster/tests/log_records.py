"""What the records of the ordered log consist of: their fields and the words of their vocabularies.

`released_records.json` beside this file has them as the previous release knows them.
To print those of the code as it is: python -m standfast.cluster.tests.log_records
"""

import json
import sys
from enum import EnumMeta
from pathlib import Path

from msgspec import inspect

from standfast.cluster.entry import Entry

RELEASED = Path(__file__).with_name("released_records.json")


def log_records():
    """Return the fields of each record that an entry may hold, and the words of each vocabulary, by name."""
    found = {}
    _collect(inspect.type_info(Entry), found)
    return dict(sorted(found.items()))


def _collect(kind, found):
    if isinstance(kind, inspect.StructType):
        name = kind.tag or kind.cls.__name__  # a tag is sent, the name of a class is not
        if name in found:
            return
        found[name] = [field.encode_name for field in kind.fields]
    if isinstance(kind, inspect.EnumType):
        assert isinstance(kind.cls, EnumMeta)
        found[kind.cls.__name__] = [member.value for member in kind.cls]
    for name in ("types", "fields", "item_types"):
        for part in getattr(kind, name, ()):
            _collect(part, found)
    for name in ("type", "item_type", "key_type", "value_type"):
        if hasattr(kind, name):
            _collect(getattr(kind, name), found)


if __name__ == "__main__":
    json.dump(log_records(), sys.stdout, indent=1)
    print()
