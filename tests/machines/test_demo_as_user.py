"""./run demo --machines by an ordinary user, who first makes an image of his own. It takes many minutes."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

pytestmark = [
    pytest.mark.lab,
    pytest.mark.timeout(3600),
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a user ids of his own"),
]
# In a view of files of its own, the machine is as Debian sets it up: each user has ids of his own, and may make tunnels.
AS_NOBODY = """\
home="$1"; shift
mount --bind "$home/ids" /etc/subuid
mount --bind "$home/ids" /etc/subgid
mount -t tmpfs tunnels /dev/net
mknod -m 666 /dev/net/tun c 10 200
chown nobody: "$home"
chmod 755 "$home"
cd "$home"
exec setpriv --reuid=nobody --regid=nogroup --clear-groups env -i HOME="$home" TMPDIR="$home" PATH="$PATH" "$@"
"""


def demo_as_nobody(home: Path, ids: str) -> subprocess.CompletedProcess[str]:
    (home / "ids").write_text(ids)
    demo = (sys.executable, "-m", "standfast.devtools.demos.demo", "--machines")
    command = ("unshare", "--mount", "sh", "-ec", AS_NOBODY, "sh", home, *demo)
    return subprocess.run(command, capture_output=True, text=True, check=False)


@pytest.fixture
def home():
    with tempfile.TemporaryDirectory(prefix="sfuser") as folder:
        yield Path(folder)


def test_user_without_subordinate_ids_gets_a_remedy(home: Path) -> None:
    done = demo_as_nobody(home, "")
    assert done.returncode == 1
    assert "have root run: usermod --add-subuids" in done.stderr


def test_whole_story_is_reported_and_only_the_cache_stays(home: Path) -> None:
    done = demo_as_nobody(home, "nobody:500000:65536\n")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "vapp3 is in the cluster" in done.stdout
    assert {path.name for path in home.iterdir()} == {"ids", ".cache"}
