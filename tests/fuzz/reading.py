"""How bytes are given to those who read them in the product: as a file, as a program's output, over a socket."""

import hmac
import io
import os
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from ipaddress import IPv4Address, IPv6Address
from itertools import product
from pathlib import Path

from standfast.agents.fence.fence_agent import parse_option_lines
from standfast.agents.fence_lab import AGENT as FENCE_LAB
from standfast.agents.network import arp_packets as packets
from standfast.agents.network.tcp_resets import build_reset
from standfast.cli.rhcs import clustat
from standfast.cli.services.status_summary import render_summary
from standfast.cli.services.status_verdict import SummaryStyle
from standfast.cluster import recording
from standfast.conf.checks.findings import Finding
from standfast.conf.load import load
from standfast.conf.syntax.parse import parse_or_report
from standfast.decoding import UnreadableError
from standfast.engine.local import frames
from standfast.fencing.metadata import read_agent_metadata
from standfast.ids import BootId
from standfast.lab import client_protocol, machine_protocol, probe_results
from standfast.linux.control_client import parse_status, send_daemon_request, stream_answer_lines
from standfast.linux.process_table import read_start_time
from standfast.node.agents.metadata_query import MetadataQuery
from standfast.node.corosync import node_list_server, node_list_sharing
from standfast.node.files.record_reader import RecordReader
from standfast.node.services import trees
from standfast.node.startstop import daemon_call
from standfast.wire import address_batch, agent_calls
from standfast.wire.control.protocol import GetStatus, encode_call

BOOT = BootId("boot-1")
SECRET = b"k" * 128
MAC = node_list_sharing.compute_mac(hmac.digest(SECRET, b"standfast bulletin 1", "sha256"), "ask", "n", "c")
WAIT_S = 10.0

Read = Callable[[bytes, Path], object]
"""Give some bytes to who reads them; there is an empty folder to work in."""


def plain(read: Callable[[bytes], object]) -> Read:
    """The bytes themselves."""
    return lambda data, _folder: read(data)


def from_file(read: Callable[[Path], object], name: str = "file") -> Read:
    """A file with these bytes."""

    def go(data: bytes, folder: Path) -> object:
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
        return read(path)

    return go


def record(path: Path) -> object:
    """The lines of a daemon's record, and what could not be read."""
    reader = RecordReader(path)
    return [recording.encode(line) for line in reader.iter_lines()], len(reader.warnings)


def from_server(ask: Callable[[Path], object]) -> Read:
    """A server that answers with these bytes, whatever it is asked, and hangs up."""

    def go(data: bytes, folder: Path) -> object:
        path = folder / "socket"
        path.unlink(missing_ok=True)
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(str(path))
            listener.listen()
            server = threading.Thread(target=_answer, args=(listener, data))
            server.start()
            try:
                return ask(path)
            finally:
                server.join()

    return go


def _answer(listener: socket.socket, data: bytes) -> None:
    connection, _ = listener.accept()
    with connection, suppress(OSError):
        connection.recv(65536)
        connection.sendall(data)


def daemons_answer(path: Path) -> object:
    """What a command makes of it."""
    return send_daemon_request(GetStatus(), socket_path=str(path), timeout_s=WAIT_S)


def daemons_answer_at_start(path: Path) -> object:
    """What the node's start and stop make of it."""
    return daemon_call.call_daemon(path, GetStatus(), limit_s=WAIT_S)


def daemons_status(path: Path) -> object:
    """What clustat and the summary make of it."""
    out, err = io.StringIO(), io.StringIO()

    def ask(_local: bool) -> bytes:
        return next(stream_answer_lines(encode_call(GetStatus()), socket_path=str(path), timeout_s=WAIT_S))

    line = cache(ask)
    code = clustat.main([], line, out, err) or clustat.main(["--json"], line, out, err)
    if code == 0:
        status = parse_status(line(False))
        out.write(render_summary(status, SummaryStyle()))
    return code, out.getvalue(), err.getvalue()


def sequencers_frames(data: bytes) -> object:
    """Both sides of the local engine, which read in pieces."""
    found: list[object] = []
    mended = len(data[4:]).to_bytes(4) + data[4:]  # as if it had been sent like this
    for decoder, frame in product((frames.to_sequencer, frames.from_sequencer), (data, mended)):
        reader = frames.Reader(decoder)
        with suppress(frames.FrameError):
            for begin in range(0, len(frame), 65536):
                found.extend(reader.feed(frame[begin : begin + 65536]))
    return found


def agent_servers_packets(data: bytes) -> object:
    """Both sides of the socket between the daemon and the server of its agents."""
    return _all_of(data, agent_calls.decode_request, agent_calls.decode_answer)


def address_companions(data: bytes) -> object:
    """The input and the output of an `ip` agent that handles several addresses."""
    text = data.decode(errors="replace")
    reports, _ = address_batch.extract_reports(address_batch.REPORT_PREFIX + text)
    return reports or _all_of(data, lambda _: address_batch.decode_companions(text))


def labs_words(data: bytes) -> object:
    """All that the processes of a lab tell each other."""
    return _all_of(
        data,
        client_protocol.decode_signal,
        client_protocol.decode_call,
        client_protocol.decode_answer,
        client_protocol.decode_command_status,
        machine_protocol.decode_boot,
        machine_protocol.decode_supervisor_message,
        machine_protocol.decode_machine_message,
        probe_results.decode_probe,
    )


def _all_of(data: bytes, *readers: Callable[[bytes], object]) -> list[object]:
    found = []
    for one in readers:
        with suppress(UnreadableError):
            found.append(one(data))
    return found


def bulletin_asked(data: bytes, folder: Path) -> object:
    """What a node tells that is asked for its corosync.conf."""
    key, conf = folder / "key", folder / "corosync.conf"
    key.write_bytes(SECRET)
    conf.write_text("")
    return node_list_server.NodeListServer(conf, key, "c", lambda _: ())._build_response(data)


def bulletin_told(path: Path) -> object:
    """What a node makes of the answer."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(path))
        return node_list_sharing._request_node_list(connection, "c", SECRET, time.monotonic() + WAIT_S)


def corosync_conf(data: bytes) -> object:
    """What a node finds in a corosync.conf that was told."""
    text = data.decode(errors="replace")
    told = node_list_sharing.PeerCorosyncConf(
        sender="vapp2", version=node_list_sharing.parse_header_config_version(text) or 0, text=text
    )
    return node_list_sharing.adopt_peer_conf(told, text)


def neighbours_frames(data: bytes) -> object:
    """Who claims an address, by a frame of the network."""
    mac = bytes(6)
    return (
        packets.find_arp_conflict(data, mac, IPv4Address("10.1.4.150")),
        packets.is_announcement(data, IPv4Address("10.1.4.150").packed),
        build_reset(data, IPv4Address("10.1.4.150")),
        build_reset(data, IPv6Address("fd00:4::150")),
        packets.find_ndp_conflict(data, mac, IPv6Address("fe80::1")),
    )


def cluster_conf(data: bytes) -> object:
    """What is found in a cluster.conf."""
    return load("cluster.conf", data).lines


def fence_agents_metadata(data: bytes) -> object:
    """What the daemon knows of a fence agent."""
    document = parse_or_report(data)
    return document if isinstance(document, Finding) else read_agent_metadata(document.root)


def fence_agents_input(data: bytes) -> object:
    """Which options one of our fence agents finds in its standard input."""
    err = io.StringIO()
    return parse_option_lines(FENCE_LAB, data.decode(errors="replace"), err), err.getvalue()


def own_process() -> bytes:
    """The note of an agent that is at work."""
    return f"{os.getpid()} {read_start_time(os.getpid())}".encode()


def notes_of_trees(path: Path) -> object:
    """Which services may run here by their notes."""
    store = trees.TreeStore(path.parent, BOOT)
    return tuple(store.load()), store.list_corrupt_files()


def agents_words(path: Path) -> object:
    """What agents said of themselves in this boot."""
    return MetadataQuery(path)._cache
