"""The real sm-notify tells a client's real rpc.statd that the NFS server has restarted; the server is a stand-in."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.apart import server_apart, shell
from tests.contract.agents.standing import Bench
from tests.support.lab_logs import report_logs
from tests.support.waiting import eventually

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")

ADDRESSES = ("10.1.4.150", "10.1.4.151")
PREPARE = """
mount -t tmpfs none /var/lib; mkdir -p /mnt/client/sm /mnt/client/sm.bak
echo '[statd]\ndebug=all' >/mnt/nfs.conf; mount --bind /mnt/nfs.conf /etc/nfs.conf
"""
CLIENT = (
    "mount -t tmpfs none /run; mkdir /run/rpcbind; rpcbind; exec rpc.statd -Fd --no-notify -P /mnt/client"
)
MONITORED = f"0100007f 000186b5 00000003 00000010 {'0' * 32} 127.0.0.1 vapp1\n"


@pytest.fixture(name="bench")
def _bench(tmp_path: Path) -> Iterator[Bench]:
    with server_apart(PREPARE) as server, (tmp_path / "client.log").open("w") as log:
        bench = Bench(tmp_path, server, "exportfs", "rpc.nfsd", "rpc.mountd")
        (bench.programs / "rpc.statd").symlink_to("rpc.mountd")  # the only real one is the client's
        bench.addresses = " ".join(ADDRESSES)
        words = bench.command("unshare", "--mount", "--pid", "--kill-child", "sh", "-ec", f"({CLIENT}) & cat")
        with subprocess.Popen(words, stdin=subprocess.PIPE, stderr=log):
            assert eventually(lambda: "status" in shell(bench, "rpcinfo -p 127.0.0.1"))
            yield bench
            bench.agent("nfsserver", "stop", path=str(tmp_path))


def test_client_is_notified_from_each_address_once_it_is_up(bench: Bench) -> None:
    path, log = str(bench.folder), bench.folder / "client.log"
    monitored = bench.folder / ".clumanager/nfs/sm/127.0.0.1"
    monitored.parent.mkdir(parents=True)
    monitored.write_text(MONITORED)
    for operation in ("start", "stop", "start"):  # the first start never gets its addresses
        assert bench.agent("nfsserver", operation, path=path)[0] == 0
    assert bench.agent("nfsclient", "start", path=path, target="*")[0] == 0
    for address in ADDRESSES:
        expected = f"SM_NOTIFY from {address}, state: 5"
        assert expected not in log.read_text()
        shell(bench, f"ip address add {address}/32 dev lo")
        with report_logs(lambda: {"statd": shell(bench, f"cat {log} {path}/var/log/cluster/resources/*")}):
            eventually(lambda text=expected: text in log.read_text())
    monitored.write_text(MONITORED)  # the client has reclaimed its lock
    assert bench.agent("nfsserver", "start", path=path)[0] == 0
    assert monitored.exists()
