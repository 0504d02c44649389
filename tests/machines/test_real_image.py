"""An image as a boot server makes it: nothing of its own in it, and two machines that it makes a cluster.

It takes minutes, and packages from Debian's mirror: ./run test --machines
"""

import os
import shutil
import stat
import subprocess
import time
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.boot.core import NETWORK, boot_server
from tests.boot.emulated_node import rack_at
from tests.boot.test_boot_server import FOLDERS, MACS

from standfast.boot.image.build import build_image
from standfast.boot.image.build_tools import unpack_layers
from standfast.boot.image.store import ImageStore
from standfast.boot.site.paths import boot_paths_under
from standfast.boot.site.settings import Site
from standfast.boot.site_key import make_site_key
from standfast.devtools.emulated.boot_site import MEMORY_MIB
from standfast.devtools.emulated.kernel_package import get_cache_directory

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]
KEYS = ("/var/lib/standfast/boot/site.key", "/var/lib/standfast/boot/site.pub")
DAILY_USE = """command -v vi; command -v nano
[ "$(systemctl is-active postgresql)" = inactive ]; pg_ctlcluster $(ls /etc/postgresql) main start; pg_isready
/etc/init.d/apache2 start
if head -c 2G /dev/zero >>/var/log/apache2/access.log; then exit 1; fi
curl -fsS -o /dev/null http://127.0.0.1/; standfast config set post_join_delay=301 --yes
timeout 90 sh -c 'until [ -s /var/log/apache2/access.log.1 ]; do sleep 1; done'"""


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    """A boot server's images. It shares the labs' build cache, so the packages are installed only once."""
    home, cache = tmp_path_factory.mktemp("boot-server"), get_cache_directory(os.environ) / "image-parts"
    site = Site(network=NETWORK, address="10.1.4.1", interface="br0", domain="test", www=f"{home}/www")
    site = replace(site, packages=("linux-image-cloud-amd64", "postgresql"))
    store = ImageStore(paths=boot_paths_under(str(home)), site=site)
    make_site_key(store.paths)
    cache.mkdir(parents=True, exist_ok=True)
    store.build_cache.symlink_to(cache)
    yield store
    shutil.rmtree(store.http_directory)


@pytest.fixture(scope="module")
def image(store) -> Path:
    return store.http_directory / str(build_image(store, print).number)


@pytest.fixture(scope="module")
def root(image, tmp_path_factory) -> Path:
    root = tmp_path_factory.mktemp("image") / "root"
    unpack_layers((image / "root.squashfs", image / "standfast.squashfs"), root)
    yield root
    shutil.rmtree(root)


def test_an_image_has_nothing_of_one_machine_and_no_secret(root) -> None:
    assert (root / "etc/machine-id").read_bytes() == b""
    for path in ("etc/hostname", "etc/corosync/corosync.conf", "etc/corosync/authkey", "etc/cluster"):
        assert not (root / path).exists()
    assert not [*root.glob("etc/ssh/ssh_host_*")]
    found = subprocess.run(
        (
            "grep",
            "-rlIE",
            "--exclude-dir=dist-packages",
            "--exclude-dir=site-packages",
            "^-----BEGIN .*PRIVATE KEY",
            root,
        ),
        capture_output=True,
        text=True,
        check=False,
    )
    assert found.stdout == ""
    passwords = {row.split(":")[1] for row in (root / "etc/shadow").read_text().splitlines()}
    assert passwords <= {"*", "!", "!*"}


def test_the_cluster_starts_what_belongs_to_it_and_systemd_starts_the_cluster(root) -> None:
    enabled = {
        path.name
        for path in (root / "etc/systemd/system").glob("*.wants/*")
        if str(path.readlink()) != "/dev/null"
    }
    assert {"standfastd.service", "ssh.service"} <= enabled
    assert not {"corosync.service", "apache2.service", "postgresql.service", "rpcbind.socket"} & enabled


def test_files_for_boot_loaders_can_be_read_by_all(image) -> None:
    assert {stat.S_IMODE(path.stat().st_mode) for path in image.iterdir()} == {0o644}


def test_two_machines_without_disks_become_a_cluster(store, image) -> None:
    with boot_server() as core, rack_at(core) as rack:
        core.path(KEYS[0]).parent.mkdir(mode=0o700, parents=True)
        for name, path in zip(KEYS, (store.paths.site_key, store.paths.site_public_key), strict=True):
            shutil.copy(path, core.path(name))
        core.must("init", "--network", NETWORK, "--domain", "test.example.com", *FOLDERS)
        core.must("node", "add", "vapp[1-2]", "--mac", ",".join(MACS))
        shutil.copytree(image, core.path(f"/srv/www/img/{image.name}"))
        core.must("image", "use", image.name)
        consoles = [
            rack.switch_on(mac, serial=f"standfast:of the machine {mac}", memory=MEMORY_MIB) for mac in MACS
        ]
        end = time.monotonic() + 1200
        while core.must("status").count("is in the cluster") < 2:
            assert time.monotonic() < end, core.must("status") + consoles[0].text()
            time.sleep(10)  # each status queries the nodes
        core.must("node", "login", "vapp1", "--", "sh", "-ec", DAILY_USE)
