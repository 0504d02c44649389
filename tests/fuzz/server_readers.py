"""Readers for the files and settings that resource agents parse; part of `readers.py`."""

from hypothesis import strategies as st
from tests.fuzz.reader import Reader
from tests.fuzz.reading import plain

from standfast.agents.readiness.config_files import find_values
from standfast.agents.servers import named, openldap
from standfast.agents.servers.redis_persistence import CONFIG_BYTES_MAX, parse_directives
from standfast.linux.files import FILE_BYTES_MAX
from standfast.this_machine.own_configuration import TABLE_BYTES_MAX, parse_fstab_format
from standfast.this_machine.process_settings import ENVIRONMENT_BYTES_MAX, parse_environment_file

SERVER_READERS = (
    Reader(
        name="an environment file",
        writer="an administrator",
        bytes_max=ENVIRONMENT_BYTES_MAX,
        depth="–",
        sound=st.just(b"# comment\nA=x y\nB='1\n2' \"\\$3\"\nC=a\\\nb\n"),
        read=plain(parse_environment_file),
        refuses=(ValueError,),
    ),
    Reader(
        name="`redis.conf`",
        writer="an administrator, or Redis",
        bytes_max=CONFIG_BYTES_MAX,
        depth="–",
        sound=st.just(b'dir "/srv/a b"\nappendonly yes\n# comment\ninclude /etc/redis/*.conf\n'),
        read=plain(lambda data: list(parse_directives(data.decode(errors="replace")))),
        is_cut_before=True,
    ),
    Reader(
        name="`named.conf`, for the files that it names",
        writer="an administrator",
        bytes_max=FILE_BYTES_MAX,
        depth="–",
        sound=st.just(b'options { directory "d"; }; // a\nzone "z" { type secondary; file "f"; }; /* b */\n'),
        read=plain(lambda data: named.parse_paths(data.decode(errors="replace"))),
        is_cut_before=True,
    ),
    Reader(
        name="slapd's configuration, for the files that it names",
        writer="an administrator, or slapd",
        bytes_max=FILE_BYTES_MAX,
        depth="–",
        sound=st.just(b'# comment\ninclude /a\ndirectory "/b"\nolcSyncrepl: tls_key=/c\n'),
        read=plain(lambda data: list(openldap.parse_paths(data.decode(errors="replace")))),
        is_cut_before=True,
    ),
    Reader(
        name="a server's configuration, for readiness",
        writer="an administrator",
        bytes_max=FILE_BYTES_MAX,
        depth="–",
        sound=st.just(b"# comment\nInclude \"a b\"\ninclude = 'c'\n  include d/*.conf;\n"),
        read=plain(lambda data: find_values(data.decode(errors="replace"), "include")),
        is_cut_before=True,
    ),
    Reader(
        name="`/etc/fstab`",
        writer="an administrator",
        bytes_max=TABLE_BYTES_MAX,
        depth="–",
        sound=st.just(b"# comment\nLABEL=a /srv/a\\040b ext4 noauto,ro 0 2\n/dev/vg/swap none swap sw\n"),
        read=plain(lambda data: list(parse_fstab_format(data.decode(errors="replace")))),
        is_cut_before=True,
    ),
)
