"""Collects a support bundle from this node, from the other nodes through the daemon, and from the event log."""

import os
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from importlib.metadata import version
from itertools import groupby
from pathlib import Path
from threading import Thread

from msgspec import Struct

from standfast.cli.ledger import report
from standfast.cli.rhcs import clustat
from standfast.cli.support import node_diagnostics
from standfast.cli.support.archive import ArchiveEntry
from standfast.cli.support.passwords import Passwords
from standfast.cli.support.record_copy import RecordCopyProcess
from standfast.cli.times import format_local_time
from standfast.conf.redact_output import Redactor, make_redactor, redact_json_line
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import BYTES_MAX, parse_or_report
from standfast.decoding import UnreadableError
from standfast.errors import UnreachableError
from standfast.operations.daemon_client import DaemonRequestSender, extract_status, make_daemon_client
from standfast.operations.ledger_files import read_with_preceding_month
from standfast.text import format_table
from standfast.this_machine.conf_file import read_file
from standfast.this_machine.node_settings import find_node_name
from standfast.wire.control.protocol import LINE_BYTES_MAX, Failure, GetStatus, Status, decode_answer
from standfast.wire.control.support import ClusterSupportData, GatherSupport, NodeSupportData, unpack_files
from standfast.wire.ledger import DAY_MS, Gap, LedgerLine, encode_line, make_log_file_name, read_lines
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

OTHERS_S_MAX = 90.0  # longest wait for the other nodes; the daemon itself gives up earlier
OWN_S_MAX = 90.0  # slower local items are omitted
LOG_CHARS_MAX = 16 * 1024 * 1024  # of each log of this node
LEDGER_BYTES_MAX = 32 * 1024 * 1024  # the newest lines
REPORT_COLUMNS = 110


README = """\
Support bundle for cluster "{cluster}", covering the period since {since}.
Collected on {node} at {now} by standfast {version}.

Passwords are replaced with ****. Names and addresses of machines and people are not.

Begin with
  report.html             summary with a timeline; open it in a browser (report.txt: the same as text)
  {node}/status.txt, {node}/doctor.txt

Investigate on any machine with standfast (read-only; no cluster is needed)
  standfast replay record.gz                      the inputs and decisions of {node}'s daemon
  standfast replay record.gz --at 20:31           the whole cluster at that time
  STANDFAST_PREFIX="$PWD/{node}" standfast report --since "{since}"
  STANDFAST_PREFIX="$PWD/{node}" standfast why SERVICE --at 20:31
  Times are shown in your own time zone; {node} has {zone}: put TZ={zone} before the commands to use that zone.

In the directory of each node
  versions.txt            standfast, Python, corosync, kernel and system; the node's clock
  status.txt, doctor.txt  output of `standfast status` and `standfast doctor`
  links.txt               corosync's links and votes, the machine's addresses
  storage.txt             shared disks, lockspaces, mounts and application locks, if any
  journal.txt, *.log      logs of standfastd and corosync
  etc                     cluster.conf and corosync.conf
  var/lib/standfast       the daemon's history, all fencings, and the shared event log ({node}'s copy)
  left-out.txt            what could not be collected, and why

Nodes
{nodes}
"""


ANSWER_S_MAX = 10.0  # longest wait for the daemon
LAST_STATUS = "status.json"  # in the run directory: what the daemon last knew of the cluster


class NodeIdentity(Struct, frozen=True, kw_only=True):
    """The cluster and node names. `daemon_error` says why the daemon, and therefore the other nodes, cannot be queried."""

    cluster: str
    node: str
    daemon_error: str = ""


def identify_local_node(ask: DaemonRequestSender, environ: Mapping[str, str]) -> NodeIdentity:
    """Return the identity of the local node and its cluster."""
    try:
        return _identify_from_status(extract_status(ask(GetStatus(local=True), timeout_s=ANSWER_S_MAX)), "")
    except UnreachableError as failure:
        return _identify_from_files(environ, str(failure))


def _identify_from_status(status: Status, trouble: str) -> NodeIdentity:
    node = next((node.name for node in status.nodes if node.local), os.uname().nodename)
    return NodeIdentity(cluster=status.cluster, node=node, daemon_error=trouble)


def _identify_from_files(environ: Mapping[str, str], trouble: str) -> NodeIdentity:
    paths = paths_under(environ.get(PREFIX_VARIABLE, ""))
    try:
        last = decode_answer(read_file(str(Path(paths.run_dir, LAST_STATUS)), LINE_BYTES_MAX))
        if isinstance(last, Status):
            return _identify_from_status(last, trouble)
    except OSError, UnreadableError:
        pass  # the daemon exited cleanly or never ran
    try:
        found = parse_or_report(read_file(paths.cluster_conf, BYTES_MAX))
    except OSError:
        found = None
    name = found.root.get("name") if isinstance(found, Document) else None
    return NodeIdentity(cluster=name or "cluster", node=find_node_name(environ), daemon_error=trouble)


class BundleContents(Struct, frozen=True, kw_only=True):
    """The contents of a support bundle. `nodes` has the result for each node; `remarks` explains omissions."""

    contents: tuple[ArchiveEntry, ...]
    nodes: tuple[tuple[str, str], ...]
    remarks: tuple[str, ...]


class TimeWindow(Struct, frozen=True):
    """The time window that the bundle covers, ending now."""

    since_ms: int
    now_ms: int

    @property
    def past_s(self) -> int:
        """The length of the window in seconds."""
        return (self.now_ms - self.since_ms) // 1000


def collect_bundle(
    environ: Mapping[str, str],
    here: NodeIdentity,
    span: TimeWindow,
    passwords: Passwords,
    say: Callable[[str], None],
) -> BundleContents:
    """Collect all parts of the bundle concurrently. `say` receives progress messages."""
    hide = make_redactor(passwords.known)
    parts: list[NodeSupportData] = []

    def ask_others() -> None:
        parts.extend(_fetch_peer_diagnostics(make_daemon_client(environ), span.past_s, say))

    others = Thread(target=ask_others, daemon=True)
    with RecordCopyProcess(environ, span.since_ms // 1000, passwords.known) as copying:
        if not here.daemon_error:
            others.start()
        reports, own = _collect_local_files(environ, here.node, span, hide, say)
        while others.is_alive():
            others.join(node_diagnostics.PROGRESS_INTERVAL_S)
        while not copying.is_done(node_diagnostics.PROGRESS_INTERVAL_S):
            say("Still copying the recording of this node's daemon")
        copied = copying.result()
    nodes = [(here.node, "collected locally")]
    for part in parts:
        files, trouble = _unpack_and_redact_node_files(part, hide)
        own += files
        nodes.append((part.node, f"not included: {hide(trouble)}" if trouble else "collected remotely"))
    remarks = list(passwords.remarks)
    if copied.error:
        remarks.append(f"record.gz: {copied.error}")
    if here.daemon_error:
        remarks.append(f"the other nodes: {here.daemon_error}")
    record = [ArchiveEntry("record.gz", copied.data)] if copied.data else []
    readme = README.format(
        cluster=here.cluster,
        node=here.node,
        version=version("standfast"),
        since=format_local_time(span.since_ms),
        now=format_local_time(span.now_ms),
        zone=_format_time_zone(span.now_ms),
        nodes=format_table([("", *row) for row in nodes]).rstrip(),
    )
    if remarks:
        readme += "\nLeft out\n" + "".join(f"  {remark}\n" for remark in remarks)
    contents = (ArchiveEntry("README.txt", readme.encode()), *reports, *record, *own)
    return BundleContents(contents=contents, nodes=tuple(nodes), remarks=tuple(remarks))


def _collect_local_files(
    environ: Mapping[str, str], node: str, span: TimeWindow, hide: Redactor, say: Callable[[str], None]
) -> tuple[list[ArchiveEntry], list[ArchiveEntry]]:
    """Return the reports, and the files of this node."""
    found = node_diagnostics.collect_node_diagnostics(
        environ, hide, past_s=span.past_s, within_s=OWN_S_MAX, chars_max=LOG_CHARS_MAX, say=say
    )
    files = [ArchiveEntry(f"{node}/{file.name}", file.text.encode(errors="replace")) for file in found]
    lines, gap = read_with_preceding_month(environ.get(PREFIX_VARIABLE, ""), span.since_ms, span.now_ms)
    hidden = _redact_newest_events(lines, hide)
    return [*_render_reports(environ, span, hidden, gap, hide)], [
        *files,
        *_build_ledger_archive_files(f"{node}/{node_diagnostics.STATE}/ledger", hidden),
    ]


def _fetch_peer_diagnostics(
    ask: DaemonRequestSender, past_s: int, say: Callable[[str], None]
) -> tuple[NodeSupportData, ...]:
    try:
        answer = ask(GatherSupport(past_s), timeout_s=OTHERS_S_MAX, progress=say)
    except UnreachableError as failure:
        return (NodeSupportData("the other nodes", "", str(failure)),)
    if isinstance(answer, ClusterSupportData):
        return answer.parts
    text = answer.text if isinstance(answer, Failure) else "unexpected response from the daemon"
    return (NodeSupportData("the other nodes", "", text),)


def _unpack_and_redact_node_files(part: NodeSupportData, hide: Redactor) -> tuple[list[ArchiveEntry], str]:
    """Return a node's files, or why there are none. They are redacted again, as this node may know more passwords."""
    if part.trouble:
        return [], part.trouble
    try:
        files = unpack_files(part.packed)
    except UnreadableError as failure:
        return [], f"its data cannot be read: {failure}"
    return [ArchiveEntry(f"{part.node}/{f.name}", hide(f.text).encode(errors="replace")) for f in files], ""


def _render_reports(
    environ: Mapping[str, str],
    span: TimeWindow,
    hidden: Sequence[LedgerLine],
    gap: Gap | None,
    hide: Redactor,
) -> Iterator[ArchiveEntry]:
    """Render `standfast report` from already redacted events, because line wrapping could split a password."""

    def ask(local: bool) -> bytes:
        return redact_json_line(clustat.fetch_raw_status(local), hide)

    prefix = environ.get(PREFIX_VARIABLE, "")
    past = report.build_report_document(prefix, ask, (hidden, gap), (span.since_ms, span.now_ms))
    yield ArchiveEntry("report.html", past.as_html().encode(errors="replace"))
    yield ArchiveEntry("report.txt", past.as_text(REPORT_COLUMNS).encode(errors="replace"))


def _redact_newest_events(lines: Sequence[LedgerLine], hide: Redactor) -> list[LedgerLine]:
    """Return the newest events up to the bundle's limit, with secrets redacted."""
    texts: list[bytes] = []
    room = LEDGER_BYTES_MAX
    for line in reversed(lines):
        texts.append(encode_line(line))
        room -= len(texts[-1])
        if room < 0:
            break
    return read_lines(node_diagnostics.redact_json_lines(b"".join(reversed(texts)).decode(), hide).encode())


def _build_ledger_archive_files(directory: str, lines: Iterable[LedgerLine]) -> Iterator[ArchiveEntry]:
    """The ledger's files, so that the commands that explain the past can read them."""
    for day, group in groupby(lines, key=lambda line: line.at_ms // DAY_MS):
        yield ArchiveEntry(f"{directory}/{make_log_file_name(day, 1)}", b"".join(map(encode_line, group)))


def _format_time_zone(now_ms: int) -> str:
    """Return the local time zone in the format of the TZ variable, which inverts the offset's sign."""
    minutes = time.localtime(now_ms // 1000).tm_gmtoff // 60
    return (
        f"UTC{'-' if minutes > 0 else '+'}{abs(minutes) // 60}:{abs(minutes) % 60:02d}" if minutes else "UTC"
    )
