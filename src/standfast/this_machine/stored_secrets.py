"""Finds the secrets in every version of cluster.conf on this machine. A log can still contain a former password."""

from collections.abc import Iterator
from pathlib import Path

from standfast.conf.redact import collect_secrets, find_secrets_in_text
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import BYTES_MAX, parse_or_report
from standfast.this_machine.conf_file import read_file
from standfast.wire.paths import VERSION_SUFFIX, paths_under


def read_stored_secrets(prefix: str) -> Iterator[tuple[frozenset[str], Document | None]]:
    """Yield the secrets of each file, with its document unless it is malformed. Raises OSError."""
    for file in _list_conf_files(prefix):
        data = read_file(str(file), BYTES_MAX)
        secrets, found = find_secrets_in_text(data.decode(errors="replace")), parse_or_report(data)
        yield (secrets | collect_secrets(found), found) if isinstance(found, Document) else (secrets, None)


def _list_conf_files(prefix: str) -> Iterator[Path]:
    """Yield cluster.conf, its backup and the stored versions that have been active."""
    paths = paths_under(prefix)
    conf, kept = Path(paths.cluster_conf), Path(paths.versions)
    yield from (file for file in (conf, conf.with_name(f"{conf.name}.old")) if file.exists())
    if kept.is_dir():
        yield from sorted(file for file in kept.iterdir() if file.name.endswith(VERSION_SUFFIX))
