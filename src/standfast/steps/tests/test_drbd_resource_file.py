"""The resource file that `standfast replica mirror` writes."""

import pytest

from standfast.steps.drbd_steps import render_resource
from standfast.wire.steps.drbd_steps import Mirror, MirrorHost

HOSTS = tuple(MirrorHost(f"n{number}", f"n{number}", "/dev/sdb", f"10.1.4.20{number}") for number in (1, 2))
MIRROR = Mirror(name="data", hosts=HOSTS, minor=0, port=7788, fstype="ext4", token="0" * 16)


@pytest.mark.parametrize("is_drbd_9", [False, True])
def test_hosts_authenticate_each_other(is_drbd_9: bool) -> None:
    text = render_resource(MIRROR, "5ec2e7", "/usr/bin/standfast", is_drbd_9=is_drbd_9)
    assert 'net { protocol C; cram-hmac-alg sha256; shared-secret "5ec2e7";' in text
