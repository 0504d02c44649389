"""The readers of `standfast cluster import pacemaker`."""

from pathlib import Path

from hypothesis import strategies as st
from tests.fuzz.reader import Reader
from tests.fuzz.reading import plain

from standfast.conf.syntax import parse
from standfast.pacemaker import corosync, sysconfig
from standfast.pacemaker.cib import PacemakerInputError
from standfast.pacemaker.parse import parse_cib
from standfast.pacemaker.translate import translate

CLUSTERS = Path(__file__).resolve().parents[2] / "src/standfast/pacemaker/tests/clusters"
WEB = (CLUSTERS / "web.xml").read_bytes()

PACEMAKER_READERS = (
    Reader(
        name="a Pacemaker CIB",
        writer="Pacemaker, or an administrator",
        bytes_max=parse.BYTES_MAX,
        depth=str(parse.DEPTH_MAX),
        sound=st.sampled_from([WEB, (CLUSTERS / "database.xml").read_bytes()]),
        read=plain(lambda data: translate(parse_cib("cib.xml", data))),
        refuses=(PacemakerInputError,),
    ),
    Reader(
        name="a Pacemaker cluster's corosync.conf",
        writer="pcs, crmsh, or an administrator",
        bytes_max=corosync.BYTES_MAX,
        depth=str(corosync.DEPTH_MAX),
        sound=st.just((CLUSTERS / "corosync.conf").read_bytes()),
        read=plain(
            lambda data: translate(parse_cib("cib.xml", WEB), corosync.parse_corosync_conf("c", data))
        ),
        refuses=(PacemakerInputError,),
    ),
    Reader(
        name="the environment file of Pacemaker or sbd",
        writer="a package, or an administrator",
        bytes_max=sysconfig.CHARS_MAX,
        depth="–",
        sound=st.just(b'# sbd\nSBD_DEVICE="/dev/sdb"\nSBD_PACEMAKER=yes\n'),
        read=plain(lambda data: sysconfig.parse_environment_file(data.decode(errors="replace"))),
        is_cut_before=True,
    ),
)
