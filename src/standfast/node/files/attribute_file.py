"""Passes a node's own transient attributes to its next daemon, in case no other daemon keeps the cluster state."""

import logging

from msgspec import Struct

from standfast.decoding import UnreadableError
from standfast.ids import BootId
from standfast.linux import file_replacement, files
from standfast.node.files.node_paths import NodePaths
from standfast.wire.attributes import NodeAttribute
from standfast.wire.checksum import encode_with_checksum

logger = logging.getLogger(__name__)


class SavedAttributes(Struct, frozen=True):
    """The current values, and the writes that the cluster has not confirmed."""

    boot_id: BootId
    values: tuple[NodeAttribute, ...] = ()
    unconfirmed: tuple[NodeAttribute, ...] = ()


def read_saved_attributes(paths: NodePaths, boot_id: BootId) -> SavedAttributes:
    """Return what an earlier daemon of this boot has saved. A damaged file counts as empty."""
    try:
        saved = files.read_typed_json(paths.attributes, SavedAttributes)
    except OSError, UnreadableError:
        return SavedAttributes(boot_id)
    return saved if saved.boot_id == boot_id else SavedAttributes(boot_id)


def save_attributes(paths: NodePaths, saved: SavedAttributes) -> None:
    """Replace the file, or remove the outdated one if that fails."""
    try:
        files.replace_or_overwrite_file(paths.attributes, encode_with_checksum(saved))
    except OSError as error:
        file_replacement.remove_file(paths.attributes)
        logger.warning(
            "attributes.not-saved", extra={"file": str(paths.attributes), "reason": error.strerror}
        )
