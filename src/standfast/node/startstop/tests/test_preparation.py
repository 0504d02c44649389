"""What is refused before anything is put in place."""

from io import StringIO
from pathlib import Path

from standfast.command_line.dispatch import dispatch_command

CONF = """\
<cluster name="c" config_version="1"><clusternodes>
<clusternode name="127.0.0.1" nodeid="1"/><clusternode name="127.0.0.2" nodeid="2"/>
</clusternodes><cman two_node="1" expected_votes="1" keyfile="%s"/></cluster>
"""


def test_corosync_is_not_prepared_for_a_node_below_a_directory(tmp_path: Path) -> None:
    conf = tmp_path / "etc/cluster/cluster.conf"
    conf.parent.mkdir(parents=True)
    key = tmp_path / "key"
    key.write_bytes(bytes(256))
    key.chmod(0o400)
    conf.write_text(CONF % key)
    out, err = StringIO(), StringIO()
    status = dispatch_command(
        "standfast node start",
        ["--prepare", "--name", "127.0.0.1"],
        out,
        err,
        {"STANDFAST_PREFIX": str(tmp_path)},
    )
    assert status == 1
    assert "a machine has only one instance" in out.getvalue() + err.getvalue()
