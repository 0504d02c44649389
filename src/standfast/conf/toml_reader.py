"""Reads TOML settings files, with error messages for the people who edit them."""

import codecs
import re
import tomllib
from enum import Enum

from msgspec import ValidationError, convert, inspect

from standfast.conf.checks.findings import SourcePosition
from standfast.conf.syntax.typographic_characters import find_typographic_character
from standfast.decoding import collapse_to_line

_MESSAGES = {  # msgspec's wording, and ours
    "Object missing required field": "missing setting",
    "Object contains unknown field": "unknown setting",
    "Invalid enum value": "invalid value",
    r"Expected `int`, got `\w+` - at": "expected a whole number, without quotation marks, for",
    r"Expected `array`, got `object` - at `(\w+)`": r"expected a list for `\1`; a list of tables is written [[\1]]",
    r"Expected `array`, got `\w+` - at": 'expected a list, such as ["one", "two"], for',
    r"Expected `str[ |\w]*`, got `\w+` - at": "expected a string in quotation marks for",
    r"Expected `object[ |\w]*`, got `\w+` - at": "expected a table for",
    " - at `": " in `",
}


class TomlError(ValueError):
    """The file cannot be used; the message names the line or the setting."""


def decode_file_text(data: bytes) -> str:
    """Return the text of a file in UTF-8, or in UTF-16 with a byte order mark. Raises TomlError."""
    try:
        return data.decode(
            "utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig"
        )
    except UnicodeDecodeError as failure:
        line = data.count(b"\n", 0, failure.start) + 1
        raise TomlError(f"line {line}: invalid UTF-8; save the file as UTF-8") from failure


def parse_toml[T](text: str, kind: type[T]) -> T:
    """Return the settings in `text` as a `kind`. Raises TomlError."""
    text = text.removeprefix("\ufeff")
    try:
        tables = tomllib.loads(text)
    except (ValueError, RecursionError) as failure:
        place = re.search(r"at line (\d+), column (\d+)\)$", str(failure))
        sign = (
            find_typographic_character(text.split("\n"), SourcePosition(int(place[1]), int(place[2])))
            if place
            else None
        )
        message = (
            collapse_to_line(str(failure), 300) if sign is None else f"line {sign.spot.line}: {sign.text}"
        )
        raise TomlError(message) from failure
    return convert_table_to_struct(tables, kind)


def convert_table_to_struct[T](table: object, kind: type[T]) -> T:
    """Return a parsed TOML table as a `kind`. Raises TomlError."""
    try:
        return convert(table, kind)
    except ValidationError as failure:
        message = str(failure).replace("`$.", "`")
        if invalid := re.fullmatch(r"Invalid enum value .*[`.](\w+)`", message):
            choices = _list_choices(inspect.type_info(kind), invalid[1])
            message += f"; use one of: {', '.join(str(choice.value) for choice in choices)}"
        for pattern, replacement in _MESSAGES.items():
            message = re.sub(pattern, replacement, message)
        message = re.sub(
            r"\[(\d{1,9})\](.*`)", lambda found: f"{found[2]} (entry {int(found[1]) + 1})", message
        )
        raise TomlError(collapse_to_line(message, 300)) from failure


def _list_choices(info: inspect.Type, setting: str, name: str = "") -> list[Enum]:
    """Return the values of the enum field called `setting`, anywhere below a type."""
    match info:
        case inspect.EnumType() if name == setting:
            return list(info.cls)
        case inspect.StructType():
            return [
                choice for field in info.fields for choice in _list_choices(field.type, setting, field.name)
            ]
        case inspect.UnionType():
            return [choice for member in info.types for choice in _list_choices(member, setting, name)]
        case inspect.CollectionType():
            return _list_choices(info.item_type, setting, name)
        case _:
            return []
