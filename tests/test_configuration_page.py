"""docs/reference/cluster-conf.md lists exactly what conf/settings_without_effect.py says has no effect.

REWRITE=1 renews its tables. Its whole file can be used as it is.
"""

import os
import re
from collections.abc import Mapping
from pathlib import Path

from standfast.conf.load import load
from standfast.conf.settings_without_effect import OBSOLETE, PARTLY_IMPLEMENTED, UNIMPLEMENTED

PAGE = Path(__file__).resolve().parents[1] / "docs/reference/cluster-conf.md"


def table(title: str, entries: Mapping[str, str]) -> str:
    """The rows for a list of conf/settings_without_effect.py, as the page has them."""
    rows = (f"| `{name}` | {reason} |" for name, reason in entries.items())
    return "\n".join((f"| Setting | {title} |", "|---|---|", *rows)) + "\n"


def renewed(page: str) -> str:
    """The page with its tables as they should be: each follows its mark and ends with the next empty line."""
    for mark, title, entries in (
        ("not yet", "Actual behaviour", UNIMPLEMENTED),
        ("in part", "Actual behaviour", PARTLY_IMPLEMENTED),
        ("never", "Reason", OBSOLETE),
    ):
        before, line, after = page.partition(f"<!-- dormant: {mark} -->\n")
        page = before + line + "\n" + table(title, entries) + re.sub(r"^\n(\|[^\n]*\n)+", "", after)
    return page


def test_page_lists_what_has_no_effect() -> None:
    page = PAGE.read_text(encoding="utf-8")
    if os.environ.get("REWRITE") == "1":
        PAGE.write_text(renewed(page), encoding="utf-8")
    assert renewed(page) == page or os.environ.get("REWRITE") == "1"


def test_whole_file_of_the_page_has_no_findings() -> None:
    (whole,) = re.findall(
        r"^```xml\n(<\?xml.*?)^```$", PAGE.read_text(encoding="utf-8"), re.MULTILINE | re.DOTALL
    )
    loaded = load("page", whole.encode())
    assert (loaded.lines, loaded.cluster is not None) == ((), True)
