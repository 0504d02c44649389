"""What the agent of a node reads of consoles, and of what it wrote itself; part of `readers.py`."""

import gzip

from hypothesis import strategies as st
from tests.fuzz.reader import Reader, made
from tests.fuzz.reading import from_file, plain

from standfast.cli.acceptance import record
from standfast.conf.edit import definition
from standfast.conf.syntax import parse
from standfast.console.nodes import relay
from standfast.console.nodes.pairing import PairedNode
from standfast.decoding import UnreadableError
from standfast.errors import StandfastError
from standfast.operations.cluster import backup_archive
from standfast.ricci import consoles, pairing_code, session
from standfast.ricci.consoles import Console, TrustedConsoles
from standfast.ricci.pairing_code import ActivePairingCode, read_active_code
from standfast.wire.management import ricci
from standfast.wire.steps import node_steps, takeover_steps

RICCI_READERS = (
    Reader(
        name="a console's call to a node",
        writer="a console; 4 KiB before pairing",
        bytes_max=ricci.LINE_BYTES_MAX,
        time=f"{session.SILENCE_S:g} s",
        sound=made(ricci.Call, ricci.encode_call),
        read=plain(ricci.decode_call),
        refuses=(UnreadableError,),
        covers=("wire/management/ricci.py:decode_call",),
    ),
    Reader(
        name="a node's answer to a console",
        writer="a node that was paired",
        bytes_max=ricci.LINE_BYTES_MAX,
        time="until the work is done",
        sound=made(ricci.Answer, ricci.encode_answer),
        read=plain(ricci.decode_answer),
        refuses=(UnreadableError,),
        covers=("wire/management/ricci.py:decode_answer",),
    ),
    Reader(
        name="a trusted console's record",
        writer="an earlier ricci",
        bytes_max=consoles.BYTES_MAX,
        sound=made(Console),
        read=from_file(lambda path: TrustedConsoles(path.parent).all(), name="f00d.json"),
        refuses=(OSError,),
        covers=("ricci/consoles.py:TrustedConsoles._read",),
    ),
    Reader(
        name="a pending pairing code",
        writer="`standfast node pair`",
        bytes_max=pairing_code.BYTES_MAX,
        sound=made(ActivePairingCode),
        read=from_file(read_active_code),
        refuses=(OSError,),
        covers=("ricci/pairing_code.py:read_active_code",),
    ),
    Reader(
        name="the definition for `config declare`",
        writer="an administrator, or Ansible",
        bytes_max=parse.BYTES_MAX,
        sound=st.just(
            b'{"settings": {"token": 1}, "services": [{"name": "a", "resources": [{"agent": "ip"}]}]}'
        ),
        read=plain(definition.decode_definition),
        refuses=(UnreadableError,),
        covers=("conf/edit/definition.py:decode_definition",),
    ),
    Reader(
        name="a node step",
        writer="`standfast cluster`, or automation",
        bytes_max=node_steps.MESSAGE_BYTES_MAX,
        sound=made(node_steps.NodeStep),
        read=plain(node_steps.decode_step),
        refuses=(UnreadableError,),
        covers=("wire/steps/node_steps.py:decode_step",),
    ),
    Reader(
        name="the result of a node step",
        writer="another node",
        bytes_max=node_steps.MESSAGE_BYTES_MAX,
        sound=made(node_steps.StepResult),
        read=plain(node_steps.decode_result),
        refuses=(UnreadableError,),
        covers=("wire/steps/node_steps.py:decode_result",),
    ),
    Reader(
        name="the journal of a takeover",
        writer="`standfast cluster import pacemaker`",
        bytes_max=takeover_steps.JOURNAL_BYTES_MAX,
        sound=made(takeover_steps.Journal),
        read=plain(lambda data: takeover_steps.decode_journal(data, "journal.json")),
        refuses=(StandfastError,),
        covers=("wire/steps/takeover_steps.py:decode_journal",),
    ),
    Reader(
        name="the record of a cluster test",
        writer="another node",
        bytes_max=record.BYTES_MAX,
        sound=made(record.RunRecord),
        read=plain(lambda data: record.parse_record(data.decode(errors="replace"))),
        refuses=(StandfastError,),
        covers=("cli/acceptance/record.py:parse_record",),
    ),
    Reader(
        name="a paired node's record",
        writer="`--pair`",
        bytes_max=relay.RECORD_BYTES_MAX,
        sound=made(PairedNode),
        read=from_file(relay.read_pairing),
        refuses=(OSError, UnreadableError),
        covers=("console/nodes/relay.py:read_pairing",),
    ),
    Reader(
        name="a cluster backup, decompressed",
        writer="`standfast cluster backup`",
        bytes_max=backup_archive.BYTES_MAX,
        depth="–",
        sound=st.just(
            gzip.decompress(
                backup_archive.encode_backup(node_steps.NodeFiles(conf="<cluster/>", key=b"k"), 0)
            )
        ),
        read=plain(lambda data: backup_archive.decode_backup("backup", gzip.compress(data, 0))),
        refuses=(StandfastError,),
    ),
)
