"""The readers of the settings, durations, sizes and times on a command line."""

import io

from hypothesis import strategies as st
from tests.fuzz.reader import Reader
from tests.fuzz.reading import plain

from standfast.cli.admin.arguments import parse_settings
from standfast.cli.times import TimeError, parse_end_time
from standfast.command_line.declaration import Invocation, UsageError, load_command
from standfast.conf.edit.service_edits import set_service
from standfast.conf.syntax.parse import parse
from standfast.errors import ConfError
from standfast.quantities import parse_duration_ms, parse_size

ARGUMENT_BYTES_MAX = 128 * 1024  # Linux's limit for one argument
CONF = '<cluster><rm><service name="a"/></rm></cluster>'


def _apply_settings(data):
    args = Invocation(load_command("standfast service set"), io.StringIO(), io.StringIO(), None, {})
    words = data.decode(errors="surrogateescape").replace("@", "=").split(" ")  # never open a random file
    return set_service(parse("cluster.conf", CONF.encode()), "a", parse_settings(args, words))


def _parse_quantity(data):
    text = data.decode(errors="surrogateescape")
    return parse_size(text) or parse_duration_ms(text) or parse_end_time(text, 1_800_000_000_000)


SETTING_READERS = (
    Reader(
        name="a duration, size or time in a command",
        writer="the administrator",
        bytes_max=ARGUMENT_BYTES_MAX,
        depth="–",
        sound=st.sampled_from((b"1h 30.5min", b"1.5GiB", b"yesterday 22:00", b"2026-12-22T22:00:00.5+01:00")),
        read=plain(_parse_quantity),
        refuses=(TimeError,),
        is_cut_before=True,
    ),
    Reader(
        name="the settings of an editing command",
        writer="the administrator",
        bytes_max=ARGUMENT_BYTES_MAX,
        depth="1",
        sound=st.sampled_from((b"name=b domain=", b"copies=2 monitor.primary.10.interval=5s", b"a=<&'>")),
        read=plain(_apply_settings),
        refuses=(UsageError, ConfError),
        is_cut_before=True,
    ),
)
