"""Stores the files that the nodes keep, and confirms them.

One of two nodes fences a peer that it has not seen only if this server confirms its fence race history. The history
may lack a race that was lost while this server was off, so the server refuses to confirm it if the peer is connected
and has been running longer, and does not answer before it has tried to connect. The node keeps a refusal, which
therefore outlasts this process and that connection.
"""

import threading

from standfast.boot.identity.admission import record_secret
from standfast.boot.identity.identities import refresh_kept_files
from standfast.boot.node_ssh import list_booted_nodes
from standfast.boot.saved_files import save_file_report
from standfast.boot.settings_store import load_site, lock_directory
from standfast.boot.site.paths import BootPaths
from standfast.linux.diskless_node import make_files_receipt, make_race_receipt, make_race_refusal
from standfast.wire.kept_files import NodeFileReport


class FileReportReceiver:
    """Receives the reports of all connected nodes."""

    def __init__(self, paths: BootPaths) -> None:
        self._paths = paths
        self._lock = threading.Lock()
        self._stored: dict[str, NodeFileReport] = {}  # of the connected nodes
        self._tried: set[str] = set()  # the nodes to which a connection has failed or ended

    def store_report(self, node: str, report: NodeFileReport) -> bytes:
        """Return the receipts once the node would boot with these files. Raises StandfastError, OSError."""
        if self._stored.get(node) != report:
            with lock_directory(self._paths.state_dir):
                if (site := load_site(self._paths)).node(node) is None:
                    return b""
                record_secret(self._paths, node, has_secret=report.has_secret)
                save_file_report(self._paths, node, report)
                refresh_kept_files(self._paths, site, node)
        return make_files_receipt(report.files) + self._judge_race_history(node, report)

    def forget_connection(self, node: str) -> None:
        """Note that a node has disconnected, or could not be reached."""
        with self._lock:
            self._stored.pop(node, None)
            self._tried.add(node)

    def _judge_race_history(self, node: str, report: NodeFileReport) -> bytes:
        booted = {other.name for other in list_booted_nodes(self._paths, load_site(self._paths))}
        with self._lock:
            self._stored[node] = report
            if not report.has_met_peer and any(other.has_met_peer for other in self._stored.values()):
                return make_race_refusal(report.files)
            is_known = report.has_met_peer or booted <= {*self._stored, *self._tried}
        return make_race_receipt(report.files) if is_known else b""
