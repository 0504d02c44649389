"""Which data would stay behind, and when a certificate's expiry is a problem."""

import subprocess
import time

import pytest
from msgspec.structs import replace
from tests.support.readiness_checks import build_request, build_service

from standfast.agents.readiness.config_files import read_certificate
from standfast.agents.readiness.guests import list_writable_volumes
from standfast.agents.readiness.inspection import Batch, Inspection
from standfast.wire.readiness import CERTIFICATE_PREFIX, FindingKind, ResourceToCheck, ServiceToCheck

DAY_S = 86400


def inspect(service):
    return Inspection(Batch(build_request(service)), service)


@pytest.mark.parametrize(
    ("resource", "stays_behind"),
    [
        ("ip address=10.1.4.150", True),
        ("fs device=/dev/x mountpoint=/var/lib/shopping", True),
        ("fs device=/dev/x mountpoint=/var/lib", False),
        ("fs device=/dev/x mountpoint=/var/lib/shop/uploads", False),
        ("ocf:heartbeat:Filesystem directory=/var/lib/shop", False),
        ("systemd unit=var-lib-shop.mount", False),
        ("script file=/etc/init.d/volumes", False),
    ],
)
def test_data_stay_behind_unless_a_resource_may_bring_them(resource, stays_behind):
    check = inspect(replace(build_service(resource), needs_data=True))
    check.require_data_to_follow("/var/lib/shop")
    assert [finding.kind for finding in check.findings.values()] == [FindingKind.LOCAL_DATA] * stays_behind


def test_copied_directory_follows_also_through_a_link(tmp_path):
    (tmp_path / "link").symlink_to(tmp_path / "shop")
    copied = ResourceToCheck(type="directory", name="shop", parameters=(("path", f"{tmp_path}/shop"),))
    check = inspect(ServiceToCheck(name="web", resources=(copied,), needs_data=True))
    check.require_data_to_follow(f"{tmp_path}/link/redis")
    assert check.findings == {}


def test_only_writable_volumes_outside_the_system_hold_data():
    options = (
        "-v /srv/a:/a -v /srv/b:/b:z,ro --volume=named:/c:Z -v /anonymous -v /etc/localtime:/etc/localtime -v /:/host "
        "--mount type=bind,src=/srv/d,dst=/d --mount type=bind,src=/srv/e,dst=/e,readonly --mount type=tmpfs,dst=/f"
    )
    assert sorted(list_writable_volumes(options.split())) == ["/srv/a", "/srv/d", "named"]


@pytest.mark.system
@pytest.mark.parametrize(("days", "notice_days"), [(90, 14), (8, 2)])
def test_expiry_is_due_two_weeks_ahead_or_in_the_last_quarter(tmp_path, days, notice_days):
    key, file = tmp_path / "key", tmp_path / "certificate"
    words = f"req -x509 -newkey ed25519 -nodes -subj /CN=a -days {days} -keyout {key} -out {file}"
    subprocess.run(("openssl", *words.split()), check=True, capture_output=True)
    check = inspect(build_service("nginx"))
    assert read_certificate(check, str(file), str(key))
    (value,) = (fact.value for fact in check.facts if fact.name == f"{CERTIFICATE_PREFIX}{file}")
    notice_s, expiry_s, named_key = value.split()
    assert (int(expiry_s) - int(notice_s), named_key) == (notice_days * DAY_S, str(key))
    assert round((int(expiry_s) - time.time()) / DAY_S) == days


def test_damaged_certificate_has_no_expiry(tmp_path):
    (file := tmp_path / "certificate").write_bytes(b"-----BEGIN CERTIFICATE-----\n\xff")
    check = inspect(build_service("nginx"))
    assert read_certificate(check, str(file))
    assert [fact.name for fact in check.facts] == [str(file)]
