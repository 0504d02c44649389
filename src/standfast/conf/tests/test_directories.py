"""The paths and places that a directory resource refuses."""

import pytest

from standfast.conf.directories import describe_unsuitable_path, index_directories, normalize_path
from standfast.conf.edit.resource_edits import ResourceSpec
from standfast.conf.edit.service_edits import create_service
from standfast.conf.load import load
from standfast.conf.syntax.parse import parse


def load_services(services):
    nodes = '<clusternode name="a" nodeid="1"/>'
    text = f'<cluster name="c" config_version="1"><clusternodes>{nodes}</clusternodes><rm>{services}</rm></cluster>'
    return load("cluster.conf", text.encode())


@pytest.mark.parametrize(
    ("path", "cause"),
    [
        ("/", "system directory"),
        ("//var/./lib/", "system directory"),
        ("/usr", "system directory"),
        ("/var/lib/standfast/ledger", "system directory"),
        ("/srv/../etc", '".."'),
        ("/var/lib/postgresql/18/main", "standfast service adopt postgresql"),
        ("/var/lib/mysql", "MariaDB"),
    ],
)
def test_unsuitable_path_is_refused(path, cause):
    assert cause in describe_unsuitable_path(normalize_path(path))


@pytest.mark.parametrize(
    "path", ["/var/lib/shop", "/var/www", "/home/shop", "/var/lib/mysql-exports", "/data"]
)
def test_application_directory_is_accepted(path):
    assert describe_unsuitable_path(path) == ""


def test_directory_inside_another_is_refused():
    loaded = load_services(
        '<service name="x"><directory path="/srv/x"/></service><service name="y"><directory path="/srv//x/y"/></service>'
    )
    assert "directory /srv/x/y overlaps directory /srv/x" in "\n".join(loaded.lines)


def test_directory_in_a_clone_is_refused():
    loaded = load_services('<clone><service name="x"><directory path="/srv/x"/></service></clone>')
    assert "has no single source" in "\n".join(loaded.lines)


def test_referenced_directory_belongs_to_its_service():
    loaded = load_services(
        '<resources><directory path="/srv/x/" max_lag="90"/></resources>'
        '<service name="x"><directory ref="/srv/x/"/></service>'
    )
    directory = index_directories(loaded.cluster)["/srv/x"]
    assert (directory.service, directory.max_lag_s, directory.nodes) == ("service:x", 90, ("a",))


def test_service_can_be_created_with_two_directories():
    paths = ["/var/lib/redis", "/var/lib/shop"]
    document = parse("cluster.conf", b'<cluster name="c" config_version="1"/>')
    edited = create_service(
        document, "shop", {}, [ResourceSpec("directory", {"path": path}) for path in paths]
    )
    assert [element.get("path") for element in edited.root.find_all("rm", "service", "directory")] == paths
