"""Servers with their data on disks that both nodes reach: how each is set up, and asked for what it was given."""

import subprocess
import sys
from pathlib import Path

from msgspec import Struct
from tests.support.distribution import POSTGRESQL_BINDIR
from tests.support.podman_host import IMAGE, USR

MODULES = "/usr/lib/apache2/modules"
DATA = "/run/data"  # below it each server has its file system

MY_CNF = f"""[mysqld]
datadir={DATA}/mariadb/data
socket=/run/mysqld/mysqld.sock
innodb_log_file_size=8M
innodb_buffer_pool_size=16M
"""

HTTPD_CONF = f"""LoadModule mpm_event_module {MODULES}/mod_mpm_event.so
LoadModule authz_core_module {MODULES}/mod_authz_core.so
Include conf.d/*.conf
ServerName web
User www-data
Group www-data
ErrorLog /dev/null
DocumentRoot {DATA}/apache/pages
"""

NAMED_CONF = f"""options {{ directory "{DATA}/named"; recursion no; dnssec-validation no; }};
controls {{ }};
zone "test" {{ type master; file "zone"; }};
"""
ZONE = """$TTL 60
@ SOA ns admin 1 60 60 60 60
@ NS ns
ns A 10.1.4.154
table TXT "row"
"""

SLAPD_CONF = f"""include /etc/ldap/schema/core.schema
modulepath /usr/lib/ldap
moduleload back_mdb
database mdb
suffix "dc=test"
rootdn "cn=admin,dc=test"
rootpw secret
maxsize 10485760
directory {DATA}/openldap/db
"""
ENTRY = "dn: dc=test\\nobjectClass: organization\\nobjectClass: dcObject\\no: test\\ndc: test\\ndescription: row\\n"

SMB_CONF = f"""[global]
map to guest = bad user
smb ports = 445
load printers = no
printing = bsd
log file = /dev/null
private dir = {DATA}/samba/private
state directory = {DATA}/samba/private
cache directory = {DATA}/samba/private
lock directory = {DATA}/samba/private
ncalrpc dir = /run/ncalrpc
[share]
path = {DATA}/samba/share
guest ok = yes
"""


SKIP_JARS = (
    "tomcat.util.scan.StandardJarScanFilter.jarsToSkip=*.jar"  # looking into them takes most of the start
)


class Server(Struct, frozen=True, kw_only=True):
    """One server. `kind` is its file system's, in the root of which `setup` runs; `element` is its part of cluster.conf.

    `write` gives it something to keep, on its node; `read` asks for that, and prints "row".
    """

    kind: str = "ext4"
    setup: str
    element: str
    write: str
    read: str


def file(name: str, text: str) -> str:
    """A command of a shell that writes a file."""
    return f"cat >{name} <<'X'\n{text}X\n"


def fetch(place: str) -> str:
    """A command that prints what a web server has as its page."""
    program = f'import urllib.request as r; print(r.urlopen("http://{place}/page").read().decode())'
    return f"{sys.executable} -c '{program}'"


SERVERS = {
    "mariadb": Server(
        # The server of another test deletes the temporary tables in /tmp when it starts.
        setup='install -d -o nobody tmp; TMPDIR="$PWD/tmp" '
        'mariadb-install-db --no-defaults --datadir="$PWD/data" --user=nobody --skip-test-db '
        "--auth-root-authentication-method=normal --innodb-log-file-size=8M >/dev/null\n"
        + file("my.cnf", MY_CNF),
        element='<ip address="10.1.4.151"/>'
        f'<mariadb name="db" config_file="{DATA}/mariadb/my.cnf" mysqld_options="--user=nobody"/>',
        write="mariadb -e 'CREATE DATABASE d; CREATE TABLE d.t (c TEXT); INSERT INTO d.t VALUES (\"row\")'",
        read="mariadb -N -e 'SELECT c FROM d.t'",
    ),
    "postgres": Server(
        kind="xfs",
        setup="install -d -o postgres pg\n"
        "setpriv --reuid postgres --regid postgres --clear-groups "
        f'{POSTGRESQL_BINDIR}/initdb -D "$PWD/pg" -A trust --no-sync --locale=C >/dev/null',
        element='<ip address="10.1.4.152"/>'
        f'<postgres-8 name="db" config_file="{DATA}/postgres/pg/postgresql.conf"/>',
        write="psql -qU postgres -c 'CREATE TABLE t (c TEXT)' -c \"INSERT INTO t VALUES ('row')\"",
        read="psql -qU postgres -Atc 'SELECT c FROM t'",
    ),
    "apache": Server(
        kind="btrfs",
        setup="mkdir -p pages etc/conf.d\n"
        + file("etc/conf.d/listen.conf", "Listen 80\n")
        + file("etc/httpd.conf", HTTPD_CONF),
        element='<ip address="10.1.4.153"/>'
        f'<apache name="web" server_root="{DATA}/apache/etc" config_file="httpd.conf"/>',
        write=f"echo row >{DATA}/apache/pages/page; sync {DATA}/apache/pages/page",
        read=fetch("10.1.4.153"),
    ),
    "named": Server(
        setup=file("named.conf", NAMED_CONF) + file("zone", ZONE.replace('"row"', '"old"')),
        element=f'<ip address="10.1.4.154"/><named name="dns" config_file="{DATA}/named/named.conf"/>',
        write=f"sed -i s/old/row/ {DATA}/named/zone; sync {DATA}/named/zone",
        read=f"{sys.executable} {Path(__file__).with_name('ask_name.py')} 10.1.4.154 table.test",
    ),
    "openldap": Server(
        setup="mkdir db\n" + file("slapd.conf", SLAPD_CONF),
        element=f'<ip address="10.1.4.155"/><openldap name="ldap" config_file="{DATA}/openldap/slapd.conf"/>',
        write=f"printf '{ENTRY}' | ldapadd -x -H ldap://10.1.4.155 -D cn=admin,dc=test -w secret",
        read="ldapsearch -x -LLL -H ldap://10.1.4.155 -b dc=test description | sed -n 's/^description: //p'",
    ),
    "samba": Server(
        setup="mkdir share private\n" + file("smb.conf", SMB_CONF),
        element=f'<ip address="10.1.4.156"/><samba name="files" config_file="{DATA}/samba/smb.conf"/>',
        write=f"echo row >{DATA}/samba/share/file; sync {DATA}/samba/share/file",
        read="smbclient -N //10.1.4.156/share -c 'get file -' 2>/dev/null",
    ),
    "tomcat": Server(
        setup="cp -a /etc/tomcat10 conf\nmkdir -p webapps/ROOT\n"
        f"echo '{SKIP_JARS}' >>conf/catalina.properties",
        element='<ip address="10.1.4.157"/>'
        f'<tomcat name="shop" catalina_base="{DATA}/tomcat" '
        'catalina_options="-Xmx64m -XX:TieredStopAtLevel=1"/>',
        write=f"echo row >{DATA}/tomcat/webapps/ROOT/page; sync {DATA}/tomcat/webapps/ROOT/page",
        read=fetch("10.1.4.157:8080"),
    ),
    "podman": Server(
        setup="mkdir files",
        element=f'<podman name="web" image="{IMAGE}" run_cmd="/bin/sleep infinity" '
        f'run_opts="{USR} --volume {DATA}/podman/files:/srv --stop-signal=KILL">'
        '<action name="status" depth="*" interval="1h"/></podman>',
        write="podman exec web /bin/sh -c 'echo row >/srv/file; sync /srv/file'",
        read="podman exec web /bin/cat /srv/file",
    ),
}
"""The servers, by the names of their services."""


def set_up(device: str, folder: Path, server: Server) -> None:
    """Put a server's first data on its disk, mounted where nobody else sees it."""
    folder.mkdir()
    script = f'set -e; mount "$0" "$1"; cd "$1"; {server.setup}\ncd /; umount "$1"'
    words = ["unshare", "--mount", "--propagation", "private", "sh", "-c", script, device, str(folder)]
    done = subprocess.run(words, capture_output=True, text=True, timeout=100, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
