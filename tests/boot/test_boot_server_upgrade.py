"""A boot server that the previous release has set up keeps its nodes booting, before and after `standfast boot apply`."""

import sys

import pytest
from tests.boot.core import NETWORK, boot_server, reason_against
from tests.boot.test_boot_server import FOLDERS
from tests.support.releases import extract_release

pytestmark = [
    pytest.mark.lab,
    pytest.mark.long,
    pytest.mark.skipif(bool(reason_against()), reason=reason_against()),
]
LAST_WITHOUT_SECRETS = 7  # 0.4.0
ADDRESS = "10.1.4.201"
ENTRY = "/srv/www/ipxe/02-00-00-00-00-01.ipxe"
PUBLISH_IMAGE = """
from pathlib import Path
from standfast.boot.image.manifest import Manifest
from standfast.boot.image.store import ImageStore, publish_image
from standfast.boot.settings_store import load_site
from standfast.boot.site.paths import boot_paths_under

paths, image = boot_paths_under(""), Path("/srv/new")
image.mkdir()
for name in ("vmlinuz", "initrd.img", "root.squashfs", "packages"):
    (image / name).write_text("linux 6.1\\n")
manifest = Manifest(number=1, made="2026-12-22T21:04:12Z", release="0.4.0", kernel="6.1")
publish_image(ImageStore(paths=paths, site=load_site(paths)), image, manifest, ("root.squashfs",))
"""
# The requests of that release's first stage. It fetches the identity from an unprivileged port.
SECRET = "5e" * 32
ADMIT = f"""
token=$(curl -fs http://10.1.4.1{ENTRY.removeprefix("/srv/www")} | sed -n 's/.*standfast.admit=\\([0-9a-f]*\\).*/\\1/p')
sealed=$(printf '%s %s' {SECRET} "$token" | openssl pkeyutl -encrypt -pubin -inkey /srv/site.pub \
    -pkeyopt rsa_padding_mode:oaep -pkeyopt rsa_oaep_md:sha256 | base64 -w 0)
curl -s --interface {ADDRESS} --local-port 600-700 http://10.1.4.1:16853/admit \
    --data-binary "$(printf 'node vapp1\\ntoken %s\\nsecret %s' "$token" "$sealed")"
"""
READ_IDENTITY = f"""
cd /srv
curl -fs --interface {ADDRESS} http://10.1.4.1/identity/vapp1 | tar -x
openssl enc -d -aes-256-ctr -pbkdf2 -iter 100000 -md sha512 -pass pass:{SECRET} -in sealed >identity.tgz
for file in cluster/authkey cluster/cluster.conf ssh/ssh_host_ed25519_key motd; do
  tar -xzOf identity.tgz etc/$file | cksum
done
"""


def run_on_client(core, script: str) -> str:
    result = core.from_client("bash", "-eo", "pipefail", "-c", script)
    assert result.returncode == 0, result
    return result.stdout


@pytest.fixture
def core(tmp_path):
    source = extract_release(LAST_WITHOUT_SECRETS, tmp_path / "release", "src") / "src"
    with boot_server() as core:
        motd = core.path("/etc/cluster/overlay/all/etc/motd")
        motd.parent.mkdir(parents=True)
        motd.write_text("Welcome\n")
        for words in (
            ("-m", "standfast.boot", "init", "--network", NETWORK, *FOLDERS),
            ("-c", PUBLISH_IMAGE),
            ("-m", "standfast.boot", "image", "use", "1"),
            ("-m", "standfast.boot", "node", "add", "vapp1", "--mac", "02:00:00:00:00:01"),
        ):
            result = core.run("env", f"PYTHONPATH={source}", sys.executable, *words)
            assert result.returncode == 0, result
        core.from_client("tee", "/srv/site.pub", given=core.read("/var/lib/standfast/boot/site.pub").decode())
        run_on_client(
            core, f"ip link set eth0 address 02:00:00:00:00:01; ip address add {ADDRESS}/24 dev eth0"
        )
        assert run_on_client(core, ADMIT).strip() == "admitted"
        yield core


def test_node_keeps_its_image_and_identity_which_other_addresses_no_longer_get(core) -> None:
    before = (core.read(ENTRY), run_on_client(core, READ_IDENTITY))
    assert "standfast boot apply" in core.boot("check").stdout
    assert "0.4.0" in core.must("image", "list")

    assert "before-standfast" not in core.must("apply")

    assert (core.read(ENTRY), run_on_client(core, READ_IDENTITY)) == before
    request = "curl -s -o /dev/null -w '%{http_code}' --interface 10.1.4.99 http://10.1.4.1/identity/vapp1"
    assert run_on_client(core, request) == "403"
    assert "Not known to have a secret: vapp1" in core.must("status")
    assert core.must("apply") == "everything is up to date\n"
