"""The boot server's copies of the files that its nodes keep (wire/kept_files.py), which they get back at boot."""

from collections.abc import Iterator
from pathlib import Path

from msgspec.structs import replace

from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import Site
from standfast.decoding import UnreadableError, from_json
from standfast.linux.diskless_node import BYTES_MAX, classify_file
from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.files import read_file
from standfast.wire.checksum import encode_with_checksum, verify_checksum
from standfast.wire.kept_files import SETTINGS, Keeping, KeptFile, NodeFileReport
from standfast.wire.steps.node_steps import ALERTS_FILE

REPORT_BYTES_MAX = 2 * BYTES_MAX


def read_file_report(paths: BootPaths, node: str) -> NodeFileReport | None:
    """Return a node's last report, or None if it has made none or the file is damaged. Raises OSError."""
    try:
        data = read_file(Path(paths.kept_files_dir, node), REPORT_BYTES_MAX)
        verify_checksum(data)
        return from_json(data, NodeFileReport, bytes_max=REPORT_BYTES_MAX)
    except FileNotFoundError, UnreadableError:
        return None


def save_file_report(paths: BootPaths, node: str, report: NodeFileReport) -> None:
    """Store the files that a node may keep. Its identity must be written afterwards. Raises OSError."""
    files = tuple(file for file in report.files if classify_file(file.path) in {*SETTINGS, Keeping.FENCING})
    stored = replace(report, files=files, has_met_peer=False)
    if stored != read_file_report(paths, node):
        Path(paths.kept_files_dir).mkdir(mode=0o700, parents=True, exist_ok=True)
        replace_file_durably(Path(paths.kept_files_dir, node), encode_with_checksum(stored))


def list_kept_files(paths: BootPaths, site: Site, node: str) -> tuple[KeptFile, ...]:
    """Return the files that a node gets back. A new node gets the shared ones of another. Raises OSError."""
    if (own := read_file_report(paths, node)) is not None:
        return own.files
    reports = (read_file_report(paths, other.name) for other in site.nodes)
    files = next((report.files for report in reports if report is not None), ())
    return tuple(file for file in files if classify_file(file.path) is Keeping.SHARED)


def describe_differing_alerts(paths: BootPaths, site: Site) -> Iterator[str]:
    """Yield a problem if the nodes' alert settings differ, as after a boot that has missed a change. Raises OSError."""
    nodes: dict[bytes, list[str]] = {}
    for node in site.nodes:
        if report := read_file_report(paths, node.name):
            text = b"".join(file.data for file in report.files if file.path == ALERTS_FILE)
            nodes.setdefault(text, []).append(node.name)
    if len(nodes) > 1:
        yield (
            f"The alert settings of {' differ from those of '.join(map(', '.join, nodes.values()))}. On a node with "
            "the right ones, run: standfast alert sync"
        )
