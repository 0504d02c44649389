"""The RPM on machines that systemd boots: installed, used, replaced and removed, with its scriptlets.

The machines run Debian, whose packages rpm does not know, so the dependencies are not checked.
"""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.corosync.booted import ROOT, reason_against
from tests.corosync.fresh_cluster import fresh_cluster, read_readme
from tests.corosync.packaged import type_in
from tests.corosync.test_packages import FAILOVER_S_MAX, PYTHON, SERVE_PAGE, check_failover, traces

pytestmark = [
    pytest.mark.lab,
    pytest.mark.long,
    pytest.mark.timeout(1500),
    pytest.mark.skipif(not shutil.which("rpmbuild"), reason="the package rpm is not installed"),
]

INSTALL = "rpm --upgrade --nodeps --replacepkgs standfast-*.rpm\n"
TRUST_ONE_CA = """mkdir -p /etc/pki/ca-trust/extracted/pem
sed '/END CERTIFICATE/q' /etc/ssl/certs/ca-certificates.crt >/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"""
COUNT_CAS = "import ssl; print(len(ssl.create_default_context().get_ca_certs()))"


@pytest.fixture(name="package", scope="module")
def _package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    if reason := reason_against():
        pytest.skip(reason)
    dist = tmp_path_factory.mktemp("dist")
    subprocess.run((sys.executable, "-m", "packages", "rpm", "--into", dist), cwd=ROOT, check=True)
    (package,) = dist.glob("*.rpm")
    return package


def test_rpm_runs_a_cluster_and_is_replaced_and_removed(package: Path) -> None:
    with fresh_cluster({"/root": package}, 2) as cluster:
        first = cluster.nodes[0]
        before = traces(first)
        cluster.run_on_all(INSTALL + SERVE_PAGE)
        assert first.unit("standfastd", "ActiveState") == "inactive"
        assert first.must("getent", "group", "standfast")
        assert '<resource-agent name="ip"' in first.must("/usr/share/cluster/ip.sh", "meta-data")
        type_in(first, TRUST_ONE_CA, "/root")
        assert first.must(PYTHON, "-c", COUNT_CAS) == "1\n"

        type_in(first, read_readme("address"), "/root")
        client = cluster.start_client("nginx")
        holder, failed_s = cluster.find_holder(), client.failed_s
        assert "has restarted" in type_in(holder, INSTALL, "/root")
        assert (cluster.find_holder(), client.failed_s) == (holder, failed_s)
        assert holder.must("rpm", "--verify", "--nodeps", "standfast") == ""

        check_failover(cluster, client, FAILOVER_S_MAX)
        survivor = cluster.find_holder()
        assert "Traceback" not in survivor.journal()
        type_in(survivor, "rpm --erase standfast", "/root")
        assert survivor.unit("standfastd", "ActiveState") == "inactive"
        assert not [path for path in traces(survivor) - before if not path.startswith("/var/lib/")]
