"""Which systemd units belong to a resource, and which are the node's own."""

import pytest

from standfast.resources.builtin import DECLARATIONS
from standfast.resources.managed_units import find_own_unit, list_replaced_units

DEBIAN_CONFIG = "/etc/postgresql/15/main/postgresql.conf"
FILES = {
    "/etc/redis/limits.conf": "maxmemory 1g\n# dir /srv/old\ndir /var/lib/redis/\n",
    "/etc/redis/cache.conf": 'port 6380\n DIR "/srv/cache"\n',
    "/etc/redis/nested.conf": "include /etc/redis/cache.conf\n",
}


def add_defaults(kind: str, given: dict[str, str]) -> dict[str, str]:
    parameters = DECLARATIONS[kind].parameters
    return {parameter.name: parameter.default for parameter in parameters if parameter.default} | given


@pytest.mark.parametrize(
    ("kind", "given", "unit"),
    [
        ("systemd", {"unit": "billing"}, "billing.service"),
        ("systemd", {"unit": "backup.timer"}, "backup.timer"),
        ("nginx", {"unit": "nginx.service"}, "nginx.service"),
        ("nginx", {}, None),
        ("script", {"file": "/etc/init.d/apache2"}, "apache2.service"),
        ("script", {"file": "/usr/local/bin/apache2"}, None),
    ],
)
def test_resource_runs_through_its_unit(kind: str, given: dict[str, str], unit: str | None) -> None:
    assert find_own_unit(kind, given) == unit


@pytest.mark.parametrize(
    ("kind", "given", "unit"),
    [
        ("apache", {}, "apache2"),
        ("apache", {"server_root": "/etc/apache2/", "config_file": "apache2.conf"}, "apache2"),
        ("mariadb", {}, "mariadb"),
        ("named", {"named_options": "-u bind"}, "named"),
        ("nginx", {}, "nginx"),
        ("openldap", {"slapd_options": "-u openldap -g openldap"}, "slapd"),
        ("redis", {"directory": "/var/lib/redis"}, "redis-server"),
        ("redis", {"redis_options": "--port 6380"}, "redis-server"),
        ("redis", {"redis_options": "--include '/etc/redis/limits.conf'"}, "redis-server"),
        ("nfsserver", {}, "nfs-server"),
        ("nfsserver", {"server": "ganesha"}, "nfs-ganesha"),
        ("samba", {}, "nmbd"),
        ("tomcat", {}, "tomcat10"),
        ("postgres-8", {}, "postgresql"),
        ("postgres-8", {"config_file": DEBIAN_CONFIG}, "postgresql@15-main"),
        ("postgresql-replica", {"directory": "/var/lib/postgresql/17/shop"}, "postgresql@17-shop"),
        ("postgresql-replica", {"directory": "/srv/db", "config_file": DEBIAN_CONFIG}, "postgresql@15-main"),
        ("postgresql-replica", {"directory": "/var/lib/pgsql/16/data"}, "postgresql-16"),
    ],
)
def test_agent_replaces_the_unit_that_has_the_same_files(kind: str, given: dict[str, str], unit: str) -> None:
    assert f"{unit}.service" in list_replaced_units(kind, add_defaults(kind, given), FILES.get)


@pytest.mark.parametrize(
    ("kind", "given"),
    [
        ("apache", {"server_root": "/srv/shop"}),
        ("apache", {"config_file": "shop.conf"}),
        ("mariadb", {"config_file": "/etc/mysql/stock.cnf"}),
        ("mariadb", {"mysqld_options": "--datadir=/srv/stock"}),
        ("nginx", {"unit": "nginx-shop"}),
        ("redis", {"directory": "/srv/cache"}),
        ("redis", {"redis_options": "--port 6380 --dir /srv/cache"}),
        ("redis", {"redis_options": "--include /etc/redis/cache.conf"}),
        ("redis", {"redis_options": "--include /etc/redis/nested.conf"}),
        ("redis", {"redis_options": "--include /srv/unknown.conf"}),
        ("nfsexport", {}),
        ("tomcat", {"catalina_base": "/srv/shop"}),
        ("postgres-8", {"config_file": "/srv/db/postgresql.conf"}),
        ("postgres-8", {"postmaster_options": "-D /srv/db"}),
        ("postgresql-replica", {"directory": "/srv/db"}),
        ("ip", {}),
    ],
)
def test_second_instance_leaves_the_unit_of_the_node_alone(kind: str, given: dict[str, str]) -> None:
    assert list_replaced_units(kind, add_defaults(kind, given), FILES.get) == ()
