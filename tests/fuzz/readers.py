"""Everything that reads what others write, with its limits: for the tests, `./run fuzz` and docs/dev/input-limits.md.

Whoever adds a reader adds it here. test_readers.py finds those that decode and are not in the list.
"""

import zlib

from hypothesis import strategies as st
from tests.fuzz import reading
from tests.fuzz.attribute_readers import ATTRIBUTE_READERS
from tests.fuzz.boot_readers import BOOT_READERS
from tests.fuzz.console_readers import CONSOLE_READERS
from tests.fuzz.daemon_file_readers import DAEMON_FILE_READERS
from tests.fuzz.directory_readers import DIRECTORY_READERS
from tests.fuzz.dlm_readers import DLM_READERS
from tests.fuzz.gfs2_readers import GFS2_READERS
from tests.fuzz.iscsi_readers import ISCSI_READERS
from tests.fuzz.monitoring_readers import MONITORING_READERS
from tests.fuzz.pacemaker_readers import PACEMAKER_READERS
from tests.fuzz.quorum_disk_readers import QUORUM_DISK_READERS
from tests.fuzz.reader import Reader, files_in, made
from tests.fuzz.reading import from_file, from_server, plain
from tests.fuzz.replication_readers import REPLICATION_READERS
from tests.fuzz.ricci_readers import RICCI_READERS
from tests.fuzz.self_fencing_readers import SELF_FENCING_READERS
from tests.fuzz.server_readers import SERVER_READERS
from tests.fuzz.setting_readers import SETTING_READERS

from standfast.agents.adopt import adoption
from standfast.agents.contract import OperationError
from standfast.agents.fence.fence_agent import INPUT_BYTES_MAX, FenceError
from standfast.agents.network.interfaces import Route, parse_routes
from standfast.agents.programs import REPORT_BYTES_MAX
from standfast.cli.rollout import turn_checkpoint as rollout_note
from standfast.cluster import entry, recording
from standfast.cluster.replication import packed_entries
from standfast.conf.syntax import parse
from standfast.console.api.clusters import NewCluster
from standfast.console.http_errors import RequestError
from standfast.console.web import request_context
from standfast.decoding import UnreadableError
from standfast.engine.corosync import group_frames
from standfast.engine.local import frames, link_faults
from standfast.errors import AgentMetadataError, EngineError, RefusedError, UnreachableError
from standfast.fencing import sbd
from standfast.ids import Incarnation
from standfast.lab.client_protocol import MESSAGE_BYTES_MAX, Answer, Call, Report, Signal
from standfast.lab.layout import LAYOUT_BYTES_MAX, LabLayout, read_layout
from standfast.lab.machine_protocol import Boot, MachineMessage, SupervisorMessage
from standfast.linux import files
from standfast.node.agents import metadata_query, output
from standfast.node.agents.output import OUTPUT_BYTES_MAX
from standfast.node.corosync import node_list_server, node_list_sharing
from standfast.node.fencing import race
from standfast.node.ledger import event_log_sync
from standfast.resources import metadata
from standfast.resources.pacemaker_only import explain_pacemaker_dependency
from standfast.ricci.old import xml_reader as old_ricci
from standfast.ricci.old.batch import Batch
from standfast.ricci.old.client_connection import SILENCE_S
from standfast.ricci.old.document import Tag, serialize_document
from standfast.this_machine import agent_files
from standfast.this_machine.parameter_rules import RULES, find_invalid_values
from standfast.wire import address_batch, agent_calls, client_reachability
from standfast.wire.control import protocol as control
from standfast.wire.control import support
from standfast.wire.ledger import LedgerLine

AGENT = b"""<?xml version="1.0"?><!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd"><resource-agent name="web" version="1">
<longdesc lang="en">Serves.</longdesc><parameters><parameter name="port" unique="1" required="1"><shortdesc>Where</shortdesc>
<content type="integer" default="80"/></parameter></parameters><actions><action name="start" timeout="20s"/>
<action name="monitor" depth="10" interval="1m" timeout="20"/><action name="off"/></actions>
<special tag="rgmanager"><attributes maxinstances="1"/><child type="ip" start="1" stop="2"/></special></resource-agent>"""
OCF_AGENT = b"""#!/bin/sh
metadata() { cat <<END
<?xml version="1.0"?><resource-agent name="web"><actions><action name="promote" timeout="20"/></actions></resource-agent>
END
}
web_monitor() { ocf_is_ms && crm_attribute -N "$HOSTNAME" --query; attrd_updater -n web -Q; }
"""
FRAME = (
    bytes(12) + b"\x08\x06\x00\x01\x08\x00\x06\x04\x00\x02" + b"\x02" * 6 + bytes((10, 1, 4, 150)) + bytes(10)
)


def _packed(one: entry.Entry) -> bytes:
    """An entry as a node sends a long one."""
    packed = zlib.compress(entry.encode(one))
    return entry.encode(entry.Barrier(number=0, incarnation=Incarnation(""), packed=packed))


def read_sbd_output(data: bytes) -> tuple[str, int | None]:
    text = data.decode(errors="replace")
    return sbd.parse_slot_message(text, "vapp2"), sbd.parse_msgwait_s(text)


READERS = (
    Reader(
        name="a command's call to the daemon",
        writer="any local user",
        bytes_max=control.LINE_BYTES_MAX,
        time="30 s",
        sound=made(control.Call, control.encode_call),
        read=plain(lambda data: (control.read_protocol_version(data), control.decode_call(data))),
        refuses=(UnreadableError,),
        covers=("wire/control/protocol.py:read_protocol_version", "wire/control/protocol.py:decode_call"),
    ),
    Reader(
        name="the daemon's answer to a command",
        writer="the node's daemon",
        bytes_max=control.LINE_BYTES_MAX,
        time="10 s, or until the work is done",
        sound=made(control.Answer, control.encode_answer),
        read=from_server(reading.daemons_answer),
        refuses=(UnreachableError,),
        covers=("wire/control/protocol.py:decode_answer",),
    ),
    Reader(
        name="the daemon's answer to `standfast node start` and `stop`",
        writer="the node's daemon",
        bytes_max=control.LINE_BYTES_MAX,
        time="10 s",
        sound=made(control.Answer, control.encode_answer),
        read=from_server(reading.daemons_answer_at_start),
        refuses=(UnreachableError, ConnectionError),
    ),
    Reader(
        name="the `clustat` response, live or cached",
        writer="the node's daemon",
        bytes_max=control.LINE_BYTES_MAX,
        time="10 s",
        sound=made(control.Status, control.encode_answer),
        read=from_server(reading.daemons_status),
        covers=("wire/control/protocol.py:read_answer_fields",),
    ),
    Reader(
        name="a TCP request for corosync.conf",
        writer="any network client",
        bytes_max=node_list_sharing.ASK_BYTES_MAX,
        time=f"{node_list_server.CALL_S_MAX:g} s",
        sound=made(node_list_sharing.NodeListRequest, v=1, cluster="c", nonce="n", mac=reading.MAC),
        read=reading.bulletin_asked,
        covers=("node/corosync/node_list_server.py:NodeListServer._build_response",),
    ),
    Reader(
        name="its response",
        writer="any host with a node's address",
        bytes_max=node_list_sharing.LINE_BYTES_MAX,
        time=f"{node_list_sharing.ASK_S_MAX:g} s",
        sound=made(node_list_sharing.NodeListResponse).map(lambda line: line + b"\n"),
        read=from_server(reading.bulletin_told),
        refuses=(UnreadableError, OSError),
        covers=("node/corosync/node_list_sharing.py:_request_node_list",),
    ),
    Reader(
        name="the corosync.conf in it",
        writer="a node with the cluster's key",
        bytes_max=node_list_sharing.LINE_BYTES_MAX,
        depth="2",
        sound=files_in("corosync", "*.conf"),
        read=plain(reading.corosync_conf),
        is_cut_before=True,
    ),
    Reader(
        name="a neighbour's claim to a service's address (ARP, NDP)",
        writer="any network client",
        bytes_max=2048,
        depth="1",
        time="as long as the probe",
        sound=st.just(FRAME),
        read=plain(reading.neighbours_frames),
        is_cut_before=True,
    ),
    Reader(
        name="an entry of the cluster's log, a snapshot among them",
        writer="a member, maybe of another release",
        bytes_max=entry.ENTRY_BYTES_MAX,
        sound=made(entry.Entry, entry.encode),
        read=plain(entry.decode),
        refuses=(UnreadableError,),
        covers=("cluster/entry.py:decode",),
    ),
    Reader(
        name="a long entry, once it is unpacked",
        writer="a member",
        bytes_max=packed_entries.UNPACKED_BYTES_MAX,
        sound=made(entry.Entry, _packed),
        read=plain(packed_entries.unpack_entry),
        refuses=(UnreadableError,),
    ),
    Reader(
        name="a frame of the corosync engine",
        writer="a member, maybe of another release",
        bytes_max=group_frames.FRAME_BYTES_MAX,
        sound=made(group_frames.Frame, group_frames.encode),
        read=plain(group_frames.decode),
        refuses=(UnreadableError,),
        covers=("engine/corosync/group_frames.py:decode",),
    ),
    Reader(
        name="a frame of the local engine",
        writer="a daemon, or its sequencer",
        bytes_max=frames.FRAME_BYTES_MAX,
        time="10 token times",
        sound=made(frames.ToSequencer | frames.FromSequencer, frames.encode),
        read=plain(reading.sequencers_frames),
        covers=("engine/local/frames.py:Reader.feed",),
    ),
    Reader(
        name="connectivity on the local engine",
        writer="its sequencer",
        bytes_max=frames.FRAME_BYTES_MAX,
        time=f"{link_faults.ANSWER_S_MAX:g} s",
        sound=made(frames.Partitions | frames.Refusal, frames.encode),
        read=from_server(lambda path: link_faults.query_partitions(str(path))),
        refuses=(EngineError, RefusedError),
        is_cut_before=True,
    ),
    Reader(
        name="a fork server packet",
        writer="the node's daemon, and its server",
        bytes_max=agent_calls.PACKET_BYTES_MAX,
        sound=made(agent_calls.Request | agent_calls.Answer),
        read=plain(reading.agent_servers_packets),
        covers=("wire/agent_calls.py:decode_request", "wire/agent_calls.py:decode_answer"),
    ),
    Reader(
        name="the other addresses of an `ip` agent's run, and its reports on them",
        writer="the node's daemon, and that agent",
        bytes_max=address_batch.REQUEST_BYTES_MAX,
        sound=made(tuple[dict[str, str], ...]) | made(address_batch.Report),
        read=plain(reading.address_companions),
        covers=("wire/address_batch.py:decode_companions", "wire/address_batch.py:extract_reports"),
    ),
    Reader(
        name="cluster.conf",
        writer="people, and their tools",
        bytes_max=parse.BYTES_MAX,
        depth=str(parse.DEPTH_MAX),
        sound=files_in("conf", "*.xml"),
        read=plain(reading.cluster_conf),
        covers=("conf/syntax/parse.py:parse_or_report",),
    ),
    Reader(
        name="resource agent metadata",
        writer="the agent",
        bytes_max=metadata.METADATA_BYTES_MAX,
        depth="256",
        time=f"{metadata_query.METADATA_S_MAX:g} s",
        sound=st.just(AGENT),
        read=plain(metadata.parse_metadata),
        refuses=(AgentMetadataError,),
        covers=("resources/metadata.py:_parse_xml",),
    ),
    Reader(
        name="a parameter of a built-in agent",
        writer="an administrator",
        bytes_max=agent_calls.PACKET_BYTES_MAX,
        depth="1",
        sound=st.sampled_from((b"10.1.4.150/24", b"[fd00::1]:80*2", b"/bin/a 'b c'", b"0 2 * * *", b"30")),
        read=plain(
            lambda data: [
                find_invalid_values(kind, dict.fromkeys(RULES[kind], data.decode(errors="replace").strip()))
                for kind in ("cron", "endpoint", "ip", "lvs", "nfsclient", "route")
            ]
        ),
        is_cut_before=True,
    ),
    Reader(
        name="the text of an OCF agent",
        writer="its author",
        bytes_max=agent_files.AGENT_BYTES_MAX,
        depth="1",
        sound=st.just(OCF_AGENT),
        read=plain(lambda data: explain_pacemaker_dependency(data.decode(errors="replace"))),
        is_cut_before=True,
    ),
    Reader(
        name="fence agent metadata",
        writer="the agent",
        bytes_max=output.OUTPUT_BYTES_MAX,
        depth=str(parse.DEPTH_MAX),
        time="15 s",
        sound=st.just(AGENT.replace(b'<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">', b"")),
        read=plain(reading.fence_agents_metadata),
        is_cut_before=True,
    ),
    Reader(
        name="agent output",
        writer="the agent, and the program that it starts",
        bytes_max=output.OUTPUT_BYTES_MAX,
        depth="1",
        time="the operation's",
        sound=st.just(b"starting\nocf-exit-reason: no such device\n"),
        read=plain(lambda data: output.extract_last_line(data.decode(errors="replace"))),
        is_cut_before=True,
    ),
    Reader(
        name="the input of our fence agents",
        writer="the daemon, or an operator",
        bytes_max=INPUT_BYTES_MAX,
        depth="1",
        sound=st.just(b"ipaddr=/run/power.sock\nport=vapp1\n# a remark\n"),
        read=plain(reading.fence_agents_input),
        refuses=(FenceError,),
        is_cut_before=True,
    ),
    Reader(
        name="the report of `ip -json route`",
        writer="iproute2",
        bytes_max=REPORT_BYTES_MAX,
        time="2 s",
        sound=made(tuple[Route, ...]),
        read=plain(parse_routes),
        refuses=(OperationError,),
        covers=("agents/network/interfaces.py:parse_routes",),
    ),
    Reader(
        name="a service network probe result",
        writer="a Standfast program",
        bytes_max=client_reachability.BYTES_MAX,
        time="2 s",
        sound=made(client_reachability.NetworkProbe),
        read=plain(race.parse_network_probe),
        covers=("node/fencing/race.py:parse_network_probe",),
    ),
    Reader(
        name="a node's saved rollout progress",
        writer="an earlier rollout worker",
        bytes_max=rollout_note.NOTE_BYTES_MAX,
        sound=made(rollout_note.TurnCheckpoint),
        read=from_file(rollout_note.read_checkpoint),
        covers=("cli/rollout/turn_checkpoint.py:read_checkpoint",),
    ),
    Reader(
        name="a page of another node's ledger",
        writer="another node",
        bytes_max=entry.ENTRY_BYTES_MAX,
        sound=made(LedgerLine, lambda line: event_log_sync.pack_page((line,)).encode()),
        read=plain(lambda data: event_log_sync.unpack_page(data.decode(errors="replace"))),
    ),
    Reader(
        name="a node's part of a support bundle",
        writer="another node",
        bytes_max=support.WORD_CHARS_MAX,
        sound=made(support.SupportFile, lambda file: support.pack_files((file,)).encode()),
        read=plain(lambda data: support.unpack_files(data.decode(errors="replace"))),
        refuses=(UnreadableError,),
        covers=("wire/control/support.py:unpack_files",),
    ),
    Reader(
        name="a line of a record, for `standfast replay`",
        writer="a daemon, or the file's sender",
        bytes_max=recording.LINE_BYTES_MAX,
        sound=made(recording.RecordedEvent | recording.RecordedDigest, recording.encode).map(
            lambda line: line + b"\n"
        ),
        read=from_file(reading.record),
        covers=("cluster/recording.py:decode",),
    ),
    Reader(
        name="a lab control message",
        writer="a lab",
        bytes_max=MESSAGE_BYTES_MAX,
        sound=st.one_of(
            *(made(kind) for kind in (Signal, Call, Answer, Report, Boot, SupervisorMessage, MachineMessage))
        ),
        read=plain(reading.labs_words),
        covers=(
            *(
                f"lab/client_protocol.py:decode_{word}"
                for word in ("signal", "call", "answer", "command_status")
            ),
            *(
                f"lab/machine_protocol.py:decode_{word}"
                for word in ("boot", "supervisor_message", "machine_message")
            ),
            "lab/probe_results.py:decode_probe",
        ),
    ),
    Reader(
        name="a lab's layout",
        writer="a lab",
        bytes_max=LAYOUT_BYTES_MAX,
        sound=made(LabLayout),
        read=from_file(read_layout),
        refuses=(UnreadableError, OSError),
        covers=("lab/layout.py:read_layout",),
    ),
    Reader(
        name="a request to the console",
        writer="a program, or a page's script",
        bytes_max=request_context.BODY_BYTES_MAX,
        time="60 s",
        sound=made(NewCluster),
        read=plain(lambda data: request_context.decode_request_body(data, NewCluster)),
        refuses=(RequestError,),
        covers=("console/web/request_context.py:decode_request_body",),
    ),
    Reader(
        name="an RHCS client's request to ricci",
        writer="any network client",
        bytes_max=old_ricci.BYTES_MAX,
        depth=str(old_ricci.DEPTH_MAX),
        time=f"{SILENCE_S:g} s",
        sound=st.one_of(
            files_in("conf", "*.conf"), st.just(serialize_document(Tag("ricci", {"version": "1.0"})))
        ),
        read=plain(lambda data: list(old_ricci.DocumentStream().feed(data))),
        refuses=(UnreadableError,),
    ),
    Reader(
        name="its unfinished requests",
        writer="an earlier ricci",
        bytes_max=files.FILE_BYTES_MAX,
        sound=made(Batch),
        read=from_file(lambda path: files.read_typed_json(path, Batch)),
        refuses=(UnreadableError, OSError),
        covers=("ricci/old/batches.py:BatchRunner.resume",),
    ),
    Reader(
        name="the input of `standfast service adopt --check`",
        writer="`standfast service adopt` on another machine",
        bytes_max=adoption.BYTES_MAX,
        sound=made(adoption.AdoptionPlan, format=adoption.FORMAT),
        read=plain(adoption.parse_adoption_json),
        refuses=(UnreadableError,),
        covers=("agents/adopt/adoption.py:parse_adoption_json",),
    ),
    Reader(
        name="the slots and timeouts of an SBD disk",
        writer="`sbd`",
        bytes_max=OUTPUT_BYTES_MAX,
        depth="–",
        time="15 s",
        sound=st.just(b"0\tvapp2\treset\tvapp1\nTimeout (msgwait)  : 10\n"),
        read=plain(read_sbd_output),
        is_cut_before=True,
    ),
    *QUORUM_DISK_READERS,
    *SELF_FENCING_READERS,
    *DAEMON_FILE_READERS,
    *ATTRIBUTE_READERS,
    *SETTING_READERS,
    *PACEMAKER_READERS,
    *RICCI_READERS,
    *CONSOLE_READERS,
    *BOOT_READERS,
    *GFS2_READERS,
    *MONITORING_READERS,
    *SERVER_READERS,
    *REPLICATION_READERS,
    *DIRECTORY_READERS,
    *DLM_READERS,
    *ISCSI_READERS,
)
