"""Which files of a web server or a process would stay behind, with the installed servers' own checks."""

import os
import shutil
import tempfile
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.readiness_checks import build_request, build_service

from standfast.agents.readiness.inspection import Batch
from standfast.agents.readiness.service_check import check_service
from standfast.node.services.readiness_inputs import OwnerReport, compare_with_owner
from standfast.wire.readiness import FindingKind

pytestmark = [
    pytest.mark.system,
    pytest.mark.skipif(
        os.geteuid() != 0 or not (shutil.which("nginx") and shutil.which("apache2")),
        reason="needs root, and Debian's nginx and Apache",
    ),
]
SERVERS = ("nginx", "apache", "tomcat")


@pytest.fixture
def site():
    """A directory outside /tmp, whose contents would belong to the node."""
    with tempfile.TemporaryDirectory(prefix="standfast-test-", dir="/var/lib") as name:
        top = Path(name)
        top.chmod(0o755)
        for directory in ("conf", "www"):
            (top / directory).mkdir(0o755)
        (top / "nginx.conf").write_text(
            f"user nobody nogroup; events {{}} http {{ server {{ root {top}/www; }} }}"
        )
        (top / "httpd.conf").write_text(
            "LoadModule mpm_event_module /usr/lib/apache2/modules/mod_mpm_event.so\n"
            f"ServerName a\nUser nobody\nGroup nogroup\nErrorLog /dev/null\nDocumentRoot {top}/www\n"
        )
        (top / "conf/server.xml").write_text('<Server><Host appBase="www"/></Server>')
        yield top


def describe(kind, site):
    return {
        "nginx": f"nginx config_file={site}/nginx.conf",
        "apache": f"apache server_root={site} config_file=httpd.conf",
        "tomcat": f"tomcat catalina_base={site} tomcat_user=nobody",
    }[kind]


def check(text, **fields):
    service = replace(build_service(text), **(fields or {"needs_data": True}))
    return check_service(Batch(build_request(service)), service)


def list_causes(findings):
    return [finding.cause for finding in findings if finding.kind == FindingKind.LOCAL_DATA]


def compare_after(text, change):
    """Return the causes of a standby that lacks a change on the service's node."""
    standby = check(text)
    change()
    return list_causes(
        compare_with_owner(standby, OwnerReport("vapp1", check(text, is_active_here=True).facts))
    )


@pytest.mark.parametrize("kind", SERVERS)
def test_default_installation_has_no_data(kind):
    assert list_causes(check(kind).findings) == []


@pytest.mark.parametrize("kind", SERVERS)
def test_directory_that_the_server_can_write_must_follow(kind, site):
    (uploads := site / "www/uploads").mkdir()
    shutil.chown(uploads, "nobody")
    text = describe(kind, site)
    assert list_causes(check(text).findings) == [f"the data in {uploads} stay on each node's own disk"]
    assert list_causes(check(f"directory path={uploads} --resource {text}").findings) == []


@pytest.mark.parametrize("kind", SERVERS)
def test_node_with_other_pages_than_the_owner_is_not_ready(kind, site):
    (page := site / "www/index.html").write_text("old")
    assert compare_after(describe(kind, site), page.touch) == []
    causes = compare_after(describe(kind, site), lambda: page.write_text("new"))
    assert causes == [f"the files in {site}/www differ from those on vapp1"]


def test_default_pages_and_hidden_files_are_no_difference(site):
    def install():
        shutil.copy("/usr/share/apache2/default-site/index.html", site / "www")
        shutil.copy("/usr/share/nginx/html/index.html", site / "www/index.nginx-debian.html")
        (site / "www/.well-known").mkdir()
        (site / "www/.well-known/challenge").touch()

    assert compare_after(describe("nginx", site), install) == []


def test_application_that_tomcat_has_unpacked_is_no_difference(site):
    def unpack():
        (site / "www/shop").mkdir()
        shutil.chown(site / "www/shop", "nobody")
        (site / "www/shop/index.jsp").touch()

    shutil.chown(site / "www", "nobody")
    (site / "www/shop.war").write_text("archive")
    assert compare_after(describe("tomcat", site), unpack) == []
    assert list_causes(check(describe("tomcat", site)).findings) == []


@pytest.mark.parametrize(
    ("parameters", "has_data"),
    [
        ("command=/bin/true user=nobody directory={site}/www", True),
        ("'command=/bin/true --data={site}/www'", True),
        ("command=/bin/true environment=DATA={site}/www", True),
        ("command=/bin/true user=nobody directory={site}/conf", False),
        ("command=/bin/true user=nobody directory=/tmp", False),
        ("'command=/bin/true /var/lib {site}/nginx.conf' directory=/opt", False),
    ],
)
def test_process_has_data_in_the_directories_that_it_is_given_and_can_write(site, parameters, has_data):
    shutil.chown(site / "www", "nobody")
    assert len(list_causes(check(f"process {parameters.format(site=site)}").findings)) == has_data
