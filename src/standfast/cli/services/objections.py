"""Shows why a node cannot be spared."""

from standfast.text import replace_unprintable
from standfast.wire.control.objections import Objection


def render_warnings(objections: tuple[Objection, ...], node: str) -> str:
    """Return one warning line for each objection."""
    return "".join(f"warning: {replace_unprintable(objection.describe(node))}\n" for objection in objections)
