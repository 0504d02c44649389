"""The paths that a major upgrade gives a database."""

import pytest

from standfast.errors import StandfastError
from standfast.operations.cluster.replica_upgrade import UpgradeDatabase, choose_paths

DEBIAN = "/var/lib/postgresql/15/main"


def choose(directory="", **parameters):
    request = UpgradeDatabase(service="service:db", bindir="/new", directory=directory)
    paths = choose_paths({"directory": parameters.pop("current"), **parameters}, request, 15, 18)
    assert paths.pop("bindir") == "/new"
    return paths


@pytest.mark.parametrize(
    ("given", "paths"),
    [
        (
            {"current": DEBIAN},
            {
                "directory": "/var/lib/postgresql/18/main",
                "config_file": "/etc/postgresql/18/main/postgresql.conf",
            },
        ),
        (
            {
                "current": "/srv/15/data",
                "config_file": "/srv/15/data/postgresql.conf",
                "wal_directory": "/wal/15",
            },
            {
                "directory": "/srv/18/data",
                "config_file": "/srv/18/data/postgresql.conf",
                "wal_directory": "/wal/18",
            },
        ),
        ({"current": "/srv/db15/150"}, {}),
        ({"current": DEBIAN, "directory": f"{DEBIAN}/", "wal_directory": "/wal"}, {}),
        (
            {"current": "/srv/data", "directory": "/var/lib/postgresql/18/main"},
            {
                "directory": "/var/lib/postgresql/18/main",
                "config_file": "/var/lib/postgresql/18/main/postgresql.conf",
            },
        ),
    ],
)
def test_version_in_a_path_is_replaced(given, paths):
    assert choose(**given) == paths


@pytest.mark.parametrize(
    "given", [{"wal_directory": "/wal"}, {"directory": f"{DEBIAN}/new"}, {"directory": "/var/lib"}]
)
def test_versions_cannot_share_a_directory(given):
    with pytest.raises(StandfastError, match="--directory"):
        choose(current=DEBIAN, **given)
