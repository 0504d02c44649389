"""The first stage of a boot in real machines: what it boots, what it refuses, and for what it waits."""

import os
import re
import time
from hashlib import sha256
from pathlib import Path

import pytest
from tests.boot.core import NETWORK, boot_server, reason_against
from tests.boot.emulated_node import SERIAL, rack_at
from tests.boot.own_image import put_image
from tests.boot.test_boot_server import FOLDERS
from tests.boot.tiny_image import UP, tiny_parts
from tests.support.waiting import eventually

from standfast.devtools.emulated.kernel_package import fetch_kernel, get_cache_directory

pytestmark = [
    pytest.mark.lab,
    pytest.mark.timeout(600),
    pytest.mark.skipif(bool(reason_against()), reason=reason_against()),
]
MACS = tuple(f"00:0c:29:10:52:d{digit}" for digit in "45678")
REFUSED = "rebooting in"


@pytest.fixture(scope="module")
def parts(tmp_path_factory):
    return tiny_parts(tmp_path_factory.mktemp("tiny"), fetch_kernel(get_cache_directory(os.environ), print))


@pytest.fixture(scope="module")
def core():
    with boot_server() as core:
        yield core


@pytest.fixture(scope="module")
def rack(core, parts):
    with rack_at(core) as rack:
        core.must("init", "--network", NETWORK, "--domain", "test.example.com", *FOLDERS)
        core.must("node", "add", "vapp[1-5]", "--mac", ",".join(MACS))
        for _ in range(4):
            put_image(str(core.path("")), parts)
        core.must("image", "use", "1")
        yield rack


@pytest.fixture(scope="module")
def first_boot(core, rack) -> str:
    """What a new machine says while its boot server comes up late; the battery of its clock is flat."""
    for layer, name in (("all", "covered"), ("node/vapp1", "covered"), ("all", "unwanted.removed")):
        file = core.path(f"/etc/cluster/overlay/{layer}/etc/{name}")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"of {layer}")
    core.run("sh", "-c", 'kill $(cut -d" " -f1 /run/standfast/boot/standfast-boot-http.pid)')
    console = rack.switch_on(MACS[0], clock="2001-01-01")
    console.wait_for("retrying in 4 s", REFUSED)
    core.must("apply")
    return console.wait_for(UP, REFUSED)


@pytest.fixture(scope="module")
def refused(core, rack, first_boot) -> dict[str, str]:
    """What five known machines say, each of which finds something else that is wrong."""
    for number, node in enumerate(("vapp2", "vapp3", "vapp4", "vapp5")):
        core.path(f"/var/lib/standfast/boot/admissions/{node}").unlink()
        secret = sha256(f"{SERIAL}{number}".encode()).hexdigest()
        core.path(f"/var/lib/standfast/boot/machines/{node}").write_text(secret)
    core.must("image", "pin", "vapp3", "2")
    core.must("image", "pin", "vapp4", "3")
    core.must("image", "pin", "vapp5", "4")
    served = core.path("/srv/www")
    (served / "identity/vapp2").write_bytes((served / "identity/vapp1").read_bytes())
    damage(served / "img/2/root.squashfs")
    damage(served / "img/3/manifest")
    for name in ("manifest", "manifest.sig"):  # signed, as an old image with known holes is
        (served / "img/4" / name).write_bytes((served / "img/1" / name).read_bytes())
    serials = (f"{SERIAL}x", *(f"{SERIAL}{number}" for number in range(4)))
    consoles = [rack.switch_on(mac, serial=serial) for mac, serial in zip(MACS, serials, strict=True)]
    return {f"vapp{number}": each.wait_for(REFUSED, UP) for number, each in enumerate(consoles, 1)}


def damage(file: Path) -> None:
    data = file.read_bytes()
    file.write_bytes(data[:99] + bytes([data[99] ^ 1]) + data[100:])


def test_a_boot_waits_for_its_server(first_boot) -> None:
    assert "cannot fetch the identity of vapp1 from 10.1.4.1: can't connect" in first_boot


def test_a_new_machine_is_admitted_and_boots_with_its_own_identity(core, first_boot) -> None:
    assert "tiny: name vapp1, address 10.1.4.201/24" in first_boot
    assert "tiny: /etc/hostname: vapp1" in first_boot
    assert "tiny: /etc/shared: by all" in first_boot
    assert "tiny: can write" in first_boot
    assert re.search(r"vapp1 .*is starting systemd", core.must("status"))


def test_overlays_cover_and_remove_what_the_image_has(first_boot) -> None:
    assert "tiny: /etc/covered: of node/vapp1" in first_boot
    assert "tiny: /etc/unwanted" not in first_boot


def test_a_machine_has_the_time_of_its_boot_server_before_its_system_starts(first_boot) -> None:
    assert "and is set to that of 10.1.4.1" in first_boot
    assert abs(int(re.search(r"tiny: time (\d+)", first_boot)[1]) - time.time()) < 3600


@pytest.mark.long
@pytest.mark.parametrize(
    ("node", "reason"),
    [
        (
            "vapp1",
            "the identity of vapp1 was made for other hardware; if this is the right machine, run on 10.1.4.1",
        ),
        ("vapp2", "10.1.4.1 sent the identity of another machine, not that of vapp2"),
        ("vapp3", "root.squashfs of image 2 is damaged or was changed"),
        ("vapp4", "image 3 on 10.1.4.1 is not signed by the boot server that made this first stage"),
        ("vapp5", "10.1.4.1 sent a different image instead of image 4"),
    ],
)
def test_data_from_another_boot_server_is_refused(core, refused, node, reason) -> None:
    assert reason in refused[node]
    assert UP not in refused[node]
    assert reason in core.must("status")


@pytest.mark.long
def test_machine_that_fits_the_image_but_not_the_cluster_software_is_refused(core, rack) -> None:
    mac = "00:0c:29:10:52:d9"
    core.must("node", "add", "vapp6", "--mac", mac)
    assert UP not in rack.switch_on(mac, serial=f"{SERIAL}small", memory=256).wait_for(REFUSED, UP)
    eventually(lambda: re.search(r"vapp6 .*failed to boot: .* MB are free; add memory", core.must("status")))
