"""What a boot server reads of people, nodes and its own earlier runs."""

import io

from hypothesis import strategies as st
from msgspec import json
from tests.fuzz.reader import Reader, made
from tests.fuzz.reading import from_file, plain

from standfast.boot import apply_settings, cluster_conf_sync, saved_files, settings_store, stages
from standfast.boot.commands import follow_config
from standfast.boot.image.accounts import AccountIds, read_recorded_ids
from standfast.boot.site.paths import boot_paths_under
from standfast.boot.site.settings import BootNode, Site
from standfast.boot.site.settings_file import FILE_BYTES_MAX, render_settings
from standfast.cluster.store.boot_decisions import BootDecisions, decode_boot_decisions
from standfast.cluster.store.durable_store import VALUE_BYTES_MAX
from standfast.decoding import UnreadableError
from standfast.errors import ConfError, StandfastError
from standfast.fencing.two_node_race import RaceHistory
from standfast.linux import diskless_node, files
from standfast.wire.kept_files import NodeFileReport

NODE = BootNode(name="vapp1", macs=("00:0c:29:10:52:d4",), address="10.1.4.201")
SITE = Site(network="10.1.4.0/24", address="10.1.4.1", interface="eth0", domain="x", nodes=(NODE,))


def configurations(data: bytes) -> list[cluster_conf_sync.NodeOffer]:
    """What is taken over of a member's words."""
    taken: list[cluster_conf_sync.NodeOffer] = []
    cluster_conf_sync._read_config_stream(io.BytesIO(data), taken.append)
    return taken


BOOT_READERS = (
    Reader(
        name="`boot.toml`",
        writer="people",
        bytes_max=FILE_BYTES_MAX,
        sound=st.just(render_settings(SITE).encode()),
        read=from_file(settings_store._read),
        refuses=(ConfError,),
        covers=("conf/toml_reader.py:parse_toml",),
    ),
    Reader(
        name="a node's boot progress",
        writer="an earlier boot server",
        bytes_max=files.FILE_BYTES_MAX,
        sound=made(tuple[stages.BootProgress, ...]),
        read=from_file(
            lambda path: stages.read_boots(boot_paths_under(str(path.parents[5])), "vapp1"),
            "var/lib/standfast/boot/stages/vapp1",
        ),
        refuses=(OSError,),
        covers=("boot/stages.py:read_boots",),
    ),
    Reader(
        name="the files that a boot server has written",
        writer="an earlier boot server",
        bytes_max=files.FILE_BYTES_MAX,
        sound=st.just(json.encode({"/tftpboot/pxelinux.0": "5e" * 32})),
        read=from_file(
            lambda path: apply_settings._read_installed_digests(boot_paths_under(str(path.parents[4]))),
            "var/lib/standfast/boot/placed.json",
        ),
        refuses=(OSError,),
        covers=("boot/apply_settings.py:_read_installed_digests",),
    ),
    Reader(
        name="a `cluster.conf` sent to the boot server",
        writer="a node",
        bytes_max=cluster_conf_sync.LINE_BYTES_MAX,
        sound=st.just(json.encode({"version": 4, "text": "<cluster/>"}) + b"\n"),
        read=plain(configurations),
        covers=("boot/cluster_conf_sync.py:_read_config_stream",),
    ),
    Reader(
        name="the decisions that a boot server stores",
        writer="a node",
        bytes_max=VALUE_BYTES_MAX,
        sound=made(BootDecisions),
        read=plain(decode_boot_decisions),
        refuses=(UnreadableError,),
        covers=("cluster/store/boot_decisions.py:decode_boot_decisions",),
    ),
    Reader(
        name="the files that a boot server stores for a node",
        writer="an earlier boot server",
        bytes_max=saved_files.REPORT_BYTES_MAX,
        sound=made(NodeFileReport),
        read=from_file(
            lambda path: saved_files.read_file_report(boot_paths_under(str(path.parents[5])), "vapp1"),
            "var/lib/standfast/boot/kept/vapp1",
        ),
        refuses=(OSError,),
        covers=("boot/saved_files.py:read_file_report",),
    ),
    Reader(
        name="the fence race history that a diskless node reports",
        writer="the daemon",
        bytes_max=diskless_node.BYTES_MAX,
        sound=made(RaceHistory),
        read=plain(follow_config._decode_race_history),
        covers=("boot/commands/follow_config.py:_decode_race_history",),
    ),
    Reader(
        name="the user and group IDs of earlier images",
        writer="an earlier boot server",
        bytes_max=files.FILE_BYTES_MAX,
        sound=made(AccountIds),
        read=from_file(read_recorded_ids),
        refuses=(StandfastError, OSError),
        covers=("boot/image/accounts.py:read_recorded_ids",),
    ),
)
