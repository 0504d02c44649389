"""Serves this node's versions of cluster.conf to users who may not read the files."""

from pathlib import Path

from msgspec import Struct

from standfast.conf.redact import redact_document
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import BYTES_MAX, parse_or_report
from standfast.conf.syntax.write import render_canonical_xml
from standfast.this_machine.conf_file import list_archived_versions, read_archived_version, read_file
from standfast.wire.control.config import LOCAL_FILE, StoredConfig
from standfast.wire.control.protocol import Failure
from standfast.wire.paths import VERSION_SUFFIX


class ConfigArchiveReader(Struct, frozen=True):
    """The node's cluster.conf, and the directory of the versions that were active."""

    cluster_conf: Path
    versions: Path

    def read(self, version: int, active: str | None, *, with_secrets: bool) -> StoredConfig | Failure:
        """Return the answer to GetConfig. `active` is the text of the version if it is the active one. Blocks."""
        path = self.cluster_conf if version == LOCAL_FILE else self.versions / f"{version}{VERSION_SUFFIX}"
        stored: dict[int, int] = {}
        try:
            stored = list_archived_versions(self.versions)
            read = read_file if version == LOCAL_FILE else read_archived_version
            data = read(str(path), BYTES_MAX) if active is None else active.encode()
        except FileNotFoundError:
            return StoredConfig(document=None, versions=stored)
        except OSError as error:
            return Failure(code="request-failed", text=f"the daemon cannot read {path}: {error.strerror}")
        if with_secrets:
            return StoredConfig(document=data.decode(errors="replace"), versions=stored)
        document = parse_or_report(data)
        # Secrets cannot be located in a damaged file, so none of its text is sent.
        text = render_canonical_xml(redact_document(document)) if isinstance(document, Document) else ""
        return StoredConfig(document=text, versions=stored, is_masked=True)
