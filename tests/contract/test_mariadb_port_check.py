"""Port checks against a real MariaDB, which blocks a host after two abandoned handshakes."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("mariadbd"), reason="needs root and mariadbd"
)

# MariaDB never blocks 127.0.0.1. For an unknown user, it borrows the plugin of the only account.
SERVER = """
ip link set lo up; ip address add 192.0.2.1/32 dev lo
echo 192.0.2.1 peer >hosts; mount --bind hosts /etc/hosts
options="--no-defaults --user=root --datadir=$PWD/data --innodb-log-file-size=4M"
mariadb-install-db $options --skip-test-db --force >&2
mariadbd $options --socket=socket --port=$PORT --max-connect-errors=2 --plugin-load=auth_ed25519 & server=$!
until mariadb -S data/socket -e 'do 1'; do kill -0 $server; sleep 0.1; done
mariadb -S data/socket -e "delete from mysql.global_priv; flush privileges;
    create user app identified via $PLUGIN using password('secret')"
"$0" -c "$1"
mariadb -h 192.0.2.1 -P $PORT -uapp -psecret -Ne 'select "served"'
"""
CHECKS = """
import os
from standfast.resources.endpoint import parse_endpoint
from standfast.this_machine.endpoint_probe import probe_endpoint
for pattern in os.environ["PATTERNS"].split(",") * 5:
    endpoint = parse_endpoint({"tcp": "192.0.2.1:" + os.environ["PORT"], "pattern": pattern})
    assert probe_endpoint(endpoint).has_passed == (pattern != "wrong")
"""


@pytest.mark.parametrize(
    ("port", "plugin", "patterns"),
    [("3306", "mysql_native_password", ""), ("3307", "ed25519", "MariaDB,wrong")],
)
def test_checking_host_can_still_log_in(tmp_path: Path, port: str, plugin: str, patterns: str) -> None:
    done = subprocess.run(
        ["unshare", "--net", "--mount", "--pid", "--kill-child", "sh", "-ec", SERVER, sys.executable, CHECKS],
        env={**os.environ, "PORT": port, "PLUGIN": plugin, "PATTERNS": patterns},
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=100,
        check=False,
    )
    assert done.stdout == "served\n", done.stderr
