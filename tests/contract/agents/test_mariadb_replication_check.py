"""The built-in replication check against two real MariaDB servers."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [
    pytest.mark.long,
    pytest.mark.timeout(400),
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can log in through the socket"),
]

CHECK = """
import sys
from standfast.this_machine.replication_checks import ReplicationError, check_replication
try:
    check_replication("ocf.heartbeat.mariadb", {"socket": sys.argv[1]})
    print("passed")
except ReplicationError as error:
    print(error)
"""
SCRIPT = """
python=$1 code=$2
check() { $python -c "$code" $PWD/2/socket; }
sql() { mariadb -S $PWD/$1/socket -Ne "$2"; }
ip link set lo up
small="--user=root --innodb-log-file-size=4M --innodb-buffer-pool-size=8M --tmpdir=$PWD"
mariadb-install-db --no-defaults --datadir=$PWD/1 --skip-test-db $small >&2
cp -a 1 2
for id in 1 2; do
    mariadbd --no-defaults $small --datadir=$PWD/$id --socket=$PWD/$id/socket --port=330$id --server-id=$id \\
        --log-bin=binlog --log-slave-updates --skip-name-resolve >&2 &
    until sql $id 'DO 1'; do sleep 0.3; done
done
sql 1 "CREATE USER repl IDENTIFIED BY 'a word'; GRANT REPLICATION SLAVE ON *.* TO repl"
check
sql 2 "CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT=3301, MASTER_USER='repl', MASTER_PASSWORD='a word',
    MASTER_USE_GTID=current_pos; START SLAVE; DO MASTER_GTID_WAIT('0-1-2')"
check
sql 2 "STOP SLAVE; CHANGE MASTER TO MASTER_DELAY=600; START SLAVE"
sql 1 "CREATE DATABASE later"
until sql 2 "SHOW STATUS LIKE 'Slave_running'" | grep -q ON; do sleep 0.3; done
check
kill -STOP $(cat 1/*.pid)
check
"""


def test_check_passes_only_while_the_secondary_keeps_up(tmp_path: Path) -> None:
    namespace = ("unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc")
    words = (*namespace, "sh", "-ec", SCRIPT, "sh", sys.executable, CHECK)
    done = subprocess.run(words, cwd=tmp_path, capture_output=True, text=True, timeout=360, check=False)
    assert [line for line in done.stdout.splitlines() if line] == [
        "replication has stopped",
        "passed",
        "it is over 5 s behind the primary",
        "the primary does not answer",
    ], done.stderr
