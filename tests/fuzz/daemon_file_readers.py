"""What reads the files that an earlier daemon has left, with its limits: part of the list in readers.py."""

from hypothesis import strategies as st
from msgspec import json
from tests.fuzz import reading
from tests.fuzz.reader import Reader, lines_of, made
from tests.fuzz.reading import BOOT, from_file

from standfast.client import _connection
from standfast.cluster.explanation.local_ledger_lines import HeartbeatRecord
from standfast.cluster.state import Drained
from standfast.cluster.store.durable_store import (
    DRAIN,
    VALUE_BYTES_MAX,
    StoredRecord,
    StoreFile,
    decode_store,
    decode_value,
)
from standfast.decoding import UnreadableError
from standfast.errors import RefusedError
from standfast.fencing.two_node_race import RaceHistory
from standfast.linux import files
from standfast.node.agents import metadata_query, running_agents
from standfast.node.daemon import watchdog_keeper
from standfast.node.fencing import fencelog, power_on, race
from standfast.node.files import (
    boot_and_epoch,
    event_history,
    ledger,
    liveness_file,
    lock_holders,
    store_files,
)
from standfast.node.services import trees
from standfast.wire.control import protocol as control
from standfast.wire.control.fencing import FenceRecord
from standfast.wire.control.locks import ApplicationAnswer
from standfast.wire.control.protocol import encode_answer
from standfast.wire.ledger import GAP_FILE, HEARTBEAT_FILE, PART_SUFFIX, Gap, LedgerLine

DAEMON_FILE_READERS = (
    Reader(
        name="the saved fence race state",
        writer="an earlier daemon",
        bytes_max=files.FILE_BYTES_MAX,
        sound=made(RaceHistory),
        read=from_file(race.read_race_history),
        covers=("node/fencing/race.py:read_race_history",),
    ),
    Reader(
        name="the journal of switched outlets",
        writer="an earlier daemon",
        bytes_max=files.FILE_BYTES_MAX,
        sound=made(power_on.StoredOutlets),
        read=from_file(power_on.read_switched_outlets),
        covers=("node/fencing/power_on.py:read_switched_outlets",),
    ),
    Reader(
        name="the node's history",
        writer="an earlier daemon",
        bytes_max=2 * event_history.FILE_BYTES_MAX,
        sound=lines_of(control.HistoryLine),
        read=from_file(lambda path: event_history.NodeHistory(path).list_last(event_history.LINES_MAX)),
        covers=("node/files/event_history.py:_read_history_lines",),
    ),
    Reader(
        name="the ledger",
        writer="an earlier daemon, or one of a later release",
        bytes_max=files.FILE_BYTES_MAX,
        sound=lines_of(LedgerLine),
        read=from_file(
            lambda path: ledger.EventLogFiles(path.parent).read(0, 2**60), f"20000-1{PART_SUFFIX}"
        ),
        covers=("wire/ledger.py:read_lines",),
    ),
    Reader(
        name="the ledger's gaps",
        writer="an earlier daemon",
        bytes_max=files.FILE_BYTES_MAX,
        sound=made(Gap, json.encode),
        read=from_file(lambda path: ledger.EventLogFiles(path.parent).gap, GAP_FILE),
        covers=("wire/ledger.py:parse_gap_file",),
    ),
    Reader(
        name="the last saved heartbeat",
        writer="an earlier daemon",
        bytes_max=files.FILE_BYTES_MAX,
        sound=made(HeartbeatRecord, json.encode),
        read=from_file(lambda path: liveness_file.read_last_liveness_record(path.parent), HEARTBEAT_FILE),
        covers=("node/files/liveness_file.py:read_last_liveness_record",),
    ),
    Reader(
        name="the history of fencings",
        writer="an earlier daemon",
        bytes_max=fencelog.FILE_BYTES_MAX,
        sound=lines_of(FenceRecord),
        read=from_file(lambda path: fencelog.FenceLog(path).records),
        covers=("node/fencing/fencelog.py:_read_fence_records",),
    ),
    Reader(
        name="the saved running resources",
        writer="an earlier daemon",
        bytes_max=files.FILE_BYTES_MAX,
        sound=made(trees.StoredTree, boot_id=BOOT),
        read=from_file(reading.notes_of_trees, "service%3Aweb.json"),
        covers=("node/services/trees.py:_read_tree_file",),
    ),
    Reader(
        name="the saved operator decisions",
        writer="an earlier daemon",
        bytes_max=files.FILE_BYTES_MAX,
        sound=made(store_files._VolatileStoreFile, boot_id=BOOT),
        read=from_file(lambda path: store_files._read_store_file(path, store_files._VolatileStoreFile)),
        covers=("node/files/store_files.py:_read_store_file",),
    ),
    Reader(
        name="a value in the durable store",
        writer="an earlier daemon",
        bytes_max=files.FILE_BYTES_MAX,
        sound=made(Drained),
        read=lambda data, _: decode_value(
            StoredRecord(DRAIN, permanent=data.decode(errors="replace")), Drained
        ),
        covers=("cluster/store/durable_store.py:decode_value",),
    ),
    Reader(
        name="the decisions in a cluster backup",
        writer="`standfast cluster backup`",
        bytes_max=VALUE_BYTES_MAX,
        sound=made(StoreFile),
        read=lambda data, _: decode_store(data),
        refuses=(UnreadableError,),
        covers=("cluster/store/durable_store.py:decode_store",),
    ),
    Reader(
        name="the saved boot state",
        writer="an earlier daemon",
        bytes_max=files.FILE_BYTES_MAX,
        sound=made(boot_and_epoch.InitialStopRecord, boot_id=BOOT),
        read=from_file(lambda path: boot_and_epoch.read_initial_stop_record(path, BOOT)),
        covers=("node/files/boot_and_epoch.py:read_initial_stop_record",),
    ),
    Reader(
        name="a saved lock holder",
        writer="an earlier daemon",
        bytes_max=files.FILE_BYTES_MAX,
        sound=made(lock_holders.HolderRecord, boot_id=BOOT),
        read=from_file(lambda path: lock_holders.read_holders(path.parent, BOOT)),
        refuses=(OSError,),
        covers=("node/files/lock_holders.py:read_holders",),
    ),
    Reader(
        name="an answer to `standfast.client`",
        writer="the daemon",
        bytes_max=_connection.LINE_BYTES_MAX,
        sound=made(ApplicationAnswer, encode_answer),
        read=lambda data, _: _connection.parse_answer(data),
        refuses=(_connection.ClientError,),
        covers=("client/_connection.py:parse_answer",),
        is_cut_before=True,
    ),
    Reader(
        name="a pending reset",
        writer="an earlier daemon",
        bytes_max=files.FILE_BYTES_MAX,
        sound=made(watchdog_keeper.GracePeriodRecord, boot_id=BOOT, since_ms=0, until_ms=2**53),
        read=from_file(lambda path: watchdog_keeper.refuse_start_if_reset_due(path, BOOT)),
        refuses=(RefusedError,),
        covers=("node/daemon/watchdog_keeper.py:_read_grace_period_record",),
    ),
    Reader(
        name="a running agent's state file",
        writer="an earlier daemon",
        bytes_max=running_agents.PID_FILE_BYTES_MAX,
        sound=st.sampled_from((reading.own_process(), b'- ["/bin/true","start"]', b"999999999 0")),
        read=from_file(running_agents.find_recorded_process),
        refuses=(OSError,),
        covers=("node/agents/running_agents.py:_find_pid_by_arguments",),
    ),
    Reader(
        name="the agent metadata cache",
        writer="an earlier daemon",
        bytes_max=metadata_query.CACHE_BYTES_MAX,
        sound=made(list[metadata_query._CachedMetadata]),
        read=from_file(reading.agents_words),
        covers=("node/agents/metadata_query.py:_load_cache",),
    ),
    Reader(
        name="the last epoch",
        writer="an earlier daemon",
        bytes_max=files.FILE_BYTES_MAX,
        depth="1",
        sound=st.sampled_from((b"7 12\n", b"7\n")),
        read=from_file(boot_and_epoch.read_epoch),
        refuses=(OSError,),
    ),
)
