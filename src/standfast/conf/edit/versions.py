"""Sets config_version. No other edit changes it, so that any number of edits make one new version."""

from msgspec.structs import replace

from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.edit.splice import apply_splices, edit_document, set_attribute
from standfast.conf.nodes import CONFIG_VERSION_MAX, read_config_version
from standfast.conf.syntax.document import BLANKS, Document

_SINGLE_SECTIONS = ("clusternodes", "fencedevices", "rm")  # an edit searches only the first of each


def compute_next_version(document: Document) -> int:
    """Return the config_version of an edited copy. Raises ConfError if the document cannot be edited."""
    root, file = document.root, document.file
    if root.name != "cluster":
        raise make_edit_error(f"{file}:{root.line}: root element is <{root.name}>, expected <cluster>")
    text = root.get("config_version")
    if text is None or not text.strip(BLANKS):
        raise make_edit_error('Can\'t find "config_version" in config file')
    version = read_config_version(text)
    if version is None:
        raise make_edit_error(
            f'{file}:{root.line}: config_version "{text}" is not a positive integer; correct it first'
        )
    for name in _SINGLE_SECTIONS:
        first, *more = root.elements(name) or (root,)
        if more:
            what = f"second {name} element (first at line {first.line})"
            raise make_edit_error(f"{file}:{more[0].line}: {what}; merge the two before editing")
    if version == CONFIG_VERSION_MAX:
        raise make_edit_error(f"{file}:{root.line}: config_version {version} cannot be raised any more")
    return version + 1


def check_editable(document: Document) -> None:
    """Raise ConfError if the document has no usable config_version, or a duplicated section."""
    compute_next_version(document)


def increment_config_version(document: Document) -> Document:
    """Return the document with the next config_version. Raises ConfError if it cannot be edited."""
    return set_config_version(document, compute_next_version(document))


def set_config_version(document: Document, version: int) -> Document:
    """Return the document with this config_version and nothing else changed."""
    root = document.root
    splice = set_attribute(document, root, "config_version", str(version))
    old = document.text[splice.start : splice.end]
    if root.place is None or len(old) != len(splice.text) or not old.isdecimal():
        return edit_document(document, splice)
    # No position changes, so a large file need not be parsed again.
    text = apply_splices(document.text, (splice,))
    attributes = tuple((dict(root.attributes) | {"config_version": splice.text}).items())
    place = replace(root.place, head=text[root.place.start : root.place.head_end])
    return replace(document, text=text, root=replace(root, attributes=attributes, place=place))
