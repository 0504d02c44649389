"""Install remedies for each distribution, whichever one runs the tests."""

import pytest

from standfast.linux.distribution import identify_distribution, suggest_install

DEBIAN = {"ID": "debian", "VERSION_ID": "12"}
UBUNTU = {"ID": "ubuntu", "ID_LIKE": "debian", "VERSION_ID": "26.04"}
RHEL_9 = {"ID": "rhel", "ID_LIKE": "fedora", "VERSION_ID": "9.4"}
RHEL_10 = {"ID": "rhel", "ID_LIKE": "centos fedora", "VERSION_ID": "10.0"}
ALMA_10 = {"ID": "almalinux", "ID_LIKE": "rhel centos fedora", "VERSION_ID": "10.1"}
FEDORA = {"ID": "fedora", "VERSION_ID": "42"}
NO_GFS2 = "DLM and GFS2 are not available on RHEL 10; use RHEL 9 or Debian"


@pytest.mark.parametrize(
    ("os_release", "packages", "remedy"),
    [
        (DEBIAN, "open-iscsi", "run: apt-get install open-iscsi"),
        (UBUNTU, "gfs2-utils dlm-controld", "run: apt-get install gfs2-utils dlm-controld"),
        (RHEL_9, "open-iscsi lvm2", "run: dnf install iscsi-initiator-utils lvm2"),
        (RHEL_9, "nfs-common nfs-kernel-server", "run: dnf install nfs-utils"),
        (RHEL_9, "dlm-controld", "run: dnf install dlm"),
        (RHEL_9, "drbd-utils", "run: dnf install drbd9x-utils (from ELRepo)"),
        (RHEL_9, "redis-server", "run: dnf install redis"),
        (RHEL_10, "redis-server", "run: dnf install valkey"),
        (RHEL_10, "gfs2-utils", NO_GFS2),
        (ALMA_10, "dlm-controld", NO_GFS2),
        (FEDORA, "gfs2-utils drbd-utils", "run: dnf install gfs2-utils drbd-utils"),
        ({"ID": "rhel", "VERSION_ID": "x"}, "iproute2", "run: dnf install iproute"),
        ({"ID": "arch"}, "lvm2", "install this distribution's equivalent of the Debian package lvm2"),
        ({}, "lvm2", "install this distribution's equivalent of the Debian package lvm2"),
    ],
)
def test_remedy_fits_the_distribution(os_release: dict[str, str], packages: str, remedy: str) -> None:
    assert suggest_install(packages, "run: ", identify_distribution(os_release)) == remedy
