"""The readers of node attributes, Pacemaker command lines and replica reports."""

from functools import cache

from hypothesis import strategies as st
from msgspec.structs import replace
from tests.fuzz.reader import Reader, made
from tests.fuzz.reading import BOOT, from_file, plain

from standfast.cluster.tests.test_durable_store import THREE, Cluster
from standfast.linux import files
from standfast.node.agents.executor import AgentOutcome
from standfast.node.agents.replica_report import REPORT_BYTES_MAX, parse_replica_report
from standfast.node.attributes.pacemaker_commands import COMMAND_CHARS_MAX, CommandError, interpret_command
from standfast.node.files.attribute_file import SavedAttributes, read_saved_attributes
from standfast.node.files.node_paths import build_node_paths
from standfast.wire.attributes import NodeAttribute, RunPacemakerCommand
from standfast.wire.program_exit import RECORD_BYTES_MAX, extract_program_exit
from standfast.wire.replica_agent import REPORT_PREFIX
from standfast.wire.resource_state import LINE_BYTES_MAX, find_resource_state

LINES = (
    b"crm_attribute -l reboot -n a -G -q -d 0",
    b"crm_attribute --promotion=r:1 -v -INFINITY",
    b"attrd_updater -p -n a -B 1 -d 5s",
    b"crm_mon -1 --output-as=xml",
    b"crm_node -l",
    b"cibadmin -Q --xpath //node_state[@crmd='online']//nvpair[@name='a']",
)


@cache
def _build_session():
    return Cluster(THREE).machines[1].daemon.session


def _interpret_line(data):
    session, (program, *arguments) = _build_session(), data.decode(errors="replace").split(" ")
    call = RunPacemakerCommand(program, tuple(arguments))
    return interpret_command(call, session, (NodeAttribute(session.me.name, "a", "1"),))


def _parse_report(data):
    return parse_replica_report(
        AgentOutcome(exit_code=0, output=REPORT_PREFIX + data.decode(errors="replace"))
    )


ATTRIBUTE_READERS = (
    Reader(
        name="a resource's own state",
        writer="its agent",
        bytes_max=LINE_BYTES_MAX,
        sound=st.just(b'state: {"summary":"1 of 1 up","parts":[{"name":"a","state":"up"}]}'),
        read=plain(lambda data: find_resource_state(data.decode(errors="replace"))),
        covers=("wire/resource_state.py:find_resource_state",),
        is_cut_before=True,
    ),
    Reader(
        name="the exit of a program",
        writer="its agent",
        bytes_max=RECORD_BYTES_MAX,
        sound=st.just(b'program exit: {"program":"shopd","last_line":"bye"}\nshopd exited'),
        read=plain(lambda data: extract_program_exit(data.decode(errors="replace"))),
        covers=("wire/program_exit.py:extract_program_exit",),
        is_cut_before=True,
    ),
    Reader(
        name="a replica report",
        writer="a resource agent",
        bytes_max=REPORT_BYTES_MAX,
        sound=st.just(b'{"state":"primary","history":[["1",0]],"position":9,"links":[{"node":"b","lag":1}]}'),
        read=plain(_parse_report),
        covers=("node/agents/replica_report.py:parse_replica_report",),
    ),
    Reader(
        name="a Pacemaker command line",
        writer="any local user",
        bytes_max=COMMAND_CHARS_MAX,
        depth="1",
        sound=st.sampled_from(LINES),
        read=plain(_interpret_line),
        refuses=(CommandError,),
        is_cut_before=True,
    ),
    Reader(
        name="the saved transient attributes",
        writer="an earlier daemon",
        bytes_max=files.FILE_BYTES_MAX,
        sound=made(SavedAttributes, boot_id=BOOT),
        read=from_file(
            lambda path: read_saved_attributes(replace(build_node_paths(""), run_dir=path.parent), BOOT),
            "attributes.json",
        ),
        covers=("node/files/attribute_file.py:read_saved_attributes",),
    ),
)
