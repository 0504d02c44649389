"""The readers of a quorum disk and of qdiskd's files."""

from hypothesis import strategies as st
from msgspec import json
from tests.fuzz.reader import Reader
from tests.fuzz.reading import from_file, plain

from standfast.conf.messaging import QuorumDisk
from standfast.linux.files import FILE_BYTES_MAX
from standfast.node.quorum_disk.run_files import Settings, State, read_run_file
from standfast.wire import quorum_disk as layout

RECORDS = (
    layout.encode_header(layout.Header(label="qd", host="vapp1", created_s=1, sector_size=512)),
    layout.encode_block(1, layout.StatusBlock(layout.Claim.LEASE, frozenset({1, 2})), 1),
)
SETTINGS = Settings(cluster="c", nodeid=1, disk=QuorumDisk(label="qd"), daemon_pid=1, services=0)

QUORUM_DISK_READERS = (
    Reader(
        name="the label or a status block of a quorum disk",
        writer="any node, or RHCS",
        bytes_max=4096,
        depth="–",
        sound=st.sampled_from(RECORDS),
        read=plain(lambda data: (layout.decode_header(data), layout.decode_block(data))),
        is_cut_before=True,
    ),
    Reader(
        name="the settings and state of `qdiskd`",
        writer="the daemon, `qdiskd`",
        bytes_max=FILE_BYTES_MAX,
        sound=st.just(json.encode(SETTINGS)),
        read=from_file(lambda path: read_run_file(path, Settings) or read_run_file(path, State)),
        covers=("node/quorum_disk/run_files.py:read_run_file",),
    ),
)
