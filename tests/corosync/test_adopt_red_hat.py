"""`standfast service adopt` finds Debian's servers in the units and directories that Red Hat uses."""

import json
from collections.abc import Iterator
from typing import Any

import pytest
from tests.corosync.booted import BootedMachine, some_machines
from tests.support.distribution import POSTGRESQL_BINDIR
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

JARS = "/usr/share/tomcat10/bin/bootstrap.jar:/usr/share/tomcat10/bin/tomcat-juli.jar"
UNITS = {
    "httpd": "ExecStart=sh -c '. /etc/apache2/envvars; exec /usr/sbin/apache2 -DFOREGROUND'\nRuntimeDirectory=apache2",
    "smb": "Type=notify\nExecStart=/usr/sbin/smbd --foreground --no-process-group\nRuntimeDirectory=samba",
    "nmb": "ExecStart=sleep infinity",
    "redis": 'Type=notify\nUser=redis\nEnvironment=LANG=C "BACKUP_KEY=it\'s secret"\n'
    "ExecStart=/usr/bin/redis-server /etc/redis/redis.conf --daemonize no --supervised systemd",
    "valkey": "Type=notify\nUser=redis\nExecStart=/usr/bin/redis-server /etc/valkey/valkey.conf --supervised systemd",
    "postgresql": f"Type=notify\nUser=postgres\nExecStart={POSTGRESQL_BINDIR}/postgres -D /var/lib/pgsql/data\n"
    "RuntimeDirectory=postgresql",
    "mariadb": "Type=notify\nUser=mysql\nExecStart=/usr/sbin/mariadbd --basedir=/usr\nRuntimeDirectory=mysqld",
    "slapd": "Type=forking\nExecStart=/usr/sbin/slapd -u openldap -h ldap:///\nRuntimeDirectory=slapd\n"
    "RuntimeDirectoryMode=777",
    "named": "Type=forking\nExecStart=/usr/sbin/named -u bind -c /etc/named.conf",
    "tomcat": f"Type=exec\nUser=tomcat\nExecStart=java -Xint -cp {JARS} -Dcatalina.base=/var/lib/tomcat10 "
    "-Dcatalina.home=/usr/share/tomcat10 org.apache.catalina.startup.Bootstrap start",
}
FOLDERS = f"""cd /
rm -r /etc/mysql /etc/postgresql; systemctl daemon-reload; mkdir /etc/my.cnf.d /etc/valkey
printf '[mysqld]\\ndatadir=/var/lib/mysql\\n' >/etc/my.cnf.d/server.cnf; echo '!includedir /etc/my.cnf.d' >/etc/my.cnf
install -d -o redis /var/lib/valkey; printf 'port 6380\\ndir /var/lib/valkey\\n' >/etc/valkey/valkey.conf
install -d -o postgres /var/lib/pgsql
runuser -u postgres -- {POSTGRESQL_BINDIR}/initdb --no-sync -D /var/lib/pgsql/data >/dev/null
install -d -o bind /var/named
echo 'options {{ directory "/var/named"; recursion no; dnssec-validation no; notify no; }};' >/etc/named.conf
"""
# Debian's slapd has its folder built in, so that moves once it runs.
AFTER = "mkdir -p /etc/openldap; mv /etc/ldap/slapd.d /etc/openldap"
# It answers as rpm does, for one package.
RPM = """#!/bin/sh
case "$*" in
*--file*/usr/sbin/smbd*) printf 'samba /usr/sbin/smbd\\nsamba /usr/share/doc/samba\\n' ;;
*--file*) echo "file is not owned by any package"; exit 1 ;;
*samba) echo "installed samba 4.20.2-2.el9" ;;
esac
"""


@pytest.fixture(scope="module", name="machine")
def _machine() -> Iterator[BootedMachine]:
    with some_machines(1) as (machine,):
        machine.install_free()
        for name, text in UNITS.items():
            machine.put(f"/etc/systemd/system/{name}.service", f"[Service]\n{text}\n")
        machine.put("/usr/local/bin/rpm", RPM, 0o755)
        machine.power_on()
        eventually(lambda: machine.unit("multi-user.target", "ActiveState") == "active", what="it has booted")
        machine.must(
            "sh", "-ec", f"{FOLDERS}rm /usr/bin/dpkg-query; systemctl start {' '.join(UNITS)}; {AFTER}"
        )
        yield machine


def adopted(machine: BootedMachine, word: str) -> Any:
    return json.loads(machine.must("standfast", "service", "adopt", word, "--json"))


@pytest.mark.parametrize(
    ("word", "unit", "element"),
    [
        ("httpd", "httpd", '<apache name="apache" server_root='),
        ("smb", "smb", '<samba name="samba" '),
        ("redis", "redis", 'directory="/var/lib/redis"'),
        ("valkey", "valkey", 'config_file="/etc/valkey/valkey.conf" directory="/var/lib/valkey"'),
        ("postgresql", "postgresql", 'config_file="/var/lib/pgsql/data/postgresql.conf"'),
        ("mariadb", "mariadb", '<mariadb name="mariadb" config_file="/etc/my.cnf"'),
        ("slapd", "slapd", 'config_file="/etc/openldap/slapd.d"'),
        ("named", "named", 'config_file="/etc/named.conf" named_working_dir="/var/named"'),
        (
            "tomcat",
            "tomcat",
            'tomcat10/webapps"/>\n  <systemd name="tomcat" unit="tomcat.service"',
        ),
    ],
)
def test_server_is_found_with_its_files(machine: BootedMachine, word: str, unit: str, element: str) -> None:
    found = adopted(machine, word)
    assert (found["server"], element in found["service"]) == (f"{unit}.service", True), found["service"]


def test_samba_takes_its_other_unit_along_and_comes_by_its_package(machine: BootedMachine) -> None:
    found = adopted(machine, "samba")
    assert found["needs"]["idle_units"] == ["smb.service", "nmb.service"]
    assert (found["needs"]["packages"], found["steps"][0]["commands"]) == (
        {"samba": "4.20.2-2.el9"},
        ["dnf install samba"],
    )


def test_variables_that_the_agent_would_not_set_are_named(machine: BootedMachine) -> None:
    notes = " ".join(adopted(machine, "redis")["notes"])
    assert "variables of its unit: BACKUP_KEY;" in notes
    assert "secret" not in notes


@pytest.mark.parametrize(
    ("enforce", "option", "element"), [(1, "", "<systemd "), (1, "--agent", "<redis "), (0, "", "<redis ")]
)
def test_unit_is_kept_where_selinux_is_enforcing(
    machine: BootedMachine, enforce: int, option: str, element: str
) -> None:
    pretend = f"mount -t tmpfs none /sys/fs; mkdir /sys/fs/selinux; echo {enforce} >/sys/fs/selinux/enforce"
    words = ("unshare", "--mount", "sh", "-ec", f"{pretend}; standfast service adopt redis {option}")
    assert element in machine.must(*words)
